"""The safety checks reject an unsafe restart or change of a peer URL, whatever rule chooses it."""

from dataclasses import replace

from agent.model.aws.fleet import FleetDescription, InstanceState
from agent.model.aws.partial_listing import Unlisted
from agent.model.decision.actions import (
    StartEtcd,
    UpdatePeerUrl,
)
from agent.model.host.disk import Data, Disk, EtcdRunning, Stage
from agent.safety.volumes.takeover import check_volume_before_start
from tests.kit.examples import cluster
from tests.kit.examples.cluster import MEMBERS, TIMEOUT, A, B, D, E, Example
from tests.kit.examples.safety import EXISTING, is_rejected


class TestStartingExisting:
    def test_allowed_with_data_or_as_an_unstarted_member(self) -> None:
        joining = cluster.a_new_instance().seeing(
            disk=Disk(cluster.identity(D, Stage.JOINING), Data.EMPTY),
            membership=cluster.membership(cluster.voter(A), cluster.unstarted(D)),
        )
        assert not is_rejected(StartEtcd(EXISTING), cluster.a_stopped_member())
        assert not is_rejected(StartEtcd(EXISTING), joining)
        assert is_rejected(
            StartEtcd(EXISTING), joining.seeing(membership=cluster.membership(cluster.voter(A), cluster.learner(D)))
        )
        assert is_rejected(StartEtcd(EXISTING), joining.seeing(membership=TIMEOUT))

    @cluster.for_each(
        fenced=cluster.a_stopped_member().seeing(disk=Disk(cluster.identity(B, Stage.FENCED), Data.PRESENT)),
        running=cluster.a_stopped_member().seeing(process=EtcdRunning(1)),
        no_identity_file=cluster.a_stopped_member().seeing(disk=Disk(None, Data.PRESENT)),
        disk_unknown=cluster.a_stopped_member().seeing(disk=TIMEOUT),
        older_generation=cluster.a_stopped_member().seeing(head=cluster.record(D, E, generation=2)),
        no_record=cluster.a_stopped_member().seeing(head=None),
    )
    def test_rejected(self, example: Example) -> None:
        assert is_rejected(StartEtcd(EXISTING), example)

    def test_another_instances_disk_needs_proof_of_its_end_even_without_a_listing(self) -> None:
        moved = Disk(replace(cluster.identity(B), instance=D), Data.PRESENT)
        example = cluster.a_stopped_member().seeing(disk=moved, answers=cluster.answers(A, silent=(B,)))
        ended = FleetDescription((cluster.instance(D, InstanceState.TERMINATED),), groups=())
        unlisted = Unlisted(TIMEOUT.why, TIMEOUT.detail, ended)
        assert not is_rejected(StartEtcd(EXISTING), example.seeing(fleet=unlisted))
        assert is_rejected(StartEtcd(EXISTING), example.seeing(fleet=TIMEOUT).remembering(fleet=None))

    def test_allowed_while_the_bucket_is_unreadable(self) -> None:
        assert not is_rejected(StartEtcd(EXISTING), cluster.a_stopped_member().seeing(head=TIMEOUT))


@cluster.for_each(
    disk_unknown=cluster.a_stopped_member().seeing(disk=TIMEOUT),
    no_identity_file=cluster.a_stopped_member().seeing(disk=Disk(None, Data.PRESENT, volume="vol-b")),
)
def test_the_check_of_the_volume_leaves_an_unidentified_disk_to_the_check_of_the_start(example: Example) -> None:
    assert check_volume_before_start(example.observed) == ()
    assert is_rejected(StartEtcd(EXISTING), example)


def test_only_a_listed_voter_is_moved() -> None:
    assert not is_rejected(UpdatePeerUrl(MEMBERS[B], cluster.peer(E)), cluster.a_stopped_member())
    assert is_rejected(UpdatePeerUrl(MEMBERS[D], cluster.peer(E)), cluster.a_learner())
    assert is_rejected(
        UpdatePeerUrl(MEMBERS[B], cluster.peer(E)), cluster.a_stopped_member().seeing(membership=TIMEOUT)
    )
    assert is_rejected(UpdatePeerUrl(MEMBERS[B], cluster.peer(E)), cluster.a_healthy_three(B)), (
        "its etcd does not listen there"
    )
