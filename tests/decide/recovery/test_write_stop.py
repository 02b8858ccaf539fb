"""What the agents do while `recover --at` stops their generation, and after its hold has ended."""

import json
from dataclasses import replace

import pytest

from agent.decide.shared.hold import depends_on_hold
from agent.loop.facts import Reads, facts_to_read
from agent.model.decision.actions import Disarm, Launch, StampIdentity, StartEtcd, StopEtcd, StopReason, Wait
from agent.model.decision.reasons import Blocker
from agent.model.etcd.cluster import STOP_ALARM
from agent.model.hold import Hold
from agent.model.host.disk import Data, Disk, Stage
from agent.model.ids import GenerationNumber
from agent.model.known import NOT_ASKED
from agent.model.memory import remember_hold
from tests.kit.examples import cluster
from tests.kit.examples.cluster import NOW, SILENT, TIMEOUT, A, B, C, Example

PLAIN = Hold("alice", "a mistake", NOW)
STOPPING = replace(PLAIN, stops_generation=GenerationNumber(1))
OF_ANOTHER = replace(PLAIN, stops_generation=GenerationNumber(2))
STOP = StopEtcd(StopReason.HOLD)
ALARMED = replace(cluster.status(A), errors=(f"memberID:{int(STOP_ALARM.member)} alarm:NOSPACE ",))


def under(hold: Hold | None, example: Example) -> Example:
    return example.seeing(hold=hold).after_round()


def test_a_follower_stops_even_if_the_hold_cannot_be_read_again() -> None:
    follower = under(STOPPING, cluster.a_healthy_three(B))
    assert (follower.action, follower.rule) == (STOP, "stop-follower")
    assert follower.seeing(hold=TIMEOUT).after_round().action == STOP


@cluster.for_each(
    the_leader=under(STOPPING, cluster.a_healthy_three(A)),
    the_former_leader=under(
        STOPPING, cluster.a_healthy_three(A).seeing(local=cluster.status(A, None), membership=SILENT)
    ),
    an_etcd_that_may_lead=under(STOPPING, cluster.a_healthy_three(B).seeing(local=TIMEOUT)),
    a_plain_hold=under(PLAIN, cluster.a_healthy_three(B)),
    another_generation=under(OF_ANOTHER, cluster.a_healthy_three(B)),
    no_hold=under(None, cluster.a_healthy_three(B)),
    no_member=under(STOPPING, cluster.a_new_instance()),
)
def test_nothing_else_is_stopped(example: Example) -> None:
    assert example.decided.action != STOP
    assert example.checks_against(STOP)


def test_a_voter_that_was_down_at_the_stop_reads_the_hold_before_it_restarts() -> None:
    down = under(None, cluster.a_stopped_member()).seeing(hold=NOT_ASKED)
    assert depends_on_hold(down.decided, down.observed)
    assert not depends_on_hold(down.decided, down.seeing(head=TIMEOUT).observed)
    told = down.seeing(hold=STOPPING)
    assert replace(told, memory=remember_hold(told.memory, told.observed)).rule == "stay-stopped"


def test_a_learner_keeps_running() -> None:
    assert under(STOPPING, cluster.a_learner()).decided.action != STOP


def test_etcd_stays_stopped_only_under_the_hold_of_its_generation() -> None:
    stopped = under(STOPPING, cluster.a_stopped_member())
    assert (stopped.decided.action, stopped.rule) == (Wait(Blocker.HOLD), "stay-stopped")
    assert stopped.checks_against(StartEtcd(Launch(B, cluster.peer(B), "existing", "", ()))) == (
        "cannot confirm that no hold stops this generation",
    )
    for hold in (PLAIN, OF_ANOTHER):
        assert isinstance(under(hold, cluster.a_stopped_member()).action, StartEtcd)


def test_a_stopped_member_is_fenced_under_the_hold() -> None:
    replaced = under(STOPPING, cluster.a_stopped_member().seeing(head=cluster.record(A, B, C, generation=2)))
    assert replaced.action == StampIdentity(cluster.identity(B, Stage.FENCED))


def test_etcd_restarts_only_after_a_read_of_the_records_that_follows_the_release() -> None:
    """The round that sees the release has read the records earlier, and may have missed the next one."""
    released = under(None, under(STOPPING, cluster.a_stopped_member()))
    assert (released.action, released.rule) == (Wait(Blocker.UNKNOWN_FACT), "stay-stopped")
    unread = released.seeing(head=TIMEOUT).after_round()
    assert unread.rule == "stay-stopped"
    assert isinstance(unread.seeing(head=released.observed.head).after_round().action, StartEtcd)


def test_an_empty_disk_has_nothing_to_keep_stopped() -> None:
    assert (
        under(STOPPING, cluster.a_stopped_member().seeing(disk=Disk(cluster.identity(B), Data.EMPTY))).rule
        != "stay-stopped"
    )


def test_the_alarm_is_disarmed_once_it_is_certain_that_no_record_was_written() -> None:
    leader = cluster.a_healthy_three(A).seeing(local=ALARMED, alarms=(STOP_ALARM,))
    released = under(None, under(STOPPING, leader))
    for example in (under(PLAIN, leader), under(STOPPING, leader), released, leader.seeing(head=NOT_ASKED)):
        assert not isinstance(example.action, Disarm)
    assert released.after_round().action == Disarm(STOP_ALARM)


@cluster.for_each(
    the_alarm=cluster.a_healthy_three().seeing(local=ALARMED),
    the_hold=under(STOPPING, cluster.a_healthy_three()),
)
def test_the_hold_and_the_records_are_read_in_every_round(example: Example) -> None:
    just_read = {Reads.HEAD: NOW, Reads.HOLD: NOW, Reads.SNAPSHOTS: NOW}
    assert set(just_read) - facts_to_read(*example.remembering(asked_at=just_read).values) == {Reads.SNAPSHOTS}
    full = cluster.a_healthy_three().seeing(local=replace(ALARMED, errors=("memberID:10 alarm:NOSPACE ",)))
    assert not set(just_read) & facts_to_read(*full.remembering(asked_at=just_read).values)


@pytest.mark.parametrize("hold", [PLAIN, STOPPING])
def test_only_a_stopping_hold_has_the_new_field(hold: Hold) -> None:
    assert Hold.from_json(hold.to_json()) == hold
    assert ("stops_generation" in json.loads(hold.to_json())) == (hold is STOPPING)
