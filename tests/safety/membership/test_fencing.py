"""The safety checks reject an unsafe identity file, fence or quarantine, whatever rule chooses it."""

from dataclasses import replace

import pytest

from agent.model.decision.actions import (
    Quarantine,
    StampIdentity,
    StopEtcd,
    StopReason,
)
from agent.model.host.disk import Data, Disk, EtcdRunning, Stage
from tests.kit.examples.cluster import (
    NONCE,
    TIMEOUT,
    A,
    B,
    C,
    D,
    E,
    Example,
    a_healthy_three,
    a_new_instance,
    a_stopped_member,
    for_each,
    identity,
    learner,
    membership,
    peer,
    record,
    voter,
)
from tests.kit.examples.safety import is_rejected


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
