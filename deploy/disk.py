"""Checks that this machine's disks have room for what a command downloads and builds."""

import shutil
from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True)
class Need:
    """The size to which a folder grows. It need not exist yet."""

    folder: Path
    size_mb: int

    @property
    def nearest_existing(self) -> Path:
        return next(folder for folder in (self.folder, *self.folder.parents) if folder.exists())


def shortages(needs: Iterable[Need]) -> Iterator[str]:
    """Yield a line for each disk that is too full for all of its folders together."""
    by_disk: dict[int, list[Need]] = defaultdict(list)
    for need in needs:
        by_disk[need.nearest_existing.stat().st_dev].append(need)
    for on_one_disk in by_disk.values():
        needed_mb = sum(need.size_mb for need in on_one_disk)
        free_mb = shutil.disk_usage(on_one_disk[0].nearest_existing).free // 10**6
        if free_mb < needed_mb:
            *others, last = dict.fromkeys(str(need.folder) for need in on_one_disk)
            folders = f"{', '.join(others)} and {last}" if others else last
            yield f"the disk of {folders} has {free_mb} MB free, and needs {needed_mb} MB: free some space there"
