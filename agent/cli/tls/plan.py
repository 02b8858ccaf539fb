"""Chooses the next step of a rotation or of a change of mode from what the members' handshakes show. Pure.

A rotation replaces the cluster's CA with the next number in three steps. "authority" creates the new CA, and both are
trusted. "issues" lets the new CA issue. "alone" ends the trust in the old one.

A change of mode moves the cluster to another `tls.mode`: "off" (plain text), "files" (the operator's own CA and the
certificate `tls.cert`) or "ca" (the cluster's CA). Meanwhile `tls.also` names a second mode that the members accept.
Each step is an instance refresh with a new pair (mode, also). The way back takes the same steps in reverse:

    from plain text   ("off", "")   -> ("ca", "off")   -> ("ca", ""), and likewise to "files"
    from "files"      ("files", "") -> ("files", "ca") -> ("ca", "files") -> ("ca", "")

A member that is `Unchecked` delays each step of a rotation, and each step of a change while `tls.also` is set.
"""

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import NamedTuple

from agent.cli.shared.http_gateway import GATEWAY_WITH_FILES, gateway_risks
from agent.model.aws.kms import SSM_KEY, is_same_key, is_ssm_key
from agent.model.bucket.client_record import ClientRecord, ClientRecords
from agent.model.faults import Refused
from agent.model.host.certificates import UNKNOWN_AUTHORITY, Authorities
from agent.model.known import Unknown, UnknownReason
from agent.model.settings.combinations import Feature, clash, of_tls
from agent.model.units import all_of, timestamp

ISSUE_LATER = 'Issue it once all members run with tls.mode = "ca"; tls.also = "files" may still be set'
SHUTS_OUT = (
    "the last step SHUTS OUT these clients (client/machine), whose recorded certificate is from an older CA: {}. "
    "Give each a new one (tls issue), or delete the record of one that is not in use (tls forget)"
)
NOT_PUBLISHED = "the agents have published no certificate of the new CA for {} yet. If that lasts, `status` says why"
NOT_FETCHED = "these clients have until {until} to load their new certificate: {}"
MAY_SHUT_OUT = "the last step may shut out these clients, whose records cannot be read: {}"

OPEN_KEY = "AWS's key aws/ssm, so every principal of the account that may read parameters can read it"
NOT_COMPARED = "tls.kms_key_id was not compared with the agents' value"
REFRESH_FIRST = "Set tls.kms_key_id on the instances, let their role use the key, and finish the instance refresh"


@dataclass(frozen=True, slots=True)
class Handshakes:
    """What a member's TLS handshakes show. Each CA is given by its number.

    `UNKNOWN_AUTHORITY` stands for any CA that Parameter Store does not list as trusted, such as the operator's own.
    """

    name: str
    trusts: frozenset[int]  # the CAs whose certificates it accepts
    shows: frozenset[int]  # the issuers of its certificates on both ports
    expires_at: datetime  # of the certificate that expires first
    answers_plain: bool = False  # it answers plain text as well as TLS


@dataclass(frozen=True, slots=True)
class Unchecked:
    """A member that could not be checked, and the reason."""

    name: str
    why: str
    answers_plain: bool = False
    only_plain: bool = False  # it has no TLS to check


# ---- a rotation ------------------------------------------------------------------------------------------------------


class RotationStep(NamedTuple):
    """The step of a rotation to write next."""

    number: int  # of the new CA
    step: str  # "authority", "issues" or "alone"
    waits: tuple[str, ...]  # a line for each thing that it waits for; empty if it is safe now


