#!/opt/etcd-asg-agent/python/bin/python3 -ISB
"""Prints an image's manifest: one line per package, and one per file with its kind, mode, owner and digest.

Two images with equal manifests are identical. The manifest omits times and the paths in SKIPPED, which hold runtime
state or are recreated at boot.
"""

import grp
import hashlib
import os
import pwd
import stat
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

SKIPPED = {
    "/dev": "virtual filesystem",
    "/proc": "virtual filesystem",
    "/run": "runtime state",
    "/sys": "virtual filesystem",
    "/tmp": "runtime state",  # noqa: S108
    "/var/tmp": "the image puts nothing there",  # noqa: S108
    "/etc/machine-id": "empty in the image; systemd writes a new ID at boot",
    "/var/log": "build logs; emptied at the end, and written to since",
    "/var/cache/apt": "emptied; apt recreates its caches",
    "/var/lib/apt": "lists and states of downloads",
    "/var/cache/debconf": "its backups and their times",
    "/var/cache/ldconfig": "has inode numbers and times in it",
    "/var/lib/systemd": "seeds, timers and clocks of this boot",
    "/var/lib/dpkg/lock": "a lock",
    "/var/lib/dpkg/lock-frontend": "a lock",
    "/var/lib/dpkg/triggers/Lock": "a lock",
    "/var/lib/dpkg/status-old": "a backup of dpkg's status",
    "/var/lib/dpkg/status": "repeats the `package` lines in another order",
}


def files(root: Path) -> Iterator[str]:
    """Yield one line for each file of the root filesystem, sorted by path."""
    device = root.lstat().st_dev
    waiting = [root]
    while waiting:
        path = waiting.pop()
        if str(path) in SKIPPED:
            continue
        about = path.lstat()
        mode = f"{stat.S_IMODE(about.st_mode):04o}"
        yield " ".join(["file", str(path), _kind(about), mode, _owner(about), _content(path, about)]).rstrip()
        if stat.S_ISDIR(about.st_mode) and about.st_dev == device:
            waiting += sorted(path.iterdir(), reverse=True)


def _kind(about: os.stat_result) -> str:
    return stat.filemode(about.st_mode)[0].replace("-", "f")


def _owner(about: os.stat_result) -> str:
    return f"{pwd.getpwuid(about.st_uid).pw_name}:{grp.getgrgid(about.st_gid).gr_name}"


def _content(path: Path, about: os.stat_result) -> str:
    if stat.S_ISLNK(about.st_mode):
        return str(path.readlink())
    if stat.S_ISREG(about.st_mode):
        with path.open("rb") as file:
            return hashlib.file_digest(file, "sha256").hexdigest()
    return ""


def packages() -> Iterator[str]:
    """Return one line for each package that dpkg lists."""
    shown = "${Package}:${Architecture} ${Version} ${db:Status-Status}\n"
    asked = ["dpkg-query", "--show", f"--showformat={shown}"]
    said = subprocess.run(asked, capture_output=True, text=True, check=True).stdout
    return (f"package {line}" for line in sorted(said.splitlines()))


def main() -> int:
    for line in (*packages(), *files(Path("/"))):
        print(line)
    return 0


if __name__ == "__main__":
    sys.exit(main())
