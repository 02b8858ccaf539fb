"""The safety checks reject these actions, whatever rule chooses them."""

from __future__ import annotations

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from agent.model.aws.fleet import InstanceState
from agent.model.bucket.generation import (
    FIRST_GENERATION,
    PASSED_OVER,
    Cause,
    Exclusion,
    InitialSlot,
    LeaderView,
    Report,
    ReportedData,
)
from agent.model.bucket.snapshot import Manifest, Rescued
from agent.model.decision.actions import (
    Action,
    AddLearner,
    BeginTask,
    CreateGeneration,
    Decision,
    Disarm,
    ExpireSnapshots,
    FileReport,
    Launch,
    NoAction,
    PromoteMember,
    PutInPlace,
    Quarantine,
    RemoveMember,
    StampIdentity,
    StartEtcd,
    StopEtcd,
    StopReason,
    UpdatePeerUrl,
    Wait,
    WriteClaim,
)
from agent.model.decision.reasons import Blocker
from agent.model.decision.tasks import FetchSource, RescueLog, RestoreTest, TakeSnapshot, TaskEnded
from agent.model.etcd.cluster import Alarm, AlarmKind, Member
from agent.model.etcd.members import MemberEntry
from agent.model.host.disk import Data, Disk, EtcdRunning, Stage
from agent.model.ids import InstanceId, MemberId
from agent.model.known import NOT_ASKED
from agent.model.observation import BucketUnsound
from agent.safety.checks import failed_checks, rejected
from tests.kit.examples.cluster import (
    A_MINUTE_AGO,
    EVERY_MINUTE,
    LONG_AGO,
    MEMBERS,
    NONCE,
    NOW,
    OLD_NONCE,
    OTHER_CLUSTER,
    POSITION,
    TIMEOUT,
    A,
    B,
    C,
    D,
    E,
    Example,
    a_healthy_three,
    a_learner,
    a_lost_three,
    a_new_instance,
    a_snapshot,
    a_stopped_member,
    all_terminated,
    answers,
    before_the_first_generation,
    claim,
    claims_of,
    data_report,
    empty_report,
    entry,
    filed,
    fleet,
    for_each,
    fresh,
    identity,
    instance,
    learner,
    manifest,
    membership,
    next_record,
    peer,
    ready_to_claim,
    ready_to_restore,
    record,
    rescue_of,
    seed,
    snapshot_name,
    unstarted,
    voter,
    with_its_claim,
    with_member_down,
)

NEW = Launch(A, peer(A), "new", "token", ((A, peer(A)),))
EXISTING = replace(NEW, state="existing")
missing = MemberEntry(MEMBERS[C], "i-missing", (peer(C),))


def is_rejected(action: Action, example: Example) -> bool:
    return bool(example.checks_against(action))


def test_a_rejection_is_a_wait_that_names_the_rule_and_the_check() -> None:
    example = a_healthy_three()
    decision = Decision(RemoveMember(MEMBERS[C]), "it looked odd", "remove-departed")
    checked = rejected(decision, failed_checks(decision, example.o, example.memory))
    assert checked.action == Wait(Blocker.SAFETY_CHECK)
    assert checked.rule == "remove-departed"
    assert "it looked odd" in checked.because
    assert "dead" in checked.because


def test_waiting_and_reporting_are_never_rejected() -> None:
    report = FileReport(FIRST_GENERATION, Report(A, peer(A), "boot-1", ReportedData.NONE))
    assert not any(is_rejected(action, a_healthy_three()) for action in (NoAction(), Wait(Blocker.SYNC), report))


