"""`etcd-asg-agent tls status | bundle | issue | forget | rotate | init`: manages the cluster's certificate authority.

The instance role may read the CA. A rotation needs an operator's AWS credentials, and the members' handshakes.

The CAs are numbered, and stored in Parameter Store. `Authorities` says which numbers are trusted, and which one issues.
`Keys` has one CA's two root certificates with their keys: `peers` for connections between members, and `clients` for
the client port. A rotation replaces a CA with the next one. Each `tls rotate` takes one of three steps:

1. "authority" creates the next CA. Both are trusted, and the old one still issues.
2. "issues" lets the new CA issue.
3. "alone" ends the trust in the old CA, and so "shuts out" each client that still has a certificate of it.

A change of mode is another procedure: it moves the cluster to another `tls.mode` ("off", "files" or "ca"). Meanwhile,
`tls.also` names a second mode that the members accept. `settings.named` is set if the settings come from `--cluster`.

The modules of `agent.tls` are imported lazily, because they load `cryptography`. A variable `clients` holds the API
clients; elsewhere, "clients" are the applications that connect to etcd.
"""

import argparse
from collections.abc import Callable, Mapping, Sequence
from datetime import datetime, timedelta
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from agent.cli.shared import console
from agent.cli.shared.cluster import read_newest, require_newest, require_one_quorum, urls_of
from agent.cli.shared.confirming import name_subject
from agent.cli.shared.exit_codes import EXIT_USAGE
from agent.cli.shared.http_gateway import gateway_risks
from agent.cli.shared.on_an_instance import require_an_instance
from agent.cli.shared.operator_input import timeout_argument
from agent.cli.shared.reachability import reached_urls, run_it_there, why_closed, why_unreachable
from agent.cli.shared.recording import changed
from agent.cli.shared.settings_arguments import add_settings_arguments, load_settings
from agent.cli.shared.waiting import wait_for
from agent.cli.shared.whoami import whoami
from agent.cli.tls import client_records, plan
from agent.cli.tls.handshakes import check_members
from agent.model.aws.kms import SSM_KEY
from agent.model.bucket.client_record import (
    CLIENT_NAME,
    DECLARED,
    MACHINE_NAME,
    ClientPlace,
    ClientRecord,
    ClientRecords,
    with_shut_out,
)
from agent.model.bucket.handover import applying_to
from agent.model.commands import PROGRAM, command_line
from agent.model.etcd.cluster import Membership
from agent.model.faults import NothingChanged, Refused, Unavailable, try_read
from agent.model.host.certificates import Authorities, IssuedCertificates
from agent.model.ids import ClientUrl
from agent.model.known import Unknown, UnknownReason
from agent.model.settings.combinations import Feature, clash, of_handover, of_tls, those
from agent.model.settings.shared_settings import is_tls
from agent.model.units import timestamp
from agent.settings.kinds import Duration, InvalidValue
from agent.settings.schema import Settings
from agent.summary.problems.client_certificates import of_one_read
from agent.summary.values import ClientCertificates
from agent.summary.wording import expiry
from agent.system import durable_files
from agent.system.clock import SystemClock
from agent.system.pem_blocks import blocks_in
from agent.telemetry.json_values import plain
from agent.wiring.clients import Wiring
from agent.wiring.place import may_be_an_instance
lazy from agent.cli.shared.planned_round import observe
lazy from agent.tls.authorities import AuthorityStore, Keys, chain_to, inherited_chain
lazy from agent.tls.certificates import read_issued
lazy from agent.tls.pem import read_pem
lazy from agent.tls.signing import CertificateSpec, can_cross_sign, expiry_of, issue, why_expired
lazy from agent.wiring.instance import wire

LIFETIME = Duration(timedelta(minutes=1), timedelta(days=366))
"""The range that `--life` accepts."""

DESCRIPTION = """\
With tls.mode = "ca", each agent issues its instance's certificates from a CA in
Parameter Store. These commands show the CA, issue client certificates from it,
and rotate it. During a change of tls.mode, `status` shows how far each member
is, and the next step. See docs/tasks/tls.md."""
ROTATE = """\
Takes the next of three steps if the handshakes of all members show that it is
safe. Otherwise it names those that are not ready, and can --wait:
 1. Create the next CA. Both are trusted, and the old one issues. Each etcd
    restarts once, one at a time. The new CA is encrypted with tls.kms_key_id,
    which the agents must have too.
 2. Once all members trust both, the new CA issues. First give your clients the
    new bundle (tls bundle). The old CA signs the new one, so a client that
    reads its bundle only at its start may need no restart. The command says
    under which conditions.
 3. Once all members present new certificates, the old CA is no longer trusted.
    This step also waits until each recorded client has had a certificate of
    the new CA for two days. Each etcd restarts once more.
Declared clients' files follow each step by themselves. Give any other client
its bundle and its certificate (tls issue) yourself."""
SHUT_OUT = "--shut-out-clients"
SHUT_OUT_HELP = "take the last step without waiting for the clients, as after a leak: old certificates are then refused"

