"""The documents of a handover."""

import json

import pytest

from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.handover import Handover, Phase
from tests.kit.examples.handover import OLD, adopted, handover, pending, unmanaged


def test_an_entry_is_read_as_it_was_written() -> None:
    entry = handover(Phase.SHARED, members=(unmanaged(OLD[0]), pending(OLD[1])), removed=(OLD[2].id,))
    assert Handover.from_json(entry.to_json()) == entry


def test_a_report_without_a_member_drops_no_member_that_has_yet_to_join() -> None:
    entry = handover(Phase.SHARED, members=(unmanaged(OLD[0]), pending(OLD[1]), unmanaged(OLD[2])))
    assert entry.without({OLD[0].id, None}).members == entry.members[1:]


def test_a_phase_of_a_later_release_is_not_taken_for_any_other() -> None:
    with pytest.raises(ValueError, match="field 'phase'"):
        Handover.from_json(handover(Phase.SHARED).to_json().replace("shared", "paused"))


def test_an_adopted_record_is_read_with_and_without_its_empty_list_of_initial_members() -> None:
    document = json.loads(adopted(*OLD).to_json())
    assert GenerationRecord.from_json(json.dumps(document)) == adopted(*OLD)
    assert document.pop("founders") == {}
    assert GenerationRecord.from_json(json.dumps(document)) == adopted(*OLD)


@pytest.mark.parametrize("evidence", [{}, {"cluster_id": "c1", "members": [{"name": "old1"}]}])
def test_an_adopted_record_must_name_its_cluster_and_members(evidence: dict[str, object]) -> None:
    document = json.loads(adopted(*OLD).to_json())
    document["cause"]["evidence"] = evidence
    with pytest.raises(ValueError, match="field"):
        GenerationRecord.from_json(json.dumps(document))
