"""The image that `make delivery` provisioned, on a booted Debian: what it is, and where its etcd's data goes.

The machine has a real block device for a data volume: a loop device, under the name that a launch template gives.
"""

import hashlib
import re
import shutil
import subprocess
import tarfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from lab.aws.foundation import client
from lab.client import Lab
from lab.spec import IMDS_PORT, REGION
from packer.etcd import build
from tests.delivery.booted import Booted, booted, copied, group_of_one
from tests.delivery.lab_instance import IN_A_CONTAINER, TO_THE_LAB, configure, identity_on, serves
from tests.delivery.marks import ON_THE_IMAGE
from tests.delivery.paths import USER_DATA, Debian
from tests.delivery.releases import ARCH
from tests.delivery.units import AGENT, ETCD, MOUNT, VOLUME
from tests.kit.checkout import ROOT
from tests.kit.etcd import versions
from tests.kit.lab.harness import wait_until
from tests.kit.manual.pages import Blocks, runs

pytestmark = ON_THE_IMAGE

RUNS = ("first", "second", "anew")
NAME = "/dev/xvdb"
GROW = "etcd-grow-volume.service"


# ---- what it is ------------------------------------------------------------------------------------------------------


def test_provisioned_twice_and_on_another_machine_it_is_the_same(debian: Debian) -> None:
    """Every package, and every file with its kind, mode, owner and digest (packer/image/manifest.py)."""
    first, second, anew = ((debian.folder / f"image.{run}.manifest").read_text().splitlines() for run in RUNS)
    assert len(first) > 10_000
    assert sorted(set(first) ^ set(second)) == []
    assert sorted(set(first) ^ set(anew)) == []


def test_its_self_check_ran_last_and_passed(debian: Debian) -> None:
    for run in RUNS:
        _, check = (debian.folder / f"image.{run}.log").read_text().split("provision: the self-check\n")
        assert "etcd-version" in check, "etcd-asg-agent doctor --image"
        assert " check: " not in check
        assert "Builds finished" in check


@pytest.mark.tier("release")
def test_its_etcd_is_the_build_of_the_pinned_go_and_doctor_has_no_warning(debian: Debian) -> None:
    with tarfile.open(build.stored(versions.default_line(), ARCH)) as archive:
        for name in build.PROGRAMS:
            assert (debian.image / "usr/local/bin" / name).read_bytes() == archive.extractfile(name).read()
    go = re.findall(r"-(go[\d.]+)\.", (versions.BUILDS / "toolchain.sum").read_text())[0]
    assert f"Go Version: {go}\n" in out(str(debian.image / "usr/local/bin/etcd"), "--version")
    (finding,) = re.findall(r"(\w+) +etcd-version", (debian.folder / "image.first.log").read_text())
    assert finding == "ok"


def test_an_official_release_is_downloaded_on_request(debian: Debian) -> None:
    digest = hashlib.sha256(versions.default().etcd.read_bytes()).hexdigest()
    facts = (debian.folder / "image.release.manifest").read_text()
    assert f"\nfile /usr/local/bin/etcd f 0755 root:root {digest}\n" in facts
    assert "Uploading dist/packages/etcd_" in (debian.folder / "image.first.log").read_text()
    assert "Uploading dist/packages/etcd_" not in (debian.folder / "image.release.log").read_text()


@pytest.mark.parametrize("run", ["second", "release"])
def test_what_is_in_it(debian: Debian, run: str) -> None:
    facts = (debian.folder / f"image.{run}.manifest").read_text()
    assert "\npackage etcd-server" not in facts, "the distribution's would start a cluster of its own"
    for package in ("amazon-ec2-utils", "prometheus-node-exporter", "etcd-asg-agent", "e2fsprogs"):
        assert f"\npackage {package}:" in facts
    for path, mode in (
        ("/usr/local/bin/etcd", "0755"),
        ("/usr/local/bin/etcdctl", "0755"),
        ("/usr/local/sbin/etcd-data-volume", "0755"),
        ("/etc/sysctl.d/60-etcd.conf", "0644"),
        ("/etc/systemd/journald.conf.d/60-etcd.conf", "0644"),
        ("/etc/etcd-asg-agent/data-volume", "0644"),
    ):
        assert f"\nfile {path} f {mode} root:root " in facts
    assert "/etc/systemd/system/apt-daily.timer l 0777 root:root /dev/null" in facts
    assert "/etc/ssh/ssh_host_" not in facts
    assert "/usr/sbin/policy-rc.d" not in facts


