"""The proof that a generation is lost. Each test breaks one condition, and checks what the proof waits for.

tests/properties/test_proof_of_loss.py shows that the conditions together are sound.
"""

from dataclasses import replace
from datetime import datetime, timedelta
from typing import Any

import pytest

from agent.decide.recovery.loss import Lost, NotProven, judge_loss
from agent.model.aws.fleet import Fleet, Group, InstanceState
from agent.model.bucket.generation import Exclusion, InitialSlot, LeaderView, Report, ReportedData
from agent.model.bucket.snapshot import Origin
from agent.model.etcd.members import LogPosition, MemberEntry
from agent.model.ids import InstanceId, PeerUrl
from agent.model.known import NOT_ASKED
from tests.kit.examples.cluster import (
    A_MINUTE_AGO,
    LONG_AGO,
    MEMBERS,
    NOW,
    POSITION,
    THROTTLED,
    A,
    B,
    C,
    D,
    E,
    Example,
    a_lost_three,
    all_terminated,
    before_the_first_generation,
    data_report,
    empty_report,
    entry,
    fleet,
    for_each,
    formed,
    fresh,
    instance,
    manifest,
    never_formed,
    peer,
    record,
    snapshot_name,
)

TERMINATED = InstanceState.TERMINATED
FIVE_MINUTES_AGO = NOW - timedelta(minutes=5)
LOST = a_lost_three()
OLD_THREE = (instance(A), instance(B, TERMINATED), instance(C, TERMINATED))


def judged(example: Example) -> Lost | NotProven:
    return judge_loss(*example.values)


def proven(example: Example) -> bool:
    return isinstance(judged(example), Lost)


def blockers(example: Example) -> dict[str, str]:
    verdict = judged(example)
    assert isinstance(verdict, NotProven), verdict
    assert verdict.blockers
    return {each.who: each.why for each in verdict.blockers}


def reporting(*reports: Report, age_seconds: float = 1.0) -> Example:
    """Return the lost cluster with these reports."""
    return LOST.seeing(reports=fresh(*reports, age_seconds=age_seconds))


def with_c(state: InstanceState, lifecycle: str = "InService") -> Example:
    return LOST.seeing(
        fleet=fleet(instance(A), instance(B, TERMINATED), instance(C, state, lifecycle), instance(D), instance(E))
    )


def forgotten_c(ended_since: datetime, named_since: datetime, *, young_record: bool = False) -> Example:
    """EC2 has not known C since `ended_since`. The record is 3 hours old, or 90 minutes if it is young."""
    head = replace(record(A, B, C), created_at=NOW - timedelta(minutes=90 if young_record else 180))
    example = LOST.seeing(fleet=without_c(unheard_of=frozenset({C})), head=head)
    return example.remembering(ended_since={C: ended_since}, named_since={C: named_since})


def without_c(**more: Any) -> Fleet:
    """Return a listing that lacks C."""
    return fleet(instance(A), instance(B, TERMINATED), instance(D), instance(E), **more)


# ---- proven


@pytest.mark.parametrize("seen_by", [A, D, E])
def test_two_of_three_are_terminated_and_all_others_have_reported(seen_by: InstanceId) -> None:
    verdict = judged(a_lost_three(seen_by))
    assert isinstance(verdict, Lost)
    assert [each.instance for each in verdict.with_data] == [A]


def test_the_evidence_names_a_terminated_instance_that_no_member_list_has() -> None:
    successor = replace(instance(B), id=InstanceId("i-z"), state=InstanceState.TERMINATED)
    listing = replace(LOST.observed.fleet, instances=(*LOST.observed.fleet.instances, successor))
    verdict = judged(LOST.seeing(fleet=listing))
    assert isinstance(verdict, Lost)
    assert verdict.evidence["ended"].keys() == {B, C, "i-z"}