def next_step(authorities: Authorities, members: Sequence[Handshakes | Unchecked]) -> RotationStep:
    """Return the next step of the rotation, or the first step of a new one."""
    oldest = authorities.trusted[0]
    newest = authorities.trusted[-1]
    trusted = frozenset(authorities.trusted)

    # A member that could not be checked blocks every step.
    unchecked = [f"{member.name}: {member.why}" for member in members if isinstance(member, Unchecked)]
    checked = [member for member in members if isinstance(member, Handshakes)]
    trust_others = [_wrong_trust(member, trusted) for member in checked if member.trusts != trusted]
    show_others = [
        f"{member.name} does not present certificates of CA {newest} yet"
        for member in checked
        if member.shows != {newest}
    ]

    # 1. One CA is trusted. The next rotation begins once every member has completed the last one.
    if oldest == newest:
        return RotationStep(newest + 1, "authority", (*unchecked, *trust_others, *show_others))

    # 2. The new CA may issue once every member trusts it. Otherwise a member would reject the new certificates.
    if authorities.issuer != newest:
        return RotationStep(newest, "issues", (*unchecked, *trust_others))

    # 3. The old CA may be dropped once no member presents a certificate of it.
    return RotationStep(newest, "alone", (*unchecked, *show_others))


def _wrong_trust(member: Handshakes, trusted: frozenset[int]) -> str:
    """Return how the CAs that the member's etcd has loaded differ from those that it should trust."""
    if missing := trusted - member.trusts:
        return f"{member.name} does not trust {numbers_text(missing)} yet"
    return f"{member.name} still trusts a CA other than {numbers_text(trusted)}"


def awaited_clients(afterwards: ClientRecords | Unknown, now: datetime) -> list[str]:
    """Return what a rotation's last step waits for, from the clients' records as that step would leave them.

    A record shows when a certificate was issued, but not whether it has reached its client. So the step also outwaits
    the timers that deliver them.
    """
    if isinstance(afterwards, Unknown):
        return [f"it is unknown which clients the last step shuts out: {afterwards.cause}"]

    unread = [place for place, record in afterwards.items() if isinstance(record, Unknown)]
    valid = {
        place: record
        for place, record in afterwards.items()
        if isinstance(record, ClientRecord) and record.expires_at > now
    }
    old = [place for place, record in valid.items() if record.is_shut_out]
    recent = [place for place, record in valid.items() if not record.is_shut_out and record.in_use_at > now]
    until = timestamp(max((valid[place].in_use_at for place in recent), default=now))

    waits = (
        (SHUTS_OUT, [place for place in old if not place.is_declared]),
        (NOT_PUBLISHED, [place for place in old if place.is_declared]),
        (NOT_FETCHED, recent),
        (MAY_SHUT_OUT, unread),
    )
    return [text.format(", ".join(map(str, sorted(places))), until=until) for text, places in waits if places]


# ---- the KMS key of the next CA --------------------------------------------------------------------------------------


def key_text(kms_key_id: str) -> str:
    """Return the key in words. AWS's default key comes with its risk."""
    return OPEN_KEY if is_ssm_key(kms_key_id) else f"the KMS key {kms_key_id}"


def key_refusal(own: str, published: str | None, *, by_name: bool, is_in_use: bool) -> str:
    """Return why no CA may be created with this command's `tls.kms_key_id`, or "" if one may.

    - `own` is this command's value. "" means AWS's default key, by omission.
    - `published` is the agents' value, which may be "" too. None means that it is unknown.
    - `by_name` says that the command has its settings from `--cluster`, and not from a settings file.
    - `is_in_use` says that the trusted CAs are encrypted with `own`.
    """
    # An omitted key means AWS's key, with which many more principals can read the CA. That must not happen by accident.
    # So an omission passes only if all of this is true:
    # - The settings come from a file. Published settings may be those from before an instance refresh that sets a key.
    # - The trusted CAs have AWS's key already.
    # - The agents name no other key.
    if not own and (by_name or not is_in_use or not is_ssm_key(published or "")):
        return (
            f"tls.kms_key_id is empty here, so the new CA would get {OPEN_KEY}. {REFRESH_FIRST}; a settings "
            f"file needs it too. To accept AWS's key, add --set tls.kms_key_id={SSM_KEY}"
        )

    # The agents must be able to decrypt the new CA. Every agent can decrypt with AWS's key. Agents that name no key can
    # decrypt with the key that is in use, because decrypting needs no setting. If the agents' value is unknown,
    # `key_warnings` only warns.
    if is_ssm_key(own) or published is None or (is_in_use and not published):
        return ""

    # `is_same_key` returns None for an alias and an ID, which only KMS could compare. That is only a warning too.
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
    why = "they have published none" if published is None else f'it is "{published}"'
    return (f"{NOT_COMPARED}: {why}. If their role may not use {own}, they get no certificates until you allow it",)