NO_COMMON_NAME_HELP = (
    "for a client of etcd's HTTP gateway, such as Patroni: with authentication on, the gateway refuses a certificate "
    "with a CN. NAME then only names the files"
)
NAMES_NO_USER = "The certificate names no user. With authentication on, the client logs in with a password."
SHUT_OUT_BY_ROTATION = (
    "A rotation has begun, and its last step shuts this certificate out. Issue another after the next `tls rotate`."
)
MACHINE_HELP = (
    "the machine that will use the certificate, for the warning of its expiry. It replaces the last record of this "
    "client and machine, unless it lasts a day or less (default: this machine's hostname)"
)
FORGET = """\
Deletes what `tls issue` has recorded, so that `status` and the alerts no longer
warn of the certificate's expiry. The certificate stays valid. It needs an
operator's credentials."""
AFTER_REPLACEMENT = """\
Two steps remain. Until both are done, clients cannot open new connections:
 1. On every member, wait for its new certificates, and run `systemctl stop etcd`. Its agent starts it with the new CA.
    Do not wait for one member to be healthy before the next: the quorum returns once a majority has restarted.
 2. Give each client new files (tls issue), and restart it.
The commands are in docs/operate.md#replace-the-ca"""
NUMBER_HELP = "the CA's number, higher than any used before (default: from this instance's certificates)"
NO_HISTORY = (
    "this instance has no certificates that show the last CA's number, and members reject a lower one: run this "
    "on an instance with certificates, or pass a --number higher than any used before (1 for the first CA)"
)


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.description = DESCRIPTION
    verbs = parser.add_subparsers(metavar="VERB", required=True)

    def verb(name: str, command: Callable[[argparse.Namespace], int], text: str, description: str = "") -> Any:
        added = verbs.add_parser(name, help=text, description=description or text)
        add_settings_arguments(added)
        added.set_defaults(command=command)
        return added

    status = verb("status", _status, "show the trusted CAs, what each member trusts and presents, and the clients")
    status.add_argument("--json", action="store_true", help="print JSON")
    bundle = verb("bundle", _bundle, "print the CA certificates (PEM) with which clients verify the members")
    issue = verb("issue", _issue, "create a key and a certificate for a client")
    issue.add_argument(
        "--client", required=True, metavar="NAME", help="the CN, which etcd's RBAC uses as the user name"
    )
    issue.add_argument("--machine", metavar="NAME", help=MACHINE_HELP)
    issue.add_argument("--no-common-name", action="store_true", help=NO_COMMON_NAME_HELP)
    issue.add_argument(
        "--out", required=True, type=Path, metavar="DIR", help="where to write NAME.crt, NAME.key, ca.crt"
    )
    issue.add_argument(
        "--life", default="30d", metavar="DURATION", help="the certificate's lifetime (default: %(default)s)"
    )
    forget = verb("forget", _forget, "stop warning of a client's certificate that is no longer in use", FORGET)
    forget.add_argument("--client", required=True, metavar="NAME", help="the client, as `tls status` lists it")
    forget.add_argument("--machine", metavar="NAME", help="only its certificate on this machine (default: on all)")
    rotate = verb("rotate", _rotate, "take the next step of a CA rotation", ROTATE)
    rotate.add_argument("--dry-run", action="store_true", help="only show the next step and whether it is safe")
    rotate.add_argument(
        "--wait", type=timeout_argument, metavar="DURATION", help="wait this long for the step to be safe, such as 15m"
    )
    rotate.add_argument(SHUT_OUT, action="store_true", help=SHUT_OUT_HELP)
    init = verb("init", _init, "create the CA for a cluster that has none, or only an expired one")
    init.add_argument("--number", type=int, metavar="N", help=NUMBER_HELP)
    for recorded_verb in (bundle, issue, forget, rotate, init):
        console.add_recorded_json(recorded_verb)


# ---- what each step of a rotation means for the operator -------------------------------------------------------------

