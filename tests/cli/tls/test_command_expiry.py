"""The `tls` commands before and after the authority's expiry, on moto's Parameter Store."""

from datetime import UTC, datetime, timedelta
from pathlib import Path
from uuid import uuid4

import pytest

from agent.aws.session import Aws
from agent.cli.main import main
from agent.model.host.certificates import Authorities
from agent.tls.authorities import AuthorityStore
from agent.tls.signing import AUTHORITY_LIFE
from tests.kit.aws.moto_server import PATIENT, REAL, REGION

pytestmark = pytest.mark.usefixtures("gateway")


class Cluster:
    """A cluster whose authorities have so many days left. The first one issues."""

    def __init__(self, *days_left: int) -> None:
        self.path = f"/etcd-asg-agent/{uuid4().hex}"
        made = (datetime.now(UTC) - AUTHORITY_LIFE + timedelta(days=each) for each in days_left)
        aws = Aws(REGION, PATIENT, PATIENT)
        self.store = AuthorityStore(aws, self.path, "", f"s3://{REAL}/prod", lambda: next(made))
        for number in range(len(days_left)):
            self.store.create(number + 1, "a test")

    def tls(self, *words: str, settings: tuple[str, ...] = ("tls.mode=ca",)) -> int:
        given = ("cluster.name=prod", f"storage.bucket={REAL}", *settings, f"tls.parameters={self.path}")
        return main(["tls", *words, f"--region={REGION}", *(f"--set={each}" for each in given)])


@pytest.mark.parametrize("verb", ["issue", "rotate", "status"])
def test_an_expired_authority_is_named_with_its_remedy(
    verb: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    flags = ("--client=app", f"--out={tmp_path}") if verb == "issue" else ()
    assert Cluster(-1).tls(verb, *flags) == 1
    assert "tls init" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("days_left", "number"), [((-1,), 2), ((-1, 100), 2), ((-2, -1), 3)], ids=["alone", "in a rotation", "both"]
)
def test_init_replaces_an_expired_authority_and_no_valid_one(days_left: tuple[int, ...], number: int) -> None:
    cluster = Cluster(*days_left)
    assert [cluster.tls("init", "--number=1"), cluster.tls("init"), cluster.tls("init")] == [1, 0, 1]
    assert cluster.store.authorities() == Authorities((number,), number)


@pytest.mark.parametrize(
    ("days_left", "number", "replaces_one"),
    [((), 1, False), ((), 2, True), ((-1,), 2, True)],
    ids=["first", "lost", "expired"],
)
def test_init_names_the_remaining_steps_whenever_it_replaces_an_authority(
    days_left: tuple[int, ...], number: int, replaces_one: bool, capsys: pytest.CaptureFixture[str]
) -> None:
    assert Cluster(*days_left).tls("init", f"--number={number}", "--set=tls.kms_key_id=alias/aws/ssm") == 0
    said = capsys.readouterr().out
    steps = [line for line in said.splitlines() if line.startswith((" 1. ", " 2. "))]
    assert [("systemctl stop etcd" in step, "tls issue" in step) for step in steps] == (
        [(True, False), (False, True)] if replaces_one else []
    )
    assert ("Done" in said) is not replaces_one


def test_init_orders_no_stop_of_members_that_use_their_own_files(capsys: pytest.CaptureFixture[str]) -> None:
    """During a change of mode, such members also trust the CA. They keep their quorum, so their agents restart them."""
    files = [f"tls.{each}=/etc/etcd/{each}.pem" for each in ("ca", "cert", "key", "peer_ca", "peer_cert", "peer_key")]
    assert (
        Cluster().tls("init", "--number=2", settings=("tls.mode=files", "tls.also=ca", "tls.kms_key_id=abc", *files))
        == 0
    )
    assert "systemctl stop etcd" not in capsys.readouterr().out
