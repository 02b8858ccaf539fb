"""Decides which arguments, variables and endpoints etcdctl gets, and whether it may get the password.

`etcd-asg-agent etcdctl …` has one command line for two programs. `command.py` uses this module in four steps:
1. `etcdctl_options.divided` separates this command's own options from etcdctl's arguments.
2. `line_of` joins etcdctl's arguments with a cleaned environment. The result is the *line*. Its *verb* is etcdctl's
   subcommand, which `line.runs("defrag")` tests.
3. `endpoints` chooses the members that suit the verb, from the `Sight` that `reading.py` has read.
4. `stays_in_the_cluster` says whether the endpoints may get the agents' password.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from agent.cli.shared.member_names import member_named
from agent.model.bucket.newest_generation import NewestGeneration
from agent.model.etcd.cluster import Member, MemberStatus
from agent.model.etcd.comparison import at_a_glance
from agent.model.etcd.etcdctl_line import PREFIX, EtcdctlLine, variable_of
from agent.model.etcd.versions import is_newer_minor
from agent.model.faults import Refused
from agent.model.ids import ClientUrl
from agent.model.known import UnknownReason
from agent.model.policy import Policy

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

After a timeout, etcdctl goes on to the next member, while the previous one still defragments and serves nothing. Two
members would then be out of service at once.
"""

LAST_LINE_WITH_FILES = "3.5"
IN_ETCDUTL = {
    "snapshot status": "for a file, run `etcdutl snapshot status FILE`. `snapshot verify` checks one in the bucket",
    "snapshot restore": "`recover --from FILE` replaces the cluster's data. To write only a data directory, run "
    "`etcdutl snapshot restore FILE --data-dir DIR`",
    "defrag --data-dir": "run `etcdutl defrag --data-dir DIR`, while no etcd uses that directory",
}
"""The commands on files that etcdctl has only up to that line, each with what to run instead.

A later etcdctl answers the first two with its help and the exit code 0, so a script would take a bad file for checked.
"""


# ---- the arguments and the environment -------------------------------------------------------------------------------


def line_of(words: Sequence[str], inherited: Mapping[str, str], *, as_json: bool = False) -> EtcdctlLine:
    """Return etcdctl's command line, with the `inherited` environment less all that could name a cluster or a user."""
    typed = EtcdctlLine(("--write-out=json", *words) if as_json else tuple(words))

    # A harmless variable is dropped too if its flag was typed, because etcdctl refuses to run with both.
    kept = {variable_of(flag) for flag in INHERITED if not typed.has_flag(flag)}
    etcdctl_variables = {name for name in inherited if name.startswith(PREFIX)}
    ignored = (etcdctl_variables - kept) | set(PROXIES)
    return EtcdctlLine(typed.words, {name: value for name, value in inherited.items() if name not in ignored})


def needs_a_cluster(line: EtcdctlLine) -> bool:
    """Return False for a line that talks to no member: no verb, help, the version, or work on files."""
    works_on_files = line.has_flag("data-dir") or moved_to_etcdutl(line) is not None
    return bool(line.verb) and not line.has_flag("help") and not line.runs("help", "version") and not works_on_files


def moved_to_etcdutl(line: EtcdctlLine) -> str | None:
    """Return the line's key in `IN_ETCDUTL`, or None if every supported etcdctl runs that line."""
    if line.runs("defrag") and line.has_flag("data-dir"):
        return "defrag --data-dir"

    # A verb may be shortened, and the later releases take `snapshot s` for `snapshot save`.
    if line.runs("snapshot") and not "save".startswith(line.second_verb):
        return next((moved for moved in IN_ETCDUTL if moved.startswith(f"snapshot {line.second_verb}")), None)
    return None


def refuse_if_dropped(moved: str, version: str) -> None:
    """Raise Refused unless the etcdctl of this version of etcd still has that command of `IN_ETCDUTL`."""
    if is_newer_minor(version, than=LAST_LINE_WITH_FILES):
        why = f"etcd {version} is installed, and its etcdctl has no `{moved}`"
        raise _refusal(f"{why}: {IN_ETCDUTL[moved]}")


def timeouts(line: EtcdctlLine) -> dict[str, str]:
    """Return the flags that replace an unsafe default of etcdctl."""
    return {"command-timeout": DEFRAGMENT_TIMEOUT} if line.runs("defrag") else {}


