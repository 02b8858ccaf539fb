"""A data volume on a loop device, and the image's script that prepares it."""

import hashlib
import os
import random
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

from packer.image import data_volume
from packer.image.data_volume import STRIDE

SCRIPT = Path(data_volume.__file__)
SIZE = 3 * STRIDE
PAGE = 4096
Done = subprocess.CompletedProcess[str]


def run(*command: object, check: bool = True) -> Done:
    return subprocess.run([str(each) for each in command], capture_output=True, text=True, check=check, timeout=60)


class Volume:
    """A loop device over a sparse file."""

    def __init__(self, folder: Path, *options: str, size: int = SIZE) -> None:
        self.folder = folder
        self.file = folder / "volume"
        with self.file.open("wb") as file:
            file.truncate(size)
        self.device = Path(run("losetup", "--find", "--show", *options, self.file).stdout.strip())
        self.mounted = folder / "mounted"
        self.mounted.mkdir()

    def put(self, offset: int, data: bytes) -> None:
        with self.device.open("r+b", buffering=0) as volume:
            volume.seek(offset)
            volume.write(data)
            os.fsync(volume.fileno())

    def get(self, offset: int, length: int) -> bytes:
        with self.device.open("rb") as volume:
            volume.seek(offset)
            return volume.read(length)

    def digest(self) -> str:
        """Of what the file holds, and where; its holes are not read."""
        run("blockdev", "--flushbufs", self.device)
        found, end = hashlib.sha256(), 0
        with self.file.open("rb") as file:
            while (start := _next(file.fileno(), end, os.SEEK_DATA)) is not None:
                end = _next(file.fileno(), start, os.SEEK_HOLE) or self.file.stat().st_size
                data = os.pread(file.fileno(), end - start, start)
                found.update(b"".join(_nonzero_pages(start, data)))
        return found.hexdigest()

    def tag(self, name: str) -> str:
        return run(
            "blkid", "--probe", "--output", "value", "--match-tag", name, self.device, check=False
        ).stdout.strip()

    def randomise(self) -> None:
        """Random bytes wherever the script looks, past the device, whose counter of writes stays as it is.

        The same in every run: others hold a signature by chance now and then.
        """
        chance = random.Random(1)
        with self.file.open("r+b") as file:
            for offset, length in data_volume.regions(self.file.stat().st_size):
                file.seek(offset)
                file.write(chance.randbytes(length))
        run("blockdev", "--flushbufs", self.device)

    def detach(self) -> None:
        run("umount", self.mounted, check=False)
        run("losetup", "--detach", self.device, check=False)


def _next(fd: int, offset: int, whence: int) -> int | None:
    try:
        return os.lseek(fd, offset, whence)
    except OSError:
        return None


def _nonzero_pages(start: int, data: bytes) -> Iterator[bytes]:
    """Pages that are not zero, each with its place: a hole that became a page of zeros is no change."""
    for offset in range(0, len(data), PAGE):
        page = data[offset : offset + PAGE]
        if page.count(0) != len(page):
            yield str(start + offset).encode() + page


def prepare(folder: Path, device: object, *arguments: object, within: tuple[object, ...] = ()) -> Done:
    """The script as the unit runs it; `within` goes before it on the command line."""
    (folder / "config").write_text(f"# a comment\nDEVICE={device}\n")
    (folder / "run").mkdir(exist_ok=True)
    where = ("--config", folder / "config", "--run", folder / "run", "--wait", "0")
    return run(*within, sys.executable, "-IS", SCRIPT, *where, *arguments, check=False)


def ext4(*options: str) -> Callable[[Volume], None]:
    return lambda volume: void(run("mke2fs", "-q", "-t", "ext4", *options, volume.device))


def void(_: object) -> None:
    """A step of which nothing is asked."""


ID = "vol-0123456789abcdef0"
