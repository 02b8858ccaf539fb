"""Credentials that end, from each kind of provider: the error, and what is known beforehand."""

import json
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from pathlib import Path
from time import perf_counter

import pytest
from botocore.credentials import RefreshableCredentials

from agent.aws.credentials import GuardedCredentials
from agent.aws.objects import Objects
from agent.aws.session import Aws
from agent.bucket.snapshot_store import SnapshotStore
from agent.model.aws.credentials import Expiring
from agent.model.faults import CallError
from agent.model.known import UnknownReason
from agent.system.clock import SystemClock
from tests.kit.aws.bucket_contents import BIG, CLUSTER, committed, manifest
from tests.kit.aws.moto_server import PATIENT, REAL, REGION, Gateway, s3_error, unavailable

Profile = Callable[..., Objects]
SSO = "sso_start_url = https://sso.invalid\nsso_region = us-east-1\nsso_account_id = 1\nsso_role_name = operator"


@pytest.fixture
def profile(gateway: Gateway, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Profile:
    gateway.clear()
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("AWS_CONFIG_FILE", str(tmp_path / "config"))

    def with_lines(lines: str, *, by_a_person: bool = True) -> Objects:
        (tmp_path / "config").write_text(f"[profile own]\n{lines}\n")
        return Objects(Aws(REGION, PATIENT, PATIENT, profile="own", by_a_person=by_a_person), REAL, "ending", CLUSTER)

    return with_lines


def issue(minutes: int, key: str = "AKIAOWN") -> None:
    end = datetime.now(UTC) + timedelta(minutes=minutes)
    keys = {"Version": 1, "AccessKeyId": key, "SecretAccessKey": "own", "Expiration": end.isoformat()}
    Path("keys").write_text(json.dumps(keys), encoding="utf-8")


@pytest.mark.parametrize(
    ("lines", "cause"),
    [
        ("credential_process = cat keys", "still expired"),
        ("credential_process = ./missing", "No such file"),
        ("credential_process = false", "custom-process"),
        ("credential_process = echo log in", "Expecting value"),
        ("credential_process = echo []", "list"),
        ("role_arn = arn:aws:iam::123456789012:role/operator\nweb_identity_token_file = missing", "No such file"),
        (SSO, "SSO"),
    ],
)
def test_any_failure_of_a_provider_names_the_credentials(profile: Profile, lines: str, cause: str) -> None:
    issue(minutes=-1)
    objects = profile(lines)
    store = SnapshotStore(objects)
    requests: tuple[Callable[[], object], ...] = (
        lambda: objects.get("x"),
        lambda: store.verify(manifest()),
        lambda: committed(store, BIG),
    )
    for request in requests:
        with unavailable(UnknownReason.OURS, f"credentials of profile own have expired or .*{cause}.*: renew them"):
            request()


def test_a_profile_of_aws_login_names_the_extra_that_it_needs(profile: Profile) -> None:
    """The lock files lack that extra, as the packages do."""
    objects = profile("login_session = arn:aws:iam::123456789012:user/ann")
    with unavailable(UnknownReason.OURS, r"`aws login`.*extra `login`"):
        objects.get("x")


def test_keys_are_used_to_their_end_although_they_cannot_be_renewed(profile: Profile) -> None:
    issue(minutes=9)
    objects = profile("credential_process = cat keys")
    assert objects.get("x") is None
    Path("keys").unlink()
    assert objects.get("x") is None


def test_only_a_near_end_that_no_renewal_moves_is_reported(profile: Profile) -> None:
    issue(minutes=12)
    aws = profile("credential_process = cat keys").aws
    found = aws.expiring(lambda _: None)
    assert found is not None
    assert found.left is not None
    assert timedelta(0) < found.left <= timedelta(minutes=12)
    assert aws.expiring(lambda _: issue(minutes=13)) is None
    issue(minutes=600)
    assert aws.expiring(lambda _: None) is None


@pytest.mark.parametrize("renews", [True, False])
def test_a_role_of_15_minutes_is_reported_only_if_its_renewal_fails(
    profile: Profile, gateway: Gateway, renews: bool
) -> None:
    role = "role_arn = arn:aws:iam::123456789012:role/operator\nduration_seconds = 900\nsource_profile = first"
    aws = profile(f"{role}\n[profile first]\naws_access_key_id = AKIAOWN\naws_secret_access_key = own").aws
    if not renews:
        gateway.spoil("AssumeRole", 403, s3_error("AccessDenied"), skip=1)
    assert (aws.expiring(SystemClock().sleep) is None) == renews
    assert len(gateway.requests("AssumeRole")) == 2


@pytest.mark.parametrize("method", ["login", "iam-role"])
@pytest.mark.parametrize(("minutes", "is_reported"), [(14, False), (6, False), (3, True)])
def test_a_provider_that_renews_late_is_reported_only_once_it_has_not(
    method: str, minutes: int, is_reported: bool
) -> None:
    end = datetime.now(UTC) + timedelta(minutes=minutes)
    cached = {"access_key": "AKIAOWN", "secret_key": "own", "token": "own", "expiry_time": end.isoformat()}
    credentials = RefreshableCredentials.create_from_metadata(cached, lambda: cached, method)
    assert (GuardedCredentials(credentials, "own").expiring(lambda _: None) is not None) == is_reported


@pytest.mark.parametrize(
    ("source", "minutes", "is_reported"), [("login_session", 14, False), ("login_session", 3, True), ("sso", 14, True)]
)
def test_a_profile_that_asks_the_aws_cli_renews_as_late_as_its_login(
    profile: Profile, source: str, minutes: int, is_reported: bool
) -> None:
    issue(minutes)
    Path("aws").write_text("cat keys", encoding="utf-8")
    asks = "credential_process = sh aws configure export-credentials --profile first"
    aws = profile(f"{asks}\n[profile first]\n{source} = ann").aws
    assert (aws.expiring(lambda _: None) is not None) == is_reported


def test_keys_with_a_session_token_have_an_unknown_end(profile: Profile) -> None:
    keys = "aws_access_key_id = AKIAOWN\naws_secret_access_key = own"
    assert profile(keys).aws.expiring(lambda _: None) is None
    temporary = profile(f"{keys}\naws_session_token = own").aws
    assert temporary.expiring(lambda _: None) == Expiring("the AWS credentials of profile own", None)


@pytest.mark.parametrize("code", ["InvalidAccessKeyId", "ExpiredToken", "AccessDenied"])
def test_refused_keys_are_replaced_in_every_client(profile: Profile, gateway: Gateway, code: str) -> None:
    issue(minutes=360)
    objects = profile("credential_process = cat keys", by_a_person=False)
    transfers = objects.aws.bulk_s3(1, PATIENT)
    issue(minutes=360, key="AKIANEW")
    gateway.spoil("PUT", 403, s3_error(code))
    objects.put(code, "sent again", once=True)
    assert objects.get(code)["Body"] == b"sent again"
    assert "AKIANEW" in transfers.generate_presigned_url("get_object", {"Bucket": REAL, "Key": "x"})


@pytest.mark.parametrize("provider", ["has the same keys", "fails", "is a person's"])
def test_a_lasting_denial_rarely_asks_the_provider(profile: Profile, gateway: Gateway, provider: str) -> None:
    issue(minutes=360)
    by_a_person = provider == "is a person's"
    objects = profile("credential_process = sh -c 'echo >> asked; cat keys'", by_a_person=by_a_person)
    assert objects.get("x") is None
    if provider == "fails":
        Path("keys").unlink()
    gateway.spoil("PUT", 403, s3_error("AccessDenied"), times=5)
    began = perf_counter()
    for _ in range(5):
        with pytest.raises(CallError, match="denied"):
            objects.put("x", "", once=True)
    asked_again = len(Path("asked").read_bytes()) - 1
    assert asked_again == 0 if by_a_person else 1 <= asked_again <= 1 + (perf_counter() - began) / 15
    assert objects.get("x") is None, "the old keys stay"
