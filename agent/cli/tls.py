"""`etcd-asg-agent tls status | bundle | issue | rotate | init`: manages the cluster's certificate authority.

Run it on an instance of the cluster, because it lists the members with the agent's certificate. The instance role may
read the authority. A rotation needs an operator's AWS credentials in the environment.
"""

from __future__ import annotations

import argparse
import json
import re
import sys
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from pathlib import Path
from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit

from agent.cli.config import add_settings_arguments, load_settings
from agent.cli.whoami import whoami
from agent.model.certificates import Authorities, IssuedCertificates
from agent.model.cluster import Membership
from agent.model.faults import CallError, Refused, Unavailable
from agent.model.known import Unknown, UnknownReason
from agent.model.memory.polling import PollingMemory
from agent.settings.kinds import Duration, InvalidValue

if TYPE_CHECKING:
    from agent.settings.schema import Settings
    from agent.tls.authorities import AuthorityStore, Keys


EXIT_USAGE = 2
LIFETIME = Duration(timedelta(minutes=1), timedelta(days=366))
CLIENT_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._@-]{0,62}")
HANDSHAKE_TIMEOUT = timedelta(seconds=3)

DESCRIPTION = """\
With tls.mode = "ca", each agent issues its instance's certificates from an authority in Parameter Store. These commands
show the authority, issue client certificates from it, and rotate it. See docs/tls.md."""
ROTATE = """\
Takes the next of three steps if the handshakes of all members show that it is safe, or names those that are not ready:
 1. Create the next authority. Both are trusted, and the old one issues. Each etcd restarts once, one at a time.
 2. Once all members trust both, the new authority issues. First give your clients the new bundle (tls bundle).
 3. Once all members present new certificates, the old authority is no longer trusted. First give your clients new
    certificates (tls issue). Each etcd restarts once more."""

NUMBER_HELP = "the authority's number, higher than any used before (default: from this instance's certificates)"
NO_HISTORY = (
    "this instance has no certificates that show the last authority's number, and members reject a lower one: run this "
    "on an instance with certificates, or pass a --number higher than any used before (1 for the first authority)"
)


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.description = DESCRIPTION
    verbs = parser.add_subparsers(metavar="VERB", required=True)

    def verb(name: str, command: Callable[[argparse.Namespace], int], text: str, description: str = "") -> Any:
        added = verbs.add_parser(
            name, help=text, description=description or text, formatter_class=argparse.RawDescriptionHelpFormatter
        )
        add_settings_arguments(added)
        added.set_defaults(command=command)
        return added

    status = verb("status", _status, "show the trusted authorities, and what each member trusts and presents")
    status.add_argument("--json", action="store_true", help="print JSON")
    verb("bundle", _bundle, "print the CA certificates (PEM) with which clients verify the members")
    issue = verb("issue", _issue, "create a key and a certificate for a client")
    issue.add_argument(
        "--client", required=True, metavar="NAME", help="the CN, which etcd's RBAC uses as the user name"
    )
    issue.add_argument(
        "--out", required=True, type=Path, metavar="DIR", help="where to write NAME.crt, NAME.key, ca.crt"
    )
    issue.add_argument(
        "--life", default="30d", metavar="TIME", help="the certificate's lifetime (default: %(default)s)"
    )
    rotate = verb("rotate", _rotate, "take the next step of an authority rotation", ROTATE)
    rotate.add_argument("--dry-run", action="store_true", help="only show the next step and whether it is safe")
    init = verb("init", _init, "create the authority for a cluster that has none or has lost it")
    init.add_argument("--number", type=int, metavar="N", help=NUMBER_HELP)


# ---- rotation ----------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Handshakes:
    """What a member's TLS handshakes show. Authority 0 stands for any that Parameter Store does not list as trusted."""

    name: str
    trusts: frozenset[int]
    shows: frozenset[int]  # the issuers of its certificates on both ports
    expires_at: datetime


