"""The ledger of kept volumes in moto's S3, and the two files that the agent shares with the privileged units."""

from pathlib import Path

import pytest

from agent.aws.objects import Objects
from agent.bucket.client import S3Bucket
from agent.host.disk import DataRoot
from agent.model.faults import Refused, Unavailable
from agent.model.known import UnknownReason
from agent.system.clock import SystemClock
from tests.kit.aws.bucket_contents import CLUSTER, Folder
from tests.kit.aws.moto_server import REAL, Calls, Gateway
from tests.kit.examples.cluster import NOW, A, B, D
from tests.kit.examples.kept_volumes import VOLUMES, first_use, taken_over

calls = Calls()


@pytest.fixture
def folder(gateway: Gateway) -> Folder:
    gateway.clear()
    return Folder()


@pytest.fixture
def bucket(folder: Folder) -> S3Bucket:
    return S3Bucket(Objects(calls.aws(), REAL, folder.prefix, CLUSTER))


def test_only_the_last_entry_of_each_volume_is_read(bucket: S3Bucket, folder: Folder) -> None:
    assert bucket.volumes() == ()
    assert all(map(bucket.write_volume_entry, (first_use(B), first_use(A), taken_over(B, D))))
    folder.place(f"generations/volumes/{first_use(B).key}", "no longer read")
    folder.place("generations/volumes/notes.txt")
    assert bucket.volumes() == (first_use(A), taken_over(B, D))


def test_of_a_takeover_and_a_retirement_one_wins(bucket: S3Bucket) -> None:
    bucket.write_volume_entry(first_use(B))
    assert bucket.write_volume_entry(taken_over(B, D))
    assert not bucket.write_volume_entry(first_use(B).retirement("too late", NOW))
    assert bucket.write_volume_entry(taken_over(B, D)), "a repeated write is recognised"
    assert bucket.volumes() == (taken_over(B, D),)


@pytest.mark.parametrize("body", ["{", first_use(A).to_json()], ids=["no JSON", "about another volume"])
def test_an_invalid_entry_makes_the_ledger_unknown(bucket: S3Bucket, folder: Folder, body: str) -> None:
    folder.place(f"generations/volumes/{first_use(B).key}", body)
    with pytest.raises(Unavailable) as raised:
        bucket.volumes()
    assert raised.value.unknown.why is UnknownReason.MALFORMED
    assert first_use(B).key in str(raised.value)


def test_the_disk_names_its_volume(tmp_path: Path) -> None:
    (tmp_path / "id").write_text(f"{VOLUMES[A]}\n")
    assert DataRoot(tmp_path, SystemClock(), "boot", id_file=tmp_path / "id").read().volume == VOLUMES[A]
    assert DataRoot(tmp_path, SystemClock(), "boot").read().volume is None


@pytest.mark.parametrize("content", [None, b"", b"/dev/xvdb", b"\xff\xfe"])
def test_without_a_volume_id_the_disk_is_unknown(tmp_path: Path, content: bytes | None) -> None:
    if content is not None:
        (tmp_path / "id").write_bytes(content)
    with pytest.raises(Refused, match=r"etcd-kept-volume\.service must run before the agent"):
        DataRoot(tmp_path, SystemClock(), "boot", id_file=tmp_path / "id").read()


def test_a_handover_request_is_for_one_boot(tmp_path: Path) -> None:
    for boot in ("01-23", "45-67", "45-67"):
        DataRoot(tmp_path, SystemClock(), boot).request_handover()
    assert [each.name for each in tmp_path.iterdir()] == ["handover-4567"]