class TestRemoving:
    gone = with_member_down(a_healthy_three(), C, InstanceState.TERMINATED)

    def test_a_terminated_member_is_allowed(self) -> None:
        assert not is_rejected(RemoveMember(MEMBERS[C]), self.gone)
        assert is_rejected(RemoveMember(MEMBERS[E]), self.gone), "not a member"

    @pytest.mark.parametrize("state", [None, InstanceState.STOPPED, InstanceState.STOPPING, InstanceState.PENDING])
    def test_a_silent_member_is_rejected(self, state: InstanceState | None) -> None:
        assert is_rejected(RemoveMember(MEMBERS[C]), with_member_down(a_healthy_three(), C, state))

    @for_each(
        fleet_unknown=gone.seeing(fleet=TIMEOUT),
        no_member_list=gone.seeing(membership=TIMEOUT),
        quorum_at_risk=gone.seeing(answers=answers(A, silent=(B, C))),
        it_answers=gone.seeing(answers=answers(A, B, C)),
    )
    def test_rejected_despite_termination(self, example: Example) -> None:
        assert is_rejected(RemoveMember(MEMBERS[C]), example)

    def test_a_member_that_is_shutting_down_is_allowed_while_it_answers(self) -> None:
        dying = with_member_down(a_healthy_three(), C, InstanceState.SHUTTING_DOWN).seeing(answers=answers(A, B, C))
        assert not is_rejected(RemoveMember(MEMBERS[C]), dying)

    def test_a_running_member_does_not_remove_itself(self) -> None:
        listed = fleet(instance(A, InstanceState.SHUTTING_DOWN), instance(B), instance(C))
        assert is_rejected(RemoveMember(MEMBERS[A]), a_healthy_three().seeing(fleet=listed))

    def test_an_instance_unknown_to_ec2_needs_five_minutes_of_listings_and_an_hour_of_age(self) -> None:
        listed = fleet(instance(A), instance(B), unheard_of=frozenset({C}))
        example = self.gone.seeing(fleet=listed).remembering(listed_at=EVERY_MINUTE)
        assert not is_rejected(RemoveMember(MEMBERS[C]), example.remembering(ended_since={C: LONG_AGO}))
        assert is_rejected(RemoveMember(MEMBERS[C]), example.remembering(ended_since={C: A_MINUTE_AGO}))
        assert is_rejected(RemoveMember(MEMBERS[C]), example.remembering(ended_since={C: LONG_AGO}, seen_since={}))
        elsewhere = example.seeing(fleet=fleet(unheard_of=frozenset({A, C})))
        assert is_rejected(RemoveMember(MEMBERS[C]), elsewhere.remembering(ended_since={C: LONG_AGO}))

    def test_the_local_member_is_allowed_only_with_an_empty_disk(self) -> None:
        wiped = a_new_instance(C).seeing(membership=membership(voter(A), voter(B), voter(C)))
        assert not is_rejected(RemoveMember(MEMBERS[C]), wiped)
        assert is_rejected(RemoveMember(MEMBERS[C]), wiped.seeing(disk=Disk(identity(C), Data.PRESENT)))

    def test_an_unstarted_voter_is_allowed_only_at_the_local_address(self) -> None:
        def pending(name: InstanceId) -> Member:
            return replace(unstarted(name), is_learner=False)

        ours = a_new_instance().seeing(membership=membership(voter(A), voter(B), pending(D)))
        others = a_new_instance().seeing(membership=membership(voter(A), voter(B), pending(E)))
        assert not is_rejected(RemoveMember(MEMBERS[D]), ours)
        assert is_rejected(RemoveMember(MEMBERS[E]), others)


class TestAdding:
    ready = a_new_instance().seeing(disk=Disk(identity(D, Stage.ADDING), Data.EMPTY))

    def test_allowed_with_a_prepared_disk(self) -> None:
        assert not is_rejected(AddLearner(peer(D)), self.ready)

    @for_each(
        no_member_list=ready.seeing(membership=TIMEOUT),
        disk_unknown=ready.seeing(disk=TIMEOUT),
        no_identity_file=ready.seeing(disk=Disk(None, Data.EMPTY)),
        data_present=ready.seeing(disk=Disk(identity(D, Stage.ADDING), Data.PRESENT)),
        already_added=ready.seeing(membership=membership(voter(A), voter(B), unstarted(D))),
        another_learner=ready.seeing(membership=membership(voter(A), learner(E))),
    )
    def test_rejected(self, example: Example) -> None:
        assert is_rejected(AddLearner(peer(D)), example)


