"""The steps of `adopt` and `release`."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from agent.cli.adopt.plan.values import Await, Done, Goal, Next, Refusal, Step, StoreSnapshot
from agent.decide.shared.unmanaged import unmanaged_urls
from agent.model.aws.fleet import Fleet
from agent.model.bucket.handover import NEXT_PHASES, Direction, Handover, Phase
from agent.model.decision.actions import AddLearner, MoveLeader, PromoteMember, RemoveMember, WriteFormed
from agent.model.etcd.cluster import Member
from agent.model.hold import Hold
from tests.kit.examples import cluster
from tests.kit.examples.cluster import CLUSTER, SILENT, A, B, C, D, E
from tests.kit.examples.handover import (
    ADOPT,
    OLD,
    OWN,
    RELEASE,
    Scene,
    adopted,
    handover,
    pending,
    sharing,
    static,
    unmanaged,
)

SHARE, TAKE_OVER, HAND_OVER = Goal
FIVE = cluster.fleet(*map(cluster.instance, (A, B, C, D, E)), desired=5)


def text_of(kind: type[Await | Done | Refusal], chosen: Next) -> str:
    assert isinstance(chosen, kind), chosen
    return chosen.text


def test_the_record_says_which_cluster_it_adopts_and_where_that_answers() -> None:
    assert (adopted(*OLD).adopted_cluster, cluster.record(A).adopted_cluster) == (CLUSTER, None)
    assert unmanaged_urls(adopted(*OLD), None) == {each.client_urls[0] for each in OLD}
    assert unmanaged_urls(adopted(*OLD), handover(Phase.SHARED, OLD[0])) == {OLD[0].client_urls[0]}


def test_a_wait_stays_the_same_if_only_the_words_of_its_error_change() -> None:
    first, second = (
        sharing().reading(membership=replace(SILENT, detail=f"after {seconds} s")).next(TAKE_OVER) for seconds in (1, 2)
    )
    assert first.text != second.text
    assert first.identity == second.identity != Await("another wait").identity


def test_a_probe_comes_before_a_removal_and_before_the_phase_that_cannot_be_undone() -> None:
    assert sharing(Phase.TAKING_OVER).next(TAKE_OVER).relies_on_voters
    assert sharing().next(TAKE_OVER).relies_on_voters
    assert not sharing().next(HAND_OVER).relies_on_voters
    assert not Step(StoreSnapshot(OLD[0].id), "store a snapshot").relies_on_voters


@pytest.mark.parametrize("direction", Direction)
@pytest.mark.parametrize("goal", Goal)
@pytest.mark.parametrize("began", Direction)
@pytest.mark.parametrize("phase", Phase)
def test_no_command_writes_a_phase_that_may_not_follow(
    phase: Phase, began: Direction, goal: Goal, direction: Direction
) -> None:
    chosen = sharing(phase, direction=began).next(goal, direction)
    if isinstance(chosen, Step) and isinstance(chosen.change, Handover):
        assert chosen.change.phase in NEXT_PHASES[phase]
        assert chosen.change.number == 2
    elif isinstance(chosen, Step):
        assert (phase, began) == (goal.value[0], direction), "members change only in the command's own phase"


@pytest.mark.parametrize("direction", Direction)
@pytest.mark.parametrize("goal", Goal)
def test_a_repeated_command_first_drops_an_agents_member_from_the_unmanaged(goal: Goal, direction: Direction) -> None:
    phase = goal.value[0]
    mistaken = Scene((*OLD, *OWN), handover(phase, *OLD, OWN[1], direction=direction))
    corrected = mistaken.change(goal)
    assert (corrected.phase, corrected.members, corrected.removed) == (phase, tuple(map(unmanaged, OLD)), ())


class TestBeginning:
    recorded = Scene(OLD, None)

    def test_the_cluster_id_then_a_snapshot_come_before_any_join(self) -> None:
        first = self.recorded.reading(formed=None, snapshot_age=None).change(SHARE)
        assert isinstance(first, WriteFormed)
        assert (first.formed.cluster_id, set(first.formed.voters.values())) == (CLUSTER, {""})
        for age in (None, timedelta(minutes=11)):
            assert self.recorded.reading(snapshot_age=age).change(SHARE) == StoreSnapshot(OLD[1].id)
        assert self.recorded.change(SHARE) == handover(Phase.SHARED, *OLD)

    def test_members_with_the_names_of_instances_are_unmanaged_even_if_they_are_silent(self) -> None:
        old = (OLD[0], OLD[1], static(3, name="i-0old"))
        scene = Scene(old, None, silent=old[2:]).reading(record=adopted(*old))
        assert scene.change(SHARE).members == tuple(map(unmanaged, old))

    @pytest.mark.parametrize(
        ("facts", "why"),
        [
            ({"membership": SILENT}, "no quorum"),
            ({"fleet": cluster.THROTTLED}, "EC2"),
            ({"statuses": {}}, "the leader"),
        ],
    )
    @pytest.mark.parametrize("goal", Goal)
    def test_nothing_is_done_on_a_fact_that_is_unknown(self, goal: Goal, facts: dict[str, Any], why: str) -> None:
        assert text_of(Await, sharing().reading(**facts).next(goal)).startswith(why)

    def test_it_can_go_back_before_the_first_entry_but_not_finish(self) -> None:
        assert self.recorded.change(HAND_OVER).phase is Phase.HANDING_OVER
        assert text_of(Refusal, self.recorded.next(TAKE_OVER)) == "no agent has joined yet: go on with `adopt`"

    def test_a_cluster_that_agents_formed_has_nothing_to_finish(self) -> None:
        own = Scene(OWN, None, OWN[0]).reading(record=cluster.record(A, B, C))
        assert "no handover has begun" in text_of(Refusal, own.next(TAKE_OVER))
        assert "has not formed" in text_of(Refusal, own.reading(formed=None).next(SHARE, RELEASE))

    def test_the_other_command_is_refused(self) -> None:
        assert "that of `adopt`" in text_of(Refusal, sharing().next(HAND_OVER, RELEASE))


class TestJoining:
    def test_it_is_done_when_the_fleet_has_its_voters(self) -> None:
        assert "adopt --finish" in text_of(Done, sharing().next(SHARE))
        assert "2 healthy voters of the 3" in text_of(Await, sharing(own=OWN[:2]).next(SHARE))
        assert "does not answer" in text_of(Await, sharing().but(silent=OWN[:1]).next(SHARE))

    def test_a_hold_is_named(self) -> None:
        assert "held by ops" in text_of(Await, sharing(own=()).reading(hold=Hold("ops", "why")).next(SHARE))

    def test_a_hold_pauses_changes_of_members_and_the_last_decision(self) -> None:
        held = {"hold": Hold("ops", "why")}
        assert "held by ops" in text_of(Await, sharing().reading(**held).next(TAKE_OVER))
        assert "held by ops" in text_of(Await, sharing(Phase.HANDING_OVER).reading(**held).next(HAND_OVER))
        assert sharing().reading(**held).change(HAND_OVER).phase is Phase.HANDING_OVER

    def test_seven_voters_and_a_learner_are_all_that_fits(self) -> None:
        four = (*OWN, cluster.voter(D))
        assert isinstance(sharing(own=four).reading(fleet=FIVE).next(SHARE), Await)
        assert isinstance(sharing(own=(*four, cluster.learner(E))).reading(fleet=FIVE).next(SHARE), Done)


class TestTakingOver:
    def test_the_decision_is_written_first_and_only_if_the_fleet_is_ready(self) -> None:
        assert sharing().change(TAKE_OVER).phase is Phase.TAKING_OVER
        assert "2 healthy voters" in text_of(Refusal, sharing().but(behind=OWN[:1]).next(TAKE_OVER))

    def test_a_dead_old_member_that_blocks_the_joins_is_named_with_the_way_out(self) -> None:
        scene = sharing(own=OWN[:2]).but(silent=OLD[2:])
        assert "`etcdctl member remove 3`" in text_of(Refusal, scene.next(TAKE_OVER))

    def test_a_terminating_instance_is_no_healthy_voter(self) -> None:
        listed = cluster.fleet(
            cluster.instance(A), cluster.instance(B), cluster.instance(C, lifecycle="Terminating:Wait")
        )
        assert "is leaving" in text_of(Await, sharing(Phase.TAKING_OVER).reading(fleet=listed).next(TAKE_OVER))

    def test_one_zone_needs_the_operators_consent_at_every_step(self) -> None:
        listed = cluster.fleet(*(replace(cluster.instance(each), zone="a") for each in (A, B, C)), cluster.instance(D))
        assert "--one-zone" in text_of(Refusal, sharing().reading(fleet=listed).next(TAKE_OVER))
        under_way = sharing(Phase.TAKING_OVER).reading(fleet=listed)
        assert "--one-zone" in text_of(Await, under_way.next(TAKE_OVER))
        assert under_way.change(TAKE_OVER, one_zone=True) == RemoveMember(OLD[1].id)

    def test_seven_old_voters_make_room_for_the_first_of_the_fleet(self) -> None:
        scene = sharing(Phase.TAKING_OVER, *map(static, range(1, 8)), own=(cluster.learner(A),))
        assert scene.change(TAKE_OVER) == RemoveMember(OLD[1].id)

    def test_the_leader_goes_last_and_hands_over_first(self) -> None:
        step = sharing(Phase.TAKING_OVER).next(TAKE_OVER)
        assert isinstance(step, Step)
        assert (step.change, step.via) == (RemoveMember(OLD[1].id), OLD[0].client_urls[0])
        last = sharing(Phase.TAKING_OVER, OLD[0])
        assert last.change(TAKE_OVER) == MoveLeader(OWN[0].id)
        assert last.but(leader=OWN[0]).change(TAKE_OVER) == RemoveMember(OLD[0].id)

    def test_a_silent_member_goes_first_even_while_the_fleet_lacks_a_voter(self) -> None:
        scene = sharing(Phase.TAKING_OVER, own=OWN[:2]).but(silent=OLD[2:])
        assert scene.change(TAKE_OVER) == RemoveMember(OLD[2].id)
        assert "keep a quorum" in text_of(Await, scene.but(behind=OWN[:2]).next(TAKE_OVER))

    def test_each_removal_is_recorded_and_then_the_end(self) -> None:
        scene = sharing(Phase.TAKING_OVER).but(members=OWN, leader=OWN[0])
        entry = scene.change(TAKE_OVER)
        assert (entry.phase, entry.members, entry.removed) == (Phase.TAKING_OVER, (), tuple(each.id for each in OLD))
        end = scene.but(entry=entry).change(TAKE_OVER)
        assert (end.number, end.phase, end.removed) == (3, Phase.TAKEN_OVER, entry.removed)
        assert isinstance(scene.but(entry=end).next(TAKE_OVER), Done)

    @pytest.mark.parametrize("added", [static(4), static(4, name="i-0other")])
    def test_a_member_that_another_tool_adds_is_recorded(self, added: Member) -> None:
        scene = sharing(Phase.TAKING_OVER).but(members=(*OLD, added, *OWN))
        assert scene.change(TAKE_OVER).members == tuple(map(unmanaged, (*OLD, added)))

    def test_a_member_of_the_fleet_that_was_taken_for_another_tools_is_dropped(self) -> None:
        scene = sharing().but(entry=handover(Phase.SHARED, *OLD, OWN[0]))
        entry = scene.change(SHARE)
        assert (entry.members, entry.removed) == (tuple(map(unmanaged, OLD)), ())

    def test_a_listing_without_a_group_says_nothing_about_any_member(self) -> None:
        assert "discovery.tags" in text_of(Refusal, sharing().reading(fleet=Fleet((), ())).next(HAND_OVER))

    def test_a_member_that_returns_with_a_new_id_stays_unmanaged_while_it_is_silent(self) -> None:
        before, after = static(2, name="i-0old"), static(9, name="i-0old")
        scene = sharing(Phase.SHARED, OLD[0], before).but(members=(OLD[0], after, *OWN), silent=(after,))
        entry = scene.change(SHARE)
        assert ([each.id for each in entry.members], entry.removed) == ([OLD[0].id, after.id], (before.id,))

    def test_it_does_not_end_beside_a_voter_of_unknown_origin(self) -> None:
        scene = Scene((*OWN, static(4, name="")), handover(Phase.TAKING_OVER), OWN[0])
        assert "is not in the group" in text_of(Await, scene.next(TAKE_OVER))

    def test_there_is_no_way_back(self) -> None:
        for goal in (SHARE, HAND_OVER):
            assert "adopt --finish" in text_of(Refusal, sharing(Phase.TAKING_OVER).next(goal))
        over = Scene(OWN, handover(Phase.TAKEN_OVER), OWN[0])
        assert "release" in text_of(Refusal, over.next(HAND_OVER))
        assert "finished" in text_of(Done, over.next(SHARE))


class TestHandingOver:
    def test_the_others_need_a_quorum_of_their_own_at_every_step(self) -> None:
        assert sharing().but(silent=OLD[2:]).change(HAND_OVER).phase is Phase.HANDING_OVER
        assert "old2 (2) does not answer" in text_of(Refusal, sharing().but(silent=OLD[1:]).next(HAND_OVER))
        assert "no quorum of their own" in text_of(
            Await, sharing(Phase.HANDING_OVER).but(silent=OLD[1:]).next(HAND_OVER)
        )

    def test_it_is_not_finished_instead_once_it_has_begun(self) -> None:
        assert "go on with `adopt --back`" in text_of(Refusal, sharing(Phase.HANDING_OVER).next(TAKE_OVER))

    def test_the_last_voters_are_never_removed(self) -> None:
        scene = Scene(OWN, handover(Phase.SHARED, direction=RELEASE), OWN[0])
        assert "every voter has an agent" in text_of(Refusal, scene.next(HAND_OVER))

    def test_learners_go_first_then_silent_voters_and_the_leader_last(self) -> None:
        scene = sharing(Phase.HANDING_OVER, own=(*OWN, cluster.unstarted(D))).but(leader=OWN[0], silent=OWN[2:])
        order = []
        while isinstance(change := scene.change(HAND_OVER), RemoveMember):
            order.append(change.member)
            scene = scene.but(members=tuple(each for each in scene.members if each.id != change.member))
        assert (order, change) == ([cluster.unstarted(D).id, OWN[2].id, OWN[1].id], MoveLeader(OLD[0].id))

    def test_it_ends_without_a_member_of_the_fleet_and_can_begin_again(self) -> None:
        end = sharing(Phase.HANDING_OVER, own=()).change(HAND_OVER)
        assert end.phase is Phase.HANDED_OVER
        over = Scene(OLD, replace(end, direction=RELEASE))
        assert isinstance(over.next(SHARE), Done)
        assert isinstance(over.next(HAND_OVER), Done)
        assert "`adopt URL` takes it back" in text_of(Refusal, over.next(TAKE_OVER))
        again = over.change(SHARE, ADOPT)
        assert (again.direction, again.phase) == (ADOPT, Phase.SHARED)


class TestReleasing:
    new = static(4)
    added = replace(new, name="", client_urls=(), is_learner=True)
    running = replace(new, is_learner=True)
    asked = handover(Phase.SHARED, direction=RELEASE, members=(pending(new),))

    def scene(self, *members: Member, entry: Handover | None = None) -> Scene:
        return Scene((*OWN, *members), entry or self.asked, OWN[0]).reading(record=cluster.record(A, B, C))

    def test_the_member_is_recorded_before_it_is_added(self) -> None:
        first = self.scene().but(entry=None).change(SHARE, RELEASE, newcomers=(pending(self.new),))
        assert first == self.asked
        assert self.scene().change(SHARE, newcomers=(pending(self.new),)) == AddLearner(self.new.peer_urls[0])

    def test_it_is_not_added_while_a_member_differs(self) -> None:
        statuses = dict(self.scene().facts.statuses)
        statuses[OWN[0].id] = replace(statuses[OWN[0].id], revision=895)
        why = f"{OWN[0]} has other data than the majority, and a new member may copy it: see `status`"
        assert self.scene().reading(statuses=statuses).next(SHARE, newcomers=(pending(self.new),)) == Await(why)

    def test_it_is_promoted_once_it_runs_and_is_in_sync(self) -> None:
        entry = self.scene(self.added).change(SHARE, newcomers=(pending(self.new),))
        assert entry.members == (replace(pending(self.new), id=self.new.id),)
        assert self.scene(self.added, entry=entry).next(SHARE) == Await("old4 is not running", self.added)
        scene = self.scene(self.running, entry=self.scene(self.running, entry=entry).change(SHARE))
        assert scene.but(silent=(self.running,)).next(SHARE) == Await("old4 (4) does not answer")
        assert "catching up" in text_of(Await, scene.but(behind=(self.running,)).next(SHARE))
        assert scene.change(SHARE) == PromoteMember(self.new.id)
        assert "release --finish" in text_of(Done, scene.but(members=(*OWN, self.new)).next(SHARE))

    def test_other_arguments_correct_a_member_that_never_ran(self) -> None:
        other = (pending(static(5)),)
        assert self.scene().change(SHARE, newcomers=other).members == other
        entry = replace(self.asked, members=(replace(pending(self.new), id=self.new.id), *other))
        assert self.scene(self.added, entry=entry).change(SHARE, newcomers=other) == RemoveMember(self.new.id)

    def test_it_is_not_finished_while_a_new_member_does_not_vote(self) -> None:
        entry = replace(self.asked, members=(unmanaged(OLD[0]), pending(self.new)))
        assert "votes yet (old4)" in text_of(Refusal, self.scene(OLD[0], entry=entry).next(HAND_OVER))
        assert self.scene(OLD[0], self.new, entry=entry).change(HAND_OVER).phase is Phase.HANDING_OVER

    def test_without_members_it_only_opens_the_handover(self) -> None:
        assert "add yours" in text_of(Done, self.scene(entry=replace(self.asked, members=())).next(SHARE))

    def test_a_release_after_an_adoption_keeps_what_that_removed(self) -> None:
        entry = self.scene(entry=handover(Phase.TAKEN_OVER, removed=(OLD[0].id,))).change(SHARE, RELEASE)
        assert (entry.direction, entry.phase, entry.removed) == (RELEASE, Phase.SHARED, (OLD[0].id,))

    def test_a_standby_learner_makes_way_but_one_that_is_needed_does_not(self) -> None:
        four = cluster.fleet(*map(cluster.instance, (A, B, C, D)), desired=4)
        assert self.scene(cluster.learner(D)).reading(fleet=four).change(SHARE) == RemoveMember(cluster.learner(D).id)
        assert "joins first" in text_of(Await, self.scene(cluster.learner(D)).reading(fleet=FIVE).next(SHARE))

    def test_a_voter_of_the_fleet_leaves_before_an_eighth_is_promoted(self) -> None:
        others = (*map(static, (5, 6, 7, 8)), self.running)
        entry = handover(Phase.SHARED, *others, direction=RELEASE)
        assert self.scene(*others, entry=entry).change(SHARE) == RemoveMember(OWN[1].id)
        full = sharing(Phase.SHARED, *OLD, *others, own=(), direction=RELEASE)
        assert "stays a learner" in text_of(Await, full.next(SHARE))

    def test_it_can_go_back_after_a_voter_of_the_fleet_has_made_room(self) -> None:
        scene = sharing(own=(*OWN, cluster.voter(D)), direction=RELEASE).reading(fleet=FIVE)
        entry = scene.change(TAKE_OVER)
        assert entry.phase is Phase.TAKING_OVER
        assert "4 healthy voters" in text_of(Await, scene.but(entry=entry).next(TAKE_OVER))

    def test_the_only_leader_of_the_fleet_waits_for_a_fit_successor(self) -> None:
        others = tuple(map(static, (1, 2, 3, 5, 6, 7)))
        scene = sharing(Phase.SHARED, *others, self.running, own=OWN[:1], direction=RELEASE)
        assert "can take the leadership" in text_of(Await, scene.but(leader=OWN[0], behind=others).next(SHARE))

    def test_a_learner_that_never_starts_can_be_taken_back_while_the_fleet_lacks_a_voter(self) -> None:
        stuck = sharing(Phase.SHARED, self.added, own=OWN[:2], direction=RELEASE).but(leader=OWN[0])
        assert stuck.but(entry=stuck.change(TAKE_OVER)).change(TAKE_OVER) == RemoveMember(self.new.id)
        beside_a_voter = sharing(Phase.SHARED, OLD[0], self.added, own=OWN[:2], direction=RELEASE)
        assert beside_a_voter.change(TAKE_OVER).phase is Phase.TAKING_OVER
        assert "etcdctl member remove 4" in text_of(Refusal, beside_a_voter.but(silent=OWN[:1]).next(TAKE_OVER))

    def test_an_unstarted_learner_may_be_another_tools(self) -> None:
        assert "joins first" in text_of(Await, self.scene(replace(self.added, peer_urls=())).next(SHARE))

    def test_members_are_shown_as_unmanaged_before_an_entry_names_them(self) -> None:
        scene = self.scene(static(5, name="i-0other"))
        assert [each.is_unmanaged for each in scene.facts.members] == [False, False, False, True]
        assert not scene.reading(membership=SILENT).facts.members
        assert not scene.reading(fleet=cluster.THROTTLED).facts.members[-1].is_unmanaged

    def test_going_back_forgets_members_that_were_never_added(self) -> None:
        entry = self.scene().change(TAKE_OVER)
        assert (entry.phase, entry.members) == (Phase.TAKING_OVER, ())

    @pytest.mark.parametrize(
        ("newcomer", "why"),
        [
            (static(4, peer_urls=OWN[0].peer_urls), "of the group"),
            (static(4, name=B), "of the group"),
            (static(4, name="old1"), "has the name"),
            (static(1, name="other"), "has the URL"),
        ],
    )
    def test_a_name_or_url_in_use_is_refused(self, newcomer: Member, why: str) -> None:
        scene = sharing(direction=RELEASE)
        assert why in text_of(Refusal, scene.next(SHARE, newcomers=(pending(newcomer),)))

    def test_it_goes_back_after_it_removed_a_voter_to_make_room_for_a_learner(self) -> None:
        new = (*OLD[:2], static(3, is_learner=True))
        scene = sharing(Phase.SHARED, *new, own=OWN[:2], direction=RELEASE)
        assert scene.change(TAKE_OVER).phase is Phase.TAKING_OVER
        assert sharing(Phase.TAKING_OVER, *new, own=OWN[:2], direction=RELEASE).change(TAKE_OVER) == RemoveMember(
            new[2].id
        )
        assert "healthy voter" in text_of(Refusal, scene.but(silent=OWN[:1]).next(TAKE_OVER))
        assert "healthy voter" in text_of(Refusal, sharing(Phase.SHARED, *new, own=OWN[:2]).next(TAKE_OVER))


@pytest.mark.parametrize(
    ("phase", "has_begun"),
    [(None, False), (Phase.SHARED, False), (Phase.TAKING_OVER, True), (Phase.TAKEN_OVER, True)],
)
def test_a_goal_has_begun_only_in_its_own_phases(phase: Phase | None, has_begun: bool) -> None:
    assert Goal.TAKE_OVER.has_begun(phase) is has_begun
