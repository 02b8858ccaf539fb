"""A stopped etcd restarts on its own data, whatever the other members do. A new peer URL is announced first."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from agent.decide.polling.pauses import pause_after
from agent.model.decision.actions import Outcome, Result, StampIdentity, StartEtcd, UpdatePeerUrl, Wait
from agent.model.decision.reasons import Blocker
from agent.model.host.disk import Data, Disk, EtcdStopped, Stage
from agent.model.ids import PeerUrl
from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from agent.model.memory.local_etcd import CRASH_LOOP_EXITS
from tests.kit.examples.cluster import (
    LONG_AGO,
    MEMBERS,
    NOW,
    OTHER_CLUSTER,
    THROTTLED,
    TIMEOUT,
    A,
    B,
    C,
    D,
    Example,
    a_learner,
    a_moved_member,
    a_stopped_member,
    identity,
    learner,
    me,
    membership,
    peer,
    voter,
)


def test_a_rebooted_member_starts_on_its_data() -> None:
    action = a_stopped_member(B).action_as(StartEtcd)
    assert action.launch.state == "existing", "the flags of a first start are ignored, and `new` is never among them"


def test_after_a_reboot_of_the_whole_fleet_every_member_restarts_at_once() -> None:
    """A restore would lose the writes since the last snapshot."""
    for name in (A, B, C):
        assert a_stopped_member(name).seeing(membership=TIMEOUT, fleet=TIMEOUT).rule == "restart-in-place"


def test_data_is_compared_with_the_peers_only_if_a_quorum_answers() -> None:
    """Members that start together would wait for each other, because none listens before the comparison."""
    for answer, compared in ((membership(voter(A), voter(B), voter(C)), True), (TIMEOUT, False)):
        action = a_stopped_member(B).seeing(membership=answer).action_as(StartEtcd)
        assert action.launch.compare is compared


def test_a_crashing_etcd_starts_without_the_comparison() -> None:
    """etcd exits if any peer's data differs, and the peer may be the corrupt one."""
    stopped = a_stopped_member(B).seeing(membership=membership(voter(A), voter(B), voter(C)))
    action = stopped.remembering(quick_exits=CRASH_LOOP_EXITS, etcd_exited_at=LONG_AGO).action_as(StartEtcd)
    assert not action.launch.compare


@pytest.mark.parametrize("unread", [TIMEOUT, THROTTLED, Unknown(UnknownReason.DENIED, "s3")])
def test_an_unreadable_bucket_does_not_prevent_a_restart(unread: Any) -> None:
    assert a_stopped_member(B).seeing(head=unread, formed=unread).rule == "restart-in-place"


def test_the_bucket_must_be_tried_first() -> None:
    assert a_stopped_member(B).seeing(head=NOT_ASKED).action == Wait(Blocker.UNKNOWN_FACT)


class TestBackOff:
    @staticmethod
    def ended(exits: int, seconds_ago: float) -> Example:
        ended_at = NOW - timedelta(seconds=seconds_ago)
        return a_stopped_member(B).remembering(quick_exits=exits, etcd_exited_at=ended_at)

    def test_the_pause_after_a_crash_doubles_up_to_a_limit(self) -> None:
        assert self.ended(1, 0.5).action == Wait(Blocker.BACKOFF)
        assert self.ended(1, 1.0).rule == "restart-in-place"
        assert self.ended(4, 7.9).action == Wait(Blocker.BACKOFF)
        assert self.ended(4, 8.0).rule == "restart-in-place"
        assert self.ended(99, 29.9).action == Wait(Blocker.BACKOFF)
        assert self.ended(99, 30.0).rule == "restart-in-place"

    def test_rounds_slow_down_as_the_pause_grows(self) -> None:
        for exits, seconds in ((1, 0.25), (4, 1), (99, 5)):
            example = self.ended(exits, 0.5)
            pause = pause_after(example.checked, Result(Outcome.DONE), example.observed, example.memory, example.policy)
            assert pause == timedelta(seconds=seconds)

    def test_no_pause_after_a_long_run(self) -> None:
        assert self.ended(0, 0).rule == "restart-in-place"


class TestMoved:
    """The volume is at another address. etcd requires the member list to be updated before the start."""

    def test_first_the_member_list_is_updated(self) -> None:
        assert a_moved_member().action == UpdatePeerUrl(MEMBERS[B], peer(D))

    def test_then_the_identity_file_is_updated_and_etcd_starts(self) -> None:
        there = replace(voter(B), peer_urls=(peer(D),))
        example = a_moved_member().seeing(membership=membership(voter(A), there, voter(C)))
        action = example.action_as(StampIdentity)
        assert action.identity.peer_url == peer(D)
        assert example.seeing(disk=Disk(action.identity, Data.PRESENT)).rule == "restart-in-place"

    def test_without_a_quorum_etcd_keeps_its_old_port_but_not_an_old_address(self) -> None:
        alone = a_moved_member().seeing(membership=TIMEOUT).remembering(no_quorum_since=NOW - timedelta(minutes=1))
        new = PeerUrl("http://10.0.0.2:12380")
        for url, known_at in ((new, peer(B)), (peer(D), None), (peer(B), None)):
            action = alone.seeing(me=replace(me(B), peer_url=url)).action_as(StartEtcd)
            assert (action.launch.peer_url, action.launch.known_at) == (url, known_at)

    def test_an_initial_member_without_recorded_ids_updates_its_identity_file_too(self) -> None:
        there = replace(voter(B), peer_urls=(peer(D),))
        no_ids = Disk(identity(B, Stage.STARTING), Data.PRESENT)
        example = a_moved_member().seeing(disk=no_ids, membership=membership(voter(A), there, voter(C)))
        action = example.action_as(StampIdentity)
        assert (action.identity.peer_url, action.identity.stage) == (peer(D), Stage.STARTING)
        assert action.identity.member_id == MEMBERS[B], "its name in the list is another instance's"

    @pytest.mark.parametrize("seconds", [None, 9])
    def test_a_quorum_is_awaited_for_a_grace_period(self, seconds: float | None) -> None:
        since = None if seconds is None else NOW - timedelta(seconds=seconds)
        example = a_moved_member().seeing(membership=TIMEOUT).remembering(no_quorum_since=since)
        assert example.action == Wait(Blocker.QUORUM)

    def test_after_the_grace_etcd_starts_because_the_quorum_may_need_it(self) -> None:
        example = a_moved_member().seeing(membership=TIMEOUT)
        assert example.remembering(no_quorum_since=NOW - timedelta(seconds=10)).rule == "restart-in-place"

    def test_the_list_of_another_cluster_is_ignored(self) -> None:
        members = replace(membership(voter(A), voter(B), voter(C)), cluster_id=OTHER_CLUSTER)
        assert a_moved_member().seeing(membership=members).action == Wait(Blocker.QUORUM)

    def test_an_unlisted_member_without_a_known_cluster_id_just_restarts(self) -> None:
        no_ids = Disk(identity(B, Stage.STARTING), Data.PRESENT)
        example = a_moved_member().seeing(disk=no_ids, membership=membership(voter(A), voter(C)))
        assert example.remembering(formed=None).rule == "restart-in-place"

    def test_a_moved_learner_is_fenced(self) -> None:
        """etcd before 3.5.31 promotes a learner whose URL is updated. A learner has no vote, so nothing is lost."""
        stopped = a_learner().seeing(process=EtcdStopped(), me=replace(me(D), peer_url=peer(C)))
        example = stopped.seeing(membership=membership(voter(A), voter(B), learner(D)))
        action = example.action_as(StampIdentity)
        assert action.identity.stage is Stage.FENCED
