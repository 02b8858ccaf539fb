"""Compares the old members' settings with the group's. Pure.

etcd reveals its quota as a metric, and its command line at /debug/vars. A flag that is missing there may be set in
the environment, so it is unknown and never taken for etcd's default.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import timedelta

from agent.cli.adopt.checks.old_cluster import OldMember, listed
from agent.cli.doctor.finding import Finding, ok, unknown, warning
from agent.model.known import Unknown
from agent.settings.schema import Etcd

CHECK = "settings"
SECONDS = {"h": 3600, "m": 60, "s": 1}
DEFAULTS = {"max-request-bytes": "1572864", "max-txn-ops": "128", "auth-token": "simple"}
"""etcd's defaults for the flags that only `[etcd] extra` sets."""


@dataclass(frozen=True, slots=True)
class Compared:
    """One setting, and what a difference means."""

    flag: str
    setting: str
    ours: str
    consequence: str
    read: Callable[[Mapping[str, str]], str | None] | None = None  # None: the flag's value, as it is


def check(members: Sequence[OldMember], etcd: Etcd) -> Iterator[Finding]:
    """Warn of each setting that differs and of the v2 API, then list the unrevealed and the equal settings."""
    flags = {member.name: _revealed(member) for member in members}
    same = list[str]()
    unread = list[str]()
    for each in _compared(etcd):
        theirs = defaultdict[str | None, list[str]](list)
        for name, found in flags.items():
            theirs[found.get(each.flag) if each.read is None else each.read(found)].append(name)
        others = [f"{value} on {listed(names)}" for value, names in theirs.items() if value not in (None, each.ours)]
        if others:
            differs = f"{each.flag} is {'; '.join(others)}; {each.ours} in the group"
            yield warning(CHECK, differs, each.consequence, f"set {each.setting}, unless you want that change")
        else:
            (unread if None in theirs else same).append(f"{each.flag} {each.ours}")
    if with_v2 := [name for name, found in flags.items() if found.get("enable-v2") == "true"]:
        impact = "the group does not serve that API, and its snapshots lack the keys of v2"
        yield warning(CHECK, f"{listed(with_v2)}: the v2 API is on", impact, "move its clients and keys to v3 first")
    if unread:
        hidden = f"the old members do not reveal these; the group has {listed(unread)}"
        impact = "clients may meet other limits, and the group's compaction deletes history for good"
        yield unknown(CHECK, hidden, impact, "compare them with the old members' environment or configuration file")
    if same:
        yield ok(CHECK, f"the same on both sides: {listed(same)}")


def _compared(etcd: Etcd) -> Iterator[Compared]:
    timing = "members with different timing can start needless elections"
    yield Compared("heartbeat-interval", "etcd.heartbeat_ms", str(etcd.heartbeat_ms), timing)
    yield Compared("election-timeout", "etcd.election_ms", str(etcd.election_ms), timing)
    full = "the smallest quota stops the writes of the whole cluster"
    yield Compared("quota-backend-bytes", "etcd.quota_backend_bytes", str(etcd.quota_backend_bytes), full)
    history = "the leader's setting applies, and compacted history is gone for good"
    retention = _retention(etcd.auto_compaction_retention)
    yield Compared("auto-compaction-retention", "etcd.auto_compaction_retention", retention, history, _compaction)
    ours = DEFAULTS | dict(etcd.extra)
    for flag in ("max-request-bytes", "max-txn-ops"):
        yield Compared(flag, f"{flag} in [etcd] extra", ours[flag], "one member refuses a request that another accepts")

    tokens = "a token of one side is invalid on the other, so clients must log in again"
    yield Compared("auth-token", "auth-token in [etcd] extra", _token_kind(ours) or "", tokens, _token_kind)


def _revealed(member: OldMember) -> dict[str, str]:
    flags = {} if isinstance(member.command_line, Unknown) else flags_in(member.command_line)
    if "config-file" in flags:  # etcd then ignores all other flags
        flags = {}
    return (
        flags if isinstance(member.quota_bytes, Unknown) else flags | {"quota-backend-bytes": str(member.quota_bytes)}
    )


def flags_in(command_line: Sequence[str]) -> dict[str, str]:
    """Return the flags of `--name=value`, `--name value` and `--name`, with one dash or two. The last one counts."""
    flags = {}
    for word, following in zip(command_line, (*command_line[1:], "-"), strict=False):
        if word.startswith("-"):
            name, equals, value = word.lstrip("-").partition("=")
            if not equals:
                value = "true" if following.startswith("-") else following
            flags[name] = value
    return flags


def _token_kind(flags: Mapping[str, str]) -> str | None:
    return flags["auth-token"].partition(",")[0] if "auth-token" in flags else None


def _compaction(flags: Mapping[str, str]) -> str | None:
    """Return the retention. A bare number counts hours or revisions, so it needs the mode."""
    value = flags.get("auto-compaction-retention", "")
    mode = flags.get("auto-compaction-mode")
    if re.fullmatch(r"0+", value):
        return _retention(timedelta(0))
    if mode == "revision":
        return "1 revision" if value == "1" else f"{value or 'a number of'} revisions"
    if value.isdecimal():
        return _retention(timedelta(hours=int(value))) if mode == "periodic" else None
    if re.fullmatch(r"(\d+[hms])+", value):
        parts = re.findall(r"(\d+)([hms])", value)
        return _retention(timedelta(seconds=sum(int(count) * SECONDS[unit] for count, unit in parts)))

    return value or None


def _retention(duration: timedelta) -> str:
    seconds = int(duration.total_seconds())
    unit = next(unit for unit, length in SECONDS.items() if seconds % length == 0)
    return f"{seconds // SECONDS[unit]}{unit}" if seconds else "off"