def test_only_a_listed_learner_is_promoted() -> None:
    assert not is_rejected(PromoteMember(MEMBERS[D]), a_learner())
    assert is_rejected(PromoteMember(MEMBERS[B]), a_learner())
    assert is_rejected(PromoteMember(MEMBERS[E]), a_learner())
    assert is_rejected(PromoteMember(MEMBERS[D]), a_learner().seeing(membership=TIMEOUT))


def test_only_a_listed_voter_is_moved() -> None:
    assert not is_rejected(UpdatePeerUrl(MEMBERS[B], peer(E)), a_stopped_member())
    assert is_rejected(UpdatePeerUrl(MEMBERS[D], peer(E)), a_learner())
    assert is_rejected(UpdatePeerUrl(MEMBERS[B], peer(E)), a_stopped_member().seeing(membership=TIMEOUT))
    assert is_rejected(UpdatePeerUrl(MEMBERS[B], peer(E)), a_healthy_three(B)), "its etcd does not listen there"


class TestQuarantine:
    fenced = a_stopped_member().seeing(disk=Disk(identity(B, Stage.FENCED), Data.PRESENT))

    def test_only_what_is_fenced_is_stopped_or_moved(self) -> None:
        assert not is_rejected(Quarantine("fenced"), self.fenced)
        assert not is_rejected(StopEtcd(StopReason.FENCED), self.fenced.seeing(process=EtcdRunning(1)))
        for example in (a_healthy_three(), a_stopped_member(), self.fenced.seeing(disk=TIMEOUT)):
            assert is_rejected(StopEtcd(StopReason.FENCED), example)
            assert is_rejected(Quarantine("why not"), example)

    def test_nothing_is_moved_under_a_running_or_unknown_etcd(self) -> None:
        assert is_rejected(Quarantine("fenced"), self.fenced.seeing(process=EtcdRunning(1)))
        assert is_rejected(Quarantine("fenced"), self.fenced.seeing(process=TIMEOUT))


class TestFencing:
    stamp = StampIdentity(identity(B, Stage.FENCED))

    def test_allowed_for_an_older_generation_a_removed_member_or_a_learner(self) -> None:
        newer = a_stopped_member().seeing(head=record(D, E, generation=2))
        removed = a_stopped_member().seeing(membership=membership(voter(A), voter(C)))
        assert not is_rejected(self.stamp, newer)
        assert not is_rejected(self.stamp, removed)
        assert not is_rejected(self.stamp, a_stopped_member().seeing(membership=membership(voter(A), learner(B))))

    @for_each(
        listed_voter=a_stopped_member(),
        no_evidence=a_stopped_member().seeing(membership=TIMEOUT, head=TIMEOUT),
        no_identity_file=a_stopped_member().seeing(disk=Disk(None, Data.PRESENT)),
        disk_unknown=a_stopped_member().seeing(disk=TIMEOUT),
        running_member=a_healthy_three(seen_by=B).seeing(membership=membership(voter(A), voter(C))),
    )
    def test_rejected(self, example: Example) -> None:
        assert is_rejected(self.stamp, example)

    def test_an_initial_member_without_a_member_id_is_found_by_name(self) -> None:
        early = a_stopped_member().seeing(disk=Disk(identity(B, Stage.STARTING), Data.PRESENT))
        stamp = StampIdentity(identity(B, Stage.FENCED))
        assert is_rejected(stamp, early)
        assert not is_rejected(stamp, early.seeing(membership=membership(voter(A), voter(C))))