# ---- what the members show -------------------------------------------------------------------------------------------


def numbers_text(numbers: frozenset[int]) -> str:
    """Return the CAs in words, such as "CA 1 and CA 2"."""
    names = ("another CA" if number == UNKNOWN_AUTHORITY else f"CA {number}" for number in sorted(numbers))
    return all_of(names) or "no CA"


# ---- a change of mode ------------------------------------------------------------------------------------------------


class ChangeStep(NamedTuple):
    """The next step of a change of mode."""

    text: str  # what the operator is to do
    waits: tuple[str, ...]  # a line for each member that is not ready for it


def change_step(mode: str, also: str, members: Sequence[Handshakes | Unchecked]) -> ChangeStep | None:
    """Return the step that follows these values of `tls.mode` and `tls.also`. None if no change is under way."""
    # Settings without `tls.also` may be the last step away from plain text. That change is still under way while a
    # member from the step before answers plain text.
    if not also:
        plain = tuple(f"{member.name} still answers plain text" for member in members if member.answers_plain)
        return ChangeStep("finish the instance refresh, which closes plain text", plain) if plain else None

    # The next step may begin once every member runs with these settings.
    behind = (member for member in members if isinstance(member, Unchecked) or _settings_shown(member) != (mode, also))
    waits = (
        f"{member.name}: {member.why}" if isinstance(member, Unchecked) else f"{member.name} has other TLS settings"
        for member in behind
    )
    return ChangeStep(CHANGE_TEXT[also], tuple(waits))


def refused_steps(mode: str, also: str, in_use: Collection[Feature] | Unknown) -> tuple[str, ...]:
    """Return why the change must not end in `mode` or in `also`, for each that clashes with a feature in use.

    It can end in either, because the settings do not show its direction. For example, it must not end in "off" while
    the agents log in by their certificates.
    """
    if isinstance(in_use, Unknown):
        return (f"not checked, because authentication or a release could not be read ({in_use.detail})",)
    conflicts = {final_mode: clash(of_tls(final_mode, ""), in_use) for final_mode in (mode, also)}
    return tuple(f'tls.mode = "{final}", because {why}' for final, why in conflicts.items() if why is not None)


def refuse_nameless(mode: str, also: str, members: Callable[[], Sequence[Handshakes | Unchecked]]) -> None:
    """Raise Refused if a certificate without a common name could act as the user that `tls.cert` names.

    This guards `tls issue --no-common-name`. etcd's HTTP gateway passes such a client's requests on with the server's
    own certificate. At a member that presents `tls.cert`, the client thus has the rights of that certificate's user.
    `members` makes the handshakes, and is called only if they matter.
    """
    if not gateway_risks(mode, also):
        return

    # A client of the gateway needs its new certificate before the last step from `files` to `ca`, while `tls.also` is
    # still "files". So allow it then, once the handshakes show that no member presents `tls.cert` any more.
    if mode == "files":
        waits = ['this instance has tls.mode = "files"']
    else:
        waits = [
            f"{member.name}: {member.why}" if isinstance(member, Unchecked) else f"{member.name} presents tls.cert"
            for member in members()
            if isinstance(member, Unchecked) or UNKNOWN_AUTHORITY in member.shows
        ]
    if waits:
        message = f"nothing was written ({'; '.join(waits)}): {GATEWAY_WITH_FILES}. {ISSUE_LATER}"
        raise Refused(message, UnknownReason.OURS)


def _settings_shown(member: Handshakes) -> tuple[str, str]:
    """Return the `tls.mode` and `tls.also` that explain a member's handshakes. An unknown CA is the operator's."""
    # The issuer of the member's certificates shows its mode. Whatever else it accepts shows its `tls.also`.
    mode = "files" if UNKNOWN_AUTHORITY in member.shows else "ca"
    if member.answers_plain:
        return mode, "off"
    trusts_both = UNKNOWN_AUTHORITY in member.trusts and len(member.trusts) > 1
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
"""The next step by the value of `tls.also`. "The other way" is for a change in the opposite direction."""