def test_the_evidence_for_the_record() -> None:
    verdict = judged(LOST)
    assert isinstance(verdict, Lost)
    assert verdict.evidence["judged_by"] == A
    assert verdict.evidence["ended"] == {B: "EC2 says terminated", C: "EC2 says terminated"}
    assert verdict.evidence["reports"][A]["voters"] == ["a", "b", "c"]
    assert verdict.evidence["reports"][A]["position"] == POSITION.to_document()
    assert verdict.evidence["reports"][D]["data"] == "none"
    assert len(verdict.evidence["members"]) == 3


@for_each(
    all_members_terminated=all_terminated(),
    initial_member_lost_its_disk=never_formed(),
    snapshots_unreadable=LOST.seeing(snapshots=THROTTLED, manifest=THROTTLED),
    terminated_according_to_its_group=LOST.seeing(fleet=without_c(ended_by_group=frozenset({C}))),
    unknown_to_ec2_and_named_an_hour_ago=forgotten_c(FIVE_MINUTES_AGO, NOW - timedelta(hours=1), young_record=True),
    unknown_to_ec2_and_in_an_old_record=forgotten_c(FIVE_MINUTES_AGO, A_MINUTE_AGO),
)
def test_proven(example: Example) -> None:
    assert proven(example)


# ---- what must be known


@pytest.mark.parametrize(
    ("field", "who"),
    [
        ("head", "the newest generation"),
        ("fleet", "EC2's instance listing"),
        ("reports", "the reports"),
        ("exclusions", "the operator's exclusions"),
        ("formed", "formed.json"),
    ],
)
@pytest.mark.parametrize("why", [THROTTLED, NOT_ASKED])
def test_a_fact_that_was_not_read_in_this_round_is_the_only_blocker(field: str, who: str, why: Any) -> None:
    assert blockers(LOST.seeing(**{field: why})) == {who: str(why)}


def test_without_a_generation_none_is_lost() -> None:
    assert blockers(before_the_first_generation().seeing(exclusions=(), formed=None)) == {
        "the newest generation": "there is none"
    }


# ---- (1) no agent has seen a leader for the whole grace


@pytest.mark.parametrize(
    ("sight", "why"),
    [
        (LeaderView.LEADER, "sees a leader"),
        (LeaderView.LEADERLESS, "less than the grace"),
        (LeaderView.UNKNOWN, "cannot tell"),
    ],
)
@pytest.mark.parametrize("who", [A, D])
def test_an_agent_that_sees_a_leader_or_cannot_tell_blocks(who: InstanceId, sight: LeaderView, why: str) -> None:
    """With an expired certificate an agent cannot ask its etcd, which may have a leader."""
    a, d = data_report(A, B, C), empty_report(D)
    example = reporting(
        *(replace(each, sight=sight) if each.instance == who else each for each in (a, d)), empty_report(E)
    )
    found = blockers(example)
    assert list(found) == [who]
    assert why in found[who]


# ---- (2) every live instance has reported


@pytest.mark.parametrize("state", [InstanceState.STOPPED, InstanceState.STOPPING, InstanceState.PENDING])
def test_a_stopped_member_can_come_back_with_its_disk(state: InstanceState) -> None:
    found = blockers(with_c(state))
    assert set(found) == {C, str(entry(C))}, "absent, and its data unaccounted for"
    assert f"EC2 says {state}" in found[C]


def test_a_running_instance_without_a_report_blocks() -> None:
    found = blockers(reporting(data_report(A, B, C), empty_report(D)))
    assert found == {E: "EC2 says running, and it has not reported"}
    verdict = judged(reporting(data_report(A, B, C), empty_report(D)))
    assert str(verdict) == "i-e: EC2 says running, and it has not reported"


def test_a_stale_report_blocks() -> None:
    stale = fresh(data_report(A, B, C), empty_report(D)) + fresh(empty_report(E), age_seconds=21)
    assert blockers(LOST.seeing(reports=stale)) == {E: "EC2 says running, and its last report is 21 s old"}


def test_a_member_that_is_shutting_down_may_still_serve() -> None:
    found = blockers(with_c(InstanceState.SHUTTING_DOWN))
    assert set(found) == {C, str(entry(C))}