class TestWritingTheIdentity:
    def test_existing_data_never_gets_another_identity(self) -> None:
        for stage in (Stage.STARTING, Stage.ADDING):
            assert is_rejected(StampIdentity(identity(B, stage, nonce=NONCE)), a_stopped_member())
        assert is_rejected(StampIdentity(identity(B, Stage.MEMBER, generation=2)), a_stopped_member())
        assert not is_rejected(StampIdentity(replace(identity(B), peer_url=peer(D))), a_stopped_member())

    @pytest.mark.parametrize("stage", [Stage.STARTING, Stage.ADDING, Stage.MEMBER])
    def test_data_without_an_identity_file_never_gets_one(self, stage: Stage) -> None:
        assert is_rejected(StampIdentity(identity(B, stage)), a_stopped_member().seeing(disk=Disk(None, Data.PRESENT)))

    def test_a_fenced_disk_never_comes_back(self) -> None:
        example = a_stopped_member().seeing(disk=Disk(identity(B, Stage.FENCED), Data.PRESENT))
        assert is_rejected(StampIdentity(identity(B, Stage.MEMBER)), example)

    def test_only_the_newest_known_generation_is_joined(self) -> None:
        example = a_new_instance().seeing(disk=Disk(None, Data.ABSENT))
        assert is_rejected(StampIdentity(identity(D, Stage.ADDING, generation=0)), example)
        assert not is_rejected(StampIdentity(identity(D, Stage.ADDING, generation=1)), example)

    def test_a_member_of_an_older_generation_may_still_be_recorded(self) -> None:
        newer = record(D, E, generation=2)
        example = a_healthy_three().remembering(head=newer)
        assert not is_rejected(StampIdentity(identity(A)), example)


class TestStartingNew:
    def test_allowed_with_the_claim_and_an_empty_disk(self) -> None:
        assert not is_rejected(StartEtcd(NEW), with_its_claim())

    @for_each(
        no_claim=ready_to_claim(),
        claim_unknown=with_its_claim().seeing(claim=TIMEOUT),
        another_nonce=with_its_claim().seeing(claim=claim(A, NONCE)),
        slot_given_up=with_its_claim().seeing(disk=Disk(identity(A, Stage.ADDING), Data.EMPTY)),
        data_present=with_its_claim().seeing(disk=Disk(identity(A, Stage.STARTING), Data.PRESENT)),
        no_data_directory=with_its_claim().seeing(disk=Disk(identity(A, Stage.STARTING), Data.ABSENT)),
        no_identity_file=with_its_claim().seeing(disk=Disk(None, Data.EMPTY)),
        disk_unknown=with_its_claim().seeing(disk=TIMEOUT),
        another_generation=with_its_claim().seeing(head=record(A, B, C, generation=2)),
        not_in_the_record=with_its_claim().seeing(head=record(B, C)),
        record_unknown=with_its_claim().seeing(head=TIMEOUT),
        running=with_its_claim().seeing(process=EtcdRunning(1)),
    )
    def test_rejected(self, example: Example) -> None:
        assert is_rejected(StartEtcd(NEW), example)


class TestStartingExisting:
    def test_allowed_with_data_or_as_an_unstarted_member(self) -> None:
        joining = a_new_instance().seeing(
            disk=Disk(identity(D, Stage.JOINING), Data.EMPTY), membership=membership(voter(A), unstarted(D))
        )
        assert not is_rejected(StartEtcd(EXISTING), a_stopped_member())
        assert not is_rejected(StartEtcd(EXISTING), joining)
        assert is_rejected(StartEtcd(EXISTING), joining.seeing(membership=membership(voter(A), learner(D))))
        assert is_rejected(StartEtcd(EXISTING), joining.seeing(membership=TIMEOUT))

    @for_each(
        fenced=a_stopped_member().seeing(disk=Disk(identity(B, Stage.FENCED), Data.PRESENT)),
        running=a_stopped_member().seeing(process=EtcdRunning(1)),
        no_identity_file=a_stopped_member().seeing(disk=Disk(None, Data.PRESENT)),
        disk_unknown=a_stopped_member().seeing(disk=TIMEOUT),
        older_generation=a_stopped_member().seeing(head=record(D, E, generation=2)),
        no_record=a_stopped_member().seeing(head=None),
    )
    def test_rejected(self, example: Example) -> None:
        assert is_rejected(StartEtcd(EXISTING), example)

    def test_allowed_while_the_bucket_is_unreadable(self) -> None:
        assert not is_rejected(StartEtcd(EXISTING), a_stopped_member().seeing(head=TIMEOUT))