STEP_TEXT = {
    "authority": "create CA {0}, and trust it along with the current one",
    "issues": "let CA {0} issue; the older one stays trusted",
    "alone": "trust only CA {0}",
}

NEXT_STEP = {"authority": "issues", "issues": "alone"}

AFTER_STEP = {
    "authority": "Each etcd restarts once, one at a time.",
    "issues": "Agents renew within minutes.",
    "alone": "Each etcd restarts once, one at a time; then the rotation is over. The older parameters may be deleted.",
}

WAITS_FOR_CLIENTS = "That step waits until each recorded client has had one for two days: `tls status` lists them."
DONE_BEFORE = "Already done by another operator or agent"
READS_ONCE = "A client that reads its bundle only at its start, such as the Kubernetes API server,"


def clients_need(step: str, number: int, issuer: Keys, now: datetime) -> str:
    """Return what etcd's clients need before the step `issues` or `alone`.

    `number` and `issuer` are the number and the keys of the CA that issues now. Before `issues`, that is the old one.
    """
    if step == "alone":
        return "give each undeclared client a new certificate (tls issue), because that step shuts out the old CA's."

    # Before `issues`. A client that keeps its old bundle still works if the servers present a chain to a CA in it.
    # That chain has the new CA signed by the old one, and then the `older` certificates, each one CA further back.
    # For example, if CA 3 issues now and `older` is CA 3 signed by CA 2, a bundle with CA 2 or later will do.
    bundle = f"give each undeclared client the new bundle (tls bundle). {READS_ONCE}"
    if not can_cross_sign(issuer.clients, now):
        return f"{bundle} must then be restarted, because the old CA cannot sign the new one."
    older = inherited_chain(issuer, now)
    until = min(map(expiry_of, (issuer.clients.certificate, *older)))
    return (
        f"{bundle} needs no restart until {timestamp(until)} if it read CA {number - len(older)} or later. "
        "This command does not check that. Otherwise restart it with the new bundle before that step, or the step "
        "cuts it off from members."
    )


def _print_clients_need(when: str, step: str | None, authorities: Authorities, keys: Mapping[int, Keys]) -> None:
    """Print what etcd's clients need before this step, if they need anything. `when` begins the sentence."""
    if step in ("issues", "alone"):
        number = authorities.issuer
        console.say(f"{when}, {clients_need(step, number, keys[number], SystemClock().wall())}")


def _awaited_clients(step: str | None, clients: Wiring) -> list[str]:
    """Return the lines about the recorded clients that this step may shut out. Only "alone" shuts out any."""

    def afterwards() -> ClientRecords:
        """Return the clients' records as they would be if only the newest CA were trusted."""
        return with_shut_out(clients.client_store.records(), clients.authorities.issuers()[-1])

    return plan.awaited_clients(try_read(afterwards), SystemClock().wall()) if step == "alone" else []


def _print_warnings(warnings: Sequence[str]) -> None:
    for warning in warnings:
        console.say(f"warning: {warning}")


# ---- status ----------------------------------------------------------------------------------------------------------


def _status(args: argparse.Namespace) -> int:
    """Print the CAs, each member's handshakes, the clients, and the next step of a change of mode or a rotation."""
    # 1. Read the CAs and the members' handshakes. With the mode `files` the cluster has no CA of its own.
    clients = _wiring(args, needs_authority=False)
    tls = clients.settings.tls
    peer_port = clients.settings.etcd.peer_port
    authorities, keys = _read(clients.authorities) if tls.uses("ca") else (None, {})
    if authorities is not None and (expired := _why_expired(keys[authorities.issuer])):
        console.note(f"warning: {expired}")

    # If this machine cannot reach the members, `membership` is None, and `unreached` lists the instances as unchecked.
    membership, unreached, why_unreached = _reach(clients)
    members = unreached if membership is None else check_members(membership, peer_port, keys)

    # 2. Find the next step, and the warnings. `change` is None unless the mode is changing. `refused` says which of the
    # two modes the change must not end in, and why. `certificates` has the state of each recorded client certificate.
    change = plan.change_step(tls.mode, tls.also, members)
    refused = (
        plan.refused_steps(tls.mode, tls.also, try_read(partial(_in_use, clients, membership))) if tls.also else ()
    )
    warnings = [why_unreached] if why_unreached else []
    warnings += gateway_risks(tls.mode, tls.also)
    now = SystemClock().wall()
    certificates = None if authorities is None else of_one_read(try_read(clients.client_records), now)
    rotation = None if authorities is None else plan.next_step(authorities, members)
    awaited_clients = [] if rotation is None else _awaited_clients(rotation.step, clients)

    # 3. Print. A change of mode comes before a rotation, which is refused meanwhile.
    if args.json:
        document = {
            **({} if authorities is None else _authorities_as_json(authorities, keys, members, awaited_clients)),
            "members": [*map(_member_as_json, members)],
            "client_certificates": plain(certificates),
            "change": change and {"step": change.text, "waits": list(change.waits), "refused": list(refused)},
            "warnings": [*warnings, *awaited_clients],
        }
        console.result(document)
        return 0

    console.say(str(authorities or 'tls.mode is "files": the cluster has no CA of its own'))
    for ca_number, pairs in sorted(keys.items()):
        console.say(f"CA {ca_number} expires at {timestamp(_expiry(pairs))}")

    for member in members:
        console.say(_line(member, numbered=authorities is not None))

    _print_clients(certificates, now)
    _print_warnings(warnings)
    if change is not None:
        _print_step(f"next step of the change of mode: {change.text}", change.waits)
        for text in refused:
            console.say(f"  refused: {text}")
    elif authorities is not None and rotation is not None:
        number, step, waits = rotation
        _print_step(f"the next `tls rotate` would {STEP_TEXT[step].format(number)}", (*waits, *awaited_clients))
        _print_clients_need("Before it", step, authorities, keys)

    return 0