def test_an_instance_that_is_shutting_down_blocks_even_if_no_list_names_it() -> None:
    """A's list may be outdated: D and E may be members that have acknowledged writes."""
    dying = (instance(each, InstanceState.SHUTTING_DOWN) for each in (D, E))
    example = reporting(data_report(A, B, C)).seeing(fleet=fleet(*OLD_THREE, *dying))
    assert set(blockers(example)) == {D, E}


@pytest.mark.parametrize("report", [empty_report(D), data_report(D, E, B)])
def test_the_report_of_an_instance_that_is_shutting_down_counts(report: Report) -> None:
    example = LOST.seeing(fleet=fleet(*OLD_THREE, instance(D, InstanceState.SHUTTING_DOWN)))
    found = judged(example.seeing(reports=fresh(data_report(A, B, C), report)))
    assert isinstance(found, Lost) is (report.data is ReportedData.NONE)


def test_an_unlisted_instance_that_once_reported_data_blocks() -> None:
    silent = fresh(data_report(D, E), age_seconds=300)
    example = LOST.seeing(fleet=fleet(*OLD_THREE), reports=fresh(data_report(A, B, C)) + silent)
    found = blockers(example)
    assert "has data, is not listed as live, and last reported 5 min ago" in found[D]
    assert set(found) == {D, str(entry(D)), str(entry(E))}


def test_the_warm_pool_is_awaited_only_if_instances_return_to_it() -> None:
    warm = fleet(*OLD_THREE, instance(D, InstanceState.STOPPED, "Warmed:Stopped"), instance(E))
    assert proven(LOST.seeing(fleet=warm, reports=fresh(data_report(A, B, C), empty_report(E))))
    returned = replace(warm, groups=(Group("group", 3, takes_back=True),))
    found = blockers(LOST.seeing(fleet=returned, reports=fresh(data_report(A, B, C), empty_report(E))))
    assert found == {D: "EC2 says stopped, and it has not reported"}, "it may have been a member, and gone back"


def test_a_member_in_the_warm_pool_is_awaited() -> None:
    found = blockers(with_c(InstanceState.STOPPED, "Warmed:Stopped"))
    assert found == {str(entry(C)): "has no fresh report, and EC2 says stopped"}


def test_an_instance_in_the_warm_pool_that_once_reported_data_is_awaited() -> None:
    asleep = instance(D, InstanceState.STOPPED, "Warmed:Stopped")
    report = data_report(D, members=(entry(D, is_learner=True),))
    example = LOST.seeing(
        fleet=fleet(*OLD_THREE, asleep), reports=fresh(data_report(A, B, C)) + fresh(report, age_seconds=300)
    )
    assert D in blockers(example)


# ---- a report must be newer than the terminations


def test_a_report_from_before_a_termination_blocks() -> None:
    """B may have replicated data to D between D's report and B's termination."""
    just_now = LOST.remembering(ended_since={B: NOW - timedelta(seconds=3), C: A_MINUTE_AGO})
    old = fresh(data_report(A, B, C), empty_report(E)) + fresh(empty_report(D), age_seconds=5)
    assert blockers(just_now.seeing(reports=old)) == {D: "last reported 5 s ago, before i-b was known to be terminated"}
    assert proven(just_now.seeing(reports=fresh(data_report(A, B, C), empty_report(D), empty_report(E), age_seconds=2)))
    assert proven(just_now.seeing(reports=old).remembering(ended_since={})), "no termination is known"


# ---- (3) every member is accounted for