@dataclass(frozen=True, slots=True)
class Unchecked:
    """A member that could not be checked, and the reason."""

    name: str
    why: str


def next_step(authorities: Authorities, members: Sequence[Handshakes | Unchecked]) -> tuple[int, str, tuple[str, ...]]:
    """Return the authority number and step to write next (see `agent.tls.authorities`), and what blocks the step."""
    old, new = authorities.trusted[0], authorities.trusted[-1]
    both = frozenset(authorities.trusted)
    unchecked = [f"{each.name}: {each.why}" for each in members if isinstance(each, Unchecked)]
    seen = [each for each in members if isinstance(each, Handshakes)]
    if old == new:
        waits = [f"{each.name} still trusts {_numbers(each.trusts)}" for each in seen if each.trusts != both]
        waits += [f"{each.name} shows a certificate of {_numbers(each.shows)}" for each in seen if each.shows != both]
        return new + 1, "authority", (*unchecked, *waits)
    if authorities.issuer != new:
        waits = [f"{each.name} still trusts {_numbers(each.trusts)}" for each in seen if each.trusts != both]
        return new, "issues", (*unchecked, *waits)
    waits = [f"{each.name} shows a certificate of {_numbers(each.shows)}" for each in seen if each.shows != {new}]
    return new, "alone", (*unchecked, *waits)


def _numbers(found: frozenset[int]) -> str:
    return " and ".join("another authority" if each == 0 else str(each) for each in sorted(found)) or "no authority"


STEP_TEXT = {
    "authority": "create authority {0}, and trust it along with the current one",
    "issues": "let authority {0} issue; the older one stays trusted",
    "alone": "trust only authority {0}",
}
AFTER_STEP = {
    "authority": "Each etcd restarts once, one at a time. Give clients the new bundle (tls bundle), then rotate again.",
    "issues": "Agents renew within minutes. Give clients new certificates (tls issue), then rotate again.",
    "alone": "Each etcd restarts once, one at a time; then the rotation is over. The older parameters may be deleted.",
}

DONE_BEFORE = "Already done by another operator or agent"


def _check_members(membership: Membership, peer_port: int, keys: Mapping[int, Keys]) -> list[Handshakes | Unchecked]:
    """Check every member with a handshake on its client port and its peer port."""
    return [_check_member(each.name or str(each), each.client_urls, peer_port, keys) for each in membership.members]


def _check_member(name: str, urls: Sequence[str], peer_port: int, keys: Mapping[int, Keys]) -> Handshakes | Unchecked:
    from agent.tls.handshake import read_handshake
    from agent.tls.signing import issuer_of, subject_of

    peers = {subject_of(each.peers.certificate): number for number, each in keys.items()}
    clients = {subject_of(each.clients.certificate): number for number, each in keys.items()}
    url = urlsplit(urls[0]) if urls else None
    if url is None or url.hostname is None or url.port is None:
        return Unchecked(name, "was never started")
    try:
        client = read_handshake(url.hostname, url.port, HANDSHAKE_TIMEOUT)
        peer = read_handshake(url.hostname, peer_port, HANDSHAKE_TIMEOUT)
    except CallError as trouble:
        return Unchecked(name, str(trouble))
    (client_issuer, client_end), (peer_issuer, peer_end) = issuer_of(client.certificate), issuer_of(peer.certificate)
    at_client = frozenset(clients.get(each, 0) for each in client.authorities)
    at_peer = frozenset(peers.get(each, 0) for each in peer.authorities)
    trusts = (at_client & at_peer) | ((at_client | at_peer) & {0})
    shows = frozenset({clients.get(client_issuer, 0), peers.get(peer_issuer, 0)})
    return Handshakes(name, trusts, shows, min(client_end, peer_end))


# ---- the verbs ---------------------------------------------------------------------------------------------------


