"""Restarts the local etcd at an operator's request (`agent.model.bucket.restart_request`).

The rule only stops etcd, and the next round starts it as after any exit. A leader first transfers its leadership.
The request names one etcd process, so it does not apply to the restarted etcd, and the agent need not clear it.

Two functions say why the restart is not safe: `why_it_would_stay_down` for faults that an operator must mend, and
`why_not_now` for states that may pass. The rule then does not apply. It does not wait, because a wait would block the
later rules, which may be what mends the cluster. The command `restart` shows both reasons and `what_it_would_apply`.
"""

from collections.abc import Iterator

from agent.decide.lifecycle.termination.successors import best_next_leader
from agent.decide.shared.fitness import RESTART, why_needed
from agent.decide.situation import Situation, do
from agent.decide.upgrade import checks
from agent.decide.upkeep.certificates import other_minor_installed, why_restart_would_fail
from agent.model.decision.actions import Decision, MoveLeader, StopEtcd, StopReason
from agent.model.decision.tasks import blocking_task
from agent.model.etcd.cluster import Membership, MemberStatus
from agent.model.host.disk import EtcdRunning, StartFailure
from agent.model.host.tls import LocalTls
from agent.model.known import NOT_ASKED, Unknown
from agent.model.observation import Observation


def restart_on_request(s: Situation) -> Decision | None:
    """Stop the etcd that the request names, if it would start again and the cluster can spare it."""
    request = s.observed.requested_restart
    if request is None or why_it_would_stay_down(s.observed) or why_not_now(s):
        return None
    if not s.observed.local_is_leader:
        return do(StopEtcd(StopReason.RESTART), f"{request.who} has asked for a restart")

    # This member leads. After the transfer, a later round finds a follower here, and stops it.
    assert isinstance(s.observed.membership, Membership)  # `why_not_now` has checked that
    own = s.own_entry(s.observed.membership)
    best = best_next_leader(s, [voter for voter in s.observed.membership.voters if voter != own])
    if best is None or not s.may_try(MoveLeader):
        return None
    return do(MoveLeader(best.id), f"{request.who} has asked for a restart: leadership goes to {best}")


def why_it_would_stay_down(observed: Observation) -> str:
    """Return why a stopped etcd would not come back until an operator acts, or "" if nothing shows that.

    For a healthy member, the loop tests the flags, the disk, the ports and the other members' TLS only in a round that
    has read a request. In any other round, "" does not show that these are fine.
    """
    return next(filter(None, _obstacles(observed)), "")


def _obstacles(observed: Observation) -> Iterator[str]:
    """Yield the reasons for `why_it_would_stay_down`, the most important first. Some may be "", for no reason."""
    # The installed etcd, if its version is unknown or a restart would change the version.
    if isinstance(observed.etcd_version, Unknown):
        yield f"the installed etcd's version is {observed.etcd_version}"
    elif isinstance(observed.local, MemberStatus) and observed.local.version != observed.etcd_version:
        if other_minor_installed(observed):
            yield (
                f"etcd {observed.local.version} runs and {observed.etcd_version} is installed: "
                "see docs/tasks/upgrade.md"
            )
        yield from (f"{problem.fact}; {problem.fix}" for problem in checks.bad_version(observed.etcd_version))

    # A fault on this host that prevents a start, such as a refused flag.
    if isinstance(observed.obstacle, StartFailure):
        yield observed.obstacle.why

    # The TLS files and handshakes. They are `NOT_ASKED` in a cluster without TLS.
    if isinstance(observed.tls, LocalTls):
        yield why_restart_would_fail(observed)
    elif observed.tls != NOT_ASKED:
        yield f"the state of its TLS files is {observed.tls}"


def what_it_would_apply(observed: Observation) -> tuple[str, ...] | None:
    """Return the flags, and the patch release, that a restart would change.

    None: no etcd runs, or it is not known which settings it was started with.
    """
    if not isinstance(observed.process, EtcdRunning) or observed.process.settings is None:
        return None
    changes = list(observed.process.settings.outdated)
    # Empty `peer_urls` mean that the running etcd's peer URLs are unknown.
    if observed.process.peer_urls and observed.me.peer_url not in observed.process.peer_urls:
        changes.append("listen-peer-urls")

    # A refused restart changes no version. Another minor version is always refused, so only a patch release is listed.
    has_other_version = isinstance(observed.local, MemberStatus) and observed.local.version != observed.etcd_version
    if has_other_version and not why_it_would_stay_down(observed):
        changes.append(f"version ({observed.etcd_version})")
    return tuple(changes)


def why_not_now(s: Situation) -> str:
    """Return what a requested restart waits for, or "" if it may happen now."""
    if isinstance(s.observed.membership, Unknown) or isinstance(s.observed.local, Unknown):
        return "its etcd or the quorum does not answer"
    # A leader whose disk hangs still says that it `leads`. `local_is_leader` also looks for a leader of a later term.
    is_deposed_leader = s.observed.local.leads and not s.observed.local_is_leader
    if s.observed.local.leader is None or is_deposed_leader:
        return "its etcd does not know the leader"

    # The next round starts etcd from the identity file and the data, so both must be those of the running member.
    if not s.holds_data or s.identity is None or s.identity.member_id != s.observed.local.member_id:
        return "its disk does not show the data of the member that runs"
    if s.terminating:
        return "its instance is terminating"
    if blocking_task(s.observed.work) is not None:
        return "its agent's task has to end first"
    # A known obstacle is a reason of `why_it_would_stay_down`. An unknown one only delays the restart.
    if isinstance(s.observed.obstacle, Unknown):
        return f"whether etcd can start is {s.observed.obstacle}"

    # Every member must be fit, and the other voters must be a quorum. So an only voter, or one of two, is refused.
    return why_needed(s, s.own_entry(s.observed.membership), RESTART)