class TestAccountedFor:
    def test_unknown_to_ec2_for_a_minute_is_no_proof(self) -> None:
        example = forgotten_c(A_MINUTE_AGO, LONG_AGO)
        assert blockers(example) == {str(entry(C)): "has no fresh report, and EC2 does not prove termination"}

    @for_each(
        named_59_minutes_ago=forgotten_c(FIVE_MINUTES_AGO, NOW - timedelta(minutes=59), young_record=True),
        in_a_young_record=forgotten_c(FIVE_MINUTES_AGO, A_MINUTE_AGO, young_record=True),
        only_missing_from_the_listing=LOST.seeing(fleet=without_c()),
    )
    def test_a_member_without_proof_of_termination_is_awaited(self, example: Example) -> None:
        """The record's age comes from another clock, so it counts only from two hours on."""
        assert set(blockers(example)) == {str(entry(C))}

    def test_a_listing_without_this_instance_proves_nothing(self) -> None:
        """It may be from another account or region."""
        elsewhere = fleet(unheard_of=frozenset({A, B, C}), ended_by_group=frozenset({B, C}))
        example = LOST.seeing(fleet=elsewhere, reports=fresh(data_report(A, B, C))).remembering(
            ended_since=dict.fromkeys((A, B, C), LONG_AGO), named_since=dict.fromkeys((A, B, C), LONG_AGO)
        )
        assert set(blockers(example)) == {str(entry(B)), str(entry(C))}

    def test_an_initial_member_that_may_still_start_blocks(self) -> None:
        c = empty_report(C, seat=InitialSlot.OPEN)
        example = with_c(InstanceState.RUNNING).seeing(
            reports=fresh(data_report(A, B, C), c, empty_report(D), empty_report(E))
        )
        assert blockers(example) == {str(entry(C)): "has no data, and may still start as an initial member"}
        spent = fresh(data_report(A, B, C), replace(c, seat=InitialSlot.SPENT), empty_report(D), empty_report(E))
        assert proven(example.seeing(reports=spent))

    def test_a_report_of_an_empty_disk_accounts_for_a_member(self) -> None:
        example = with_c(InstanceState.RUNNING)
        assert proven(
            example.seeing(reports=fresh(data_report(A, B, C), empty_report(C), empty_report(D), empty_report(E)))
        )

    def test_a_report_with_another_member_id_accounts_for_the_old_member(self) -> None:
        again = data_report(C, A, B, member_id=MEMBERS[D], members=(entry(A), entry(B), replace(entry(D), name=C)))
        example = with_c(InstanceState.RUNNING).seeing(
            reports=fresh(data_report(A, B, C), again, empty_report(D), empty_report(E))
        )
        assert str(entry(C)) not in blockers(example), "it is accounted for"
        assert blockers(example) == {C: "may still be elected: 2 of its 3 voters still have their data (i-a, i-c)"}

    @pytest.mark.parametrize("is_learner", [False, True])
    def test_a_missing_learner_blocks_because_it_may_have_been_promoted(self, is_learner: bool) -> None:
        missing = MemberEntry(MEMBERS[D], "i-missing", (peer(D),), is_learner)
        a = data_report(A, members=(entry(A), entry(B), entry(C), missing))
        assert set(blockers(reporting(a, empty_report(D), empty_report(E)))) == {str(missing)}

    def test_an_unstarted_member_blocks(self) -> None:
        nowhere = MemberEntry(MEMBERS[D], "", (peer(B),), is_learner=True)
        a = data_report(A, members=(entry(A), entry(B), entry(C), nowhere))
        found = blockers(reporting(a, empty_report(D), empty_report(E)))
        assert list(found) == [f"{peer(B)} (d)"]
        assert "is not known to have started, and its instance is unknown" in found[f"{peer(B)} (d)"]

    def test_an_empty_disk_at_its_address_accounts_for_an_unstarted_member(self) -> None:
        here = MemberEntry(MEMBERS[D], "", (peer(D),), is_learner=True)
        a = data_report(A, members=(entry(A), entry(B), entry(C), here))
        assert proven(reporting(a, empty_report(D, member_id=MEMBERS[D]), empty_report(E)))

    def test_a_members_name_counts_if_any_list_has_it(self) -> None:
        unnamed = MemberEntry(MEMBERS[E], "", (peer(E),), is_learner=True)
        named = replace(unnamed, name="i-missing")
        a = data_report(A, members=(entry(A), entry(B), entry(C), unnamed))
        for one, other in ((named, unnamed), (unnamed, named)):
            d = data_report(D, members=(entry(D, is_learner=True), entry(B), entry(C), one))
            a = data_report(A, members=(entry(A), entry(B), entry(C), other))
            assert str(named) in blockers(reporting(a, d, empty_report(E)))

    def test_a_member_named_only_by_a_stale_report_is_awaited(self) -> None:
        report_of_b = data_report(B, C, members=(entry(B), entry(C), MemberEntry(MEMBERS[E], "i-missing", ())))
        example = LOST.seeing(
            reports=fresh(data_report(A, B, C), empty_report(D), empty_report(E)) + fresh(report_of_b, age_seconds=999)
        )
        assert set(blockers(example)) == {"i-missing (e)"}