class TestCreatingTheFirstGeneration:
    ready = before_the_first_generation()

    def test_allowed_with_an_empty_bucket_and_empty_disks(self) -> None:
        assert not is_rejected(CreateGeneration(record(A, B, C)), self.ready)

    @for_each(
        record_exists=ready.seeing(head=record(A, B, C)),
        record_unknown=ready.seeing(head=TIMEOUT),
        snapshots_exist=ready.seeing(snapshots=(a_snapshot(),)),
        snapshots_unknown=ready.seeing(snapshots=TIMEOUT),
        local_data=ready.seeing(disk=Disk(identity(A), Data.PRESENT)),
        disk_unknown=ready.seeing(disk=TIMEOUT),
        reported_data=ready.seeing(reports=(filed(A), filed(B), filed(C, "intact"))),
        reports_unknown=ready.seeing(reports=TIMEOUT),
        etcd_listens=ready.seeing(listening=frozenset({D})),
        ports_not_probed=ready.seeing(listening=NOT_ASKED),
        bucket_unknown=ready.seeing(bucket=TIMEOUT),
        bucket_unsafe=ready.seeing(bucket=BucketUnsound("ignores", "use S3")),
    )
    def test_rejected(self, example: Example) -> None:
        assert is_rejected(CreateGeneration(record(A, B, C)), example)

    def test_rejected_while_reported_data_can_return(self) -> None:
        create = CreateGeneration(record(A, B, C))
        on_d = self.ready.seeing(reports=(filed(A), filed(B), filed(C), filed(D, "intact")))
        old = self.ready.seeing(reports=(filed(A), filed(B), filed(C), filed(D, "intact", age_seconds=9000)))
        ended = fleet(*map(instance, (A, B, C)), instance(D, InstanceState.TERMINATED))
        assert is_rejected(create, on_d), "unlisted, with a fresh report"
        assert is_rejected(create, on_d.seeing(fleet=TIMEOUT).remembering(fleet=None)), "its state is unknown"
        assert not is_rejected(create, on_d.seeing(fleet=ended)), "terminated"
        assert not is_rejected(create, old), "it is not listed, and has been silent for hours"

    def test_rejected_without_initial_members_that_have_reported(self) -> None:
        assert is_rejected(CreateGeneration(record(A, B, D)), self.ready)
        assert is_rejected(CreateGeneration(replace(record(A), founders={})), self.ready)

    def test_rejected_with_a_later_number(self) -> None:
        assert is_rejected(CreateGeneration(record(A, B, C, generation=2)), self.ready)


class TestClaiming:
    def test_allowed_for_a_prepared_initial_member(self) -> None:
        assert not is_rejected(WriteClaim(FIRST_GENERATION, claim(A)), ready_to_claim())

    @for_each(
        already_claimed=with_its_claim(),
        claim_unknown=ready_to_claim().seeing(claim=TIMEOUT),
        not_in_the_record=ready_to_claim().seeing(head=record(B, C)),
        record_unknown=ready_to_claim().seeing(head=TIMEOUT),
        no_data_directory=ready_to_claim().seeing(disk=Disk(identity(A, Stage.STARTING), Data.ABSENT)),
        disk_unknown=ready_to_claim().seeing(disk=TIMEOUT),
    )
    def test_rejected(self, example: Example) -> None:
        assert is_rejected(WriteClaim(FIRST_GENERATION, claim(A)), example)

    def test_the_claim_must_match_the_identity_file(self) -> None:
        assert is_rejected(WriteClaim(FIRST_GENERATION, claim(A, NONCE)), ready_to_claim())
        assert is_rejected(WriteClaim(FIRST_GENERATION, claim(B)), ready_to_claim())
        assert is_rejected(WriteClaim(FIRST_GENERATION, claim(A)), ready_to_claim().seeing(disk=Disk(None, Data.EMPTY)))


def naming_damage(create: CreateGeneration) -> CreateGeneration:
    return CreateGeneration(replace(create.record, cause=Cause("quorum-lost", {PASSED_OVER: ["it is damaged"]})))


