#!/opt/etcd-asg-agent/python/bin/python3 -ISB
"""Prepares etcd's volume at boot: finds it by name or by ID, and formats it only if it is provably blank.

This is the only code on an instance that could wipe data, so:

- Only the configured device is touched. The only changes are `mke2fs`, and files in /run for var-lib-etcd.mount.
- A kept volume is found by the ID in its NVMe serial number, never by the name that it was attached under.
- Several independent checks look for data. One finding, or one failed read, means that the volume is not blank.
- A volume that is neither blank nor etcd's is left unchanged. The error says what to do, and the agent does not start.

A new EBS volume reads as zeros or as random bytes, and so does encrypted data. Random bytes count as blank only if
nothing was written since this boot began, and EC2 confirms that the volume was created for this launch. A kept
volume must instead have been created by `volumes attach`, and have no entry in its ledger.
This script uses only the standard library; the agent's command `new-volume` queries EC2.
"""

import argparse
import fcntl
import math
import os
import re
import stat
import subprocess
import sys
import time
import tomllib
import unicodedata
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

CONFIG = Path("/etc/etcd-asg-agent/data-volume")
SETTINGS = Path("/etc/etcd-asg-agent/config.toml")
ID_FILE = Path("/run/etcd-kept-volume/volume")
DISKS = Path("/sys/block")
RUN = Path("/run/etcd-data-volume")
AGENT = Path("/usr/bin/etcd-asg-agent")
LABEL = "etcd-data"
ROOT_DISK = "none"
"""The value of DEVICE that selects the root disk."""

KEPT = "kept"
"""The value of DEVICE that selects the volume that `etcd-asg-agent volumes attach` attached."""

TRUE_WORDS = ("true", "yes", "on", "1")
"""The values of `volumes.kept` that the agent reads as true, in any case."""

ASSIGNMENT = re.compile(r"^\s*(?:export[ \t]+)?DEVICE\s*=[ \t]*(.*?)\s*$", re.MULTILINE)
COMMENTED = re.compile(r"""(?:("[^"]*"|'[^']*'|[^\s"'#]+)[ \t]+)?#.*""")

MIB = 1 << 20
EDGE = 16 * MIB
"""Bytes checked at each end. Superblocks, partition tables and the labels of LVM, RAID, LUKS and ZFS are at the front,
at the back, or at both (GPT, ZFS, RAID)."""

SAMPLE = 64 * 1024
STRIDE = 128 * MIB
"""The distance between samples: ext4's block group size. Superblock copies are at the start of block groups, and can
restore a filesystem whose front was overwritten by accident."""

SAMPLES = 4096
"""The most samples to read. On a volume of many TiB the stride grows, or the check would take minutes."""

PAGE = 4096

TOP_BITS = int.from_bytes(b"\x80" * PAGE, "little")
SIGMAS = 9
"""The tolerated deviation from "as many ones as zeros". Random bytes exceed it once in 10^18 pages."""

EC2_SECONDS = 180
"""The time to wait for EC2's answer. A new role's policy takes a moment to apply."""

WAIT_SECONDS = 60.0
"""The time to wait for the device. The volume is attached before the boot, but udev may take a moment to name it."""


class NotBlank(Exception):
    """The volume holds data, or that could not be ruled out. It must not be formatted."""


class GivenUp(Exception):
    """There is no volume to mount. The message gives the reason."""


# ---- finding the volume ----------------------------------------------------------------------------------------------


def asked_for(config: Path) -> str | None:
    """Return the name in the last line of the form DEVICE=NAME, or None if none is configured.

    The line may begin with `export`. Each line of another form is ignored, and gets a warning.
    """
    try:
        text = _text_of(config)
    except FileNotFoundError:
        return None
    except (OSError, UnicodeError) as error:
        raise GivenUp(f"{config} cannot be read: {error}") from error
    for line in map(str.strip, ASSIGNMENT.sub("", text).splitlines()):
        if line and not line.startswith("#"):
            # To ignore a line that looks right would put etcd's data on the root disk.
            if "DEVICE" in line:
                _refuse_lookalikes(config, line.partition("#")[0])
            print(f"Warning: {config}: {line!r} is ignored: only DEVICE=NAME is read", file=sys.stderr)
    values = ["", *ASSIGNMENT.findall(text)]
    name = _name_in(values[-1])
    _refuse_lookalikes(config, name)
    return name or None