def _print_clients(certificates: ClientCertificates | None, now: datetime) -> None:
    if certificates is None:
        return
    if certificates.why_unknown:
        console.say(f"the clients' certificates are unknown: {certificates.why_unknown}")
    for certificate in certificates.listed:
        console.say(
            f"client {certificate.name}  {expiry(certificate, now)}{'; due for renewal' if certificate.is_due else ''}"
        )


def _print_step(step: str, waits: Sequence[str]) -> None:
    console.say(step, *(f"  waits: {wait}" for wait in waits))


def _line(member: plan.Handshakes | plan.Unchecked, *, numbered: bool) -> str:
    """Return a member's line. `numbered` says that the cluster has CAs of its own, whose numbers can be shown."""
    if isinstance(member, plan.Unchecked):
        return f"{member.name}  {member.why if member.only_plain else f'cannot be checked: {member.why}'}"
    shown = (
        f"trusts {plan.numbers_text(member.trusts)}; has a certificate of {plan.numbers_text(member.shows)}"
        if numbered
        else "has a certificate"
    )
    plain_text = "; still answers plain text" if member.answers_plain else ""
    return f"{member.name}  {shown}, until {timestamp(member.expires_at)}{plain_text}"


def _authorities_as_json(
    authorities: Authorities,
    keys: Mapping[int, Keys],
    members: Sequence[plan.Handshakes | plan.Unchecked],
    awaited_clients: Sequence[str],
) -> dict[str, Any]:
    number, step, waits = plan.next_step(authorities, members)
    return {
        "trusted": list(authorities.trusted),
        "issuer": authorities.issuer,
        "expire_at": {str(number): _expiry(ca).isoformat() for number, ca in sorted(keys.items())},
        "next": {"authority": number, "step": step, "waits": [*waits, *awaited_clients]},
    }


def _member_as_json(member: plan.Handshakes | plan.Unchecked) -> dict[str, Any]:
    common = {"name": member.name, "answers_plain": member.answers_plain}
    if isinstance(member, plan.Unchecked):
        return {**common, "unknown": member.why}
    until = member.expires_at.isoformat()
    return {**common, "trusts": sorted(member.trusts), "shows": sorted(member.shows), "expires_at": until}


# ---- bundle, issue and forget ----------------------------------------------------------------------------------------


def _bundle(args: argparse.Namespace) -> int:
    clients = _wiring(args)
    bundle = _clients_bundle(clients.settings, *_read(clients.authorities))
    console.record(bundle=bundle)
    console.data(bundle)
    return 0


def _clients_bundle(settings: Settings, authorities: Authorities, keys: Mapping[int, Keys]) -> str:
    """Return the CAs that sign the members' certificates, in PEM. During a change, the operator's are among them."""
    own = "".join(keys[number].clients.certificate for number in authorities.trusted)

    # With --cluster, this machine lacks the operator's file `tls.ca`. The agents have published its CAs, among others.
    if settings.tls.ca is None and settings.tls.uses("files") and settings.named is not None:
        published = (block.pem for block in blocks_in(settings.named.authorities.encode()))
        return own + "".join(certificate for certificate in published if certificate not in own)
    return own if settings.tls.ca is None else own + read_pem(settings.tls.ca)


