"""Checks the versions of the installed etcd and of its restore tool, and the operator's own flags in `[etcd] extra`.

etcd's bugs come from two lists:
- `agent.model.etcd.versions` has those that the agent itself knows. `fatal_bug` names one that forbids a version, and
  `advice_on` gives any reason to install another version, such as the end of its life.
- `agent.model.etcd.known_bugs` has further ones. It only informs the operator: the agent never acts on it.
"""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass

from agent.cli.shared.finding import Finding, failure, ok, unknown, warning
from agent.cli.shared.known import known
from agent.host.etcd_binary import EtcdBinary, tool_version
from agent.host.etcd_restore import can_bump_revisions, restore_tool
from agent.host.etcd_trial import try_flags
from agent.model.etcd.flags import Effect, FlagVerdict, fix_for
from agent.model.etcd.known_bugs import bugs_of, fixed_release
from agent.model.etcd.risky_flags import KeyKind, risky_flags
from agent.model.etcd.version_advice import advice_on, what_to_install
from agent.model.etcd.versions import (
    LINES,
    UPGRADE_THE_AGENT,
    WHAT_IS_UNTESTED,
    Number,
    dotted,
    fatal_bug,
    is_untested,
    minor_of,
    number_of,
    skips_reads,
)
from agent.model.known import Unknown, UnknownReason
from agent.settings.schema import Settings
from agent.wiring.tls_files import key_kinds

SPLITS_THE_CLUSTER = (
    "with several voters, a transaction whose read fails is refused by one member and applied by the others, "
    "so their data differs, and no replay can repair that"
)
UPGRADE_THE_LINE = "upgrade to etcd 3.7, one minor version at a time (docs/tasks/upgrade.md#upgrade-etcd)"


@dataclass(frozen=True, slots=True)
class Installed:
    """The installed etcd and restore tool."""

    etcd: str | Unknown
    """etcd's version."""
    tool: str | Unknown
    """The path of the restore tool: etcdutl or etcdctl."""
    tool_version: str | Unknown
    bumps: bool | Unknown
    """Whether the tool can bump revisions. If `tool` is Unknown, this and `tool_version` are the same Unknown."""
    wants_bump: bool
    """Whether snapshots.bump_revision is above 0."""


def examine(settings: Settings) -> Iterator[Finding]:
    """Check the versions, and whether etcd accepts the flags of `[etcd] extra`."""
    binary = settings.etcd.binary
    installed = read(binary, wants_bump=settings.snapshots.bump_revision > 0)
    yield from check(installed)
    if extra := dict(settings.etcd.extra):
        yield from check_flags(installed.etcd, extra, read_flags(binary, installed.etcd, extra), key_kinds(settings))


# ---- reading ---------------------------------------------------------------------------------------------------------


def read(binary: str, *, wants_bump: bool) -> Installed:
    tool = known(lambda: restore_tool(binary))
    return Installed(
        etcd=known(EtcdBinary(binary).version),
        tool=tool if isinstance(tool, Unknown) else str(tool),
        tool_version=tool if isinstance(tool, Unknown) else known(lambda: tool_version(tool)),
        bumps=tool if isinstance(tool, Unknown) else known(lambda: can_bump_revisions(tool)),
        wants_bump=wants_bump,
    )


def read_flags(binary: str, version: str | Unknown, extra: Mapping[str, str]) -> tuple[FlagVerdict, ...] | Unknown:
    """Try the flags with the installed etcd, and return a verdict for each one that it does not accept."""
    return version if isinstance(version, Unknown) else known(lambda: try_flags(binary, version, extra))


# ---- checking: pure --------------------------------------------------------------------------------------------------


def check(installed: Installed) -> Iterator[Finding]:
    yield from _etcd(installed.etcd)
    yield from _tool(installed)


def check_flags(
    version: str | Unknown,
    extra: Mapping[str, str],
    verdicts: tuple[FlagVerdict, ...] | Unknown,
    keys: Collection[KeyKind] = (),
) -> Iterator[Finding]:
    """Yield one finding for each flag of `[etcd] extra` that is risky, or that the installed etcd did not accept.

    A risky flag is valid, but voids one of the agent's guarantees. `verdicts` has only the flags that were not
    accepted, so there is no ok finding. `keys` are the kinds of key in the members' certificates. They show whether a
    list of cipher suites leaves one that works.
    """
    check = "etcd-flags"
    line = None if isinstance(version, Unknown) else minor_of(version)  # None: judge the flags for any line

    for flag, risk in risky_flags(extra, line, keys).items():
        yield warning(check, f"[etcd] extra has {flag}", risk.impact, risk.fix)
    if isinstance(verdicts, Unknown):
        yield unknown(check, verdicts, "[etcd] extra was not checked", "run `config check` where etcd can start")
        return

    for verdict in verdicts:
        fix = fix_for(verdict.flag, extra, line)
        if verdict.effect is Effect.REFUSED:
            yield failure(check, str(verdict), "etcd does not start", fix)
        elif verdict.effect is Effect.IGNORED:
            yield warning(check, str(verdict), "the setting has no effect", fix)
        else:  # Effect.NO_ACCESS: the flag names a file that etcd could not open as doctor's user
            yield warning(check, str(verdict), "etcd does not start unless its own unit can open that file", fix)


