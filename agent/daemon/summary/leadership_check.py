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
        self._transfers: dict[str, int] = {}  # one entry: a process, and its count when it was last asked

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
        pending = [self._losses.popleft() for _ in range(len(self._losses))]
        process = self._process

        # An etcd that is stopped gives up its leadership by itself, so the losses of an earlier process do not count.
        losses = [loss for its_process, loss in pending if its_process == process]
        if not losses:
            return []

        # If etcd does not answer, the next refresh asks again. If it answers without the count, nothing can be judged.
        metrics = try_read(partial(etcd.metrics, local))
        if isinstance(metrics, Unknown):
            self._losses.extend((process, change) for change in losses)
        if isinstance(metrics, Unknown) or metrics.transfers is None:
            return []

        # Each new transfer explains one loss. Which one is unknown, so the oldest are taken.
        explained, self._transfers = metrics.transfers - self._transfers.get(process, 0), {process: metrics.transfers}
        return losses[explained:]
