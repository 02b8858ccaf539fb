"""Chooses the etcd binary for a lab, and fetches one if there is none.

tools/choose_etcd imports this module before any library is installed.
"""

import fcntl
import os
import re
import shutil
import subprocess
import sys
import sysconfig
from pathlib import Path
from tempfile import TemporaryDirectory

from agent.host.etcd_binary import EtcdBinary, tool_beside
from agent.model.etcd.version_advice import advice_on
from agent.model.etcd.versions import LINES, dotted
from agent.model.faults import CallError
from lab.spec import LabError

PREFERRED_LINE = (3, 7)
"""The line of a new cluster's image."""

RELEASE = re.compile(r"\d+\.\d+\.\d+")

WAYS_OUT = f"""Do one of these:
  - Put etcd, etcdctl and etcdutl on PATH: {", ".join(dotted(line.minimum) for line in LINES)} or a later patch.
  - Pass --etcd PATH.
  - Set https_proxy, or set ETCD_RELEASE_URL to a mirror of etcd's releases.
  - In a checkout, run `make lab`, which can also build etcd."""


def find_etcd(given: str | None = None) -> str:
    """Return the given etcd, else a supported one on PATH, else one of `make etcd`, else the user's cached one.

    If that cannot be fetched, any etcd on PATH will do.
    """
    if given:
        return str(Path(given).absolute()) if "/" in given else given  # each machine runs in its own folder
    if found := supported_etcd() or fetched_etcd(Path(".cache/etcd")):
        return str(found)

    try:
        return str(cached_etcd(_user_cache()))
    except (LabError, OSError) as error:
        problem = f"there is no supported etcd on PATH, and none could be fetched: {error}"
        unsupported = shutil.which("etcd")
        if unsupported is None:
            raise LabError(f"{problem}\n{WAYS_OUT}") from None
        print(f"lab: {problem}\nlab: trying {unsupported} instead", file=sys.stderr)
        return str(Path(unsupported).absolute())


def supported_etcd() -> str | None:
    """Return the first etcd on PATH that is of a supported version, and has etcdutl to restore snapshots."""
    candidates = (Path(folder, "etcd").absolute() for folder in os.get_exec_path())
    return next((str(etcd) for etcd in candidates if _is_supported(etcd)), None)


def _is_supported(etcd: Path) -> bool:
    try:
        version = EtcdBinary(str(etcd)).version()
    except CallError:
        return False
    return advice_on(version) is None and tool_beside(etcd, "etcdutl") is not None


def beside(etcd: str, tool: str) -> str:
    """Return the tool in the folder of this etcd, or only its name if it is not there."""
    found = Path(etcd).with_name(tool)
    return str(found) if "/" in etcd and found.exists() else tool


def fetched_etcd(folder: Path) -> Path | None:
    """Return FOLDER/VERSION/etcd of the newest release of the preferred line, else of the newest of any line."""
    found = {
        tuple(map(int, path.parent.name.split("."))): path
        for path in folder.glob("*/etcd")
        if RELEASE.fullmatch(path.parent.name) and shutil.which(path)
    }
    if not found:
        return None
    return found[max(found, key=lambda version: (version[:2] == PREFERRED_LINE, version))].resolve()


def cached_etcd(folder: Path) -> Path:
    """Return FOLDER/etcd. Unless it is supported, first replace it by an official release of the preferred line."""
    etcd = folder / "etcd"
    if _is_supported(etcd):
        return etcd

    installer = _installer()
    folder.mkdir(parents=True, exist_ok=True)
    print(f"Downloading etcd's official release into {folder}, once.", file=sys.stderr, flush=True)
    with (folder / ".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not _is_supported(etcd):  # another lab may have held the lock
            _install(installer, folder)

    return etcd


def _install(installer: str, folder: Path) -> None:
    """Replace the folder's binaries only after the download: its etcd may just have been slow to tell its version."""
    with TemporaryDirectory(prefix=".new-", dir=folder) as new:
        command = [installer, "--version", dotted(PREFERRED_LINE), "--sha256", "published", "--into", new]
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise LabError(_reason(done.stderr) or f"{installer} ended with exit code {done.returncode}")
        for binary in sorted(Path(new).iterdir(), key=lambda binary: binary.name == "etcd"):  # etcd marks it complete
            binary.replace(folder / binary.name)


def _reason(errors: str) -> str:
    """Return install-etcd's errors as one line."""
    return "; ".join(line.removeprefix("install-etcd: ") for line in errors.splitlines())


def _user_cache() -> Path:
    base = os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache"
    return Path(base, "etcd-asg-agent", "etcd").absolute()


def _installer() -> str:
    """Return the install-etcd of this checkout or installation. Its folder need not be on PATH."""
    checkout = Path(__file__).parents[1] / "packer"
    beside_the_command = Path(sys.argv[0]).resolve().parent
    folders = (checkout, sysconfig.get_path("scripts"), beside_the_command, *os.get_exec_path())
    found = shutil.which("install-etcd", path=os.pathsep.join(map(str, folders)))
    if found is None:
        raise LabError("install-etcd, which comes with this command, is missing")
    return found
