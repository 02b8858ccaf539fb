"""The real agents notice that backups have left the bucket."""

from datetime import UTC, datetime

import pytest

from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.harness import summary_of, wait_until
from tests.kit.lab.log_archive import archiving_lab
from tests.kit.lab.recovery import keys, root
from tests.kit.lab.stored_chunks import chunk_keys
from tests.kit.load import steady_load

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]


@pytest.mark.parametrize("what", ["chunk", "snapshots/"])
def test_every_status_reports_a_deleted_chunk_or_an_overwritten_snapshot(make_lab: MakeLab, what: str) -> None:
    lab = archiving_lab(make_lab)
    bucket, prefix = root(lab)

    def backups() -> list[dict]:
        return [summary_of(each).get("backups", {}) for each in lab.instances()]

    def knows_a_snapshot(known: dict) -> bool:
        return bool(known.get("protected") and known["snapshots"]["newest"])

    with steady_load(lab, 10):
        wait_until(lambda: all(map(knows_a_snapshot, backups())), 60, "every agent to know the snapshot")
        enough = len(chunk_keys(lab, 1)) + 10
        wait_until(lambda: len(chunk_keys(lab, 1)) > enough, 120, "more chunks", every_s=1)
        assert not any(each["vanished"] for each in backups())
        if what == "chunk":
            lab.aws("s3").delete_object(Bucket=bucket, Key=prefix + sorted(chunk_keys(lab, 1))[2])
        else:
            data = next(each for each in keys(lab, "snapshots/") if each.endswith(".db.zst"))
            lab.aws("s3").put_object(Bucket=bucket, Key=prefix + data, Body=b"garbage")
        harmed_at = datetime.now(UTC)
        wait_until(lambda: all(each.get("vanished") for each in backups()), 120, "every status to say so", every_s=1)
    for each in backups():
        assert each["vanished"]["example"].startswith(what)
        assert datetime.fromisoformat(each["vanished"]["whole_at"]) < harmed_at
