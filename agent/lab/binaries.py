"""Chooses the etcd binary for a lab."""

from __future__ import annotations

import os
import re
import shutil
from contextlib import suppress
from pathlib import Path

from agent.host.client import EtcdBinary
from agent.host.etcd_restore import restore_tool
from agent.lab.spec import LabError
from agent.model.etcd.versions import LINES, advice_on, minor_of
from agent.model.faults import CallError

PREFERRED_LINE = (3, 6)
"""The line that the image installs."""

RELEASE = re.compile(r"\d+\.\d+\.\d+")


def find_etcd(given: str | None = None) -> str:
    """Return the given etcd, else a supported one on PATH, else one that `make etcd` fetched, else any on PATH."""
    if given:
        return str(Path(given).absolute()) if "/" in given else given  # each machine runs in its own folder
    if supported := supported_etcd():
        return supported
    try:
        return str(fetched_etcd(Path(".cache/etcd")))
    except LabError:
        if found := shutil.which("etcd"):
            return str(Path(found).absolute())
        raise


def supported_etcd() -> str | None:
    """Return the first etcd on PATH that is of a supported version, and has etcdutl to restore snapshots."""
    for folder in os.get_exec_path():
        etcd = str(Path(folder, "etcd").absolute())
        with suppress(CallError):
            if _is_supported(EtcdBinary(etcd).version()) and restore_tool(etcd).name == "etcdutl":
                return etcd
    return None


def _is_supported(version: str) -> bool:
    return advice_on(version) is None and minor_of(version) in {each.minor for each in LINES}


def beside(etcd: str, tool: str) -> str:
    """Return the tool in the folder of this etcd, or only its name if it is not there."""
    found = Path(etcd).with_name(tool)
    return str(found) if "/" in etcd and found.exists() else tool


def fetched_etcd(folder: Path) -> Path:
    """Return FOLDER/VERSION/etcd of the newest release of the preferred line, else of the newest of any line."""
    found = {
        tuple(map(int, path.parent.name.split("."))): path
        for path in folder.glob("*/etcd")
        if RELEASE.fullmatch(path.parent.name) and shutil.which(path)
    }
    if not found:
        raise LabError("there is no etcd: run `make etcd`, install it, or pass --etcd PATH")
    return found[max(found, key=lambda version: (version[:2] == PREFERRED_LINE, version))].resolve()
