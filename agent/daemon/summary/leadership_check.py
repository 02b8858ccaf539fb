"""Notices when the local member loses its leadership although it keeps running, and no transfer was requested.

Repeated losses of that kind are a problem in `status`. They are found in two steps:

1. After each round, `note` queues a loss if the member led in one raft term, and is now in a later term.
2. At the summary's next refresh, `unplanned` drops one queued loss for each new request to transfer the leadership.
   etcd's metrics count those requests, including the ones from `switchover` and `etcdctl move-leader`.
"""

from collections import deque
from functools import partial

from agent.interfaces import Etcd
from agent.model.change import Change, Setback
from agent.model.etcd.cluster import MemberStatus
from agent.model.faults import try_read
from agent.model.ids import ClientUrl
from agent.model.known import Unknown
from agent.model.observation import Observation

MOST_PENDING = 20
"""The most losses that wait for etcd's count of transfers."""


class LeadershipCheck:
    """The loop's thread calls `note`, and the summary's thread `unplanned`."""

    def __init__(self) -> None:
        self._process = ""  # names one run of the local etcd, and changes with each start; "": none is known to run
        self._led_in: int | None = None  # the term in which the local member was last seen leading
        self._losses = deque[tuple[str, Change]](maxlen=MOST_PENDING)  # each with the process that lost

        # etcd's count of transfers when it was last asked, and the process that gave it. Each process counts from 0.
        self._counted_transfers = 0
        self._counted_in: str | None = None

    def note(self, observed: Observation) -> None:
        """Take in a round, and note a loss of the leadership."""
        if observed.process_name != self._process:
            self._process, self._led_in = observed.process_name, None
        if not isinstance(observed.local, MemberStatus):
            return

        # A later term shows that there was an election. That counts as a loss even if this member has won it again.
        # A leader that steps down within its term has lost its quorum, which is another problem.
        if self._led_in is not None and observed.local.raft_term > self._led_in:
            text = f"{observed.me.instance} lost its leadership without a transfer"
            self._losses.append((self._process, Setback.LOST_LEADERSHIP.of(observed.me.instance, observed.wall, text)))
            self._led_in = None
        if observed.local.leads:
            self._led_in = observed.local.raft_term

    def unplanned(self, etcd: Etcd, local: ClientUrl) -> list[Change]:
        """Empty the queue, and return the losses that no transfer explains. `local` is the local etcd's endpoint."""
        # Take the losses one by one, because the loop's thread may append another meanwhile.
        pending = [self._losses.popleft() for _ in range(len(self._losses))]
        process = self._process

        # An etcd that is stopped gives up its leadership by itself, so the losses of an earlier process do not count.
        losses = [loss for its_process, loss in pending if its_process == process]
        if not losses:
            return []

        # If the read fails, the losses wait in the queue. If the metrics lack the count, the losses are dropped:
        # reporting them could turn a requested transfer into a problem.
        metrics = try_read(partial(etcd.metrics, local))
        if isinstance(metrics, Unknown):
            self._losses.extend((process, change) for change in losses)  # the next refresh asks again
        if isinstance(metrics, Unknown) or metrics.transfers is None:
            return []

        # Each new transfer explains one loss. Which one is unknown, so the oldest losses are taken as explained.
        counted_before = self._counted_transfers if self._counted_in == process else 0
        self._counted_transfers, self._counted_in = metrics.transfers, process
        return losses[metrics.transfers - counted_before :]
