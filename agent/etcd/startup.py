"""Reads from etcd's metrics port how far its start has got."""

import re
from datetime import timedelta

from agent.etcd.metrics import metrics_page
from agent.model.etcd.startup import Startup
from agent.model.faults import Unavailable
from agent.model.known import UnknownReason

NUMBER = rb"\d{1,20}(?:\.\d+)?(?:e\+[01]\d)?"


def read_startup(url: str, deadline: timedelta) -> Startup:
    """Return the progress of the etcd with this metrics URL. Raise Unavailable without a valid answer in time."""
    page = metrics_page(url, deadline)

    def series(name: bytes) -> list[int]:
        """Return a metric's values. One with a label has a value for each peer, and none before its first event."""
        return [int(float(each)) for each in re.findall(rb"\netcd_%b(?:\{.*\})? (%b)(?=\n)" % (name, NUMBER), page)]

    try:
        (applied,) = series(b"server_proposals_applied_total")
        (pending,) = series(b"server_proposals_pending")
        (installing,) = series(b"server_snapshot_apply_in_progress_total")
    except ValueError as error:
        raise Unavailable(UnknownReason.MALFORMED, f"{url} does not report etcd's progress: is it etcd's?") from error
    return Startup(
        applied_index=applied,
        pending_proposals=pending,
        snapshots_received=sum(series(b"network_snapshot_receive_success")),
        snapshots_under_way=sum(series(b"network_snapshot_receive_inflights_total")) + installing,
    )