def _refuse_lookalikes(config: Path, text: str) -> None:
    """Raise GivenUp if the text has an invisible character, or a typographic space, dash or quote."""
    for character in text:
        if not character.isascii() and unicodedata.category(character) in ("Cf", "Zs", "Pd", "Pi", "Pf"):
            named = f"{unicodedata.name(character).lower()} (U+{ord(character):04X})"
            raise GivenUp(f"{config}: DEVICE has the {named}: retype that line in plain ASCII")


def _name_in(value: str) -> str:
    """Return what follows DEVICE=, without its quotes and its comment."""
    commented = COMMENTED.fullmatch(value)
    name = ((commented[1] or "") if commented else value).strip("\"'")
    return name.lower() if name.lower() in (ROOT_DISK, KEPT) else name


def _text_of(file: Path) -> str:
    """Return the file's text. Raise OSError, or UnicodeError with a message that quotes none of its bytes."""
    text = file.read_text(encoding="utf-8-sig", errors="surrogateescape")

    # Each invalid byte has become a surrogate. UTF-16 without a byte order mark has none, but has a NUL beside each
    # letter. Its DEVICE would be ignored, and etcd's data would go to the root disk.
    if re.search("[\0\udc80-\udcff]", text):
        raise UnicodeError("it has another encoding: save it as UTF-8")
    return text


def names_of(device: str) -> tuple[Path, ...]:
    """Return the names that the kernel and udev may use for a launch template's /dev/sdb or /dev/xvdb.

    On Nitro instances, volumes are nvme1n1, nvme2n1 … in no fixed order, and udev (amazon-ec2-utils) links each EBS
    volume under its attachment name. On Xen the kernel uses xvd for sd.
    """
    found = re.fullmatch(r"/dev/(?:sd|xvd)([a-z]+)", device)
    others = (f"/dev/{kind}{found[1]}" for kind in ("xvd", "sd")) if found else ()
    return tuple(Path(each) for each in dict.fromkeys((device, *others)))


def found(device: str, wait_seconds: float) -> Path:
    """Wait for the block device of that name, and return its real path."""
    deadline = time.monotonic() + wait_seconds
    while True:
        there = [path for path in names_of(device) if path.exists()]
        real = {path.resolve() for path in there}
        if len(real) > 1:
            raise GivenUp(f"{device} may be any of {', '.join(map(str, sorted(real)))}: name it as udev does")
        if real:
            return real.pop()
        if time.monotonic() >= deadline:
            missing = f"{device} is not attached after {wait_seconds:.0f} s (looked for {_listed(names_of(device))})"
            form = "DEVICE takes one whole path, such as /dev/xvdb, without variables. A comment needs a space before #"
            raise GivenUp(missing if re.fullmatch(r"/[\w/.:-]+", device) else f"{missing}. {form}")
        time.sleep(0.2)


def _listed(paths: tuple[Path, ...]) -> str:
    return ", ".join(map(str, paths))


# ---- finding a kept volume -------------------------------------------------------------------------------------------


def id_file_for(device: str, settings: Path) -> Path | None:
    """Return the file that names the kept volume, or None if DEVICE selects another disk.

    Raises GivenUp if DEVICE and `volumes.kept` disagree. Without DEVICE=kept, the agent reports unreadable settings.
    """
    try:
        section = tomllib.loads(_text_of(settings)).get("volumes")
    except (OSError, ValueError, RecursionError) as error:
        if device != KEPT:
            return None
        raise GivenUp(f"DEVICE={KEPT} needs the agent's settings, but {settings} cannot be read: {error}") from error
    volumes = section if isinstance(section, dict) else {}
    is_kept = str(volumes.get("kept")).lower() in TRUE_WORDS
    if is_kept != (device == KEPT):
        has = "has" if is_kept else "does not have"
        raise GivenUp(
            f"DEVICE={device} contradicts {settings}, which {has} volumes.kept = true. No etcd starts on this "
            f"instance. Set both DEVICE={KEPT} and volumes.kept = true, or neither, and restart etcd-asg-agent"
        )
    return Path(str(volumes.get("id_file", ID_FILE))) if is_kept else None


