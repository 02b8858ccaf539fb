"""Chooses the next step of a rotation or of a change of mode from what the members' handshakes show. Pure."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from datetime import datetime

from agent.model.aws.kms import SSM_KEY, is_same_key, is_ssm_key
from agent.model.bucket.client_record import ClientRecord, ClientRecords
from agent.model.faults import Refused
from agent.model.host.certificates import Authorities
from agent.model.known import Unknown, UnknownReason
from agent.model.settings.combinations import Feature, clash, of_tls

GATEWAY_WITH_FILES = (
    'at a member with tls.mode = "files", any certificate without a common name, such as Patroni\'s, can act as the '
    "common name of tls.cert through etcd's HTTP gateway, with no password. That name may have the role root "
    "(docs/tasks/tls.md#change-the-mode)"
)
ISSUE_LATER = 'Issue it once all members run with tls.mode = "ca"; tls.also = "files" may still be set'
OMITS_CHAIN = (
    "{name} presents no chain to the earlier CAs, as with an agent of release 0.2.0. A client that has not "
    "read the new bundle rejects it: restart that client with the bundle, or upgrade the agent by an instance refresh"
)
SHUTS_OUT = (
    "the last step SHUTS OUT these clients (client/machine), whose recorded certificate is from an older CA: {}. "
    "Give each a new one (tls issue), or delete the record of one that is not in use (tls forget)"
)
MAY_SHUT_OUT = "the last step may shut out these clients, whose records cannot be read: {}"

OPEN_KEY = "AWS's key aws/ssm, so every principal of the account that may read parameters can read it"
NOT_COMPARED = "tls.kms_key_id was not compared with the agents' value"
REFRESH_FIRST = "Set tls.kms_key_id on the instances, let their role use the key, and finish the instance refresh"


@dataclass(frozen=True, slots=True)
class Handshakes:
    """What a member's TLS handshakes show. CA 0 stands for any that Parameter Store does not list as trusted."""

    name: str
    trusts: frozenset[int]
    shows: frozenset[int]  # the issuers of its certificates on both ports
    expires_at: datetime
    answers_plain: bool = False  # beside TLS
    omits_chain: bool = False  # its issuer has a chain, and the client port does not present it


@dataclass(frozen=True, slots=True)
class Unchecked:
    """A member that could not be checked, and the reason."""

    name: str
    why: str
    answers_plain: bool = False
    only_plain: bool = False  # it has no TLS to check


def next_step(authorities: Authorities, members: Sequence[Handshakes | Unchecked]) -> tuple[int, str, tuple[str, ...]]:
    """Return the CA number and step to write next (see `agent.tls.authorities`), and what blocks the step."""
    old = authorities.trusted[0]
    new = authorities.trusted[-1]
    both = frozenset(authorities.trusted)
    unchecked = [f"{member.name}: {member.why}" for member in members if isinstance(member, Unchecked)]
    seen = [member for member in members if isinstance(member, Handshakes)]
    if old == new:
        waits = [f"{each.name} still trusts {numbers_text(each.trusts)}" for each in seen if each.trusts != both]
        waits += [
            f"{each.name} shows a certificate of {numbers_text(each.shows)}" for each in seen if each.shows != both
        ]
        return new + 1, "authority", (*unchecked, *waits)
    if authorities.issuer != new:
        waits = [f"{each.name} still trusts {numbers_text(each.trusts)}" for each in seen if each.trusts != both]
        return new, "issues", (*unchecked, *waits)

    waits = [f"{each.name} shows a certificate of {numbers_text(each.shows)}" for each in seen if each.shows != {new}]
    return new, "alone", (*unchecked, *waits)


def shut_out_warnings(afterwards: ClientRecords | Unknown, now: datetime) -> list[str]:
    """Return the warnings before a rotation's last step, from the clients' records as that step would leave them.

    They block nothing: a record may be outdated, and after a leak the step is meant to shut a client out.
    """
    if isinstance(afterwards, Unknown):
        return [f"it is unknown which clients the last step shuts out: {afterwards.cause}"]

    shut_out = []
    unread = []
    for place, record in sorted(afterwards.items()):
        if not isinstance(record, ClientRecord):
            unread.append(str(place))
        elif record.is_shut_out and record.expires_at > now:
            shut_out.append(str(place))

    found = ((SHUTS_OUT, shut_out), (MAY_SHUT_OUT, unread))
    return [text.format(", ".join(names)) for text, names in found if names]


def key_text(kms_key_id: str) -> str:
    return OPEN_KEY if is_ssm_key(kms_key_id) else f"the KMS key {kms_key_id}"


