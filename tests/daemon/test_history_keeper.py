"""What an agent uploads of its history, with the real client against moto."""

import threading
import time
from datetime import UTC, datetime, timedelta

import pytest

from agent.daemon.history_keeper import HistoryKeeper
from agent.daemon.threads import keeping_history
from agent.model.change import Change, Turn
from agent.model.containment import reraise
from agent.system.clock import SystemClock
from tests.cli import operators_machine
from tests.kit.aws.moto_server import HANG, s3_error

pytestmark = pytest.mark.tier("push")

gateway, desk = operators_machine.gateway, operators_machine.desk
UPLOAD = "PUT .*/assembly/recorded/"


class Agent(SystemClock):
    """One run of an agent. Its monotonic clock moves only in `after`."""

    def __init__(self, desk, inherited: tuple[Change, ...] = (), instance: str = "i-a") -> None:
        super().__init__()
        self.changes, self._now = inherited, super().now()
        self.keeper = HistoryKeeper(instance, lambda: self.changes, desk.side.recorded, self)

    def now(self) -> datetime:
        return self._now

    def sees(self, text: str, subject: str = "leader", event: str = "") -> None:
        self.changes += (Change(datetime.now(UTC), subject, text, event),)

    def after(self, seconds: float) -> None:
        self._now += timedelta(seconds=seconds)
        self.keeper.once()


def stored(desk) -> list[list[str]]:
    return [[each.text for each in batch.changes] for batch in reversed(desk.side.recorded.newest(100).batches)]


def test_each_change_is_uploaded_once_and_a_quiet_agent_makes_no_request(desk, gateway) -> None:
    agent = Agent(desk)
    agent.after(0)
    assert gateway.heard == []
    for text in "abc":
        agent.sees(text)
        agent.after(1)
    gateway.clear()
    agent.after(86400)
    assert gateway.heard == []
    assert stored(desk) == [["a"], ["b", "c"]]


def test_a_restarted_agent_uploads_only_what_its_last_run_did_not(desk) -> None:
    first = Agent(desk)
    first.sees("a")
    first.after(0)
    Agent(desk, first.changes).after(10)
    first.sees("b")
    second = Agent(desk, first.changes)
    second.after(0)
    second.after(10)
    assert stored(desk) == [["a"], ["b"]]


def test_a_kept_volume_brings_its_history_to_the_bucket_from_the_next_instance(desk) -> None:
    lost = Agent(desk)
    lost.sees("a")
    Agent(desk, lost.changes, "i-b").after(0)
    assert stored(desk) == [["a"]]


def test_a_restart_does_not_reset_the_pace_and_a_request_for_a_replacement_does_not_wait(desk) -> None:
    first = Agent(desk)
    for number in range(30):
        first.sees(str(number))
        first.after(2)
    second = Agent(desk, first.changes)
    second.sees("another's", "i-b replacement")
    second.after(0)
    assert len(stored(desk)) == 30
    second.sees("its own", "i-a replacement")
    second.after(0)
    assert stored(desk)[30:] == [["another's", "its own"]]


def test_a_refused_upload_is_repeated_after_growing_pauses(desk, gateway) -> None:
    agent = Agent(desk)
    agent.sees("a", "i-a replacement")
    gateway.spoil(UPLOAD, 403, s3_error("AccessDenied"), times=3)
    for _ in range(28):
        agent.after(1)
    assert len(gateway.requests(UPLOAD)) == 3
    agent.after(1)
    assert stored(desk) == [["a"]]


def test_the_end_of_a_problem_ends_the_pause_after_refused_uploads_once(desk, gateway) -> None:
    agent = Agent(desk)
    gateway.spoil(UPLOAD, 403, s3_error("AccessDenied"), times=9)
    agent.sees("problem began: S3", "problem s3", Turn.BEGAN)
    for _ in range(8):
        agent.after(300)

    agent.sees("problem ended: another", "problem another", Turn.ENDED)
    for _ in range(10):
        agent.after(1)
    assert len(gateway.requests(UPLOAD)) == 9

    agent.sees("problem ended: S3", "problem s3", Turn.ENDED)
    agent.after(1)
    assert stored(desk) == [["problem began: S3", "problem ended: another", "problem ended: S3"]]


def test_the_stop_does_not_wait_for_a_bucket_that_hangs(desk, gateway) -> None:
    agent = Agent(desk)
    gateway.spoil("recorded", HANG)
    began = time.monotonic()
    with keeping_history(agent.keeper, threading.Event(), reraise):
        agent.sees("a")
    assert time.monotonic() - began < 30, "the request's own timeout is a minute"


def test_the_last_upload_waits_for_no_pause(desk) -> None:
    agent = Agent(desk)
    agent.sees("a")
    agent.after(0)
    agent.sees("b")
    agent.keeper.once(is_last=True)
    assert stored(desk) == [["a"], ["b"]]
