"""What the daemon does between the rounds. The lab tests run the whole process."""

import threading
from types import SimpleNamespace

from agent.daemon.run import _after_round
from agent.daemon.threads import shipping_the_log
from agent.model.containment import reraise


def test_a_round_that_could_not_finish_is_counted_and_is_no_progress():
    failed, progress = [], []
    process = SimpleNamespace(reporter=SimpleNamespace(record_failed_round=failed.append), progress=progress.append)
    bug = KeyError("a bug")

    _after_round(process, None, bug)

    assert failed == [bug]
    assert progress == []


def test_without_the_log_archive_no_thread_ships():
    before = set(threading.enumerate())
    with shipping_the_log(None, threading.Event(), reraise):
        started = {thread.name for thread in set(threading.enumerate()) - before}
    assert started.isdisjoint({"shipper", "last shipment"})