def _etcd(version: str | Unknown) -> Iterator[Finding]:
    """Check that etcd can run, is not newer than the tested release lines, and has no known bug."""
    check = "etcd-version"
    # For an Unknown, or any text that is no version, `what_to_install` gives general advice.
    fix = f"{what_to_install(str(version))}: see `install-etcd --help`"
    if isinstance(version, Unknown):
        # `OURS` means that the binary is missing or not executable. Another cause, such as a timeout, may pass.
        finding = failure if version.why is UnknownReason.OURS else unknown
        yield finding(check, version.detail, "no member can run on this machine", fix)
        return

    number = number_of(version)
    if number is None:
        yield unknown(check, f"etcd reports the version {version!r}", "it cannot be checked for known bugs", fix)
        return
    if fault := fatal_bug(version):
        yield failure(check, f"etcd {version}", f"it {fault}; the agent adds no member with it", _patch_advice(number))
        return

    # Nothing is known about the bugs of a line that is newer than all tested ones, so this warning is the only finding.
    # It is no failure, because a cluster that already runs that line needs such instances to replace its members.
    if is_untested(version):
        impact = (
            "this agent was never tested with that line: it forms no first cluster with it, and upgrades none to it. "
            f"In a cluster that runs it already, {WHAT_IS_UNTESTED}"
        )
        yield warning(check, f"etcd {version}", impact, f"{UPGRADE_THE_AGENT} (docs/tasks/upgrade.md)")
        return

    advice = advice_on(version)
    faults = [advice.why] if advice else []
    faults += [bug.consequence for bug in bugs_of(number)]
    fixes = [_patch_advice(number)] if faults else []

    # No patch fixes this bug, so it has an advice of its own. The patch comes first, because an upgrade may need it.
    if skips_reads(version):
        faults.append(SPLITS_THE_CLUSTER)
        fixes.append(UPGRADE_THE_LINE)

    if faults:
        yield warning(check, f"etcd {version}", "; ".join(faults), "; then ".join(fixes))
    else:
        yield ok(check, f"etcd {version}")


def _patch_advice(installed: Number) -> str:
    """Return how to install a release without known bugs. It is of the same line, unless that is at its end of life."""
    line = max(installed[:2], LINES[0].minor)
    fixed = dotted(fixed_release(line))
    return (
        f"install the newest etcd {dotted(line)}, at least {fixed}: build the image with `deploy/image` and "
        f"--var etcd='--etcd {dotted(line)}', or run `install-etcd --version {dotted(line)} --from DIR` "
        f"with the folder of `make packages ETCD_LINE={dotted(line)}`, and restart etcd "
        "(docs/tasks/upgrade.md#known-bugs-of-etcd)"
    )


def _tool(installed: Installed) -> Iterator[Finding]:
    """Check that the restore tool exists, has etcd's minor version, and can bump revisions if that is wanted."""
    check = "restore-tool"
    if isinstance(installed.tool, Unknown):
        impact = "this instance cannot restore a snapshot, run a restore test or recover a lost cluster"
        yield failure(check, installed.tool.detail, impact, "install etcdutl (etcdctl for etcd 3.4) beside etcd")
        return
    if isinstance(installed.tool_version, Unknown):
        impact = "a tool of another version may write data that this etcd cannot read"
        yield unknown(check, installed.tool_version, impact, f"run `{installed.tool} version` manually")
        return

    found = f"{installed.tool} {installed.tool_version}"
    # If etcd's version is unknown, `_etcd` reports that. The tool is then compared with itself, and passes.
    etcd = installed.etcd if isinstance(installed.etcd, str) else installed.tool_version
    if minor_of(installed.tool_version) != minor_of(etcd):
        impact = f"it writes data directories for a different release line than etcd {etcd}"
        yield failure(check, found, impact, "install etcd and its tools from one release, into one directory")
    elif installed.wants_bump and isinstance(installed.bumps, Unknown):
        yield unknown(check, installed.bumps, "watchers may miss writes after a restore", "check the tool's --help")
    elif installed.wants_bump and not installed.bumps:
        impact = "it cannot bump revisions: clients that watch across a restore miss writes without an error"
        yield warning(check, found, impact, "install 3.5.10 or later, or set snapshots.bump_revision = 0 to accept it")
    else:
        yield ok(check, found)