def must_show_ids(disks: Path) -> None:
    """Require an instance that shows volume IDs. If it does, it shows at least that of its root volume."""
    if not any(volume_id(each) for each in disks.glob("*")):
        raise GivenUp(
            f"no disk shows a volume ID ({disks}/*/device/serial), so a kept volume could not be told from another. "
            f"No etcd starts on this instance. DEVICE={KEPT} needs a Nitro instance type"
        )


def named_in(id_file: Path) -> str:
    """Return the ID of the volume that was attached."""
    hint = "No etcd starts until a volume is attached: see journalctl -u etcd-kept-volume"
    try:
        volume = id_file.read_text().strip()
    except (OSError, UnicodeDecodeError) as error:
        raise GivenUp(f"no kept volume is attached: {error}. {hint}") from error
    if not re.fullmatch(r"vol-[0-9a-f]{8,17}", volume):
        raise GivenUp(f"{id_file} does not name a volume. {hint}")
    return volume


def found_by_id(volume: str, wait_seconds: float, disks: Path = DISKS) -> Path:
    """Wait for the block device with this volume ID. NVMe multipath also lists hidden disks, which have no device."""
    deadline = time.monotonic() + wait_seconds
    while True:
        named = (Path("/dev", each.name) for each in sorted(disks.glob("*")) if volume_id(each) == volume)
        there = tuple(each for each in named if each.is_block_device() and volume_id(sysfs_of(each)) == volume)
        if len(there) > 1:
            raise GivenUp(f"{volume} may be any of {_listed(there)}: they have the same serial number")
        if there:
            return there[0]
        if time.monotonic() >= deadline:
            raise GivenUp(f"{volume} is not attached after {wait_seconds:.0f} s: no disk has that serial number")
        time.sleep(0.2)


def may_attach(config: Path, settings: Path) -> bool:
    """Return whether to attach a kept volume. An instance that could not mount it must leave it to the others."""
    try:
        if asked_for(config) != KEPT:
            return False
        id_file_for(KEPT, settings)
        must_show_ids(DISKS)
    except GivenUp as why:
        print(why, file=sys.stderr)
        return False
    return True


# ---- checking its contents -------------------------------------------------------------------------------------------


@dataclass(frozen=True)
class Signature:
    """The result of an uncached blkid probe. It has no tags if blkid found nothing."""

    tags: tuple[tuple[str, str], ...]

    def is_ours(self) -> bool:
        """Return whether the volume holds only an ext4 filesystem with etcd's label."""
        tags = dict(self.tags)
        return (tags.get("TYPE"), tags.get("LABEL"), tags.get("USAGE")) == ("ext4", LABEL, "filesystem") and (
            "PTTYPE" not in tags
        )

    def __str__(self) -> str:
        return " ".join(f"{name}={value}" for name, value in self.tags if name != "DEVNAME")


def signature_of(device: Path) -> Signature:
    """Probe the device. blkid exits with 0 for a signature, 2 for none *or* a read error, 8 for conflicting ones."""
    done = _run("blkid", "--probe", "--output", "export", str(device))
    if done.returncode == 2 and not done.stdout.strip():
        return Signature(())
    if done.returncode != 0:
        raise NotBlank(
            f"blkid exits with {done.returncode}: {_told(done) or 'several signatures, or none that is clear'}"
        )
    tags = tuple(tuple(line.split("=", 1)) for line in done.stdout.splitlines() if "=" in line)
    return Signature(tuple((each[0], each[1]) for each in tags))


def sysfs_of(device: Path) -> Path:
    """Return the sysfs directory of a block device."""
    number = device.stat().st_rdev
    return Path(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}")


def must_be_free(device: Path) -> None:
    """Require a whole, unused disk. O_EXCL detects a mount in any namespace, swap, RAID, LVM and a running mkfs."""
    about = device.stat()
    if not stat.S_ISBLK(about.st_mode):
        raise NotBlank("it is no block device")
    known = sysfs_of(device)
    if not known.is_dir():
        raise NotBlank(f"it has no entry in sysfs ({known})")
    if (known / "partition").exists():
        raise NotBlank("it is a partition of a disk: name the disk")
    if (known / "ro").read_text().strip() != "0":
        raise NotBlank("it is read-only")
    if parts := sorted(each.parent.name for each in known.glob("*/partition")):
        raise NotBlank(f"it has partitions: {', '.join(parts)}")
    if holders := sorted(each.name for each in (known / "holders").iterdir()):
        raise NotBlank(f"it is part of {', '.join(holders)}")
    try:
        os.close(os.open(device, os.O_RDONLY | os.O_EXCL | os.O_CLOEXEC))
    except OSError as error:
        raise NotBlank(f"it is in use, or cannot be opened: {error.strerror}") from error


