"""The documents of kept volumes."""

import json
from dataclasses import replace

import pytest

from agent.host import identity_file
from agent.model.bucket.generation import Report
from agent.model.bucket.kept_volumes import VolumeEntry
from tests.kit.examples.cluster import NOW, B, D, empty_report, identity
from tests.kit.examples.kept_volumes import VOLUMES, first_use, parked_report, taken_over


@pytest.mark.parametrize("entry", [first_use(B), taken_over(B, D), first_use(B).retirement("its zone is down", NOW)])
def test_an_entry_is_read_back(entry: VolumeEntry) -> None:
    assert VolumeEntry.from_json(entry.to_json()) == entry


def test_keys_sort_by_number() -> None:
    assert first_use(B, number=9).key == "vol-0000000b/000009.json" < first_use(B, number=10).key


@pytest.mark.parametrize("field", json.loads(first_use(B).to_json()))
def test_an_entry_needs_every_field(field: str) -> None:
    document = json.loads(first_use(B).to_json())
    del document[field]
    with pytest.raises(ValueError, match=field):
        VolumeEntry.from_json(json.dumps(document))


def test_reports_and_identity_files_name_a_volume_only_if_it_is_kept() -> None:
    assert Report.from_json(parked_report(B, D).to_json()) == parked_report(B, D)
    named = replace(identity(B), volume=VOLUMES[B])
    assert identity_file.from_json(identity_file.to_json(named)) == named
    for text in (empty_report(D).to_json(), identity_file.to_json(identity(B))):
        assert not {"volume", "parked"} & set(json.loads(text))
