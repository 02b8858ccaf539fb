"""Which `/status` reports a spot interruption notice."""

from dataclasses import replace

import pytest

from agent.cli.shared.spot_notices import Notices, notices_in
from agent.model.aws.spot import SpotAction, SpotNotice
from agent.model.known import NOT_ASKED
from agent.telemetry.descriptions import round_status
from tests.kit.examples.cluster import NOW, SILENT, A, B, C, D, a_healthy_three
from tests.kit.examples.rounds import round_of

NOTICED = {"instance": A, "observation": {"spot": {"action": "terminate"}}}


def test_only_the_status_of_that_instance_tells_whether_it_has_a_notice():
    found = notices_in({A: NOTICED, B: {"instance": B, "observation": {"spot": None}}, C: NOTICED, D: SILENT})
    assert found == Notices(found=(A,), unknown=(C, D))


@pytest.mark.parametrize(
    ("notice", "told"), [(SpotNotice(SpotAction.STOP, NOW), Notices(found=(A,))), (None, Notices())]
)
def test_the_last_answer_shows_also_after_a_round_that_did_not_ask_imds(notice, told):
    played = round_of(a_healthy_three(A).observed)
    lifecycle = replace(played.memory.lifecycle, spot=notice)
    unasked = replace(played.observation, spot=NOT_ASKED)
    played = replace(played, observation=unasked, memory=replace(played.memory, lifecycle=lifecycle))
    assert notices_in({A: round_status(played, None)}) == told


def test_a_failed_read_of_imds_is_no_answer():
    played = round_of(a_healthy_three(A).observed)
    played = replace(played, observation=replace(played.observation, spot=SILENT))
    assert notices_in({A: round_status(played, None)}) == Notices(unknown=(A,))


def test_an_agent_that_leaves_the_notice_out_has_not_answered():
    assert notices_in({A: {"instance": A, "observation": {}}}) == Notices(unknown=(A,))


def test_a_plan_names_the_agents_that_did_not_tell():
    assert Notices((A,), (B,)).doubts == ["This machine cannot see whether i-b has a spot interruption notice."]
