"""Reads the installed files, units and users. Works on an instance and in an image where nothing runs.

No third-party library is imported at the top: a library that cannot be imported must become a finding.
"""

from __future__ import annotations

import importlib
import os
import platform
import pwd
import shutil
import stat
import subprocess
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import agent
from agent.cli.doctor.judging.installation import AGENT, ETCD, Account, FileInfo, Installation
from agent.cli.doctor.judging.units import Unit, values
from agent.cli.doctor.looking.known import known
from agent.model.faults import Refused
from agent.model.known import Unknown, UnknownReason
from agent.system.programs import run_program

LIBRARIES = {
    "etcd3": "agent.etcd.library",  # imports etcd3 and gRPC the way the agent needs them
    **{
        each: each
        for each in ("boto3", "google_crc32c", "grpc", "prometheus_client", "tenacity", "urllib3", "zstandard")
    },
    "agent.daemon.run": "agent.daemon.run",  # needs further libraries, and parts of Python that a build may lack
}
"""The agent's libraries, each with the module to import as a test."""
VERIFY_TIMEOUT_SECONDS = 30


@dataclass(frozen=True, slots=True)
class SearchPaths:
    """The search paths of systemd and polkit, highest priority first: systemd.unit(5), polkit(8)."""

    units: tuple[Path, ...] = (
        Path("/etc/systemd/system"),
        Path("/run/systemd/system"),
        Path("/usr/local/lib/systemd/system"),
        Path("/usr/lib/systemd/system"),
        Path("/lib/systemd/system"),
    )
    rules: tuple[Path, ...] = (
        Path("/etc/polkit-1/rules.d"),
        Path("/run/polkit-1/rules.d"),
        Path("/usr/local/share/polkit-1/rules.d"),
        Path("/usr/share/polkit-1/rules.d"),
    )
    polkit_daemons: tuple[Path, ...] = (
        Path("/usr/lib/polkit-1/polkitd"),
        Path("/usr/libexec/polkitd"),
        Path("/usr/lib/policykit-1/polkitd"),
    )


def installation(settings_file: Path, data_root: Path, places: SearchPaths | None = None) -> Installation:
    places = places or SearchPaths()
    units = {name: known(partial(unit, name, places.units)) for name in (AGENT, ETCD)}
    return Installation(
        python=platform.python_version(),
        broken_imports=_broken_imports(),
        code=known(lambda: _entry(Path(agent.__file__).parent)),
        command=None if (command := shutil.which("etcd-asg-agent")) is None else Path(command),
        units=units,
        account=_account(units),
        polkit_daemon=any(each.exists() for each in places.polkit_daemons),
        polkit_rules=known(lambda: tuple(_texts(places.rules, ".rules").values())),
        settings_file=known(lambda: entry(settings_file)),
        data_root=known(lambda: entry(data_root)),
    )


def _broken_imports() -> Mapping[str, str]:
    broken = {}
    for name, module in LIBRARIES.items():
        try:
            importlib.import_module(module)
        except Exception as error:  # noqa: BLE001 - an incompatible library can raise anything
            broken[name] = f"{type(error).__name__}: {error}"
    return broken


def entry(path: Path) -> FileInfo | None:
    """Return the owner and mode of `path`, or None if it does not exist. Raise OSError for other errors."""
    try:
        return _entry(path)
    except FileNotFoundError:
        return None


def _entry(path: Path) -> FileInfo:
    found = path.stat()
    folder = stat.S_ISDIR(found.st_mode)
    names: tuple[str, ...] | Unknown = ()
    if folder:
        names = known(lambda: tuple(sorted(os.listdir(path))))  # noqa: PTH208 - only the names are needed
    return FileInfo(path, _owner(found.st_uid), found.st_uid, stat.S_IMODE(found.st_mode), folder, names, found.st_dev)


def _owner(user_id: int) -> str:
    try:
        return pwd.getpwuid(user_id).pw_name
    except KeyError:
        return str(user_id)


def _account(units: Mapping[str, Unit | Unknown | None]) -> Account | None:
    """Return the user of the agent's unit, else that of etcd's unit, else `etcd`. None if it does not exist."""
    named = [each for unit in units.values() if isinstance(unit, Unit) for each in values(unit, "User")[-1:]]
    try:
        found = pwd.getpwnam(named[0] if named else "etcd")
    except KeyError:
        return None
    return Account(found.pw_name, found.pw_uid)


# ---- units ----------------------------------------------------------------------------------------------------------


def unit(name: str, folders: tuple[Path, ...]) -> Unit | None:
    """Load a unit and its drop-ins as systemd would. Return None if the unit does not exist."""
    path = next((folder / name for folder in folders if os.path.lexists(folder / name)), None)
    if path is None:
        return None
    if path.resolve() == Path("/dev/null") or not (text := path.read_text(errors="replace")):
        return Unit(path, "", masked=True)
    drop_ins = _texts(tuple(folder / f"{name}.d" for folder in folders), ".conf")
    whole = "\n".join([text, *(drop_ins[each] for each in sorted(drop_ins))])
    return Unit(path, whole, wanted=_is_enabled(name, folders), complaints=known(lambda: _verify_messages(name, path)))


def _texts(folders: tuple[Path, ...], suffix: str) -> dict[str, str]:
    """Return the text of each file by name. A file in an earlier directory hides its namesakes in later ones."""
    found: dict[str, str] = {}
    for folder in folders:
        for path in _files(folder, suffix):
            if path.name not in found:
                found[path.name] = path.read_text(errors="replace")
    return found


def _files(folder: Path, suffix: str) -> Iterator[Path]:
    try:
        names = sorted(os.listdir(folder))  # noqa: PTH208 - glob() silently skips an unreadable directory
    except (FileNotFoundError, NotADirectoryError):
        return
    yield from (folder / name for name in names if name.endswith(suffix))


def _is_enabled(name: str, folders: tuple[Path, ...]) -> bool:
    return any(
        os.path.lexists(each / name)
        for folder in folders
        for kind in ("wants", "requires", "upholds")
        for each in folder.glob(f"*.{kind}")
    )


def _verify_messages(name: str, path: Path) -> tuple[str, ...]:
    """Return the messages of `systemd-analyze verify` about this unit and its drop-ins, not about other units."""
    analyze = shutil.which("systemd-analyze")
    if analyze is None:
        raise Refused("systemd-analyze is not installed", UnknownReason.OURS)
    try:
        done = run_program([analyze, "verify", "--man=no", str(path)], VERIFY_TIMEOUT_SECONDS)
    except subprocess.TimeoutExpired as error:
        raise Refused("systemd-analyze verify timed out", UnknownReason.TIMEOUT) from error
    return tuple(line.strip() for line in done.stderr.splitlines() if f"/{name}" in line or line.startswith(f"{name}:"))