class TestReplacingAGeneration:
    ready = all_terminated().seeing(disk=Disk(None, Data.ABSENT, seeds=frozenset({manifest().sha256})))
    create = CreateGeneration(replace(record(D, E, generation=2), seed=seed(manifest())))

    def of(self, **changes: Any) -> CreateGeneration:
        return CreateGeneration(replace(self.create.record, **changes))

    def test_a_lost_generation_may_be_replaced_from_a_verified_snapshot(self) -> None:
        assert not is_rejected(self.create, self.ready)

    def test_only_with_the_next_number(self) -> None:
        for number in (1, 3):
            assert is_rejected(self.of(generation=number), self.ready)
        assert is_rejected(self.create, self.ready.seeing(head=TIMEOUT))

    @for_each(
        source_not_verified=ready.seeing(disk=Disk(None, Data.ABSENT)),
        disk_unknown=ready.seeing(disk=TIMEOUT),
        initial_member_may_start=ready.seeing(reports=fresh(empty_report(D, seat=InitialSlot.OPEN), empty_report(E))),
        majority_has_data=ready.seeing(
            reports=fresh(data_report(D, A, E, trouble="x"), data_report(E, A, D, trouble="x"))
        ),
    )
    def test_rejected(self, example: Example) -> None:
        assert is_rejected(self.create, example)

    def test_never_empty_if_there_was_data(self) -> None:
        empty = self.of(seed=None)
        assert is_rejected(empty, self.ready.seeing(claims=()))
        assert is_rejected(
            empty, self.ready.seeing(formed=None, claims=(), head=replace(record(A), seed=seed(manifest())))
        )
        damaged = fresh(
            data_report(A, data=ReportedData.DAMAGED, members=(), position=None), empty_report(D), empty_report(E)
        )
        here = fleet(*map(instance, (A, D, E)))
        assert is_rejected(empty, self.ready.seeing(formed=None, fleet=here, reports=damaged, claims=()))

    def test_empty_only_if_no_quorum_has_started(self) -> None:
        empty, unformed = self.of(seed=None), self.ready.seeing(formed=None, snapshots=())
        assert not is_rejected(empty, unformed.seeing(claims=claims_of(A)))
        assert is_rejected(empty, unformed.seeing(claims=claims_of(A, B)))
        assert is_rejected(empty, unformed.seeing(claims=TIMEOUT))

    @pytest.mark.parametrize("field", ["fleet", "reports", "exclusions"])
    def test_never_while_a_needed_fact_is_unknown(self, field: str) -> None:
        assert is_rejected(self.create, self.ready.seeing(**{field: TIMEOUT}))

    @pytest.mark.parametrize("state", [each for each in InstanceState if each is not InstanceState.TERMINATED])
    def test_never_while_an_instance_that_is_not_terminated_lacks_a_fresh_report(self, state: InstanceState) -> None:
        listed = fleet(instance(A, state), *map(instance, (D, E)))
        assert is_rejected(self.create, self.ready.seeing(fleet=listed))
        old = fresh(empty_report(D), empty_report(E)) + fresh(empty_report(A), age_seconds=61)
        assert is_rejected(self.create, self.ready.seeing(fleet=listed, reports=old))
        off = (Exclusion(A, "burned", "admin", NOW, POSITION.end),)
        assert not is_rejected(self.create, self.ready.seeing(fleet=listed, exclusions=off))

    @pytest.mark.parametrize("sight", [LeaderView.LEADER, LeaderView.LEADERLESS, LeaderView.UNKNOWN])
    def test_never_while_an_agent_may_see_a_leader(self, sight: LeaderView) -> None:
        assert is_rejected(self.create, self.ready.seeing(reports=fresh(empty_report(D, sight=sight), empty_report(E))))

    def test_never_while_a_listed_member_is_unaccounted_for(self) -> None:
        alone = fresh(data_report(D, A, B, C, trouble="x", members=(*map(entry, (A, B, D)), missing)), empty_report(E))
        assert is_rejected(self.create, self.ready.seeing(reports=alone))
        gone = fleet(*(instance(each, InstanceState.TERMINATED) for each in (A, B)), instance(D), instance(E))
        known = replace(gone, unheard_of=frozenset({InstanceId(missing.name)}))
        unknown = self.ready.seeing(reports=alone, fleet=known)
        create = naming_damage(self.create)
        assert is_rejected(create, unknown)
        assert not is_rejected(create, unknown.remembering(ended_since={missing.name: NOW - timedelta(minutes=5)}))


