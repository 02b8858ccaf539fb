"""The installed etcd and the tool beside it. Pure.

Source: etcd's changelogs. The agent itself acts only on `agent.model.versions`; the faults here are for the operator.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from agent.doctor.finding import Finding, failure, ok, unknown, warning
from agent.model.cluster import minor_of
from agent.model.etcd_flags import Effect, FlagVerdict, fix_for
from agent.model.known import Unknown, UnknownReason
from agent.model.versions import LINES, Number, advice_on, never_use, number_of, what_to_install


@dataclass(frozen=True, slots=True)
class Fault:
    """What a version does wrong: in every line, before the release that fixed it there."""

    fixed_in: tuple[Number, ...]
    """One a line of releases; a line that is not named never had it."""
    consequence: str

    def has(self, version: Number) -> bool:
        return any(version[:2] == fixed[:2] and version < fixed for fixed in self.fixed_in)


FAULTS = (
    Fault(((3, 5, 5), (3, 4, 21)), "a cluster of one may lose a write that it acknowledged"),
    Fault(((3, 5, 6), (3, 4, 22)), "a crash while it defragments may leave members' data different"),
    Fault(((3, 5, 23), (3, 4, 38), (3, 6, 5)), "a defragmentation while it catches up may corrupt its data"),
    Fault(((3, 5, 28), (3, 6, 9)), "etcd's own authentication can be bypassed (CVE-2026-33413, CVE-2026-33343)"),
)
"""Those that cost data or a cluster, beside what `advice_on` says; what the agent works around is not here."""


@dataclass(frozen=True, slots=True)
class Installed:
    """What stands beside one another on this machine."""

    etcd: str | Unknown
    """Its version."""
    tool: str | Unknown
    """The path of etcdutl or etcdctl: what restores."""
    tool_version: str | Unknown
    bumps: bool | Unknown
    """Whether that tool can raise revisions."""
    wants_bump: bool
    """snapshots.bump_revision is not 0."""


def judge(installed: Installed) -> Iterator[Finding]:
    yield from _etcd(installed.etcd)
    yield from _tool(installed)


def judge_flags(
    version: str | Unknown, extra: Mapping[str, str], verdicts: tuple[FlagVerdict, ...] | Unknown
) -> Iterator[Finding]:
    """One finding for each flag of `[etcd] extra` that the installed etcd did not take in a trial."""
    check = "etcd-flags"
    if isinstance(verdicts, Unknown):
        yield unknown(check, verdicts, "[etcd] extra was not checked", "run `config check` where etcd can start")
        return
    for each in verdicts:
        fix = fix_for(each.flag, extra, minor_of(str(version)))
        if each.effect is Effect.REFUSED:
            yield failure(check, str(each), "etcd does not start", fix)
        elif each.effect is Effect.IGNORED:
            yield warning(check, str(each), "the setting has no effect", fix)
        else:
            yield warning(check, str(each), "etcd does not start unless its own unit can open that file", fix)


def _etcd(version: str | Unknown) -> Iterator[Finding]:
    check = "etcd-version"
    fix = f"{what_to_install(str(version))}: `packer/install-etcd --version X.Y.Z --sha256 SUM` verifies it"
    if isinstance(version, Unknown):
        judged = failure if version.why is UnknownReason.OURS else unknown  # ours: there is none, or it cannot be run
        yield judged(check, version.detail, "no member can run on this machine", fix)
        return
    number = number_of(version)
    if number is None:
        yield unknown(check, f"etcd calls itself {version!r}", "nobody knows what it does wrong", fix)
        return
    if fault := never_use(version):
        yield failure(check, f"etcd {version}", f"it {fault}; the agent adds no member with it", fix)
        return
    if number[:2] > LINES[-1].minor:
        said = "this agent was never tried with its line of releases"
        yield warning(check, f"etcd {version}", said, "upgrade the agent; docs/upgrade.md lists the supported lines")
        return
    advice = advice_on(version)
    faults = [*([advice.why] if advice else []), *(each.consequence for each in FAULTS if each.has(number))]
    yield warning(check, f"etcd {version}", "; ".join(faults), fix) if faults else ok(check, f"etcd {version}")


def _tool(installed: Installed) -> Iterator[Finding]:
    check = "restore-tool"
    if isinstance(installed.tool, Unknown):
        said = "no snapshot can be restored here, none can be tried out, and no lost cluster recovered"
        yield failure(check, installed.tool.detail, said, "install etcdutl (etcdctl for etcd 3.4) beside etcd")
        return
    if isinstance(installed.tool_version, Unknown):
        said = "a tool of another version may restore what this etcd cannot read"
        yield unknown(check, installed.tool_version, said, f"run `{installed.tool} version` by hand")
        return
    found = f"{installed.tool} {installed.tool_version}"
    etcd = installed.etcd if isinstance(installed.etcd, str) else installed.tool_version
    if minor_of(installed.tool_version) != minor_of(etcd):
        said = f"it writes data directories of another line of releases than etcd {etcd}'s"
        yield failure(check, found, said, "install the tools of the same release as etcd, all into one folder")
    elif installed.wants_bump and isinstance(installed.bumps, Unknown):
        yield unknown(check, installed.bumps, "clients that watch may miss writes after a restore", "ask it by hand")
    elif installed.wants_bump and not installed.bumps:
        said = "it cannot raise revisions: clients that watch through a restore miss writes and are not told"
        yield warning(check, found, said, "install 3.5.10 or later, or set snapshots.bump_revision = 0 to accept it")
    else:
        yield ok(check, found)
