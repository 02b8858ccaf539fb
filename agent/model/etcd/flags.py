"""Which flags of `[etcd] extra` each release line of etcd refuses or ignores, and what replaces them.

`extra` maps the names of the operator's own flags for etcd to their values. The agent passes them through the
environment, where etcd ignores an unknown name and only logs one line. So an upgrade can lose a setting unnoticed.

Most differences come from the prefix `experimental-`. In 3.6, such a flag got either a plain name or a *gate*: an entry
`Name=true` in the flag `feature-gates`. 3.5 knows only the old form, 3.6 knows both, and 3.7 only the new one.

A flag is judged in two ways. An `UnfitFlag` is predicted from the tables here, also for a line that is not installed.
A `FlagVerdict` is what the installed etcd did in a trial start.

Only flags that differ between the supported lines are listed; tests/etcd/test_flags.py checks them against etcd.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from enum import StrEnum

from agent.model.etcd.versions import Minor, dotted

EXPERIMENTAL = "experimental-"
FEATURE_GATES = "feature-gates"

GATE_OF = {
    "experimental-compact-hash-check-enabled": "CompactHashCheck",
    "experimental-enable-lease-checkpoint": "LeaseCheckpoint",
    "experimental-enable-lease-checkpoint-persist": "LeaseCheckpointPersist",
    "experimental-initial-corrupt-check": "InitialCorruptCheck",
    "experimental-stop-grpc-service-on-defrag": "StopGRPCServiceOnDefrag",
    "experimental-txn-mode-write-with-shared-buffer": "TxnModeWriteWithSharedBuffer",
}
"""Flags that became feature gates in 3.6. 3.6 accepts either form, but not both; 3.7 accepts only the gate."""

RENAMED_IN_3_6 = frozenset(
    {
        "bootstrap-defrag-threshold-megabytes",
        "compact-hash-check-time",
        "compaction-batch-limit",
        "compaction-sleep-interval",
        "corrupt-check-time",
        "distributed-tracing-address",
        "distributed-tracing-instance-id",
        "distributed-tracing-sampling-rate",
        "distributed-tracing-service-name",
        "downgrade-check-time",
        "enable-distributed-tracing",
        "memory-mlock",
        "peer-skip-client-san-verification",
        "snapshot-catchup-entries",
        "warning-apply-duration",
        "watch-progress-notify-interval",
    }
)
"""Flags with the prefix `experimental-` in 3.5. 3.6 accepts either name, but not both."""

NEW_IN_3_6 = frozenset(
    {
        FEATURE_GATES,
        "log-format",
        "max-learners",
        "warning-unary-request-duration",
        "experimental-warning-unary-request-duration",
    }
)
"""Flags that 3.5 ignores, and for which the only advice there is to remove them."""

V2_API = frozenset({"enable-v2", "experimental-enable-v2v3"})
"""The flags that switch on the v2 API, which is gone from 3.6 on."""

GATES_NEW_IN_3_7 = frozenset({"FastLeaseKeepAlive", "PriorityRequest"})
"""3.6 does not start with one of these gates."""


@dataclass(frozen=True, slots=True)
class UnfitFlag:
    """A flag that a release line of etcd refuses or ignores."""

    flag: str
    line: Minor  # the minor version
    refused: bool  # True: etcd does not start. False: it starts without the setting
    fix: str  # what the operator should do

    def __str__(self) -> str:
        return f"etcd {dotted(self.line)} {'refuses' if self.refused else 'ignores'} {self.flag} in [etcd] extra"


class Effect(StrEnum):
    """How the installed etcd treated a flag in a trial start."""

    REFUSED = "refuses"
    IGNORED = "ignores"
    NO_ACCESS = "cannot open a file for"  # it may succeed as another user, or in etcd's own unit


@dataclass(frozen=True, slots=True)
class FlagVerdict:
    """A flag that the installed etcd did not accept in a trial start (`agent.host.etcd_trial`)."""

    flag: str
    effect: Effect
    message: str  # etcd's own

    def __str__(self) -> str:
        return f"etcd {self.effect} {self.flag}: {self.message}"


def is_for_another_line(flag: str, extra: Mapping[str, str], line: Minor) -> bool:
    """Return whether it is harmless that etcd ignores this flag, because the flag is only meant for another line.

    That is so if the flag's form for this line is set too, or if it switches off a feature that this line lacks. For
    example, 3.7 ignores `experimental-memory-mlock`, which does no harm if `memory-mlock` is also set.
    """
    differs_by_line = flag in V2_API or flag in RENAMED_IN_3_6 or _is_replaced(flag, extra)
    # `_ignored` yields only the flags whose setting is really lost.
    return differs_by_line and flag not in dict(_ignored(extra, line))


def fix_for(flag: str, extra: Mapping[str, str], line: Minor | None) -> str:
    """Return what to do about a flag that failed in a trial start. The advice is general if `line` is unknown."""
    known = () if line is None else unfit_flags(extra, line)
    return next((unfit.fix for unfit in known if unfit.flag == flag), "correct or remove it: see `etcd --help`")


def unfit_flags(extra: Mapping[str, str], line: Minor) -> tuple[UnfitFlag, ...]:
    """Return the flags that this release line refuses, then those that it ignores."""
    refused = [UnfitFlag(flag, line, refused=True, fix=fix) for flag, fix in _refused(extra, line)]
    ignored = [UnfitFlag(flag, line, refused=False, fix=fix) for flag, fix in _ignored(extra, line)]
    return (*refused, *ignored)


def gates_in(extra: Mapping[str, str]) -> frozenset[str]:
    """Return the gate names in the operator's `feature-gates`."""
    return frozenset(gate.partition("=")[0].strip() for gate in extra.get(FEATURE_GATES, "").split(","))