class TestTheSource:
    """A snapshot is rejected if a surviving member has more data."""

    ready = a_lost_three(D).seeing(disk=Disk(None, Data.ABSENT, seeds=frozenset({manifest().sha256})))

    @staticmethod
    def from_(of: Manifest, source: str = "snapshot") -> CreateGeneration:
        return CreateGeneration(replace(record(D, E, generation=2), seed=seed(of, source)))

    def test_an_older_snapshot_is_rejected(self) -> None:
        assert is_rejected(self.from_(manifest()), self.ready)

    def test_the_members_rescue_is_allowed(self) -> None:
        made = rescue_of(data_report(A, B, C))
        for seen in ({"manifest": made}, {"work": TaskEnded(TakeSnapshot(FIRST_GENERATION), NOW, NOW, manifest=made)}):
            example = a_lost_three(A).seeing(**seen)
            assert not is_rejected(self.from_(made, "survivor i-a"), example)
            assert is_rejected(self.from_(made, "survivor i-b"), example.seeing(manifest=TIMEOUT))

    def test_a_snapshot_that_covers_its_log_is_allowed(self) -> None:
        covers = manifest(raft_index=1000)
        assert not is_rejected(self.from_(covers), self.ready.seeing(manifest=covers))
        for other in (
            replace(covers, raft_index=999),
            replace(covers, cluster_id=OTHER_CLUSTER),
            manifest(snapshot_name(1), raft_index=1000, sha256=covers.sha256),
            TIMEOUT,
        ):
            assert is_rejected(self.from_(covers), self.ready.seeing(manifest=other))
        assert is_rejected(CreateGeneration(record(D, E, generation=2)), self.ready.seeing(manifest=covers))

    def test_data_that_cannot_be_rescued_does_not_count_if_the_record_names_it(self) -> None:
        for report in (
            data_report(A, B, C, trouble="etcd panics"),
            data_report(A, data=ReportedData.DAMAGED, position=None, members=(), trouble="a checksum"),
        ):
            example = self.ready.seeing(reports=fresh(report, empty_report(D), empty_report(E)))
            assert is_rejected(self.from_(manifest()), example)
            assert not is_rejected(naming_damage(self.from_(manifest())), example)

    def test_a_raft_log_is_rejected_beside_a_longer_log_or_a_later_snapshot(self) -> None:
        made = rescue_of(data_report(A, B, C))
        example = a_lost_three(A).seeing(work=TaskEnded(TakeSnapshot(FIRST_GENERATION), NOW, NOW, manifest=made))
        create = self.from_(made, "survivor i-a")
        assert not is_rejected(create, example)
        assert is_rejected(create, example.seeing(manifest=manifest(raft_index=1001)))
        longer = data_report(E, A, B, C, D, position=replace(POSITION, last_index=1001))
        failed = example.seeing(reports=fresh(data_report(A, B, C), empty_report(D), longer)).checks_against(create)
        assert "cannot confirm that no surviving member has more than the source" in failed

    def test_an_older_snapshot_is_rejected_unless_the_newer_is_bad_and_named(self) -> None:
        example, create = all_terminated().seeing(disk=self.ready.o.disk), self.from_(manifest())
        sound, bad = ((a_snapshot(), a_snapshot(snapshot_name(900), bad=each)) for each in (False, True))
        assert is_rejected(naming_damage(create), example.seeing(snapshots=sound))
        assert is_rejected(create, example.seeing(snapshots=bad))
        assert not is_rejected(naming_damage(create), example.seeing(snapshots=bad))


class TestStoppingEtcdForARescue:
    stop = StopEtcd(StopReason.RESCUE)

    def test_allowed_only_after_a_proven_loss(self) -> None:
        assert not is_rejected(self.stop, a_lost_three(A))
        assert is_rejected(self.stop, a_lost_three(A).seeing(membership=a_healthy_three().o.membership))
        assert is_rejected(self.stop, a_lost_three(A).seeing(reports=fresh(empty_report(D), empty_report(E))))
        assert is_rejected(self.stop, a_lost_three(A).seeing(reports=fresh(data_report(A, B, C), empty_report(D))))
        assert is_rejected(self.stop, a_healthy_three())


