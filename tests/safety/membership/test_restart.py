"""The safety checks reject an unsafe restart or change of a peer URL, whatever rule chooses it."""

from __future__ import annotations

from agent.model.decision.actions import (
    StartEtcd,
    UpdatePeerUrl,
)
from agent.model.host.disk import Data, Disk, EtcdRunning, Stage
from tests.kit.examples.cluster import (
    MEMBERS,
    TIMEOUT,
    A,
    B,
    D,
    E,
    Example,
    a_healthy_three,
    a_learner,
    a_new_instance,
    a_stopped_member,
    for_each,
    identity,
    learner,
    membership,
    peer,
    record,
    unstarted,
    voter,
)
from tests.kit.examples.safety import EXISTING, is_rejected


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


def test_only_a_listed_voter_is_moved() -> None:
    assert not is_rejected(UpdatePeerUrl(MEMBERS[B], peer(E)), a_stopped_member())
    assert is_rejected(UpdatePeerUrl(MEMBERS[D], peer(E)), a_learner())
    assert is_rejected(UpdatePeerUrl(MEMBERS[B], peer(E)), a_stopped_member().seeing(membership=TIMEOUT))
    assert is_rejected(UpdatePeerUrl(MEMBERS[B], peer(E)), a_healthy_three(B)), "its etcd does not listen there"
