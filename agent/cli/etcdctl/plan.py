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
"""The options of this command that take a value. etcdctl does not get them."""

ENDPOINT_VERBS = ("health", "status", "hashkv")
"""The words that may follow etcdctl's `endpoint`."""

INHERITED = (
    *("command-timeout", "dial-timeout", "keepalive-time", "keepalive-timeout"),
    *("debug", "hex", "write-out", "max-recv-bytes", "max-request-bytes"),
)
"""The flags whose `ETCDCTL_*` variables stay in force.

All other such variables are dropped, because they may name another cluster or user. This lists the harmless ones, and
not the harmful ones, so that a variable which a future etcdctl adds is dropped too.
"""

PROXIES = ("HTTPS_PROXY", "https_proxy")
"""These variables are dropped too: a proxy is for the Internet, not for members."""

DEFRAGMENT_TIMEOUT = "10m"
"""How long `defrag` waits for each member, in place of etcdctl's few seconds.

After a timeout etcdctl begins with the next member, while the last one still serves nothing.
"""


# ---- the arguments and the environment -------------------------------------------------------------------------------


def divided(words: Sequence[str]) -> tuple[list[str], list[str]]:
    """Return this command's own arguments, and etcdctl's. From `--` on, all are etcdctl's."""
    own: list[str] = []
    passed: list[str] = []
    rest = list(words)
    while rest and rest[0] != "--":
        word = rest.pop(0)
        if _is_etcdctls_cluster(word, passed, rest):
            passed.append(word)
        elif word in OWN_OPTIONS:  # its value is the next word
            own += [word, *rest[:1]]
            del rest[:1]
        elif word.partition("=")[0] in (*OWN_OPTIONS, "--json") or (word in ("-h", "--help") and not passed):
            own.append(word)  # after a verb, --help asks for etcdctl's help
        else:
            passed.append(word)

    # After a verb, `--` is etcdctl's own, as in `put -- key -1`. Before any, it only separates the two commands.
    if passed:
        return own, [*passed, *rest]
    return own, rest[1:]


def _is_etcdctls_cluster(word: str, before: Sequence[str], after: Sequence[str]) -> bool:
    """Return whether this word is etcdctl's switch `--cluster`, and not this command's `--cluster NAME`."""
    if word != "--cluster":
        return word in ("--cluster=true", "--cluster=false")
    if not after or after[0].startswith("-"):
        return True
    # In `endpoint --cluster status`, the next word is etcdctl's verb, not a cluster's name.
    return before[-1:] == ["endpoint"] and after[0] in ENDPOINT_VERBS


def line_of(words: Sequence[str], inherited: Mapping[str, str], *, as_json: bool = False) -> EtcdctlLine:
    """Return etcdctl's command line, with an environment that names no endpoint and no credentials."""
    typed = EtcdctlLine(("--write-out=json", *words) if as_json else tuple(words))

    # etcdctl refuses to run if a flag is set both as an argument and by its variable.
    kept = {variable_of(flag) for flag in INHERITED if not typed.has_flag(flag)}
    etcdctl_variables = {name for name in inherited if name.startswith(PREFIX)}
    ignored = (etcdctl_variables - kept) | set(PROXIES)
    return EtcdctlLine(typed.words, {name: value for name, value in inherited.items() if name not in ignored})


def needs_a_cluster(line: EtcdctlLine) -> bool:
    """Return False for a line that talks to no member: no verb, help, the version, or work on a data directory."""
    return bool(line.verb) and not line.has_flag("help", "data-dir") and not line.runs("help", "version")


def timeouts(line: EtcdctlLine) -> dict[str, str]:
    """Return the flags that replace an unsafe default of etcdctl."""
    return {"command-timeout": DEFRAGMENT_TIMEOUT} if line.runs("defrag") else {}


# ---- the endpoints ---------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Sight:
    """What this command has seen of the cluster's members. Without a quorum or a login, much of it is empty."""

    policy: Policy
    addresses: Mapping[str, str]  # of the instances that are up, by ID
    members: tuple[Member, ...]  # as one of them lists them
    statuses: Mapping[ClientUrl, MemberStatus]  # of the members that answer
    listening: tuple[ClientUrl, ...]  # the URLs that accept a connection; tried only if no member answers

    @property
    def serving(self) -> list[ClientUrl]:
        """The voters that see a leader, or else those that answer, or else all that accept a connection."""
        voters = {url: status for url, status in self.statuses.items() if not status.is_learner}
        urls = [url for url, status in voters.items() if status.sees_a_leader] or list(voters) or list(self.listening)

        # During a change of TLS, members have http and https URLs. etcdctl takes only one scheme, so prefer ours.
        return [url for url in urls if not self.policy.has_other_scheme(url)] or urls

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

    # `snapshot save` takes exactly one endpoint, so choose the best source.
    if line.runs("snapshot"):
        return [max(sight.serving, key=lambda url: _snapshot_rank(sight.statuses.get(url), sight))]

    # Avoid the member that the line names: one that is being removed may exit before it answers.
    if line.runs("member"):
        return [url for url in sight.serving if not _is_named(sight.statuses.get(url), line)] or sight.serving

    # A report on the endpoints must not leave a failed member out. So name all voters, or all instances if the member
    # list is unknown.
    if line.runs("endpoint"):
        voters = (sight.policy.client_url_of(member) for member in sight.members if not member.is_learner)
        instances = map(sight.policy.client_url, sight.addresses.values())
        return [url for url in voters if url] or list(instances)

    return sight.serving


def _snapshot_rank(status: MemberStatus | None, sight: Sight) -> tuple[bool, int, bool]:
    """Return a key that is highest for the best source: the majority's data first, then the newest, then a follower."""
    if status is None:
        return False, 0, False
    doubted = at_a_glance(sight.members, sight.statuses.values()).differing()
    return status.member_id not in doubted, status.applied_index, not status.leads


def _is_named(status: MemberStatus | None, line: EtcdctlLine) -> bool:
    """Return whether the member's ID is among the line's words."""
    return status is not None and str(status.member_id) in line.words


def _of_member(sight: Sight, wanted: str) -> ClientUrl:
    """Return the client URL for `--member`. An instance ID works even if the member list is unknown."""
    member = member_named(sight.members, wanted)  # or the text that says why there is none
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
    known = urls | {url.partition("://")[2] for url in urls}  # etcdctl also takes HOST:PORT without a scheme
    named = {endpoint for value in line.values("endpoints") for endpoint in value.split(",")}
    return not line.gives("discovery-srv") and named <= known


def _refusal(why: str) -> Refused:
    return Refused(why, UnknownReason.OURS)