def key_refusal(own: str, published: str | None, *, by_name: bool, is_in_use: bool) -> str:
    """Return why no CA may be created with this command's `tls.kms_key_id`, or "" if one may.

    `published` is the agents' value, if it is known. `is_in_use` says whether the trusted CAs have the key
    `own`: agents need no setting to decrypt. Their role is known to be made for no key but these two.
    """
    if not own and (by_name or not is_in_use or not is_ssm_key(published or "")):
        return (
            f"tls.kms_key_id is empty here, so the new CA would get {OPEN_KEY}. {REFRESH_FIRST}; a settings "
            f"file needs it too. To accept AWS's key, add --set tls.kms_key_id={SSM_KEY}"
        )
    if is_ssm_key(own) or published is None or (is_in_use and not published):
        return ""
    if is_same_key(own, published) is False:
        return (
            f'tls.kms_key_id is "{own}" here, and the leader\'s agent has published "{published}". Instances that '
            f"cannot decrypt the new CA get no more certificates. {REFRESH_FIRST}, or use their value here"
        )
    return ""


def key_warnings(own: str, published: str | None, *, is_in_use: bool) -> tuple[str, ...]:
    """Return a warning if nothing shows that the agents can decrypt with a key that `key_refusal` accepts."""
    if is_ssm_key(own) or is_in_use or (published is not None and is_same_key(own, published)):
        return ()
    why = "they have published none, as in release 0.2.0" if published is None else f'it is "{published}"'
    return (f"{NOT_COMPARED}: {why}. If their role may not use {own}, they get no certificates until you allow it",)


def numbers_text(found: frozenset[int]) -> str:
    return " and ".join("another CA" if each == 0 else f"CA {each}" for each in sorted(found)) or "no CA"


def missing_chains(members: Sequence[Handshakes | Unchecked]) -> list[str]:
    """Return a warning for each member that a client with an earlier bundle rejects."""
    return [
        OMITS_CHAIN.format(name=member.name)
        for member in members
        if isinstance(member, Handshakes) and member.omits_chain
    ]


def change_step(mode: str, also: str, members: Sequence[Handshakes | Unchecked]) -> tuple[str, tuple[str, ...]] | None:
    """Return the step that follows these settings, and what blocks it. None: no change is under way."""
    if not also:
        plain = tuple(f"{member.name} still answers plain text" for member in members if member.answers_plain)
        return ("finish the instance refresh, which closes plain text", plain) if plain else None
    behind = (member for member in members if isinstance(member, Unchecked) or _settings_shown(member) != (mode, also))
    waits = (
        f"{each.name}: {each.why}" if isinstance(each, Unchecked) else f"{each.name} has other TLS settings"
        for each in behind
    )
    return CHANGE_TEXT[also], tuple(waits)


def refused_steps(mode: str, also: str, in_use: Collection[Feature] | Unknown) -> tuple[str, ...]:
    """Return each end of this change of mode that cannot work with the features in use, and why."""
    if isinstance(in_use, Unknown):
        return (f"not checked, because authentication or a release could not be read ({in_use.detail})",)
    pairs = {end: clash(of_tls(end, ""), in_use) for end in (mode, also)}
    return tuple(f'tls.mode = "{end}", because {pair}' for end, pair in pairs.items() if pair is not None)


def gateway_risks(mode: str, also: str) -> list[str]:
    """Return a warning if a member may present `tls.cert`. During a change, other members may have the other mode."""
    return [GATEWAY_WITH_FILES] if "files" in (mode, also) else []


def refuse_nameless(mode: str, also: str, members: Callable[[], Sequence[Handshakes | Unchecked]]) -> None:
    """Raise Refused if a certificate without a common name could act as `tls.cert`.

    A client of the gateway needs one before the last step from `files` to `ca`. So the handshakes can lift the refusal.
    """
    for risk in gateway_risks(mode, also):
        if mode == "files":
            waits = ['this instance has tls.mode = "files"']
        else:
            waits = [
                f"{each.name}: {each.why}" if isinstance(each, Unchecked) else f"{each.name} presents tls.cert"
                for each in members()
                if isinstance(each, Unchecked) or 0 in each.shows
            ]
        if waits:
            raise Refused(f"nothing was written ({'; '.join(waits)}): {risk}. {ISSUE_LATER}", UnknownReason.OURS)


def _settings_shown(member: Handshakes) -> tuple[str, str]:
    """Return the `tls.mode` and `tls.also` that explain a member's handshakes."""
    mode = "files" if 0 in member.shows else "ca"
    if member.answers_plain:
        return mode, "off"
    trusts_both = 0 in member.trusts and len(member.trusts) > 1
    other_mode = "ca" if mode == "files" else "files"
    return mode, other_mode if trusts_both else ""


CHANGE_TEXT = {
    "off": "once all clients use TLS, remove tls.also and refresh the instances; this last step closes plain text "
    '(the other way: also set tls.mode = "off")',
    "ca": 'give clients the bundle (tls bundle), set tls.mode = "ca" and tls.also = "files", and refresh the instances '
    "(the other way: remove tls.also)",
    "files": "once all clients have certificates of `tls issue`, remove tls.also and the files' settings, and refresh "
    'the instances (the other way: tls.mode = "files", tls.also = "ca")',
}