class TestWithoutData:
    """No reporting instance has data, so the documents in the bucket name the members."""

    @pytest.mark.parametrize("by", ["founders", "formed", "manifest"])
    def test_every_member_that_a_document_names_is_awaited(self, by: str) -> None:
        example, missing = all_terminated(), InstanceId("i-missing")
        initial_urls = {each: peer(each) for each in (A, B, C)}
        changed = {
            "founders": example.seeing(head=replace(record(A), founders={**initial_urls, missing: peer(E)})),
            "formed": example.seeing(
                formed=replace(formed(A, B, C), voters={**formed(A, B, C).voters, MEMBERS[E]: missing})
            ),
            "manifest": example.seeing(
                manifest=manifest(members=(entry(A), MemberEntry(MEMBERS[E], missing, (peer(E),)))),
            ),
        }[by]
        found = blockers(changed)
        assert [who for who in found if missing not in who] == []
        assert proven(example)

    def test_a_generation_that_never_formed_awaits_its_initial_members(self) -> None:
        running = fleet(instance(A), instance(B, TERMINATED), instance(C))
        assert set(blockers(never_formed().seeing(fleet=running))) == {C}

    def test_initial_members_with_empty_logs_may_still_be_starting(self) -> None:
        begun = [data_report(name, members=(), position=LogPosition(0, 0, 0)) for name in (A, B, C)]
        starting = never_formed().seeing(
            fleet=fleet(*(instance(name) for name in (A, B, C))), reports=fresh(*begun, age_seconds=1)
        )
        why = "is an initial member with an empty raft log, so it may still be starting"
        assert blockers(starting) == dict.fromkeys((A, B, C), why)

    @pytest.mark.parametrize(("member", "blocks"), [(MEMBERS[A], True), (None, True), (MEMBERS[E], False)])
    def test_an_initial_members_instance_may_have_joined_again(self, member: Any, blocks: bool) -> None:
        begun = replace(data_report(A, members=(), position=LogPosition(0, 0, 0)), member_id=member)
        alone = never_formed().seeing(
            fleet=fleet(instance(A), instance(B, TERMINATED), instance(C, TERMINATED)),
            reports=fresh(begun, age_seconds=1),
            formed=formed(A, B, C),
        )
        assert list(blockers(alone)) == [A] if blocks else proven(alone)

    def test_a_manifest_of_an_older_generation_is_ignored(self) -> None:
        old = manifest(snapshot_name(generation=0), members=(MemberEntry(MEMBERS[E], "i-missing", ()),))
        assert proven(all_terminated().seeing(manifest=old))

    def test_a_reported_member_list_overrides_the_documents(self) -> None:
        """An initial member that was removed long ago is not awaited."""
        head = replace(record(A), founders={A: peer(A), InstanceId("i-missing"): peer(E)})
        assert proven(LOST.seeing(head=head))


# ---- (4) no instance with data can find a quorum


