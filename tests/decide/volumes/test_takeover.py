"""An instance records its kept volume in the ledger, takes over a moved member, and never starts a copy."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.loop.facts import Reads, facts_to_read
from agent.model.bucket.kept_volumes import VolumeEntry
from agent.model.decision.actions import (
    AlertOperator,
    Launch,
    Outcome,
    RecordVolume,
    RemoveMember,
    StampIdentity,
    StartEtcd,
    UpdatePeerUrl,
    Wait,
)
from agent.model.decision.reasons import Blocker, Reason
from agent.model.hold import Hold
from agent.model.host.disk import Data, Disk, Stage
from agent.model.known import Unknown, UnknownReason
from tests.kit.examples import cluster
from tests.kit.examples.cluster import MEMBERS, NOW, SILENT, TIMEOUT, A, B, C, D, E, Example
from tests.kit.examples.decisions import loss_blockers
from tests.kit.examples.kept_volumes import (
    VOLUMES,
    a_kept_three,
    after,
    an_arrived_volume,
    disk_of,
    files_of,
    first_use,
    ledger,
    own_report,
    parked_report,
    retirement,
    taken_over,
    with_two_parked,
)

START = StartEtcd(Launch(D, cluster.peer(D), "existing", "", ()))
TOLD_OF_MOVE = cluster.membership(
    cluster.voter(A), replace(cluster.voter(B), peer_urls=(cluster.peer(D),)), cluster.voter(C)
)


def is_fenced(example: Example) -> bool:
    return isinstance(example.action, StampIdentity) and example.action.identity.stage is Stage.FENCED


class TestRecording:
    joining = cluster.about_to_join().seeing(
        disk=Disk(cluster.identity(D, Stage.ADDING), Data.EMPTY, volume=VOLUMES[D]), volumes=()
    )

    def test_the_entry_comes_first_then_the_identity_file_then_the_join(self) -> None:
        assert self.joining.action == RecordVolume(first_use(D, at=NOW))
        recorded = self.joining.seeing(volumes=(first_use(D),))
        named = recorded.action_as(StampIdentity).identity
        assert named == replace(cluster.identity(D, Stage.ADDING), volume=VOLUMES[D])
        assert recorded.seeing(disk=Disk(named, Data.EMPTY, volume=VOLUMES[D])).rule == "join"

    @pytest.mark.parametrize(
        "last",
        [first_use(D, instance=E), first_use(D, member_id=MEMBERS[E]), first_use(D, retired="a test")],
        ids=["another instance's", "about a member that is gone", "retired"],
    )
    def test_an_outdated_entry_is_followed_by_a_new_one(self, last: VolumeEntry) -> None:
        assert self.joining.seeing(volumes=(last,)).action == RecordVolume(first_use(D, number=2, at=NOW))

    def test_no_data_is_created_while_the_ledger_is_unknown(self) -> None:
        assert self.joining.seeing(volumes=TIMEOUT).action == Wait(Blocker.UNKNOWN_FACT)
        invalid = self.joining.seeing(volumes=Unknown(UnknownReason.MALFORMED, "no JSON"))
        assert invalid.action_as(AlertOperator).reason is Reason.MALFORMED_RECORD

    def test_a_restart_in_place_needs_no_ledger(self) -> None:
        assert cluster.a_stopped_member(B).seeing(disk=disk_of(B), volumes=TIMEOUT).rule == "restart-in-place"
        assert a_kept_three().seeing(volumes=TIMEOUT).rule == "rest"

    @pytest.mark.parametrize("outcome", [Outcome.REFUSED, Outcome.MAYBE])
    def test_a_failing_write_to_the_ledger_stops_no_restart_in_place(self, outcome: Outcome) -> None:
        expired = cluster.a_stopped_member(B).seeing(disk=disk_of(B), volumes=())
        write = expired.action_as(RecordVolume)
        assert isinstance(after(expired, write, outcome=outcome).action, StartEtcd)
        assert after(expired, write, 60, outcome).rule == "record-volume"
        assert after(self.joining, write, outcome=outcome).rule == "record-volume"

    def test_a_running_member_names_its_volume_when_the_setting_is_turned_on(self) -> None:
        example = a_kept_three(B).seeing(disk=disk_of(B, volume=None))
        assert example.action_as(StampIdentity).identity.volume == VOLUMES[B]
        assert example.seeing(volumes=()).checks_against(example.action)
        assert Reads.VOLUMES in facts_to_read(*example.values)

    def test_a_member_restarts_when_the_setting_is_turned_off(self) -> None:
        example = cluster.a_stopped_member(B).seeing(disk=replace(disk_of(B), volume=None))
        assert isinstance(example.action, StartEtcd)

    def test_the_safety_check_rejects_a_first_start_without_an_entry(self) -> None:
        disk = Disk(replace(cluster.identity(A, Stage.STARTING), volume=VOLUMES[A]), Data.EMPTY, volume=VOLUMES[A])
        example = cluster.with_its_claim(A).seeing(disk=disk, volumes=ledger())
        assert example.seeing(volumes=()).checks_against(example.action_as(StartEtcd))

    @pytest.mark.parametrize("wrong", [{"number": 2}, {"instance": E}, {"generation": 2}, {"retired": "why"}])
    def test_the_safety_check_rejects_a_wrong_entry(self, wrong: dict[str, object]) -> None:
        assert self.joining.checks_against(RecordVolume(first_use(D, **wrong)))
        assert self.joining.seeing(volumes=TIMEOUT).checks_against(RecordVolume(first_use(D)))

    def test_the_ledger_is_read_before_a_start_and_not_by_a_serving_follower(self) -> None:
        assert Reads.VOLUMES in facts_to_read(*an_arrived_volume().values)
        assert Reads.VOLUMES not in facts_to_read(*a_kept_three(B).values)
        assert Reads.VOLUMES not in facts_to_read(*cluster.a_stopped_member(B).values)


class TestTakingOver:
    def test_the_entry_comes_first_then_the_peer_url_then_the_identity_file_then_the_start(self) -> None:
        example = an_arrived_volume()
        assert example.seeing(volumes=ledger()).action == RecordVolume(replace(taken_over(B, D), at=NOW))
        assert example.action == UpdatePeerUrl(MEMBERS[B], cluster.peer(D))
        told = example.seeing(membership=TOLD_OF_MOVE)
        owned = told.action_as(StampIdentity).identity
        assert owned == replace(cluster.identity(B), instance=D, peer_url=cluster.peer(D), volume=VOLUMES[B])
        assert told.seeing(disk=replace(disk_of(B), identity=owned)).action_as(StartEtcd).launch.name == D

    def test_it_need_not_wait_for_the_old_instance_to_end(self) -> None:
        listed = cluster.fleet(
            cluster.instance(A),
            cluster.instance(B, lifecycle="Terminating:Wait"),
            cluster.instance(C),
            cluster.instance(D),
        )
        assert isinstance(an_arrived_volume().seeing(fleet=listed).action, UpdatePeerUrl)

    def test_it_waits_while_the_ledger_is_unknown(self) -> None:
        assert an_arrived_volume().seeing(volumes=TIMEOUT).action == Wait(Blocker.UNKNOWN_FACT)

    @cluster.for_each(
        without_a_quorum=an_arrived_volume().seeing(membership=SILENT).remembering(no_quorum_since=NOW),
        when_another_cluster_answers=an_arrived_volume().seeing(
            membership=replace(TOLD_OF_MOVE, cluster_id=cluster.OTHER_CLUSTER)
        ),
        at_the_old_address=an_arrived_volume().seeing(membership=SILENT, me=replace(cluster.me(B), instance=D)),
    )
    def test_it_stays_parked(self, example: Example) -> None:
        assert example.action == Wait(Blocker.VOLUME)
        assert example.checks_against(START)

    def test_a_member_that_cannot_start_here_is_given_up_after_the_wait(self) -> None:
        late = an_arrived_volume().remembering(silent_since={MEMBERS[B]: NOW - timedelta(minutes=10)})
        assert isinstance(late.action, UpdatePeerUrl)
        refused = after(late, late.action, outcome=Outcome.REFUSED)
        assert refused.action == RemoveMember(MEMBERS[B])
        assert late.seeing(etcd_version="3.4.30", data_version="3.5.0").action == RemoveMember(MEMBERS[B])
        assert isinstance(refused.remembering(silent_since={MEMBERS[B]: cluster.A_MINUTE_AGO}).action, UpdatePeerUrl)
        assert isinstance(refused.answering(C, SILENT).action, UpdatePeerUrl)

    def test_a_hold_does_not_start_it(self) -> None:
        assert an_arrived_volume().seeing(hold=Hold("ops", "a test", NOW)).action == Wait(Blocker.HOLD)

    def test_the_safety_check_keeps_it_parked(self) -> None:
        take_over = StampIdentity(replace(cluster.identity(B), instance=D, volume=VOLUMES[B]))
        assert not an_arrived_volume().checks_against(take_over)
        assert with_two_parked().checks_against(take_over)
        assert an_arrived_volume().seeing(volumes=ledger()).checks_against(take_over)

    def test_an_only_voter_needs_no_quorum_but_the_newest_generation(self) -> None:
        alone = an_arrived_volume().seeing(membership=SILENT, survey=files_of(B))
        assert alone.action_as(StampIdentity).identity.instance == D
        assert alone.seeing(head=TIMEOUT).action == Wait(Blocker.VOLUME)
        assert alone.seeing(head=TIMEOUT).checks_against(alone.action)
        assert alone.seeing(survey=TIMEOUT).checks_against(alone.action)

    def test_a_member_that_never_got_a_name_joins_anew(self) -> None:
        unnamed = cluster.membership(cluster.voter(A), replace(cluster.voter(B), name=""), cluster.voter(C))
        disk = disk_of(B, stage=Stage.STARTING, member_id=None, cluster_id=None)
        example = an_arrived_volume().seeing(disk=disk, membership=unnamed)
        assert is_fenced(example.seeing(volumes=ledger(first_use(B, number=2, instance=D))))

    def test_a_volume_without_data_starts_over(self) -> None:
        example = an_arrived_volume().seeing(disk=disk_of(B, Data.EMPTY, stage=Stage.ADDING), volumes=ledger())
        assert example.action_as(StampIdentity).identity.instance == D

    def test_a_retired_volume_is_fenced_even_without_a_quorum(self) -> None:
        retired = retirement(first_use(B))
        example = an_arrived_volume().seeing(volumes=ledger(retired), membership=SILENT)
        assert is_fenced(example)
        assert example.checks_against(RecordVolume(replace(taken_over(B, D), number=3)))


class TestCopies:
    copy = replace(disk_of(B), volume=VOLUMES[E])

    @cluster.for_each(
        on_a_new_instance=an_arrived_volume().seeing(disk=copy),
        on_the_same_instance=cluster.a_stopped_member(B).seeing(disk=copy, volumes=ledger()),
        of_a_volume_that_was_not_kept=an_arrived_volume().seeing(disk=disk_of(B, volume=None)),
        on_an_instance_that_does_not_know_its_volume=an_arrived_volume().seeing(disk=replace(copy, volume=None)),
    )
    def test_it_is_fenced_if_a_quorum_answers_and_else_stays_parked(self, example: Example) -> None:
        assert is_fenced(example)
        assert example.checks_against(START)
        alone = example.seeing(membership=SILENT, survey=files_of(B))
        assert alone.action == Wait(Blocker.VOLUME)
        assert alone.checks_against(example.action)

    def test_a_copy_from_before_the_first_start_cannot_use_the_claim(self) -> None:
        disk = Disk(replace(cluster.identity(A, Stage.STARTING), volume=VOLUMES[A]), Data.EMPTY, volume=VOLUMES[E])
        assert is_fenced(cluster.with_its_claim(A).seeing(disk=disk, volumes=ledger()))

    def test_it_does_not_stand_for_the_original(self) -> None:
        reports = (
            cluster.data_report(A, B, C, volume=VOLUMES[A]),
            parked_report(B, D, volume=VOLUMES[E], moved_from=None),
            parked_report(C, E),
        )
        assert own_report(with_two_parked().seeing(disk=self.copy)) == reports[1]
        assert loss_blockers(with_two_parked(*reports)) == {VOLUMES[B]}