def is_zero(fd: int, size_bytes: int) -> bool:
    """Return True if both ends and all samples are zero, False if each of their pages is zero or random bytes.

    Raises NotBlank for anything else, including a failed or short read.
    """
    zero = True
    for offset, length in regions(size_bytes):
        try:
            data = os.pread(fd, length, offset)
        except OSError as error:
            raise NotBlank(f"it cannot be read at byte {offset}: {error.strerror}") from error
        if len(data) != length:
            raise NotBlank(f"it cannot be read at byte {offset}: {len(data)} of {length} bytes")
        if data.count(0) == length:
            continue
        zero = False
        for start in range(0, length, PAGE):
            page = data[start : start + PAGE]
            if page.count(0) != len(page) and not is_random(page):
                raise NotBlank(f"it holds data: neither zeros nor random bytes near byte {offset + start}")
    return zero


def is_random(page: bytes) -> bool:
    """Return whether about half of all bits, and of the top bits, are ones. Text, tables and superblocks fail this."""
    bits = int.from_bytes(page, "little")
    counted = ((bits.bit_count(), 8 * PAGE), ((bits & TOP_BITS).bit_count(), PAGE))
    return all(abs(2 * ones - of) < SIGMAS * math.sqrt(of) for ones, of in counted)


def regions(size_bytes: int) -> Iterator[tuple[int, int]]:
    """Yield the offset and length of each region to read. No sample overlaps the ends."""
    if size_bytes < 2 * EDGE:
        raise NotBlank(f"it has {size_bytes} bytes: no volume for etcd")
    for offset in range(0, EDGE, MIB):
        yield offset, MIB
    for offset in sorted(_between(size_bytes)):
        yield offset, SAMPLE
    for offset in range(size_bytes - EDGE, size_bytes, MIB):
        yield offset, MIB