def _issue(args: argparse.Namespace) -> int:
    """Write a client's certificate, its key and the CA bundle to the directory `--out`, and record it."""
    try:
        life = LIFETIME.read_text(args.life)
    except InvalidValue as error:
        return _usage(f"--life: got {args.life!r}; expected {error}")
    if why := _invalid_name(args):
        return _usage(why)
    if args.machine == DECLARED:
        return _usage(f"--machine: got {DECLARED!r}; expected another name, because that marks a declared client")
    if args.client.lower() == "ca":  # some filesystems ignore case
        return _usage(f"--client: got {args.client!r}; expected another name, because ca.crt is the CA bundle's file")

    clients = _wiring(args)
    settings = clients.settings
    # With the mode `files`, a certificate without a common name could act as another user through etcd's HTTP gateway.
    if args.no_common_name:
        plan.refuse_nameless(settings.tls.mode, settings.tls.also, partial(_handshakes, clients))

    authorities, keys = _read(clients.authorities)
    bundle = _clients_bundle(settings, authorities, keys)
    wanted = CertificateSpec(args.client, has_common_name=not args.no_common_name)
    now = SystemClock().wall().replace(microsecond=0)
    until = issue_client(keys[authorities.issuer], bundle, wanted, args.out, now, life)

    console.say(f"Wrote {args.client}.crt, {args.client}.key and ca.crt to {args.out}: valid until {timestamp(until)}")
    files = {"certificate": f"{args.client}.crt", "key": f"{args.client}.key", "bundle": "ca.crt"}
    console.record(**{what: str(args.out / name) for what, name in files.items()}, expires_at=until.isoformat())

    place = ClientPlace(args.client, args.machine or client_records.this_machine())
    client_records.record_issue(
        clients.client_store, place, ClientRecord(now, until, whoami(), authorities.issuer), life
    )

    if args.no_common_name:
        console.say(NAMES_NO_USER)
    # A newer CA is trusted, but does not issue yet: a rotation is at its first step.
    if authorities.issuer != authorities.trusted[-1]:
        console.say(SHUT_OUT_BY_ROTATION)

    return 0


def _forget(args: argparse.Namespace) -> int:
    if why := _invalid_name(args):
        return _usage(why)
    client_records.forget(Wiring(load_settings(args)).client_store, args.client, args.machine)
    return 0


def _invalid_name(args: argparse.Namespace) -> str:
    """Return the error for `--client` or `--machine`, or ""."""
    characters = "letters, digits and ._@-, beginning with a letter or a digit"
    if not CLIENT_NAME.fullmatch(args.client):
        return f"--client: got {args.client!r}; expected up to 63 {characters}"
    if args.machine is not None and not MACHINE_NAME.fullmatch(args.machine):
        return f"--machine: got {args.machine!r}; expected up to 253 {characters}"
    return ""


def issue_client(
    issuer: Keys, bundle: str, wanted: CertificateSpec, out: Path, now: datetime, life: timedelta
) -> datetime:
    """Write NAME.crt, NAME.key (mode 0600) and ca.crt, and return the expiry. Raise Refused if the key exists."""
    key = out / f"{wanted.name}.key"
    with durable_files.refusing(f"writing to {out}"):
        out.mkdir(mode=0o700, parents=True, exist_ok=True)
        if key.exists():
            raise Refused(f"{key} exists: move it away first", UnknownReason.OURS)

    pair = issue(wanted, issuer.clients, now, life)
    durable_files.write(key, pair.key, mode=0o600)
    durable_files.write(out / f"{wanted.name}.crt", pair.certificate, mode=0o644)
    durable_files.write(out / "ca.crt", bundle, mode=0o644)
    return expiry_of(pair.certificate)


# ---- rotate ----------------------------------------------------------------------------------------------------------


