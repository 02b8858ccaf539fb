"""`etcd-asg-agent etcdctl …`: becomes the real etcdctl, with the cluster's endpoints and an administrator's login.

The process is replaced, so the streams, signals and exit code are etcdctl's own. The credentials are those of every
other command: files that this user can read, or a certificate that these AWS credentials can sign.

Three values recur:
- `line` is what the operator has typed for etcdctl, with its environment. `line.gives(…)` tests whether the operator
  has set one of these flags.
- `flags` is what this command adds: TLS files, a timeout and the endpoints. A flag of the operator's always wins.
- `sight` is what this command has read of the cluster's members.

The agents' password is never among the flags. It goes into the environment, which other users cannot see.
"""

import argparse
import os
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import NoReturn

from agent.cli.etcdctl import plan
from agent.cli.etcdctl.reading import needs_a_password, read_sight
from agent.cli.shared import console, member_names
from agent.cli.shared.cluster import read_newest_or_warn
from agent.cli.shared.reachability import require_members
from agent.cli.shared.settings_arguments import add_settings_arguments, load_settings
from agent.cli.shared.suggestions import SuggestingParser
from agent.etcd.channels import TlsFiles
from agent.etcd.etcdctl_login import with_complete_login
from agent.host.etcd_binary import tool_beside, tool_version
from agent.model.commands import advised
from agent.model.etcd.etcdctl_line import NAMES_A_USER, NAMES_ENDPOINTS, EtcdctlLine
from agent.model.etcd.etcdctl_options import divided
from agent.model.faults import CallError, Refused
from agent.model.known import UnknownReason
from agent.settings.problems import SettingsError
from agent.settings.schema import Settings
from agent.system import durable_files, transient_files
from agent.system.replacement import become
from agent.wiring.clients import Wiring
from agent.wiring.credentials import login

DESCRIPTION = """\
Runs the real etcdctl with this cluster's endpoints and an administrator's
credentials: on an instance the agent's, which only root and etcd's user can
read, and elsewhere an operator's. The streams and the exit code are etcdctl's.
Variables `ETCDCTL_*` are ignored, except for timeouts, size limits and the
output format.

The options below may stand anywhere before `--`. All other arguments go to
etcdctl. `--cluster NAME` names the cluster. Without a name it is etcdctl's own
switch, so a command may have both.

The endpoints are the voters that serve. `endpoint` gets every voter, and
`snapshot save` one with the newest data. `defrag` waits up to 10 minutes for
each member. Your own --user, or --cert and --key, replace the administrator. A
user without a password needs its certificate. Your own --endpoints replace the
members, and get the agents' password only if all are members."""

EPILOG = """\
examples:
  etcd-asg-agent etcdctl alarm list --cluster prod   from your own machine
  etcd-asg-agent etcdctl endpoint status --cluster   with the learners
  etcd-asg-agent etcdctl defrag --member i-0abc123   one member"""

NO_QUORUM = "no member sees a leader, and etcd accepts a password only with a quorum: etcdctl runs without one"
NO_MEMBER = "the agents' password is only for members, so etcdctl runs without it: add --user to log in"


def add_arguments(parser: SuggestingParser) -> None:
    parser.description, parser.epilog = DESCRIPTION, EPILOG
    parser.divided = divided  # takes etcdctl's arguments out before argparse sees them; they become `passed_on`
    parser.add_argument("passed_on", nargs="*", metavar="ARGUMENT", help="etcdctl's verb, operands and flags")
    parser.add_argument("--member", metavar="ID", help=f"use only this member: {member_names.HELP}")
    add_settings_arguments(parser)
    parser.add_argument("--json", action="store_true", help="the same as etcdctl's `--write-out=json`")
    parser.set_defaults(command=partial(_etcdctl, parser))