def _refused(extra: Mapping[str, str], line: Minor) -> Iterator[tuple[str, str]]:
    """Yield each flag with which this line does not start, and the fix."""
    if line >= (3, 6) and extra.get("v2-deprecation") == "not-yet":
        yield "v2-deprecation", 'remove it: only 3.5 accepts the value "not-yet"'
    if line == (3, 6):
        yield from ((flag, "remove it: its replacement is set, too") for flag in extra if _is_replaced(flag, extra))
        for gate in sorted(gates_in(extra) & GATES_NEW_IN_3_7):
            yield FEATURE_GATES, f"remove the gate {gate}: it is new in 3.7"


def _ignored(extra: Mapping[str, str], line: Minor) -> Iterator[tuple[str, str]]:
    """Yield each flag whose setting is lost because this line ignores it, and the fix."""
    for flag, value in extra.items():
        if flag in V2_API:
            # A flag that switches the v2 API off loses nothing on a line that has no such API.
            if line >= (3, 6) and value not in ("", "false"):
                yield flag, "remove it, and the data of the v2 API: `etcdutl check v2store` of 3.5 must find none"
        elif line < (3, 6) and flag in RENAMED_IN_3_6 and EXPERIMENTAL + flag not in extra:
            yield flag, f"rename it to {EXPERIMENTAL}{flag}"
        elif line < (3, 6) and flag in NEW_IN_3_6:
            yield flag, "remove it: it is new in 3.6"
        elif line >= (3, 7) and flag.startswith(EXPERIMENTAL) and not _is_replaced(flag, extra):
            yield flag, _replacement(flag, value)


def _is_replaced(flag: str, extra: Mapping[str, str]) -> bool:
    """Return whether this is an experimental flag whose newer form is also set."""
    if flag in GATE_OF:
        # The test for a substring is on purpose, because etcd 3.6 makes the same test. So the gate
        # LeaseCheckpointPersist also counts as the newer form of the flag for LeaseCheckpoint.
        return GATE_OF[flag] in extra.get(FEATURE_GATES, "")
    return _new_name(flag) in extra


def _new_name(flag: str) -> str | None:
    """Return the name that an experimental flag has from 3.6 on, or None if it has no such name."""
    plain = flag.removeprefix(EXPERIMENTAL)
    # `experimental-warning-unary-request-duration` is new in 3.6, and has had a plain name from the start.
    has_plain_name = plain in RENAMED_IN_3_6 or flag in NEW_IN_3_6
    return plain if has_plain_name and flag.startswith(EXPERIMENTAL) else None


def _replacement(flag: str, value: str) -> str:
    """Return the fix for an experimental flag that 3.7 ignores."""
    if flag in GATE_OF:
        return f'replace it by {FEATURE_GATES} = "{GATE_OF[flag]}={value}", which 3.6 also accepts'
    name = _new_name(flag)
    return "remove it" if name is None else f"rename it to {name}, which 3.6 also accepts"