def _rotate(args: argparse.Namespace) -> int:
    """Take the next step of a rotation, if handshakes show that every member has completed the previous one."""
    # 1. No rotation during a change of mode, or with an expired CA.
    clients = _wiring(args)
    settings = clients.settings
    if conflict := clash({Feature.ROTATION_STEP}, of_tls(settings.tls.mode, settings.tls.also)):
        raise NothingChanged(str(conflict), UnknownReason.OURS)

    store = clients.authorities
    authorities, keys = _read(store)
    if expired := _why_expired(keys[authorities.issuer]):
        raise NothingChanged(expired, UnknownReason.OURS)

    # 2. Show the next step, and what it waits for. A replaced generation's handshakes say nothing about the members.
    newest = read_newest(clients.bucket)
    membership = require_newest(_membership(clients), newest)
    number, step, waits = plan.next_step(authorities, check_members(membership, settings.etcd.peer_port, keys))
    awaited_clients = _awaited_clients(step, clients)
    waits += () if args.shut_out_clients else tuple(awaited_clients)
    console.record(authority=number, step=step, waits=list(waits), warnings=awaited_clients, changed=False)
    console.say(str(authorities), f"next step: {STEP_TEXT[step].format(number)}")
    if args.shut_out_clients:
        _print_warnings(awaited_clients)
    if step == "authority":
        _check_key(clients, authorities)

    if waits or args.dry_run:
        _print_clients_need("Before it", step, authorities, keys)
    if waits and args.wait is None:
        waits_for_clients = awaited_clients and not args.shut_out_clients
        instead = f"{SHUT_OUT} if a key has leaked" if waits_for_clients else "--wait 15m"
        message = f"not yet, and nothing was changed: {'; '.join(waits)}. Repeat the command later, or add {instead}"
        raise Unavailable(UnknownReason.FAILED, message)
    if waits:
        # The CAs are not read again. So if another operator takes this step meanwhile, this run takes no further one.
        awaited = partial(_awaited, clients, membership.via, authorities, keys, shuts_out=args.shut_out_clients)
        wait_for(awaited, SystemClock(), args.wait, "Nothing was changed")
        console.record(waits=[])
    if args.dry_run:
        console.say("It is safe now for the members; nothing was changed.")
        return 0

    # 3. Say which cluster changes, and take the step. Each step is a parameter that is written once, so `written` is
    # False if another operator was first. The step "issues" also stores the chain from the new CA to the older ones.
    name_subject(settings)
    if step == "authority":
        written = store.create(number, whoami())
    else:
        chain = chain_to(keys[authorities.issuer], keys[number], SystemClock().wall()) if step == "issues" else ()
        written = store.record_step(number, step, whoami(), chain)
    if written:
        changed("tls", f"`tls rotate` took a step: {STEP_TEXT[step].format(number)}")

    console.record(changed=written)
    console.say(f"{'Done' if written else DONE_BEFORE}. {AFTER_STEP[step]}")
    _print_clients_need("Before you rotate again", NEXT_STEP.get(step), authorities, keys)
    if step == "issues":
        console.say(WAITS_FOR_CLIENTS)
    return 0


def _awaited(
    clients: Wiring, via: ClientUrl, authorities: Authorities, keys: Mapping[int, Keys], *, shuts_out: bool
) -> Sequence[str]:
    """Return what the next step waits for now. The members are read again, because one may have been replaced."""
    newest = read_newest(clients.bucket)
    membership = require_newest(clients.etcd.membership(via), newest)
    _, step, waits = plan.next_step(authorities, check_members(membership, clients.settings.etcd.peer_port, keys))
    return waits if shuts_out else (*waits, *_awaited_clients(step, clients))


def _check_key(clients: Wiring, authorities: Authorities) -> None:
    """Print the KMS key of the next CA. Raise Refused if the settings here, or the agents', may be outdated.

    The new CA is encrypted with this command's `tls.kms_key_id`. With the wrong key, either the agents cannot read the
    CA, or too many others can.
    """
    settings = clients.settings
    own_key = settings.tls.kms_key_id
    named = settings.named
    trusted = frozenset(authorities.trusted)

    # The agents' value is in the settings that they have published in the bucket. `agents_key` stays None if those
    # cannot be read, or do not have it.
    publication = named.publication if named else try_read(clients.publications.newest)
    agents_key = None
    if isinstance(publication, Unknown):
        _print_warnings([f"{plan.NOT_COMPARED}: {publication.detail}"])
    elif publication is not None and "tls.kms_key_id" in publication.values:
        agents_key = str(publication.values["tls.kms_key_id"])

    # If the trusted CAs are encrypted with this command's key already, the agents can evidently decrypt with it.
    is_in_use = clients.authorities.encrypted_with(own_key or SSM_KEY, trusted) == trusted
    if why := plan.key_refusal(own_key, agents_key, by_name=named is not None, is_in_use=is_in_use):
        raise NothingChanged(why, UnknownReason.OURS)
    if not isinstance(publication, Unknown):
        _print_warnings(plan.key_warnings(own_key, agents_key, is_in_use=is_in_use))

    console.say(f"The new CA is encrypted with {plan.key_text(own_key)}.")


