"""The entries of a handover in moto's S3."""

import pytest

from agent.aws.objects import Objects
from agent.bucket.client import S3Bucket
from agent.model.bucket.handover import Phase
from agent.model.faults import Unavailable
from tests.kit.aws.bucket_contents import CLUSTER, Folder
from tests.kit.aws.moto_server import REAL, Calls, Gateway
from tests.kit.examples.handover import OLD, handover

FIRST = handover(Phase.SHARED, *OLD)


@pytest.fixture
def folder(gateway: Gateway) -> Folder:
    gateway.clear()
    return Folder()


@pytest.fixture
def bucket(folder: Folder) -> S3Bucket:
    return S3Bucket(Objects(Calls().aws(), REAL, folder.prefix, CLUSTER))


def test_of_two_commands_in_opposite_directions_one_wins(bucket: S3Bucket, folder: Folder) -> None:
    finish, back = (handover(each, *OLD, number=2) for each in (Phase.TAKING_OVER, Phase.HANDING_OVER))
    assert bucket.handover() is None
    assert [bucket.write_handover(each) for each in (FIRST, finish, back, finish)] == [True, True, False, True]
    folder.place("generations/handover/notes.txt")
    assert bucket.handover() == finish


@pytest.mark.parametrize("body", ["{", FIRST.to_json()], ids=["no JSON", "another number"])
def test_an_invalid_last_entry_is_not_replaced_by_an_earlier_one(bucket: S3Bucket, folder: Folder, body: str) -> None:
    bucket.write_handover(FIRST)
    folder.place("generations/handover/000002.json", body)
    with pytest.raises(Unavailable, match="000002"):
        bucket.handover()