@pytest.fixture(scope="module")
def bare(debian: Debian, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    root = copied(debian.image, tmp_path_factory.mktemp("image") / "root")
    yield root
    shutil.rmtree(root)


@pytest.mark.parametrize(
    ("path", "text", "said"),
    [
        ("root/.ssh/id_rsa", "-----BEGIN OPENSSH PRIVATE KEY-----\n", "/root/.ssh/id_rsa holds a private key"),
        ("home/admin/notes", "AKIAABCDEFGHIJKLMNOP\n", "/home/admin/notes holds an AWS access key"),
        ("var/lib/etcd/data/member/snap/db", "x", "/var/lib/etcd"),
        ("var/lib/amazon/ssm/registration", "i-0abc\n", "the SSM Agent has run"),
        ("etc/machine-id", "0123456789abcdef0123456789abcdef\n", "/etc/machine-id is not empty"),
        ("etc/etcd-asg-agent/data-volume", "DEVICE=/dev/xvdb\n", "names a device"),
        ("etc/systemd/system/etcd.service.d/x.conf", "[Service]\nNonsense=1\n", "systemd finds"),
        ("usr/sbin/policy-rc.d", "#!/bin/sh\nexit 101\n", "policy-rc.d"),
        ("usr/local/bin/etcd", "#!/bin/sh\necho etcd Version: 3.5.1\n", "doctor --image"),
        ("usr/local/bin/etcd", "#!/bin/sh\necho etcd Version: 3.6.2\n", "doctor --image"),
    ],
)
def test_its_self_check_fails_the_build(bare: Path, path: str, text: str, said: str) -> None:
    shutil.copy(ROOT / "packer/image/check", bare / "root/check")
    planted = bare / path
    kept = planted.read_bytes() if planted.exists() else None
    made = [each for each in planted.parents if not each.exists()]
    planted.parent.mkdir(parents=True, exist_ok=True)
    planted.write_text(text)
    try:
        asked = ["unshare", "--net", "chroot", str(bare), "bash", "/root/check"]
        done = subprocess.run(asked, capture_output=True, text=True, check=False, timeout=100)
        assert done.returncode == 1
        assert said in done.stderr
    finally:
        if kept is not None:
            planted.write_bytes(kept)
        else:
            planted.unlink()
        for folder in made:
            folder.rmdir()


# ---- where its data goes ---------------------------------------------------------------------------------------------


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[str]:
    """A blank volume of 512 MiB."""
    with attached(tmp_path / "volume") as device:
        yield device


@contextmanager
def attached(file: Path) -> Iterator[str]:
    """A file as a block device; blank where the file does not exist yet."""
    if not file.exists():
        with file.open("wb") as made:
            made.truncate(1 << 29)
    device = out("losetup", "--find", "--show", str(file))
    try:
        yield device
    finally:
        subprocess.run(["losetup", "--detach", device], check=True)


def out(*command: str) -> str:
    return subprocess.run(command, capture_output=True, text=True, check=False).stdout.strip()


def name_device(root: Path, device: str) -> None:
    """As user data does, before the boot; the wait for a missing volume is 1 s instead of a minute."""
    (root / "etc/etcd-asg-agent/data-volume").write_text(f"DEVICE={device}\n")
    hurried = root / f"etc/systemd/system/{VOLUME}.d/hurried.conf"
    hurried.parent.mkdir(exist_ok=True)
    hurried.write_text("[Service]\nExecStart=\nExecStart=/usr/local/sbin/etcd-data-volume --wait 1\n")


@pytest.fixture
def root(bare: Path) -> Iterator[Path]:
    """The image, with no more than a volume's name changed by a test."""
    written = [bare / "etc/etcd-asg-agent" / name for name in ("data-volume", "config.toml")]
    before = [each.read_text() for each in written]
    yield bare
    for path, text in zip(written, before, strict=True):
        path.write_text(text)
    assert list((bare / "var/lib").glob("etcd/*")) == [], "nothing was put on the root disk"


def ran(machine: Booted) -> bool:
    """Whether systemd let the agent start: without settings it then ends, with code 2."""
    return machine.show(AGENT, "ExecMainStatus") == "2"


def said(machine: Booted) -> str:
    return "\n".join(str(event["MESSAGE"]) for event in machine.journal(f"--unit={VOLUME}", "--boot"))


def test_without_a_device_setting_nothing_is_touched(root: Path, disk: str) -> None:
    """A blank volume is there; then user data names it, as the Terraform module's does."""
    with booted(root, "etcd-image-untold", f"--bind={disk}:{NAME}") as machine:
        assert machine.run("systemctl", "start", AGENT, check=False).returncode != 0
        assert not ran(machine)
        assert "DEVICE=/dev/xvdb or DEVICE=none" in said(machine)
        assert out("blkid", "--probe", disk) == ""
        assert machine.run("systemctl", "start", ETCD, check=False).returncode != 0, "nor does etcd start"
        script = USER_DATA.read_text().replace("${config_toml}", "").replace("${boot_script}", "")
        machine.run("sh", "-c", script.replace("${data_volume}", NAME).replace("${config_optional_toml}", ""))
        wait_until(lambda: ran(machine), 30, "the agent to be started")
        assert machine.show(MOUNT, "ActiveState") == "active"
        assert "was blank" in said(machine)


@pytest.mark.tier("release")
@runs("image.md#the-data-volume")
def test_the_page_names_the_volume_and_starts_the_agent(root: Path, disk: str, blocks: Blocks) -> None:
    (block,) = blocks
    with booted(root, "etcd-image-page", f"--bind={disk}:{NAME}") as machine:
        machine.run("bash", "-euc", block.script)
        wait_until(lambda: ran(machine), 30, "the agent to be started")
        assert machine.show(MOUNT, "ActiveState") == "active"


@pytest.mark.tier("release")
@runs("image.md#if-the-volume-is-refused")
def test_a_volume_with_data_is_untouched_and_the_agent_does_not_start(root: Path, disk: str, blocks: Blocks) -> None:
    (block,) = blocks
    subprocess.run(["mke2fs", "-q", "-t", "ext4", "-L", "photos", disk], check=True)
    before = out("sha256sum", disk)
    name_device(root, NAME)
    with booted(root, "etcd-image-foreign", f"--bind={disk}:{NAME}") as machine:
        assert not ran(machine)
        assert machine.show(MOUNT, "ActiveState") == "inactive"
        typed = machine.run("bash", "-euc", block.script, check=False)
        assert "is left as it is" in typed.stdout, "the journal"
        assert "is left as it is" in typed.stderr, "the dry run"
        assert machine.run("systemctl", "start", AGENT, check=False).returncode != 0
        assert machine.run("systemctl", "start", ETCD, check=False).returncode != 0
        assert not ran(machine)
    assert out("sha256sum", disk) == before


def test_an_enlarged_volume_is_mounted_and_grows_where_the_kernel_allows(root: Path, disk: str) -> None:
    """Growing needs CAP_SYS_RESOURCE, which some test machines withhold. They show that a failure blocks nothing."""
    may_grow = int(Path("/proc/self/status").read_text().partition("CapBnd:")[2].split()[0], 16) >> 24 & 1
    whole = int(out("blockdev", "--getsize64", disk))
    out("mke2fs", "-q", "-t", "ext4", "-L", "etcd-data", disk, f"{whole // 2048}k")
    name_device(root, NAME)
    with booted(root, "etcd-image-grows", f"--bind={disk}:{NAME}", f"--bind={disk}") as machine:
        wait_until(lambda: machine.show(GROW, "ExecMainExitTimestampMonotonic") != "0" or grown(machine), 60, "growth")
        size = int(machine.run("df", "--block-size=1", "--output=size", "/var/lib/etcd").stdout.split()[1])
        assert (size > whole / 2, ran(machine)) == (bool(may_grow), True)
        assert may_grow or "Failed to resize" in machine.run("journalctl", f"--unit={GROW}").stdout


def grown(machine: Booted) -> bool:
    return "Successfully resized" in machine.run("journalctl", f"--unit={GROW}").stdout


def test_a_volume_that_is_missing_keeps_the_agent_from_the_root_disk(root: Path) -> None:
    name_device(root, NAME)
    with booted(root, "etcd-image-missing") as machine:
        assert not ran(machine)
        assert "is not attached" in said(machine)
        assert machine.run("systemctl", "start", AGENT, check=False).returncode != 0
        machine.run("sh", "-c", "echo DEVICE=none >/etc/etcd-asg-agent/data-volume")
        machine.run("systemctl", "start", AGENT, check=False)
        assert ran(machine), "unless that is what was asked for"
        assert "root disk" in said(machine)
        assert machine.show(MOUNT, "ActiveState") == "inactive"


@pytest.mark.tier("release")
def test_metrics_limits_and_order(root: Path, disk: str) -> None:
    name_device(root, NAME)
    with booted(root, "etcd-image-facts", f"--bind={disk}:{NAME}") as machine:
        assert not [event for event in machine.journal("--boot") if "ordering cycle" in str(event["MESSAGE"])]
        metrics = machine.run("curl", "--silent", "--fail", "http://127.0.0.1:9100/metrics").stdout
        assert 'node_systemd_unit_state{name="etcd-data-volume.service",state="active",type="oneshot"} 1' in metrics
        assert 'fstype="ext4",mountpoint="/var/lib/etcd"' in metrics
        assert "SystemMaxUse=500M" in machine.run("systemd-analyze", "cat-config", "systemd/journald.conf").stdout
        assert machine.run("systemctl", "is-enabled", "apt-daily.timer", check=False).stdout.strip() == "masked"
        options = machine.run("findmnt", "--noheadings", "--output=OPTIONS", "/var/lib/etcd").stdout
        assert {"noatime", "nodev", "nosuid", "noexec"} <= set(options.strip().split(","))


# ---- and a cluster on it ---------------------------------------------------------------------------------------------


@pytest.fixture
def lab(tmp_path: Path) -> Iterator[Lab]:
    with group_of_one(tmp_path / "lab") as lab:
        yield lab


@pytest.mark.tier("release")
def test_a_member_lives_on_its_volume_through_reboots(debian: Debian, lab: Lab, disk: str, tmp_path: Path) -> None:
    """Without its volume, the instance must not start as a new member."""
    root = copied(debian.image, tmp_path / "root")
    configure(root, lab, lab.instances()[0])
    name_device(root, NAME)
    with booted(root, "etcd-image-member", f"--bind={disk}:{NAME}") as machine:
        wait_until(lambda: serves(machine), 60, "a cluster that serves")
        uuid, identity = out("blkid", "--probe", "-o", "value", "-s", "UUID", disk), identity_on(machine)
        assert machine.run("findmnt", "--noheadings", "--output=FSTYPE", "/var/lib/etcd").stdout.strip() == "ext4"
        began = time.monotonic()
        machine.power_off()
        assert time.monotonic() - began < 60
        assert "clean" in out("sh", "-c", f"dumpe2fs -h {disk} 2>/dev/null | grep 'Filesystem state'")
        assert "needs_recovery" not in out("sh", "-c", f"dumpe2fs -h {disk} 2>/dev/null"), "unmounted, in order"
        machine.boot()
        wait_until(lambda: serves(machine), 60, "a cluster that serves")
        assert (out("blkid", "--probe", "-o", "value", "-s", "UUID", disk), identity_on(machine)) == (uuid, identity)
    assert list((root / "var/lib/etcd").glob("*")) == [], "nothing of it is on the root disk"
    with booted(root, "etcd-image-lost") as machine:
        assert machine.show(AGENT, "ActiveState") == "inactive"
        assert machine.run("systemctl", "start", AGENT, check=False).returncode != 0
    with booted(root, "etcd-image-again", f"--bind={disk}:{NAME}") as machine:
        wait_until(lambda: serves(machine), 60, "a cluster that serves")
        assert identity_on(machine) == identity


# ---- a volume that reads as random bytes -----------------------------------------------------------------------------


def encrypted(file: Path, text: bytes) -> None:
    """512 MiB as plain dm-crypt leaves them: without a header, and no different from random bytes."""
    cipher = ("openssl", "enc", "-aes-256-ctr", "-pass", "pass:test", "-pbkdf2", "-nosalt")
    with file.open("wb") as into, subprocess.Popen(cipher, stdin=subprocess.PIPE, stdout=into) as running:
        assert running.stdin is not None
        for _ in range(512):
            running.stdin.write((text * (1 << 20))[: 1 << 20])
    assert running.returncode == 0


def as_nitro_shows_it(folder: Path, device: str, volume: str) -> str:
    """The kernel's folder about this disk, with the volume's ID in it: an option of systemd-nspawn."""
    (folder / "holders").mkdir(parents=True)
    (folder / "device").mkdir()
    (folder / "ro").write_text("0\n")
    (folder / "stat").write_text("900 0 9000 100 0 0 0 0 0 0 0\n")
    (folder / "device/serial").write_text(volume.replace("-", "") + "\n")
    return f"--bind-ro={folder}:/sys/devices/virtual/block/{Path(device).name}"


def test_a_member_lives_on_a_new_volume_of_random_bytes_and_ciphertext_is_left(debian: Debian, tmp_path: Path) -> None:
    """The agent's own command asks the emulated EC2, which made two volumes at the launch: one of a snapshot."""
    root = copied(debian.image, tmp_path / "root")
    with ExitStack() as there:
        lab = there.enter_context(group_of_one(tmp_path / "lab"))
        instance, ec2 = lab.instances()[0], client("ec2", lab.endpoint)
        configure(root, lab, instance)
        name_device(root, NAME)
        drop_in = root / f"etc/systemd/system/{VOLUME}.d/lab.conf"
        way = {"region": REGION, "endpoint": lab.endpoint, "address": instance.address, "port": IMDS_PORT}
        drop_in.write_text(TO_THE_LAB.format(**way) + IN_A_CONTAINER)
        which = [{"Name": "attachment.instance-id", "Values": [instance.id]}]
        volumes = {each["SnapshotId"]: each["VolumeId"] for each in ec2.describe_volumes(Filters=which)["Volumes"]}
        new = volumes.pop("")
        ((snapshot, old),) = volumes.items()

        encrypted(tmp_path / "old", b"some plain text\n")
        device = there.enter_context(attached(tmp_path / "old"))
        before = out("sha256sum", device)
        shown = as_nitro_shows_it(tmp_path / "sys-old", device, old)
        with booted(root, "etcd-image-ciphertext", f"--bind={device}:{NAME}", shown) as machine:
            wait_until(lambda: "is left as it is" in said(machine), 60, "a refusal")
            assert f"EC2 does not say that {old} is new" in said(machine)
            assert f"it was created from {snapshot}" in said(machine)
            assert machine.show(AGENT, "ActiveState") == "inactive"
        assert out("sha256sum", device) == before

        shutil.rmtree(root / "var/lib/etcd-data-volume")  # the next boot is another instance's first one
        encrypted(tmp_path / "new", b"\0")
        device = there.enter_context(attached(tmp_path / "new"))
        shown = as_nitro_shows_it(tmp_path / "sys-new", device, new)
        with booted(root, "etcd-image-random", f"--bind={device}:{NAME}", shown) as machine:
            wait_until(lambda: serves(machine), 60, "a cluster that serves")
            assert "was blank" in said(machine)
            assert machine.run("findmnt", "--noheadings", "--output=FSTYPE", "/var/lib/etcd").stdout.strip() == "ext4"