# ---- init ------------------------------------------------------------------------------------------------------------


def _init(args: argparse.Namespace) -> int:
    """Create a CA in place of a lost or expired one. Raise Refused if a valid one issues."""
    clients = _wiring(args)
    settings = clients.settings
    store = clients.authorities
    if args.number is not None and args.number < 1:
        return _usage(f"--number: got {args.number}; expected 1 or more")

    existing = store.authorities()
    if existing is not None:
        return _replace_expired(clients, existing, args.number)

    # Parameter Store has no CA. If the agents have published one, that CA was lost. The next number must then come from
    # an instance's certificates, so `--cluster` is refused. `require_an_instance` completes the sentence below.
    if settings.named is not None and settings.named.authorities:
        require_an_instance(settings, "the next number follows from the members' certificates, so `tls init`")

    root = clients.data_root  # where an instance keeps its certificates
    number = first_unused(None if root is None else read_issued(root), args.number)
    name_subject(settings)
    written = store.create_first(number, whoami())
    if written:
        console.say(f"The new CA is encrypted with {plan.key_text(settings.tls.kms_key_id)}.")

    return _report_only_authority(settings, number, written=written)


def _replace_expired(clients: Wiring, existing: Authorities, wanted: int | None) -> int:
    """Make a new CA the only trusted one, in place of an expired issuer. Raise Refused if that has not expired.

    `wanted` is `--number`. This skips the waits and the step `issues` of a rotation: no valid certificate is left that
    it could shut out.
    """
    store = clients.authorities
    newest = existing.trusted[-1]
    keys = store.keys(existing.trusted)
    if not _why_expired(keys[existing.issuer]):
        message = f"there is a CA ({existing}): {command_line(PROGRAM, 'tls', 'rotate')} creates the next one"
        raise Refused(message, UnknownReason.OURS)

    # A rotation that had begun, or an interrupted run of this command, may have created a valid successor already.
    number = newest + 1 if _why_expired(keys[newest]) else newest
    if wanted not in (None, number):
        raise Refused(f"CA {number} follows the expired one: omit --number", UnknownReason.OURS)

    name_subject(clients.settings)
    if number != newest:
        _check_key(clients, existing)
        store.create(number, whoami())

    written = store.record_step(number, "alone", whoami())
    return _report_only_authority(clients.settings, number, written=written)


def _report_only_authority(settings: Settings, number: int, *, written: bool) -> int:
    """Record and print the result of `tls init`, with the steps that remain. `written`: this run made the change."""
    if written:
        changed("tls", f"`tls init` made CA {number} the only one")
    console.record(authority=number, changed=written)

    # Every CA but the first replaces a lost or expired one. A running etcd and its clients trust only that old CA, and
    # the agents restart etcd only while a quorum answers them. So the operator must do the rest. Members that
    # present their own files during a change of mode keep their quorum, and need no help.
    needs_restarts = number > 1 and settings.tls.mode == "ca"
    outcome = "Created" if needs_restarts else "Done"
    used = "Agents in the mode `ca` issue certificates from it."  # before a change of mode, none is in it yet
    console.say(f"{outcome if written else DONE_BEFORE}: CA {number}. {used}")
    if needs_restarts:
        for line in AFTER_REPLACEMENT.splitlines():
            console.say(line)
    return 0


def _why_expired(keys: Keys) -> str:
    """Return a message if the CA's root certificate for clients has expired, and "" otherwise."""
    return why_expired(keys.clients, SystemClock().wall())


def first_unused(issued: IssuedCertificates | None, wanted: int | None) -> int:
    """Return the number for a CA that replaces a lost one. Raise Refused if it could split the cluster.

    `issued` are this instance's certificates, and `wanted` is `--number`. The number must be higher than any before.
    An agent takes a lower one for an outdated answer of Parameter Store, and ignores it until its certificates are due.
    It would then renew them from a CA that the other members do not trust.
    """
    if issued is None:
        if wanted is None:
            raise Refused(NO_HISTORY, UnknownReason.OURS)
        return wanted
    last = issued.authorities.trusted[-1]
    if wanted is not None and wanted <= last:
        message = f"this instance has trusted CA {last}, and members reject an older one: omit --number"
        raise Refused(message, UnknownReason.OURS)
    return wanted or last + 1


# ---- reading ---------------------------------------------------------------------------------------------------------


