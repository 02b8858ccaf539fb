"""Finds the members that serve their open connections, but keep failing a request on a new one.

The agents keep their connections open, so their rounds would not notice that. Each voter's agent therefore makes a
request on a new connection to its own etcd every few seconds. The results take this way:

1. Each agent keeps one `NewClients`. Its rounds say which etcd to try (`after_round`), and the thread of
   `daemon/summary/new_client_watch.py` reports each request (`after_request`).
2. The agent puts `NewClients.fault` into its view.
3. `of_new_clients` turns the faults in all agents' views into problems.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from datetime import datetime, timedelta

from agent.model.decision.advice import repair
from agent.model.etcd.cluster import MemberStatus
from agent.model.etcd.new_client import RESERVED_FILES, FailedRequest, Symptom
from agent.model.host.disk import Disk, EtcdRunning, Stage
from agent.model.host.tls import LocalTls
from agent.model.observation import Observation
from agent.summary.evidence import Evidence
from agent.summary.problem_kinds import Kind
from agent.summary.values import EtcdState, Problem, Summary
from agent.summary.views import NewClientFault
from agent.summary.wording import listed

LASTING = timedelta(seconds=10)
"""Every request must have failed for this long to be a fault."""

FULL_TABLE = 0.99
"""The share from which the table of tracked connections is full. The kernel drops entries, so its count varies."""

# The fixes that are advised.
CLOSE_CONNECTIONS = (
    "find the client that holds the connections (`ss -tn` there), and restart it. If they are all needed, raise "
    "LimitNOFILE= of etcd.service, and stop etcd on one member at a time: its agent starts it again"
)
RAISE_TABLE = "raise the sysctl net.netfilter.nf_conntrack_max, and find what opens so many connections"
CHECK_FIREWALL = "check the instance's own firewall for etcd's client port, and read `journalctl -u etcd`"
READ_LOG = "read `journalctl -u etcd`, and check etcd's load and the number of its connections (`ss -tn` there)"


@dataclass(frozen=True, slots=True)
class NewClients:
    """The requests on new connections to the local etcd, and what the rounds say about that etcd."""

    # From the last round.
    pid: int | None = None  # of the local etcd. None: make no request, because it would be bound to fail
    answers: bool = False  # that etcd has answered on the agent's open connection
    has_leader: bool = False  # it is known to see a leader; its metrics port shows that even if it does not answer

    # From the requests. Both are None unless the latest request has failed, and that failure counts.
    failing_since: datetime | None = None  # the time of the first failure in a row
    last: tuple[datetime, NewClientFault] | None = None  # the time and the fault of the latest failure

    def after_round(self, observed: Observation) -> NewClients:
        """Return the state after a round of the loop."""
        pid = _pid_to_try(observed)
        answers = isinstance(observed.local, MemberStatus)

        # Forget the failures of an earlier process. Also forget them when etcd begins to answer the agent again: it may
        # have been starting or catching up, and then failed old and new connections alike.
        answers_again = answers and not self.answers
        starts_afresh = pid != self.pid or answers_again
        kept = NewClients(pid) if starts_afresh else self
        return replace(kept, answers=answers, has_leader=observed.leader_seen is True)

    def after_request(self, pid: int, failed: FailedRequest | None, now: datetime) -> NewClients:
        """Return the state after a request to the process `pid`. `failed` is None if the request has succeeded."""
        if pid != self.pid:
            return self  # a round has found another process, or none, while the request was under way

        # An etcd that hangs or starts fails every request, and the summary already shows it as silent. So a failure
        # counts only if etcd otherwise works, or if an exhausted limit explains it. A leader is a sign of work too:
        # an agent that has lost its open connection is a new client itself, and gets no answer.
        if failed is None or not (self.answers or self.has_leader or _exhausted(failed)):
            return replace(self, failing_since=None, last=None)
        return replace(self, failing_since=self.failing_since or now, last=(now, _fault(failed)))

    @property
    def fault(self) -> NewClientFault | None:
        """The latest failure, once the requests have failed for `LASTING`. None until then."""
        if self.last is None or self.failing_since is None:
            return None
        failed_at, fault = self.last
        return fault if failed_at - self.failing_since >= LASTING else None


def _pid_to_try(observed: Observation) -> int | None:
    """Return the process ID of the local etcd if it should accept a new client, and else None."""
    # A learner serves no clients. If etcd does not answer, the stage in the identity file stands in for its role.
    identity = observed.disk.identity if isinstance(observed.disk, Disk) else None
    is_member = identity is not None and identity.stage is Stage.MEMBER
    is_voter = not observed.local.is_learner if isinstance(observed.local, MemberStatus) else is_member

    # If a certificate is refused, every request fails, and `tls.py` reports that. A handshake that merely got no answer
    # says nothing against a certificate, so the requests go on then.
    refusal = observed.tls.client_refusal if isinstance(observed.tls, LocalTls) else None
    tls_refuses = refusal is not None and not refusal.unanswered
    return observed.process.pid if isinstance(observed.process, EtcdRunning) and is_voter and not tls_refuses else None


def _exhausted(failed: FailedRequest) -> NewClientFault | None:
    """Return the fault if etcd has run out of open files, or the kernel out of tracked connections."""
    files = failed.limits.open_files
    table = failed.limits.tracked_connections
    # etcd keeps `RESERVED_FILES` for its own use, so it accepts no more clients that far below its limit.
    if files is not None and files.used >= files.limit - RESERVED_FILES:
        why = f"etcd has too many open files ({files.used}, with a limit of {files.limit})"
        return NewClientFault(why, CLOSE_CONNECTIONS)
    if table is not None and table.used >= FULL_TABLE * table.limit:
        why = f"the kernel's table of tracked connections is full ({table.used} of {table.limit})"
        return NewClientFault(why, RAISE_TABLE)
    return None


def _fault(failed: FailedRequest) -> NewClientFault:
    """Return the cause of a failed request, with its fix. An exhausted limit explains more than the symptom does."""
    if exhausted := _exhausted(failed):
        return exhausted
    # The kernel accepts connections for an etcd that is still starting, so a missing answer may be harmless.
    if failed.symptom is Symptom.UNANSWERED:
        return NewClientFault(failed.symptom.value, READ_LOG, may_be_starting=True)
    # A connection that was closed has reached etcd. One that was refused or dropped may have met a firewall.
    return NewClientFault(failed.symptom.value, READ_LOG if failed.symptom is Symptom.CLOSED else CHECK_FIREWALL)


def of_new_clients(summary: Summary, evidence: Evidence) -> Iterator[Problem]:
    """Yield one problem for each fix, which names all instances that need that fix."""
    # There are two sources of faults. The first is the agent's own TLS handshake with its etcd. If that gets no answer,
    # the agent's `/readyz` fails at once, so it is shown without waiting for `LASTING`.
    faults = {
        name: NewClientFault(tls.client_fault, READ_LOG) for name, tls in evidence.tls.items() if tls.is_unanswered
    }
    # The second is the requests of `NewClients`. Their fault may name an exhausted limit, so it replaces the first.
    faults |= {view.instance: view.new_clients for view in evidence.views if view.new_clients is not None}

    # Leave out a silent member whose fault may only mean that it is starting: its silence is the problem.
    silent = {row.instance for row in summary.members if row.etcd is EtcdState.SILENT}
    by_fix: dict[str, list[str]] = {}
    for name, fault in sorted(faults.items()):
        if not (fault.may_be_starting and name in silent):
            by_fix.setdefault(fault.fix, []).append(name)

    for fix, names in by_fix.items():
        causes = [faults[name].why for name in names]
        # The text gives only the first instance's cause. If the causes differ, it says whose that is.
        example = "" if len(set(causes)) == 1 else f" (on {names[0]})"
        what = f"new clients cannot connect to {listed(names)}"
        problem = Kind.NEW_CLIENTS_FAIL.problem(what, f"{causes[0]}{example}", instances=names)
        yield problem.advising(repair(fix, *names))
