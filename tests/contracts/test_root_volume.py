"""Whether a folder lies on the root volume, by the mounts and the disks of machines as EC2 has them."""

from __future__ import annotations

from pathlib import Path

import pytest

from agent.system.root_volume import is_on_root_volume

DATA = Path("/var/lib/etcd")


class Computer:
    """A machine's mounts and disks, in files of its own."""

    def __init__(self, folder: Path) -> None:
        self.mounts, self.sys = folder / "mountinfo", folder / "sys"
        self.lines: list[str] = []
        for each in ("dev/block", "class/block"):
            (self.sys / each).mkdir(parents=True)

    def disk(self, name: str, number: str, *partitions: tuple[str, str]) -> None:
        whole = self.sys / "devices" / name
        whole.mkdir(parents=True)
        self._known(whole, number)
        for part, its_number in partitions:
            (whole / part).mkdir()
            (whole / part / "partition").write_text("1\n")
            self._known(whole / part, its_number)

    def _known(self, device: Path, number: str) -> None:
        (self.sys / "dev/block" / number).symlink_to(device)
        (self.sys / "class/block" / device.name).symlink_to(device)

    def logical(self, name: str, number: str, *below: str) -> None:
        slaves = self.sys / "devices" / name / "slaves"
        slaves.mkdir(parents=True)
        for each in below:
            (slaves / each).symlink_to(self.sys / "class/block" / each)
        self._known(slaves.parent, number)

    def mount(self, point: str, number: str, kind: str = "xfs", source: str = "none", options: str = "") -> None:
        self.lines.append(f"{len(self.lines) + 20} 1 {number} / {point} rw,noatime {options}- {kind} {source} rw")

    def says(self, folder: Path = DATA) -> bool | None:
        self.mounts.write_text("\n".join(self.lines) + "\n")
        return is_on_root_volume(folder, self.mounts, self.sys)


@pytest.fixture
def computer(tmp_path: Path) -> Computer:
    """An instance with a root volume of two partitions and a second volume."""
    found = Computer(tmp_path)
    found.disk("nvme0n1", "259:0", ("nvme0n1p1", "259:1"), ("nvme0n1p2", "259:2"))
    found.disk("nvme1n1", "259:3")
    found.mount("/", "259:1", source="/dev/nvme0n1p1", options="shared:1 ")
    return found


def test_a_folder_of_the_root_filesystem(computer: Computer) -> None:
    assert computer.says() is True


def test_a_unit_that_mounts_the_same_folder_once_more(computer: Computer) -> None:
    """As systemd does for a service with `ReadWritePaths`."""
    computer.mount("/var/lib/etcd", "259:1", source="/dev/nvme0n1p1")
    assert computer.says() is True


def test_a_volume_of_its_own(computer: Computer) -> None:
    computer.mount("/var/lib/etcd", "259:3", "ext4", "/dev/nvme1n1")
    assert computer.says() is False
    assert computer.says(Path("/var/lib/etcd/deeper")) is False
    assert computer.says(Path("/var/lib/etcd-elsewhere")) is True


def test_another_partition_of_the_root_volume_goes_with_it(computer: Computer) -> None:
    computer.mount("/var", "259:2", source="/dev/nvme0n1p2")
    assert computer.says() is True


def test_the_last_mount_at_a_place_is_the_one_that_is_seen(computer: Computer) -> None:
    computer.mount("/var/lib/etcd", "259:1")
    computer.mount("/var/lib/etcd", "259:3")
    assert computer.says() is False


def test_a_logical_volume_lies_where_its_disks_are(computer: Computer) -> None:
    computer.logical("dm-0", "253:0", "nvme1n1")
    computer.logical("dm-1", "253:1", "nvme1n1", "nvme0n1p2")
    computer.mount("/var/lib/etcd", "253:0")
    assert computer.says() is False
    computer.mount("/var/lib/etcd", "253:1")
    assert computer.says() is True


def test_btrfs_has_a_device_number_of_no_device(tmp_path: Path) -> None:
    computer = Computer(tmp_path)
    computer.disk("nvme0n1", "259:0", ("nvme0n1p1", "259:1"))
    computer.disk("nvme1n1", "259:3")
    computer.mount("/", "0:30", "btrfs", "/dev/nvme0n1p1")
    assert computer.says() is True
    computer.mount("/var/lib/etcd", "259:3", "ext4", "/dev/nvme1n1")
    assert computer.says() is False


def test_a_network_or_memory_filesystem_is_on_no_volume(computer: Computer) -> None:
    computer.mount("/var/lib/etcd", "0:44", "nfs4", "10.0.0.9:/")
    assert computer.says() is False


def test_what_cannot_be_told(computer: Computer, tmp_path: Path) -> None:
    computer.mount("/var/lib/etcd", "0:45", "overlay", "overlay")
    assert computer.says() is None, "it may keep its files on the root volume"
    computer.mount("/var/lib/etcd", "7:7", "ext4", "/dev/loop7")
    assert computer.says() is None, "no such device is known"
    computer.mount("/var/lib/etcd", "0:46", "zfs", "tank/etcd")
    assert computer.says() is None, "a pool does not name its disks"
    computer.disk("loop1", "7:1")
    (computer.sys / "devices/loop1/loop").mkdir()
    computer.mount("/var/lib/etcd", "7:1", "ext4", "/dev/loop1")
    assert computer.says() is None, "its file may lie on the root volume"
    computer.lines = ["nonsense"]
    assert computer.says() is None
    assert is_on_root_volume(DATA, tmp_path / "none", computer.sys) is None


def test_in_a_container_the_root_is_on_no_known_volume(tmp_path: Path) -> None:
    computer = Computer(tmp_path)
    computer.disk("nvme1n1", "259:3")
    computer.mount("/", "0:50", "overlay", "overlay")
    computer.mount("/var/lib/etcd", "259:3", "ext4", "/dev/nvme1n1")
    assert computer.says() is None


def test_this_machine_can_tell() -> None:
    assert is_on_root_volume(Path("/")) is True