def _wiring(args: argparse.Namespace, *, needs_authority: bool = True) -> Wiring:
    """Return the API clients. Raise Refused if the TLS mode is "off", or lacks the CA that the command needs."""
    # A named cluster must have published the settings in `needs`, because their defaults may not be its values.
    settings = load_settings(args, needs=("tls.kms_key_id", "auth.user"))
    if settings.tls.mode == "off" or (needs_authority and not settings.tls.uses("ca")):
        message = f'tls.mode is "{settings.tls.mode}": the cluster has its own CA only with "ca"'
        raise Refused(message, UnknownReason.OURS)
    return Wiring(settings)


def _read(store: AuthorityStore) -> tuple[Authorities, dict[int, Keys]]:
    """Return which CAs are trusted, and their keys by number. Raise Refused if Parameter Store has none."""
    authorities = store.authorities()
    if authorities is None:
        hint = f"start the first agent, or run {command_line(PROGRAM, 'tls', 'init')}"
        raise Refused(f"there is no CA in Parameter Store: {hint}", UnknownReason.OURS)
    return authorities, store.keys(authorities.trusted)


def _reach(clients: Wiring) -> tuple[Membership | None, Sequence[plan.Unchecked], str]:
    """Read the member list for `tls status`, which must also work on a machine that cannot reach the members.

    - If it reaches them, return (the member list, (), "").
    - Otherwise return (None, each instance as unchecked, a warning that says why).
    """
    if may_be_an_instance(clients.settings):
        return _membership(clients), (), ""
    fleet = clients.cloud.fleet()
    if found := why_unreachable(clients, fleet):
        why = found.why
    else:
        membership = require_one_quorum(clients.etcd, urls_of(clients.policy, fleet))
        if not (why := _why_peer_port_is_closed(clients.settings, membership)):
            return membership, (), ""
    unchecked = [plan.Unchecked(instance.id, "not reached from here") for instance in fleet.up_with_agent]
    return None, unchecked, f"no member was checked: {why}. {run_it_there(clients)}"


def _membership(clients: Wiring) -> Membership:
    """Return the member list, read through a quorum. On an instance, it is read as a round of its agent would."""
    if not may_be_an_instance(clients.settings):
        found = require_one_quorum(clients.etcd, reached_urls(clients, "this step of `tls`"))
        # No wait would end this, so it must not pass for members that are not ready yet.
        if why := _why_peer_port_is_closed(clients.settings, found):
            message = f"this step of `tls` needs the members' handshakes, but {why}. {run_it_there(clients, 'Or run')}"
            raise NothingChanged(message, UnknownReason.OURS)
        return found
    membership = observe(wire(clients.settings)).membership
    if isinstance(membership, Unknown):
        raise Unavailable(membership.why, f"no quorum answers, so the member list is unknown: {membership}")
    return membership


def _why_peer_port_is_closed(settings: Settings, membership: Membership) -> str:
    """Return the advice if this machine cannot make the handshakes on the members' peer port, and else ""."""
    with_tls = (url for member in membership.members for url in member.peer_urls if is_tls(url))
    return why_closed(settings, {urlsplit(url).hostname or "" for url in with_tls}, settings.etcd.peer_port)


def _handshakes(clients: Wiring) -> list[plan.Handshakes | plan.Unchecked]:
    """Return what each member's handshakes show."""
    _, keys = _read(clients.authorities)
    return check_members(_membership(clients), clients.settings.etcd.peer_port, keys)


def _in_use(clients: Wiring, membership: Membership | None) -> frozenset[Feature]:
    """Return the features in use that limit the choice of `tls.mode`. Raise a CallError if they cannot be read."""
    if membership is None:
        raise Unavailable(UnknownReason.UNREACHABLE, "no member was reached from here")
    settings = clients.require_discovery().settings
    record = clients.bucket.head()

    # With authentication on and no `auth.user`, the agents log in by certificate. `those` returns the features whose
    # value is true. `of_handover` adds the features of a handover that is under way.
    needs_certificate = not settings.auth.user and clients.etcd.authenticates(membership.via)
    own = those({Feature.AUTH_WITHOUT_PASSWORD: needs_certificate, Feature.HTTPS: settings.http.tls})
    return own | of_handover(record, applying_to(record, clients.bucket.handover()))


def _expiry(keys: Keys) -> datetime:
    """Return when the first of this CA's two root certificates expires."""
    return min(expiry_of(keys.peers.certificate), expiry_of(keys.clients.certificate))


def _usage(message: str) -> int:
    console.note(f"etcd-asg-agent: {message}")
    return EXIT_USAGE
