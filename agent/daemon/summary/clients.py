"""The clients that a refresh of the summary asks: the members, the other agents and AWS.

A refresh begins its slow reads on other threads, and waits only briefly for them. `SummaryClients` has the clients, and
the `begin` methods that start such a read. The three methods differ only in what a failed read returns.
"""

from collections.abc import Callable
from concurrent.futures import Future
from dataclasses import dataclass
from datetime import datetime, timedelta
from functools import partial
from typing import Protocol

from agent.aws.permissions import Feature, statements_for
from agent.bucket.replication import S3Replication
from agent.daemon.account_check import AccountCheck
from agent.daemon.summary import authentication
from agent.daemon.summary.copy_check import CopyCheck
from agent.daemon.summary.copy_schedule import CopySchedule
from agent.interfaces import Bucket, ChunkStore, Cloud, Etcd
from agent.model.bucket.client_record import ClientRecords
from agent.model.bucket.notice import Notice
from agent.model.containment import OnException, Where, attempt, reraise
from agent.model.faults import try_read
from agent.model.known import Unknown, UnknownReason, known_or
from agent.summary.values import AgentState
from agent.summary.views import (
    AgentAnswer,
    Facts,
)
from agent.system.routes import bind_address, routes
from agent.system.threads import on_a_thread
from agent.wiring.call_counter import NullCounter
from agent.wiring.iam_scope import iam_scope
from agent.wiring.instance import InstanceWiring
from agent.wiring.status_client import ask_for_view


class Starter(Protocol):
    """Runs a call, and returns the future of its result. The simulation passes one that needs no thread."""

    def __call__[T](self, call: Callable[[], T], /) -> Future[T]: ...


@dataclass(frozen=True, slots=True)
class SummaryClients:
    """Everything outside this process that a refresh may ask, and the means to ask it all at once."""

    etcd: Etcd
    bucket: Bucket
    cloud: Cloud  # not the loop's, whose caches are for one thread
    agent: Callable[[str], AgentAnswer]  # asks the agent at an address
    wall: Callable[[], datetime]  # the wall clock
    on_exception: OnException = reraise
    timeout_seconds: float = 2.5  # for AWS and the agents; a later answer of AWS counts in the next refresh
    archive_statements: tuple[str, ...] = ()  # the IAM statements to show if the role may not write the log archive
    start: Starter = on_a_thread  # runs each call to AWS or to an agent
    sleep: Callable[[timedelta], None] = lambda _: None

    # The optional checks
    chunks: ChunkStore | None = None  # None: the log archive is not checked
    copy: CopySchedule | None = None  # None: the bucket's copy is not checked
    s3_time: Callable[[], datetime | None] = lambda: None  # S3's clock, from earlier answers; it makes no request
    notices: Callable[[], tuple[Notice, ...]] | None = None  # None: the cluster uses no TLS
    client_records: Callable[[], ClientRecords] | None = None  # None: the cluster has no CA of its own
    authenticates: Callable[[], bool] | None = None  # by the local member's database; None: that is not read
    account: AccountCheck | None = None  # None: the account is not checked, as in a command's own summary

    def begin[T](self, read: Callable[[], T]) -> Future[T | Unknown]:
        """Start a read. If it fails, its result is Unknown."""
        return self.start(partial(or_unknown, read, self.on_exception))

    def begin_or_none[T](self, read: Callable[[], T]) -> Future[T | None]:
        """Start a read. If it fails, its result is None."""
        return self.start(partial(_or_none, read, self.on_exception))

    def begin_facts(self, read: Callable[[], Facts]) -> Future[Facts]:
        """Start a read. If it fails, its result has no facts. The older ones stay, and are shown with their age."""
        return self.start(lambda: _or_none(read, self.on_exception) or Facts())


def _or_none[T](read: Callable[[], T], on_exception: OnException) -> T | None:
    return known_or(or_unknown(read, on_exception), None)


def or_unknown[T](read: Callable[[], T], on_exception: OnException) -> T | Unknown:
    # A bug's exception becomes Unknown too. A future that held it would raise it again in each later refresh.
    result = attempt(Where.READ, partial(try_read, read), on_exception)
    return Unknown(UnknownReason.FAILED, f"a bug in the agent: {result!r}") if isinstance(result, Exception) else result


def summary_clients(wiring: InstanceWiring, on_exception: OnException = reraise) -> SummaryClients:
    """Return the real clients. Those of etcd and EC2 are not the loop's, so that a refresh cannot block a round.

    `account` stays None here. The daemon sets it, because it shares that check with the thread `lookout`.
    """
    settings = wiring.settings
    policy = wiring.policy
    only_ipv4 = ":" not in bind_address(settings.http.listen.host, routes())

    def ask_agent(address: str) -> AgentAnswer:
        # On a dual-stack instance, etcd may use IPv6 while the agent listens only on IPv4. All agents are assumed to
        # listen as this one does. `agent_address` looks up the instance's IPv4 address.
        listens_at = wiring.agent_address(address) if only_ipv4 else address
        if only_ipv4 and ":" in listens_at:
            # No IPv4 address is known. The IPv6 address would refuse the connection, and the agent would look down.
            return AgentAnswer(AgentState.UNKNOWN)
        return ask_for_view(settings, listens_at)

    # The role need not have the right to read the replication rule. So use the background session, in which a denied
    # call raises no alert.
    replication = S3Replication(wiring.background_objects())
    chunks = wiring.chunks if policy.archive_interval else None  # an interval of 0 switches the log archive off
    copy_check = CopyCheck(replication, wiring.bucket, chunks, policy.archive_interval)

    return SummaryClients(
        etcd=wiring.new_etcd(NullCounter()),  # its calls do not count in the metrics
        authenticates=partial(authentication.is_on_in, wiring.database),
        bucket=wiring.bucket,
        cloud=wiring.new_cloud(wiring.me),
        agent=ask_agent,
        wall=wiring.clock.wall,
        sleep=wiring.clock.sleep,
        on_exception=on_exception,
        archive_statements=statements_for(Feature.LOG_ARCHIVE, iam_scope(settings)),
        chunks=chunks,
        copy=CopySchedule(copy_check),
        s3_time=wiring.aws.s3_clock.now,
        notices=None if settings.tls.mode == "off" else wiring.notices.in_force,
        client_records=wiring.background_clients().client_records if policy.issues_certificates else None,
    )
