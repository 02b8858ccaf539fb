"""Reads the versions of etcd and its restore tool, and tests whether etcd accepts the flags of `[etcd] extra`."""

from __future__ import annotations

import os
import re
import subprocess
from collections.abc import Mapping
from pathlib import Path

from agent.cli.doctor.judging.versions import Installed
from agent.cli.doctor.looking.known import known
from agent.host.client import EtcdBinary
from agent.host.etcd_restore import can_bump_revisions, restore_tool
from agent.host.etcd_trial import try_flags
from agent.model.etcd.flags import FlagVerdict
from agent.model.faults import Refused
from agent.model.known import Unknown, UnknownReason
from agent.system import durable_files
from agent.system.programs import run_program

TOOL_VERSION = re.compile(r"^(?:etcdutl|etcdctl) version: (\S+)", re.MULTILINE)
TOOL_TIMEOUT_SECONDS = 10


def versions(binary: str, *, wants_bump: bool) -> Installed:
    tool = known(lambda: restore_tool(binary))
    return Installed(
        etcd=known(EtcdBinary(binary).version),
        tool=tool if isinstance(tool, Unknown) else str(tool),
        tool_version=tool if isinstance(tool, Unknown) else known(lambda: _tool_version(tool)),
        bumps=tool if isinstance(tool, Unknown) else known(lambda: can_bump_revisions(tool)),
        wants_bump=wants_bump,
    )


def flags(binary: str, version: str | Unknown, extra: Mapping[str, str]) -> tuple[FlagVerdict, ...] | Unknown:
    return version if isinstance(version, Unknown) else known(lambda: try_flags(binary, version, extra))


def _tool_version(tool: Path) -> str:
    with durable_files.refusing(f"running {tool} version"):
        try:
            done = run_program(
                [tool, "version"], TOOL_TIMEOUT_SECONDS, {"PATH": os.environ.get("PATH", ""), "ETCDCTL_API": "3"}
            )
        except subprocess.TimeoutExpired as error:
            raise Refused(f"{tool} version timed out", UnknownReason.TIMEOUT) from error
    match = TOOL_VERSION.search(done.stdout)
    if match is None:
        raise Refused(f"{tool} version printed no version", UnknownReason.MALFORMED)
    return match[1]