class TestQuorums:
    def test_two_of_three_voters_with_data_may_still_elect_a_leader(self) -> None:
        c = data_report(C, A, B)
        example = with_c(InstanceState.RUNNING).seeing(
            reports=fresh(data_report(A, B, C), c, empty_report(D), empty_report(E))
        )
        assert set(blockers(example)) == {A, C}

    def test_damaged_data_counts_as_data(self) -> None:
        """An operator may still repair it."""
        c = data_report(
            C, A, B, data=ReportedData.DAMAGED, position=None, running=False, members=(), trouble="a checksum"
        )
        example = with_c(InstanceState.RUNNING).seeing(
            reports=fresh(data_report(A, B, C), c, empty_report(D), empty_report(E))
        )
        assert blockers(example) == {A: "may still be elected: 2 of its 3 voters still have their data (i-a, i-c)"}

    def test_a_member_with_damaged_data_cannot_be_elected(self) -> None:
        damaged = data_report(A, data=ReportedData.DAMAGED, position=None, running=False, members=())
        example = with_c(TERMINATED).seeing(reports=fresh(damaged, empty_report(D), empty_report(E)))
        assert proven(example)

    def test_data_with_an_unknown_log_end_or_member_list_blocks(self) -> None:
        for a in (data_report(A, B, C, position=None), data_report(A, members=())):
            assert "log end or members are unknown" in blockers(reporting(a, empty_report(D), empty_report(E)))[A]
        why = blockers(
            reporting(data_report(A, B, C, position=None, trouble="unreadable"), empty_report(D), empty_report(E))
        )[A]
        assert why.endswith("(unreadable)")

    def test_a_pending_membership_change_blocks(self) -> None:
        a = data_report(A, B, C, position=LogPosition(7, 1000, 1000, pending_changes=True))
        assert blockers(reporting(a, empty_report(D), empty_report(E))) == {
            A: "has membership changes that are committed and not applied yet"
        }

    def test_the_member_list_after_a_restart_is_judged_too(self) -> None:
        """Raft writes the commit index to disk late, so a restart may use an older list."""
        older = (entry(A),)
        found = blockers(reporting(data_report(A, B, C, restart_members=older), empty_report(D), empty_report(E)))
        assert found == {A: "may still be elected: 1 of its 1 voter still has its data (i-a)"}
        missing = MemberEntry(MEMBERS[E], "i-missing", (peer(E),))
        named = (entry(A), entry(B), missing)
        assert set(
            blockers(reporting(data_report(A, B, C, restart_members=named), empty_report(D), empty_report(E)))
        ) == {str(missing)}

    def test_a_learner_with_an_empty_log_cannot_be_elected(self) -> None:
        d = data_report(D, members=(), position=LogPosition(0, 0, 0))
        assert proven(reporting(data_report(A, B, C), d, empty_report(E)))

    def test_each_member_is_judged_by_its_own_list(self) -> None:
        """A was cut off before D joined. By A's list one voter of three is left, by D's list two."""
        d = data_report(D, A, B, members=(entry(A), entry(B), entry(D)))
        found = blockers(reporting(data_report(A, B, C), d, empty_report(E)))
        assert set(found) == {D}
        assert "2 of its 3 voters" in found[D]

    def test_a_learner_has_no_vote(self) -> None:
        d = data_report(D, members=(entry(A), entry(B), entry(C), entry(D, is_learner=True)))
        a = data_report(A, members=(entry(A), entry(B), entry(C), entry(D, is_learner=True)))
        assert proven(reporting(a, d, empty_report(E)))

    def test_a_voter_without_a_name_is_shown_by_its_id(self) -> None:
        d = replace(entry(D), name="")
        a, other = data_report(A, members=(entry(A), entry(B), d)), data_report(D, members=(entry(A), entry(B), d))
        assert "(d, i-a)" in blockers(reporting(a, other, empty_report(E)))[A]


# ---- exclusions


