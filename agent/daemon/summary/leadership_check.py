"""Notices when the local member loses its leadership although it keeps running, and no transfer was requested.

Repeated losses of that kind are a problem in `status`. etcd counts the requests for a transfer, so those of
`switchover` and `etcdctl move-leader` are known too, although the agent did not make them.
"""

from __future__ import annotations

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
        self._process = ""  # names the running etcd; its count of transfers begins at 0
        self._led_in: int | None = None  # the term in which the local member was last seen leading
        self._losses = deque[tuple[str, Change]](maxlen=MOST_PENDING)  # each with the process that lost

        # etcd's count of transfers when it was last asked, and the process that gave it.
        self._counted_transfers = 0
        self._counted_in: str | None = None

    def note(self, observed: Observation) -> None:
        """Take in a round, and note a loss of the leadership."""
        if observed.process_name != self._process:
            self._process, self._led_in = observed.process_name, None
        if not isinstance(observed.local, MemberStatus):
            return

        # Only a later term counts. A leader that steps down without an election has lost its quorum, which is another
        # problem.
        if self._led_in is not None and observed.local.raft_term > self._led_in:
            text = f"{observed.me.instance} lost its leadership without a transfer"
            self._losses.append((self._process, Setback.LOST_LEADERSHIP.of(observed.me.instance, observed.wall, text)))
            self._led_in = None
        if observed.local.leads:
            self._led_in = observed.local.raft_term

    def unplanned(self, etcd: Etcd, local: ClientUrl) -> list[Change]:
        """Return, once, the losses that no transfer explains. Ask etcd only after a loss."""
        # Take the losses one by one, because the loop's thread may append another meanwhile.
        pending = [self._losses.popleft() for _ in range(len(self._losses))]
        process = self._process

        # An etcd that is stopped gives up its leadership by itself, so the losses of an earlier process do not count.
        losses = [loss for its_process, loss in pending if its_process == process]
        if not losses:
            return []

        metrics = try_read(partial(etcd.metrics, local))
        if isinstance(metrics, Unknown):
            self._losses.extend((process, change) for change in losses)  # the next refresh asks again
        if isinstance(metrics, Unknown) or metrics.transfers is None:
            return []  # without the count, the losses cannot be judged

        # Each new transfer explains one loss. Which one is unknown, so the oldest losses are taken as explained.
        counted_before = self._counted_transfers if self._counted_in == process else 0
        self._counted_transfers, self._counted_in = metrics.transfers, process
        return losses[metrics.transfers - counted_before :]
