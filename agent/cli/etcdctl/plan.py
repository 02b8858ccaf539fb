"""Decides which arguments, variables and endpoints etcdctl gets, and whether it may get the password."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from agent.cli.shared.member_names import member_named
from agent.model.etcd.cluster import Member, MemberStatus
from agent.model.etcd.comparison import at_a_glance
from agent.model.etcd.etcdctl_line import PREFIX, EtcdctlLine, variable_of
from agent.model.faults import Refused
from agent.model.ids import ClientUrl
from agent.model.known import UnknownReason
from agent.model.policy import Policy

OWN_OPTIONS = ("--cluster", "--profile", "--region", "--config", "--set", "--member")
ENDPOINT_VERBS = ("health", "status", "hashkv")

INHERITED = (
    *("command-timeout", "dial-timeout", "keepalive-time", "keepalive-timeout"),
    *("debug", "hex", "write-out", "max-recv-bytes", "max-request-bytes"),
)
"""The flags whose variables stay in force. Any other may name another cluster or user, also in a later etcdctl."""
PROXIES = ("HTTPS_PROXY", "https_proxy")
"""They are for the Internet, not for members."""

DEFRAGMENT_TIMEOUT = "10m"
"""After its timeout etcdctl begins with the next member, while the last one still serves nothing."""


# ---- the arguments and the environment ------------------------------------------------------------------------------


def divided(words: Sequence[str]) -> tuple[list[str], list[str]]:
    """Return the agent's arguments and etcdctl's. From `--` on, all are etcdctl's."""
    own: list[str] = []
    passed: list[str] = []
    rest = list(words)
    while rest and rest[0] != "--":
        word = rest.pop(0)
        if _is_etcdctls_cluster(word, passed, rest):
            passed.append(word)
        elif word in OWN_OPTIONS:
            own += [word, *rest[:1]]
            del rest[:1]
        elif word.partition("=")[0] in (*OWN_OPTIONS, "--json") or (word in ("-h", "--help") and not passed):
            own.append(word)
        else:
            passed.append(word)

    return own, [*passed, *rest] if passed else rest[1:]


def _is_etcdctls_cluster(word: str, before: Sequence[str], after: Sequence[str]) -> bool:
    """Return whether this is etcdctl's switch `--cluster`, which no name follows."""
    if word != "--cluster":
        return word in ("--cluster=true", "--cluster=false")
    if not after or after[0].startswith("-"):
        return True
    return before[-1:] == ["endpoint"] and after[0] in ENDPOINT_VERBS


def line_of(words: Sequence[str], inherited: Mapping[str, str], *, as_json: bool = False) -> EtcdctlLine:
    """Return the line with an environment that names no endpoint and no credentials."""
    typed = EtcdctlLine(("--write-out=json", *words) if as_json else tuple(words))
    kept = {variable_of(flag) for flag in INHERITED if not typed.has_flag(flag)}
    ignored = {name for name in inherited if name.startswith(PREFIX)} - kept | set(PROXIES)
    return EtcdctlLine(typed.words, {name: value for name, value in inherited.items() if name not in ignored})


def needs_a_cluster(line: EtcdctlLine) -> bool:
    return bool(line.verb) and not line.has_flag("help", "data-dir") and not line.runs("help", "version")


def timeouts(line: EtcdctlLine) -> dict[str, str]:
    """Return the flags that replace an unsafe default of etcdctl."""
    return {"command-timeout": DEFRAGMENT_TIMEOUT} if line.runs("defrag") else {}


# ---- the endpoints --------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Sight:
    """What is known of the cluster's members. Without a quorum or a login, much of it is empty."""

    policy: Policy
    addresses: Mapping[str, str]  # of the instances that are up, by ID
    members: tuple[Member, ...]  # as one of them lists them
    statuses: Mapping[ClientUrl, MemberStatus]
    listening: tuple[ClientUrl, ...]

    @property
    def serving(self) -> list[ClientUrl]:
        """The voters that see a leader, or else those that answer, or else all that accept a connection."""
        voters = {url: each for url, each in self.statuses.items() if not each.is_learner}
        urls = [url for url, each in voters.items() if each.sees_a_leader] or list(voters) or list(self.listening)
        return [url for url in urls if not self.policy.has_other_scheme(url)] or urls  # etcdctl takes one scheme

    @property
    def lacks_a_leader(self) -> bool:
        """Whether members answer, and none of them sees a leader."""
        return bool(self.statuses) and all(status.leader is None for status in self.statuses.values())


def endpoints(line: EtcdctlLine, sight: Sight, wanted: str | None) -> list[ClientUrl]:
    """Return the endpoints for this line, or that of the wanted member. Raise Refused if there is no right choice."""
    if wanted is not None:
        url = _of_member(sight, wanted)
        if line.runs("defrag") and url not in (*sight.statuses, *sight.listening):  # etcdctl would wait for minutes
            raise _refusal(f"{wanted} does not answer, so it was not defragmented: see `status`")
        return [url]

    clusters = sorted({str(status.cluster_id) for status in sight.statuses.values() if status.sees_a_leader})
    if len(clusters) > 1:
        raise _refusal(f"several clusters answer ({', '.join(clusters)}): see `status`, or add --member INSTANCE")
    if not sight.serving:
        raise _refusal("no member accepts a connection, so etcdctl has no endpoint: see `status`")
    if line.runs("snapshot"):
        return [max(sight.serving, key=lambda url: _as_a_source(sight.statuses.get(url), sight))]
    if line.runs("member"):  # a member that is being removed may exit before it answers
        return [url for url in sight.serving if not _is_named(sight.statuses.get(url), line)] or sight.serving
    if line.runs("endpoint"):  # a report must not leave a failed member out
        voters = (sight.policy.client_url_of(member) for member in sight.members if not member.is_learner)
        instances = map(sight.policy.client_url, sight.addresses.values())
        return [url for url in voters if url] or list(instances)

    return sight.serving


def _as_a_source(status: MemberStatus | None, sight: Sight) -> tuple[bool, int, bool]:
    """Rank a member for a snapshot: the majority's data first, then the newest, and then a follower."""
    if status is None:
        return False, 0, False
    doubted = at_a_glance(sight.members, sight.statuses.values()).differing()
    return status.member_id not in doubted, status.applied_index, not status.leads


def _is_named(status: MemberStatus | None, line: EtcdctlLine) -> bool:
    return status is not None and str(status.member_id) in line.words


def _of_member(sight: Sight, wanted: str) -> ClientUrl:
    member = member_named(sight.members, wanted)
    if isinstance(member, Member) and (url := sight.policy.client_url_of(member)):
        return url
    if wanted in sight.addresses:
        return sight.policy.client_url(sight.addresses[wanted])
    if isinstance(member, Member):
        raise _refusal(f"{member} has no endpoint, because it has never started")
    if sight.members:
        raise _refusal(member)
    raise _refusal(f"the members are unknown, so --member takes only an instance: {', '.join(sight.addresses)}")


def stays_in_the_cluster(line: EtcdctlLine, sight: Sight) -> bool:
    """Return whether each endpoint that the user has named is a member's. No other host may get the password."""
    urls = {url for member in sight.members for url in member.client_urls}
    urls.update(url for address in sight.addresses.values() for url in sight.policy.client_urls(address))
    known = urls | {url.partition("://")[2] for url in urls}
    named = {each for value in line.values("endpoints") for each in value.split(",")}
    return not line.gives("discovery-srv") and named <= known


def _refusal(why: str) -> Refused:
    return Refused(why, UnknownReason.OURS)
