"""packer/image/data_volume.py with DEVICE=kept, on real block devices: only the serial number selects the disk."""

import fcntl
import shlex
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from packer.image.data_volume import LABEL
from tests.delivery.loop_volume import ID, Done, ext4, prepare
from tests.delivery.marks import ON_LOOP_DEVICES
from tests.delivery.nitro import Disk, disk_in
from tests.kit.lab.harness import stays

pytestmark = ON_LOOP_DEVICES

ANOTHER = f"{ID[:-1]}1"


@pytest.fixture
def ours(tmp_path: Path) -> Iterator[Disk]:
    with disk_in(tmp_path / "ours", ID) as disk:
        yield disk


@pytest.fixture
def other(tmp_path: Path) -> Iterator[Disk]:
    """Another member's volume, which no test may change."""
    with disk_in(tmp_path / "other", ANOTHER) as disk:
        ext4("-L", LABEL)(disk)
        before = disk.digest()
        yield disk
        assert disk.digest() == before


def prepare_kept(ours: Disk, other: Disk, *arguments: object) -> Done:
    """Run the script with its own view of /sys, after ID was attached."""
    (ours.folder / "id").write_text(f"{ID}\n")
    (ours.folder / "settings").write_text(f'[volumes]\nkept = true\nid_file = "{ours.folder}/id"\n')
    over = "".join(f"mount --bind {shlex.quote(str(each.known))} {each.in_sysfs}; " for each in (ours, other))
    own_view = ("unshare", "--mount", "sh", "-ec", f'{over} exec "$@"', "sh")
    return prepare(ours.folder, "kept", "--settings", ours.folder / "settings", *arguments, within=own_view)


def test_the_disk_with_the_id_is_formatted_once(ours: Disk, other: Disk) -> None:
    assert f"{ID}: {ours.device} was blank" in prepare_kept(ours, other).stdout
    before = ours.digest()
    assert f"{ID}: {ours.device} is etcd's volume" in prepare_kept(ours, other).stdout
    assert (ours.digest(), (ours.folder / "run/device").readlink()) == (before, ours.device)


@pytest.mark.parametrize(
    ("serials", "why"),
    [(("", ANOTHER), "is not attached"), ((ID[:12], ANOTHER), "is not attached"), ((ID, ID), "may be any of")],
)
def test_without_exactly_one_such_disk_none_is_taken(
    ours: Disk, other: Disk, serials: tuple[str, str], why: str
) -> None:
    ours.show(serials[0])
    other.show(serials[1])
    done = prepare_kept(ours, other)
    assert (done.returncode, why in done.stderr) == (1, True), done.stderr
    assert (ours.tag("TYPE"), list((ours.folder / "run").iterdir())) == ("", [])


def test_it_waits_for_the_disk_and_for_udevs_probe(ours: Disk, other: Disk) -> None:
    ours.show("")
    with ThreadPoolExecutor() as pool:
        with ours.device.open("rb") as probed:
            fcntl.flock(probed, fcntl.LOCK_SH)
            running = pool.submit(prepare_kept, ours, other, "--wait", 30)
            stays(lambda: not running.done(), 1, "the script waiting for the disk")
            ours.show(ID)
            stays(lambda: not running.done(), 1, "the script waiting for the lock")
        assert "was blank" in running.result().stdout
