"""The safety checks reject an unsafe join or promotion, whatever rule chooses it."""

from agent.model.decision.actions import (
    AddLearner,
    PromoteMember,
)
from agent.model.host.disk import Data, Disk, Stage
from tests.kit.examples import cluster
from tests.kit.examples.cluster import MEMBERS, TIMEOUT, A, B, D, E, Example
from tests.kit.examples.safety import is_rejected


class TestAdding:
    ready = cluster.a_new_instance().seeing(disk=Disk(cluster.identity(D, Stage.ADDING), Data.EMPTY))

    def test_allowed_with_a_prepared_disk(self) -> None:
        assert not is_rejected(AddLearner(cluster.peer(D)), self.ready)

    @cluster.for_each(
        no_member_list=ready.seeing(membership=TIMEOUT),
        disk_unknown=ready.seeing(disk=TIMEOUT),
        no_identity_file=ready.seeing(disk=Disk(None, Data.EMPTY)),
        data_present=ready.seeing(disk=Disk(cluster.identity(D, Stage.ADDING), Data.PRESENT)),
        already_added=ready.seeing(
            membership=cluster.membership(cluster.voter(A), cluster.voter(B), cluster.unstarted(D))
        ),
        another_learner=ready.seeing(membership=cluster.membership(cluster.voter(A), cluster.learner(E))),
    )
    def test_rejected(self, example: Example) -> None:
        assert is_rejected(AddLearner(cluster.peer(D)), example)


def test_only_a_listed_learner_is_promoted() -> None:
    assert not is_rejected(PromoteMember(MEMBERS[D]), cluster.a_learner())
    assert is_rejected(PromoteMember(MEMBERS[B]), cluster.a_learner())
    assert is_rejected(PromoteMember(MEMBERS[E]), cluster.a_learner())
    assert is_rejected(PromoteMember(MEMBERS[D]), cluster.a_learner().seeing(membership=TIMEOUT))