# ---- the endpoints ---------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Sight:
    """What this command has seen of the cluster's members. Without a quorum or a login, much of it is empty."""

    policy: Policy  # the settings, which turn an address or a member into a client URL
    addresses: Mapping[str, str]  # the private address of each instance that is up, by instance ID
    members: tuple[Member, ...]  # the member list of the most up-to-date voter, or () if no voter has given one
    statuses: Mapping[ClientUrl, MemberStatus]  # the status of each member that answers
    # The URLs that accept a connection. They are tried only if no member answers: etcd may refuse a status without a
    # login, and an open port is then the only sign of a member.
    listening: tuple[ClientUrl, ...]

    @property
    def serving(self) -> list[ClientUrl]:
        """The best endpoints: the voters that see a leader, or else those that answer, or else the `listening` URLs.

        Operators need etcdctl most when something is broken. A voter without a leader still serves serializable reads,
        and a member that has refused its status may accept etcdctl's login.
        """
        voters = {url: status for url, status in self.statuses.items() if not status.is_learner}
        urls = [url for url, status in voters.items() if status.sees_a_leader] or list(voters) or list(self.listening)

        # While TLS is switched on or off, members have both http and https URLs. etcdctl takes only one scheme, so
        # prefer the configured one.
        return [url for url in urls if not self.policy.has_other_scheme(url)] or urls

    @property
    def lacks_a_leader(self) -> bool:
        """Whether members answer, and none of them sees a leader."""
        return bool(self.statuses) and all(status.leader is None for status in self.statuses.values())


def endpoints(
    line: EtcdctlLine, sight: Sight, wanted: str | None, newest: NewestGeneration | None = None
) -> list[ClientUrl]:
    """Return the endpoints for this line. Raise Refused if there is no right choice.

    `wanted` is the value of `--member`, or None. That member is then the only endpoint, whatever the verb.
    """
    if wanted is not None:
        url = _of_member(sight, wanted)
        if line.runs("defrag") and url not in (*sight.statuses, *sight.listening):  # etcdctl would wait for minutes
            raise _refusal(f"{wanted} does not answer, so it was not defragmented: see `status`")
        return [url]

    # If members of two clusters each see a leader, a write could reach either one. Do not guess which is meant.
    clusters = sorted({status.cluster_id for status in sight.statuses.values() if status.sees_a_leader})
    way_out = "see `status`, or add --member INSTANCE"
    if len(clusters) > 1:
        raise _refusal(f"several clusters answer ({', '.join(map(str, clusters))}): {way_out}")
    # What is written to a replaced generation is lost. Without a leader, no write succeeds.
    if clusters and newest is not None and (why := newest.why_not(*clusters)):
        raise _refusal(f"{why}: {way_out}")
    if not sight.serving:
        raise _refusal("no member accepts a connection, so etcdctl has no endpoint: see `status`")

    # `snapshot save` takes exactly one endpoint, so choose the best source.
    if line.runs("snapshot"):
        return [max(sight.serving, key=lambda url: _snapshot_rank(sight.statuses.get(url), sight))]

    # In `member remove ID`, for example, avoid the member with that ID: it may exit before it answers. Use it only if
    # no other member serves.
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
    """Return a sort key that is highest for the best source of a snapshot.

    Best is a member whose data does not differ from the majority's. Among those, it is the one that has applied the
    most entries, and then a follower rather than the leader. A URL without a status, from `listening`, ranks lowest.
    """
    if status is None:
        return False, 0, False
    # One status of each member cannot prove that a member differs, but it is enough for preferring another.
    doubted = at_a_glance(sight.members, sight.statuses.values()).differing()
    return status.member_id not in doubted, status.applied_index, not status.leads


def _is_named(status: MemberStatus | None, line: EtcdctlLine) -> bool:
    """Return whether the member's ID is among the line's words."""
    return status is not None and str(status.member_id) in line.words


def _of_member(sight: Sight, wanted: str) -> ClientUrl:
    """Return the client URL for `--member`. An instance ID works even if the member list is unknown."""
    member = member_named(sight.members, wanted)  # a Member, or else the message that says why there is none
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
    """Return whether each endpoint that the user has named is a member's. No other host may get the password.

    Each instance that is up counts as a member, because the member list may be unknown. A line without `--endpoints`
    passes, because this command then chooses them. `--discovery-srv` never passes: DNS could name any host.
    """
    urls = {url for member in sight.members for url in member.client_urls}
    urls.update(url for address in sight.addresses.values() for url in sight.policy.client_urls(address))
    known = urls | {url.partition("://")[2] for url in urls}  # etcdctl also takes HOST:PORT without a scheme
    named = {endpoint for value in line.values("endpoints") for endpoint in value.split(",")}
    return not line.gives("discovery-srv") and named <= known


def _refusal(why: str) -> Refused:
    return Refused(why, UnknownReason.OURS)