class TestRestoring:
    restored = Disk(identity(D, Stage.STARTING, generation=2), Data.EMPTY, restored=frozenset({OLD_NONCE}))
    ready = ready_to_restore().seeing(disk=restored)
    put = PutInPlace(OLD_NONCE)

    def test_data_restored_for_the_claim_may_be_put_in_place(self) -> None:
        assert not is_rejected(self.put, self.ready)

    @pytest.mark.parametrize(
        "changes",
        [
            {"process": EtcdRunning(1)},
            {"process": TIMEOUT},
            {"disk": replace(restored, data=Data.PRESENT)},
            {"disk": replace(restored, data=Data.ABSENT)},
            {"disk": replace(restored, restored=frozenset())},
            {"disk": replace(restored, identity=None)},
            {"disk": replace(restored, identity=identity(D, Stage.ADDING, generation=2))},
            {"disk": replace(restored, identity=identity(D, Stage.STARTING, generation=2, nonce=NONCE))},
            {"disk": replace(restored, identity=identity(D, Stage.STARTING, generation=1))},
            {"disk": TIMEOUT},
            {"claim": None},
            {"claim": TIMEOUT},
            {"claim": claim(D, NONCE)},
            {"head": TIMEOUT},
            {"head": record(A, D, E, generation=2)},
            {"head": replace(next_record(), founders={A: peer(A)})},
        ],
        ids=str,
    )
    def test_rejected(self, changes: Any) -> None:
        assert is_rejected(self.put, self.ready.seeing(**changes))

    def test_a_generation_with_a_source_snapshot_never_starts_as_new(self) -> None:
        launch = Launch(D, peer(D), "new", "token", ())
        assert is_rejected(StartEtcd(launch), self.ready)
        head = replace(next_record(), seed=None)
        assert not is_rejected(StartEtcd(launch), self.ready.seeing(head=head))


class TestTasks:
    def test_a_log_is_copied_only_while_etcd_is_stopped(self) -> None:
        rescue = BeginTask(RescueLog(FIRST_GENERATION, Rescued(A, MEMBERS[A], POSITION)))
        assert not is_rejected(rescue, a_stopped_member())
        assert is_rejected(rescue, a_healthy_three())
        assert is_rejected(rescue, a_stopped_member().seeing(process=TIMEOUT))

    def test_read_only_tasks_are_allowed(self) -> None:
        for task in (TakeSnapshot(FIRST_GENERATION), FetchSource(manifest()), RestoreTest(snapshot_name())):
            assert not is_rejected(BeginTask(task), a_healthy_three())


class TestExpiring:
    old, young = snapshot_name(700, minutes_ago=90), snapshot_name(800)
    listed = a_healthy_three().seeing(snapshots=(a_snapshot(old), a_snapshot(young)))

    def test_only_a_snapshot_older_than_the_newest_is_allowed(self) -> None:
        assert not is_rejected(ExpireSnapshots((self.old,)), self.listed)
        assert is_rejected(ExpireSnapshots((self.young,)), self.listed)
        assert is_rejected(ExpireSnapshots((self.old, self.young)), self.listed)

    @for_each(
        newer_one_is_bad=listed.seeing(snapshots=(a_snapshot(old), a_snapshot(young, bad=True))),
        source_of_the_generation=listed.seeing(head=replace(record(A), seed=seed(manifest(old)))),
        snapshots_unknown=listed.seeing(snapshots=TIMEOUT),
        record_not_read=listed.seeing(head=NOT_ASKED),
    )
    def test_rejected(self, example: Example) -> None:
        assert is_rejected(ExpireSnapshots((self.old,)), example)


def test_only_the_nospace_alarm_of_a_former_member_is_disarmed() -> None:
    missing = Alarm(MemberId(0xDEAD), AlarmKind.NOSPACE)
    assert not is_rejected(Disarm(missing), a_healthy_three())
    assert is_rejected(Disarm(replace(missing, member=MEMBERS[B])), a_healthy_three())
    assert is_rejected(Disarm(replace(missing, kind=AlarmKind.CORRUPT)), a_healthy_three())
    assert is_rejected(Disarm(missing), a_healthy_three().seeing(membership=TIMEOUT))