def _status(args: argparse.Namespace) -> int:
    settings = _settings(args)
    store = _store(settings)
    authorities, keys = _read(store)
    members = _check_members(_membership(settings), settings.etcd.peer_port, keys)
    number, step, waits = next_step(authorities, members)
    if args.json:
        print(json.dumps(_as_json(authorities, keys, members, (number, step, waits)), indent=2))
        return 0
    print(f"{authorities}")
    for each, found in sorted(keys.items()):
        print(f"authority {each} expires at {_expiry(found):%Y-%m-%dT%H:%M:%SZ}")
    for member in members:
        print(_line(member))
    print(
        f"next step of a rotation: {STEP_TEXT[step].format(number)}" + "".join(f"\n  waits: {each}" for each in waits)
    )
    return 0


def _line(member: Handshakes | Unchecked) -> str:
    if isinstance(member, Unchecked):
        return f"{member.name}  cannot be checked: {member.why}"
    until = f"{member.expires_at:%Y-%m-%dT%H:%M:%SZ}"
    return f"{member.name}  trusts {_numbers(member.trusts)}; shows {_numbers(member.shows)}, until {until}"


def _as_json(
    authorities: Authorities,
    keys: Mapping[int, Keys],
    members: Sequence[Handshakes | Unchecked],
    upcoming: tuple[int, str, tuple[str, ...]],
) -> dict[str, Any]:
    return {
        "trusted": list(authorities.trusted),
        "issuer": authorities.issuer,
        "expire_at": {str(number): _expiry(each).isoformat() for number, each in sorted(keys.items())},
        "members": [
            {"name": each.name, "unknown": each.why}
            if isinstance(each, Unchecked)
            else {
                "name": each.name,
                "trusts": sorted(each.trusts),
                "shows": sorted(each.shows),
                "expires_at": each.expires_at.isoformat(),
            }
            for each in members
        ],
        "next": {"authority": upcoming[0], "step": upcoming[1], "waits": list(upcoming[2])},
    }


def _bundle(args: argparse.Namespace) -> int:
    authorities, keys = _read(_store(_settings(args)))
    print("".join(keys[each].clients.certificate for each in authorities.trusted), end="")
    return 0


def _issue(args: argparse.Namespace) -> int:
    from agent.system.clock import SystemClock

    try:
        life = LIFETIME.read_text(args.life)
    except InvalidValue as error:
        return _usage(f"--life: got {args.life!r}; expected {error}")
    if not CLIENT_NAME.fullmatch(args.client):
        return _usage(f"--client: got {args.client!r}; expected up to 63 letters, digits and ._@-")
    authorities, keys = _read(_store(_settings(args)))
    bundle = "".join(keys[each].clients.certificate for each in authorities.trusted)
    until = issue_client(keys[authorities.issuer], bundle, args.client, args.out, SystemClock().wall(), life)
    print(f"{args.out}/{args.client}.crt, .key and {args.out}/ca.crt: valid until {until:%Y-%m-%dT%H:%M:%SZ}")
    return 0


def issue_client(issuer: Keys, bundle: str, name: str, out: Path, now: datetime, life: timedelta) -> datetime:
    """Write NAME.crt, NAME.key (mode 0600) and ca.crt, and return the expiry. Raise Refused if the key exists."""
    from agent.system import durable
    from agent.tls.signing import CertificateSpec, expiry_of, issue

    key = out / f"{name}.key"
    with durable.refusing(f"writing to {out}"):
        out.mkdir(mode=0o700, parents=True, exist_ok=True)
        if key.exists():
            raise Refused(f"{key} exists: move it away first", UnknownReason.OURS)
    pair = issue(CertificateSpec(name), issuer.clients, now, life)
    durable.write(key, pair.key, mode=0o600)
    durable.write(out / f"{name}.crt", pair.certificate, mode=0o644)
    durable.write(out / "ca.crt", bundle, mode=0o644)
    return expiry_of(pair.certificate)


