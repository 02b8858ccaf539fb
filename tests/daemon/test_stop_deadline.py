"""The end of an agent whose round outlasts a stop signal. tests/delivery/test_systemd.py shows it with systemd."""

import threading
from datetime import timedelta

from agent.daemon import history_keeper, shipping, stop_deadline
from agent.daemon.summary.summary_watch import LONGEST_WAIT_SECONDS
from tests.delivery.units import AGENT, unit


def test_the_process_ends_only_after_the_signal_and_the_deadline() -> None:
    stop = threading.Event()
    steps: list[object] = []
    thread = threading.Thread(target=stop_deadline.run, args=(stop, steps.append, lambda: steps.append("exit")))
    thread.start()
    thread.join(0.05)
    before_the_signal = list(steps)
    stop.set()
    thread.join()

    assert before_the_signal == []
    assert steps == [stop_deadline.STOP_WITHIN, "exit"]


def test_the_deadline_lets_the_threads_finish_and_comes_before_systemds() -> None:
    of_threads = shipping.STOP_WITHIN_SECONDS + LONGEST_WAIT_SECONDS + history_keeper.STOP_WITHIN_SECONDS
    of_systemd = int(unit(AGENT)["Service"]["TimeoutStopSec"])
    assert timedelta(seconds=of_threads) < stop_deadline.STOP_WITHIN < timedelta(seconds=of_systemd)
