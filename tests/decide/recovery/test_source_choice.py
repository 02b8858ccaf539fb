"""The advice when a lost generation has no source."""

import pytest

from agent.decide.recovery.source_choice import ADD_AN_INSTANCE, FIND_A_SOURCE, choose
from agent.model.bucket.generation import Exclusion
from tests.kit.examples.cluster import NOW, POSITION, A, D, E, a_lost_three


@pytest.mark.parametrize(("excluded", "advice"), [((A, D), FIND_A_SOURCE), ((A, D, E), (ADD_AN_INSTANCE,))])
def test_a_restore_is_advised_only_if_an_instance_could_start_from_it(excluded, advice):
    exclusions = tuple(Exclusion(name, "", "admin", NOW, POSITION.end) for name in excluded)
    observed = a_lost_three().seeing(snapshots=(), exclusions=exclusions).observed
    assert choose(observed, observed.head).source.action.advice == advice
