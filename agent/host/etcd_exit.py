"""Reads why etcd ended from etcd's own log.

The agent may not read the journal. So a start that follows a failed one tells etcd to copy its log to a file in the
data root, which etcd rotates at 1 MB. That works alike under both supervisors and needs no privilege.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from agent.model.cluster import minor_of

COPY = "etcd-retry.log"
TAIL_BYTES = 64 << 10
MESSAGE_CHARACTERS = 300

PLAIN_PATH = re.compile(r"[\w/.+-]+", re.ASCII)
"""etcd splits its outputs at commas and parses each as a URL."""

FATAL = re.compile(r'^panic: |^fatal error: |"level":"(fatal|panic)"|\t(fatal|panic)\t|failed to verify flags')


def with_a_copy(environment: Mapping[str, str], root: Path, version: str) -> Mapping[str, str]:
    """The environment of an etcd that copies its log. Unchanged if the operator directs the log, or before 3.5."""
    copying = {
        "ETCD_LOG_OUTPUTS": f"stderr,{root / COPY}",
        "ETCD_ENABLE_LOG_ROTATION": "true",
        "ETCD_LOG_ROTATION_CONFIG_JSON": '{"maxsize":1,"maxbackups":1}',
    }
    possible = (minor_of(version) or (0, 0)) >= (3, 5) and PLAIN_PATH.fullmatch(str(root))
    return {**environment, **copying} if possible and copying.keys().isdisjoint(environment) else environment


def discard_the_copy(root: Path) -> None:
    """Before each start, so that a copy is always of the last run. A disk that refuses this is found as an obstacle."""
    with suppress(OSError):
        (root / COPY).unlink()


def fatal_message(log: Path) -> str:
    """The message with which etcd ended, in one line. Empty if the log has none or cannot be read."""
    try:
        with log.open("rb") as file:
            file.seek(max(0, log.stat().st_size - TAIL_BYTES))
            lines = file.read(TAIL_BYTES).decode(errors="replace").splitlines()
    except OSError:
        return ""
    return next((message_of(line) for line in lines if FATAL.search(line)), "")


def message_of(line: str) -> str:
    """One log line without its time and stack."""
    try:
        said = json.loads(line)
        text = ": ".join(str(said[key]) for key in ("msg", "error") if said.get(key))
    except (ValueError, AttributeError, TypeError, RecursionError):
        text = line
    return " ".join(text.split())[:MESSAGE_CHARACTERS]