def _between(size_bytes: int) -> set[int]:
    stride = STRIDE * (1 + size_bytes // (STRIDE * SAMPLES))
    quarter = size_bytes // 4 // 4096 * 4096  # where mkfs.xfs begins its allocation groups
    wanted = {*range(stride, size_bytes, stride), 64 * MIB, quarter, 2 * quarter, 3 * quarter}  # 64 MiB: btrfs's copy
    return {offset for offset in wanted if EDGE <= offset <= size_bytes - EDGE - SAMPLE}


def must_be_blank(device: Path, agent: Path) -> None:
    """Raise NotBlank at the first check that fails."""
    must_be_free(device)
    try:
        fd = os.open(device, os.O_RDONLY | os.O_CLOEXEC)
    except OSError as error:
        raise NotBlank(f"it cannot be opened: {error.strerror}") from error
    try:
        size_bytes = os.lseek(fd, 0, os.SEEK_END)
        zero = is_zero(fd, size_bytes)
        front = os.pread(fd, PAGE, 0)
    finally:
        os.close(fd)
    must_be_unsigned(device, frozenset() if zero else chance_hits(front))
    if not zero:
        must_be_new(device, agent)


def must_be_unsigned(device: Path, chance: frozenset[str] = frozenset()) -> None:
    """Require that blkid and wipefs, which know some hundred formats, find no signature.

    `chance` lists the formats whose signatures are false positives on this volume.
    """
    signature = signature_of(device)
    kinds = {value for name, value in signature.tags if name in ("TYPE", "PTTYPE")}
    if signature.tags and not (kinds and kinds <= chance):
        raise NotBlank(f"it holds {signature}")
    wiping = _run("wipefs", "--no-act", "--noheadings", "--output", "TYPE", str(device))
    if wiping.returncode != 0 or not set(wiping.stdout.split()) <= chance:
        raise NotBlank(f"wipefs finds {_told(wiping) or 'something'}")


def chance_hits(front: bytes) -> frozenset[str]:
    """Return the formats that random bytes sometimes match, and that this volume's header fields rule out.

    libblkid detects an Atari partition table by a few plausible fields (1 in 2,500 volumes of 1 TiB), and HFS+ by two
    bytes (1 in 33,000). Other false positives are too rare to handle: such a volume is refused.
    """
    impossible = {"atari": not _may_be_atari(front), "hfsplus": not _may_be_hfsplus(front)}
    return frozenset(kind for kind, is_impossible in impossible.items() if is_impossible)


def _may_be_atari(front: bytes) -> bool:
    """Return whether each of the four entries is unused, or a named partition on the disk (big-endian, AHDI 3.0)."""
    sectors = int.from_bytes(front[0x1C2:0x1C6], "big")
    for at in range(0x1C6, 0x1F6, 12):
        flags, name = front[at], front[at + 1 : at + 4]
        start, size = (int.from_bytes(front[at + field : at + field + 4], "big") for field in (4, 8))
        used, reserved = flags & 0x01, flags & 0x7E
        if used and (reserved or not name.isalnum() or not start or not size or start + size > sectors):
            return False
    return True


def _may_be_hfsplus(front: bytes) -> bool:
    """Return False for an HFS+ header whose version is not 4 or 5 (Apple's TN1150). HFS wrappers are not examined."""
    return front[1024:1026] not in (b"H+", b"HX") or int.from_bytes(front[1026:1028], "big") in (4, 5)


# ---- checking that it is new -----------------------------------------------------------------------------------------


def must_be_new(device: Path, agent: Path) -> None:
    """Require no write since this boot began, and EC2's confirmation that the volume was created for this launch."""
    random = "it reads as random bytes, which may be encrypted data"
    known = sysfs_of(device)
    try:
        writes = int((known / "stat").read_text().split()[4])  # Documentation/block/stat.rst: requests since the boot
    except (OSError, ValueError, IndexError) as error:
        raise NotBlank(f"{random}, and {known}/stat cannot be read: {error}") from error
    if writes:
        raise NotBlank(f"{random}, and it was written to since this boot began")
    volume = volume_id(known)
    if volume is None:
        raise NotBlank(f"{random}, and its volume ID is unknown: only Nitro instances show it ({known}/device/serial)")
    asked = [str(agent), "new-volume", volume, "--wait", str(EC2_SECONDS)]
    try:
        done = subprocess.run(
            asked, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False, timeout=2 * EC2_SECONDS
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise NotBlank(f"{random}, and EC2 could not be asked whether {volume} is new: {error}") from error
    if done.returncode != 0:
        raise NotBlank(f"{random}, and EC2 does not say that {volume} is new: {_told(done)}")


def volume_id(known: Path) -> str | None:
    """Return the volume ID from the NVMe serial number, which is the ID without its hyphen."""
    try:
        serial = (known / "device/serial").read_text().strip()
    except OSError, UnicodeDecodeError:
        return None
    found = re.fullmatch(r"vol-?([0-9a-f]{8,17})", serial)
    return f"vol-{found[1]}" if found else None


# ---- formatting ------------------------------------------------------------------------------------------------------


@contextmanager
def locked(device: Path, wait_seconds: float) -> Iterator[None]:
    """Lock out a second run of this script. udev also respects the lock (systemd.io/BLOCK_DEVICE_LOCKING)."""
    try:
        fd = os.open(device, os.O_RDONLY | os.O_CLOEXEC)
    except OSError as error:
        raise GivenUp(f"{device} cannot be opened: {error.strerror}") from error
    try:
        deadline = time.monotonic() + wait_seconds
        while not _try_lock(fd):
            if time.monotonic() >= deadline:
                raise GivenUp(f"{device} is locked by another process")
            time.sleep(0.2)
        yield
    finally:
        os.close(fd)


def _try_lock(fd: int) -> bool:
    """Return whether the lock was taken. udev holds it while it probes a disk that was just attached."""
    try:
        fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


def made_ready(device: Path, agent: Path, dry_run: bool, wait_seconds: float, kept: str | None) -> str:
    """Format the volume if it is blank, and describe the result. Raises GivenUp if it is neither blank nor etcd's."""
    with locked(device, wait_seconds):
        try:
            if signature_of(device).is_ours():
                return f"{device} is etcd's volume"
            must_be_blank(device, agent)
        except NotBlank as why:
            discard = "terminate the instance (its group launches another one)"
            if kept:
                discard = f"suspend launches, terminate the instance and run `etcd-asg-agent volumes delete {kept}`"
            raise GivenUp(
                f"{device} is left as it is: {why}. No etcd starts on this instance. If nothing on the volume matters, "
                f"{discard}, or empty the volume by hand "
                f"(blkdiscard --zeroout {device}); if it holds etcd's data, e2label {device} {LABEL}"
            ) from why
        if dry_run:
            return f"{device} is blank, and would be formatted"
        _format(device)
        return f"{device} was blank, and is etcd's volume now"


def _format(device: Path) -> None:
    """Create the filesystem. nodiscard preserves data that the checks missed. Root needs no reserved blocks."""
    done = _run("mke2fs", "-q", "-t", "ext4", "-L", LABEL, "-m", "0", "-E", "nodiscard", str(device))
    if done.returncode != 0:
        raise GivenUp(f"mke2fs {device}: {_told(done)}")
    if not signature_of(device).is_ours():
        raise GivenUp(f"{device} was formatted, but blkid does not find the new filesystem")


def _run(*command: str) -> subprocess.CompletedProcess[str]:
    plain = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL": "C"}
    return subprocess.run(command, env=plain, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)


def _told(done: subprocess.CompletedProcess[str]) -> str:
    return " ".join((done.stdout + " " + done.stderr).split())


def prepare(
    config: Path, run: Path, wait_seconds: float, dry_run: bool, agent: Path = AGENT, settings: Path = SETTINGS
) -> str:
    """Link `run`/device to the volume for var-lib-etcd.mount, or create `run`/root-disk if nothing is to be mounted."""
    device = asked_for(config)
    if device is None:
        raise GivenUp(f"no data volume is configured: set DEVICE=/dev/xvdb or DEVICE={ROOT_DISK} in {config}")
    id_file = id_file_for(device, settings)
    if device == ROOT_DISK:
        if not dry_run:
            (run / "root-disk").touch()
        return "etcd's data goes to the root disk, as configured"
    if id_file is None:
        kept, volume = None, found(device, wait_seconds)
    else:
        must_show_ids(DISKS)
        kept = named_in(id_file)
        volume = found_by_id(kept, wait_seconds)
    said = made_ready(volume, agent, dry_run, wait_seconds, kept)
    if not dry_run:
        (run / "root-disk").unlink(missing_ok=True)
        (run / "device").unlink(missing_ok=True)
        (run / "device").symlink_to(volume)
        if kept:
            (run / KEPT).touch()  # enables the handover units
    return f"{kept}: {said}" if kept else said


def main() -> int:
    parser = argparse.ArgumentParser(description="Prepares etcd's volume for mounting; formats it only if blank.")
    parser.add_argument("--dry-run", action="store_true", help="say what would be done, and change nothing")
    parser.add_argument("--config", type=Path, default=CONFIG, help=f"file with DEVICE= (default {CONFIG})")
    parser.add_argument("--may-attach", action="store_true", help="only exit with 0 if a kept volume is to be attached")
    parser.add_argument("--is-unnamed", action="store_true", help="only exit with 0 if DEVICE is not set yet")
    parser.add_argument("--settings", type=Path, default=SETTINGS, help=f"the agent's settings (default {SETTINGS})")
    parser.add_argument("--run", type=Path, default=RUN, help=argparse.SUPPRESS)
    parser.add_argument("--agent", type=Path, default=AGENT, help=argparse.SUPPRESS)
    parser.add_argument("--wait", type=float, default=WAIT_SECONDS, metavar="SECONDS", help="wait for the device")
    asked = parser.parse_args()
    if asked.may_attach:
        return 0 if may_attach(asked.config, asked.settings) else 1
    try:
        if asked.is_unnamed:
            return 0 if asked_for(asked.config) is None else 1
        print(prepare(asked.config, asked.run, asked.wait, asked.dry_run, asked.agent, asked.settings))
    except GivenUp as why:
        print(why, file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