class TestExcluded:
    @staticmethod
    def but_for(*names: InstanceId) -> Example:
        return LOST.seeing(
            exclusions=tuple(Exclusion(each, "its volume burned", "admin", NOW, POSITION.end) for each in names)
        )

    def test_an_excluded_instance_is_not_awaited(self) -> None:
        running = with_c(InstanceState.STOPPED).observed.fleet
        verdict = judged(self.but_for(C).seeing(fleet=running))
        assert isinstance(verdict, Lost)
        assert verdict.evidence["excluded"] == [C]

    def test_an_unstarted_member_is_excluded_by_its_id(self) -> None:
        missing = MemberEntry(MEMBERS[E], "", (PeerUrl("https://10.0.9.9:2380"),), is_learner=True)
        a = data_report(A, members=(entry(A), entry(B), entry(C), missing))
        example = reporting(a, empty_report(D), empty_report(E))
        assert f"`--exclude {missing.id}`" in blockers(example)[str(missing)]
        exclusion = Exclusion(InstanceId(str(missing.id)), "never started", "admin", NOW, POSITION.end)
        assert proven(example.seeing(exclusions=(exclusion,)))

    def test_its_data_does_not_count_even_while_it_reports(self) -> None:
        running = with_c(InstanceState.RUNNING).observed.fleet
        both = fresh(data_report(A, B, C), data_report(C, A, B), empty_report(D), empty_report(E))
        example = self.but_for(C).seeing(fleet=running, reports=both)
        assert proven(example)
        assert not proven(example.seeing(exclusions=()))

    def test_its_stale_report_does_not_block(self) -> None:
        old = fresh(data_report(A, B, C), empty_report(D), empty_report(E)) + fresh(
            data_report(C, A, B), age_seconds=300
        )
        assert proven(self.but_for(C).seeing(fleet=without_c(), reports=old))

    def test_an_exclusion_ends_when_the_cluster_serves_again(self) -> None:
        """C returned and the generation continued. Then B was terminated, and A and C see no leader."""
        running = with_c(InstanceState.RUNNING).observed.fleet
        led_on = replace(POSITION, last_term=8, last_index=1001)
        a, c = data_report(A, B, C, position=led_on), data_report(C, A, B, position=led_on)
        example = self.but_for(C).seeing(fleet=running, reports=fresh(a, c, empty_report(D), empty_report(E)))
        assert set(blockers(example)) == {A, C}, "two of three disks are there"
        silent = example.seeing(reports=fresh(a, empty_report(D), empty_report(E)))
        assert set(blockers(silent)) == {C, str(entry(C))}, "and it is waited for"
        again = tuple(Exclusion(C, "burned", "admin", NOW, each) for each in (POSITION.end, led_on.end))
        assert proven(silent.seeing(exclusions=again))

    def test_an_exclusion_ends_if_the_instance_returns_with_the_longest_log(self) -> None:
        a, c = (
            data_report(A, B, C),
            data_report(C, A, B, position=replace(POSITION, last_index=POSITION.last_index + 3)),
        )
        running = with_c(InstanceState.RUNNING).observed.fleet
        example = self.but_for(C).seeing(fleet=running)
        assert not proven(example.seeing(reports=fresh(a, c, empty_report(D), empty_report(E)))), (
            "two of three disks are there"
        )

    def test_a_later_snapshot_ends_an_exclusion(self) -> None:
        asleep = fleet(
            *(instance(each, TERMINATED) for each in (A, B)), instance(C, InstanceState.STOPPED), instance(D)
        )
        example = self.but_for(C).seeing(fleet=asleep, reports=fresh(empty_report(D)))
        served = manifest(raft_term=8, raft_index=2000)
        assert proven(example)
        assert C in blockers(example.seeing(manifest=served))
        assert proven(example.seeing(manifest=replace(served, origin=Origin.RESCUE))), "a rescue's term proves nothing"

    def test_an_excluded_instance_that_sees_a_leader_blocks(self) -> None:
        running = with_c(InstanceState.RUNNING).observed.fleet
        both = fresh(
            data_report(A, B, C), data_report(C, A, B, sight=LeaderView.LEADER), empty_report(D), empty_report(E)
        )
        assert "sees a leader" in str(judged(self.but_for(C).seeing(fleet=running, reports=both)))

    def test_a_surviving_member_can_be_excluded(self) -> None:
        verdict = judged(self.but_for(A))
        assert isinstance(verdict, Lost)
        assert verdict.with_data == ()