def _rotate(args: argparse.Namespace) -> int:
    settings = _settings(args)
    store = _store(settings)
    authorities, keys = _read(store)
    members = _check_members(_membership(settings), settings.etcd.peer_port, keys)
    number, step, waits = next_step(authorities, members)
    print(f"{authorities}\nnext step: {STEP_TEXT[step].format(number)}")
    if waits:
        raise Unavailable(UnknownReason.FAILED, "not yet, and nothing was changed: " + "; ".join(waits))
    if args.dry_run:
        print("It is safe now; nothing was changed.")
        return 0
    written = store.create(number, whoami()) if step == "authority" else store.record_step(number, step, whoami())
    print(f"{'Done' if written else DONE_BEFORE}. {AFTER_STEP[step]}")
    return 0


def _init(args: argparse.Namespace) -> int:
    from agent.tls.certificates import read_issued

    settings = _settings(args)
    store = _store(settings)
    if args.number is not None and args.number < 1:
        return _usage(f"--number: got {args.number}; expected 1 or more")
    found = store.authorities()
    if found is not None:
        raise Refused(
            f"there is an authority ({found}): etcd-asg-agent tls rotate creates the next one", UnknownReason.OURS
        )
    number = first_unused(read_issued(settings.etcd.data_root), args.number)
    written = store.create(number, whoami())
    print(f"{'Done' if written else DONE_BEFORE}: authority {number}. The agents now issue certificates from it.")
    return 0


def first_unused(issued: IssuedCertificates | None, wanted: int | None) -> int:
    """Return the number for an authority that replaces a lost one. Raise Refused if it could split the cluster.

    Members treat a lower number as a stale read until their certificates are due for renewal. The other members would
    then not trust the renewed certificates.
    """
    if issued is None:
        if wanted is None:
            raise Refused(NO_HISTORY, UnknownReason.OURS)
        return wanted
    last = issued.authorities.trusted[-1]
    if wanted is not None and wanted <= last:
        message = f"this instance has trusted authority {last}, and members reject an older one: omit --number"
        raise Refused(message, UnknownReason.OURS)
    return wanted or last + 1


# ---- shared by the verbs ------------------------------------------------------------------------------------------


def _settings(args: argparse.Namespace) -> Settings:
    settings = load_settings(args)
    if settings.tls.mode != "ca":
        message = f'tls.mode is "{settings.tls.mode}": the cluster has its own authority only with "ca"'
        raise Refused(message, UnknownReason.OURS)
    return settings


def _store(settings: Settings) -> AuthorityStore:
    from agent.daemon.wiring import operators_authority_store

    return operators_authority_store(settings)


def _read(store: AuthorityStore) -> tuple[Authorities, dict[int, Keys]]:
    authorities = store.authorities()
    if authorities is None:
        hint = "start the first agent, or run etcd-asg-agent tls init"
        raise Refused(f"there is no authority in Parameter Store: {hint}", UnknownReason.OURS)
    return authorities, store.keys(authorities.trusted)


def _membership(settings: Settings) -> Membership:
    """Return the member list, read through a quorum."""
    from agent.daemon.wiring import wire
    from agent.loop.rounds import plan
    from agent.model.memory import Memory

    wired = wire(settings)
    tomorrow = wired.clients.clock.wall() + timedelta(days=1)
    found = plan(
        wired.clients, wired.me, Memory(polling=PollingMemory(asked_at={"bucket": tomorrow})), wired.policy
    ).observation.membership
    if isinstance(found, Unknown):
        raise Unavailable(found.why, f"no quorum answers, so the member list is unknown: {found}")
    return found


def _expiry(keys: Keys) -> datetime:
    from agent.tls.signing import expiry_of

    return min(expiry_of(keys.peers.certificate), expiry_of(keys.clients.certificate))


def _usage(message: str) -> int:
    print(f"etcd-asg-agent: {message}", file=sys.stderr)
    return EXIT_USAGE