def _etcdctl(parser: argparse.ArgumentParser, args: argparse.Namespace) -> NoReturn:
    """Complete the operator's command line with TLS files, endpoints and a login, and become etcdctl."""
    line = plan.line_of(args.passed_on, os.environ, as_json=args.json)
    if not args.passed_on:
        parser.error(f"give etcdctl's arguments, such as `endpoint status`. {advised('etcdctl', 'help')} lists them")
    if args.member is not None and line.gives(*NAMES_ENDPOINTS, "cluster"):
        parser.error(
            "--member names the only endpoint: omit it, or etcdctl's --endpoints, --discovery-srv or --cluster"
        )

    # `help` and `version`, for example, must work without settings or AWS credentials, and at once. So they take the
    # etcdctl that belongs to the `etcd` on PATH. For work on files, the version matters.
    if not plan.needs_a_cluster(line):
        moved = plan.moved_to_etcdutl(line)
        program = _program(_configured_etcd(args) if moved else "etcd")
        if moved:
            plan.refuse_if_dropped(moved, tool_version(Path(program)))
        _become(line.command(program, {}), line.environment)

    clients = Wiring(_with_own_certificate(load_settings(args), line))
    program = _program(clients.settings.etcd.binary)
    flags = {**_readable_files(clients.client_tls, line), **plan.timeouts(line)}

    # etcdctl skips a login whose name or password is empty, and would then act as the administrator, whose certificate
    # is in `flags`. So ask for a missing password here, and refuse a login that stays incomplete.
    line = with_complete_login(line, flags)

    # Endpoints that the operator has named are left as they are. `_environment` then reads the members only if it
    # needs them to decide on the password. Without named endpoints, read the members and choose among them.
    if line.gives(*NAMES_ENDPOINTS):
        environment = _environment(clients, line, None)
    else:
        # Off an instance, refuse at once if this machine has no route to the members. The administrator's credentials
        # are tested too, unless the operator has given others.
        require_members(clients.require_discovery(), "`etcdctl`", logs_in=not line.gives(*NAMES_A_USER))
        newest = read_newest_or_warn(clients.bucket, console.note) if args.member is None else None
        sight = read_sight(clients)
        flags["endpoints"] = ",".join(plan.endpoints(line, sight, args.member, newest))
        environment = _environment(clients, line, sight)

    _become(line.command(program, flags), environment)


def _with_own_certificate(settings: Settings, line: EtcdctlLine) -> Settings:
    """Return the settings, with etcdctl's --cert and --key as this command's own certificate where it needs them.

    It needs them if `--cluster` has named the cluster (`settings.named`), and `tls.mode` is "files". The published
    settings then name no certificate on this machine, and no CA in Parameter Store can sign one. But this command
    needs a certificate to read the members. As in etcdctl, the last use of each flag counts.
    """
    certs = line.values("cert")
    keys = line.values("key")
    if settings.named is None or settings.tls.mode != "files" or not certs or not keys:
        return settings
    return replace(settings, tls=replace(settings.tls, cert=Path(certs[-1]), key=Path(keys[-1])))


def _configured_etcd(args: argparse.Namespace) -> str:
    """Return `etcd.binary`, or the `etcd` on PATH if the settings do not load. Work on files needs no settings."""
    try:
        return load_settings(args).etcd.binary
    except SettingsError, CallError:
        return "etcd"


def _program(etcd: str) -> str:
    """Return the path of the etcdctl that belongs to this etcd program. Raise Refused if there is none."""
    path = tool_beside(etcd, "etcdctl")
    if path is None:
        fix = "install that of the cluster's version, for example with `install-etcd --version X.Y --sha256 published`"
        raise Refused(f"there is no etcdctl beside {etcd} or on PATH: {fix}", UnknownReason.OURS)
    return str(path)


def _readable_files(tls: TlsFiles | None, line: EtcdctlLine) -> dict[str, str]:
    """Return the flags for the TLS files that the line lacks. Raise a CallError if this user cannot have them."""
    files = {} if tls is None else line.lacking(tls.by_flag())
    if files and tls is not None and tls.prepare is not None:
        tls.prepare()  # on an operator's machine, the files are written only when they are needed

    # Try each file now, to fail with advice. O_NONBLOCK keeps a named pipe from blocking the test.
    for path in files.values():
        try:
            os.close(os.open(path, os.O_RDONLY | os.O_NONBLOCK))
        except OSError as error:
            fix = "run this as root" if isinstance(error, PermissionError) else f"see {advised('status')}"
            raise Refused(f"etcdctl needs {path} ({error.strerror}): {fix}", UnknownReason.OURS) from None
    return files


def _environment(clients: Wiring, line: EtcdctlLine, sight: plan.Sight | None) -> Mapping[str, str]:
    """Return etcdctl's environment, with the agents' password if etcd needs it and only members will get it.

    `sight` is what was read of the members, or None if they have not been read yet.
    """
    agents_login = login(clients.settings)
    # The agents have no login, or the operator has chosen a user or a certificate.
    if agents_login is None or line.gives(*NAMES_A_USER):
        return line.environment

    sight = sight or read_sight(clients)
    # A login needs a quorum, so a needless password would make etcdctl wait for one. The password is needless if
    # authentication is off, or if the certificate already has the role root.
    if not needs_a_password(clients, sight):
        return line.environment
    # An endpoint outside the cluster would receive the password.
    if not plan.stays_in_the_cluster(line, sight):
        console.note(f"etcd-asg-agent: {NO_MEMBER}")
        return line.environment
    if sight.lacks_a_leader:
        console.note(f"etcd-asg-agent: {NO_QUORUM}")
        return line.environment

    return line.logged_in(agents_login.user, agents_login.password())


def _become(command: Sequence[str], environment: Mapping[str, str]) -> NoReturn:
    """Replace this process with etcdctl. Raise a CallError if it cannot be started."""
    with durable_files.refusing(f"running {command[0]}"):
        transient_files.hand_on()  # etcdctl must still find the temporary files, such as an operator's certificate
        become(command, environment)
