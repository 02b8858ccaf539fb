"""Whether a folder is on the root volume, judged from mount tables and block devices as on EC2."""

from pathlib import Path

import pytest

from agent.system.root_volume import is_on_root_volume, parse_mount

DATA = Path("/var/lib/etcd")


class Machine:
    """A machine's mounts and disks, as files in a folder."""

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

    def on_root(self) -> bool | None:
        self.mounts.write_text("\n".join(self.lines) + "\n")
        return is_on_root_volume(DATA, self.mounts, self.sys)


@pytest.fixture
def machine(tmp_path: Path) -> Machine:
    """An instance with a root volume of two partitions and a second volume."""
    found = Machine(tmp_path)
    found.disk("nvme0n1", "259:0", ("nvme0n1p1", "259:1"), ("nvme0n1p2", "259:2"))
    found.disk("nvme1n1", "259:3")
    found.mount("/", "259:1", source="/dev/nvme0n1p1", options="shared:1 ")
    return found


Mount = tuple[str, str, str, str]
MOUNTS: dict[str, tuple[list[Mount], bool | None]] = {
    "the root filesystem": ([], True),
    "systemd's ReadWritePaths": ([("/var/lib/etcd", "259:1", "xfs", "/dev/nvme0n1p1")], True),
    "another partition": ([("/var", "259:2", "xfs", "/dev/nvme0n1p2")], True),
    "its own volume": ([("/var/lib/etcd", "259:3", "ext4", "/dev/nvme1n1")], False),
    "a volume above": ([("/var/lib", "259:3", "ext4", "/dev/nvme1n1")], False),
    "a name that begins alike": ([("/var/lib/etc", "259:3", "ext4", "/dev/nvme1n1")], True),
    "the last mount wins": ([("/var/lib/etcd", number, "xfs", "none") for number in ("259:1", "259:3")], False),
    "NFS": ([("/var/lib/etcd", "0:44", "nfs4", "10.0.0.9:/")], False),
    "an overlay": ([("/var/lib/etcd", "0:45", "overlay", "overlay")], None),
    "an unknown device": ([("/var/lib/etcd", "7:7", "ext4", "/dev/loop7")], None),
    "a ZFS pool": ([("/var/lib/etcd", "0:46", "zfs", "tank/etcd")], None),
}


@pytest.mark.parametrize("case", MOUNTS)
def test_the_mount_of_the_folder_decides(machine: Machine, case: str) -> None:
    mounts, expected = MOUNTS[case]
    for mount in mounts:
        machine.mount(*mount)
    assert machine.on_root() is expected


def test_a_logical_volume_lies_where_its_disks_are(machine: Machine) -> None:
    machine.logical("dm-0", "253:0", "nvme1n1")
    machine.logical("dm-1", "253:1", "nvme1n1", "nvme0n1p2")
    machine.mount("/var/lib/etcd", "253:0")
    assert machine.on_root() is False
    machine.mount("/var/lib/etcd", "253:1")
    assert machine.on_root() is True


def test_btrfs_has_a_device_number_of_no_device(tmp_path: Path) -> None:
    machine = Machine(tmp_path)
    machine.disk("nvme0n1", "259:0", ("nvme0n1p1", "259:1"))
    machine.disk("nvme1n1", "259:3")
    machine.mount("/", "0:30", "btrfs", "/dev/nvme0n1p1")
    assert machine.on_root() is True
    machine.mount("/var/lib/etcd", "259:3", "ext4", "/dev/nvme1n1")
    assert machine.on_root() is False


def test_a_loop_device_and_an_unreadable_mount_table_are_unknown(machine: Machine, tmp_path: Path) -> None:
    machine.disk("loop1", "7:1")
    (machine.sys / "devices/loop1/loop").mkdir()
    machine.mount("/var/lib/etcd", "7:1", "ext4", "/dev/loop1")
    assert machine.on_root() is None, "its file may lie on the root volume"
    machine.lines = ["nonsense"]
    assert machine.on_root() is None
    assert is_on_root_volume(DATA, tmp_path / "none", machine.sys) is None


def test_in_a_container_the_root_is_on_no_known_volume(tmp_path: Path) -> None:
    machine = Machine(tmp_path)
    machine.disk("nvme1n1", "259:3")
    machine.mount("/", "0:50", "overlay", "overlay")
    machine.mount("/var/lib/etcd", "259:3", "ext4", "/dev/nvme1n1")
    assert machine.on_root() is None


def test_the_real_root_is_on_the_root_volume() -> None:
    assert is_on_root_volume(Path("/")) is True


@pytest.mark.parametrize(
    ("written", "point"), [("/mnt/dä", "/mnt/dä"), (r"/mnt/a\040b", "/mnt/a b"), (r"/mnt/a\134040", r"/mnt/a\040")]
)
def test_a_mount_point_is_read_as_the_kernel_writes_it(written: str, point: str) -> None:
    assert parse_mount(f"30 1 259:1 / {written} rw - xfs /dev/nvme1n1 rw").point == Path(point)


def test_a_link_that_cannot_be_followed_raises_nothing(tmp_path: Path) -> None:
    """The kernel refuses such a loop as it refuses any link in the data root to a command of root."""
    (tmp_path / "data").symlink_to("data")
    assert is_on_root_volume(tmp_path / "data") == is_on_root_volume(tmp_path)
