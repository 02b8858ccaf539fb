"""Every request to the cluster's bucket names its owner, and the bucket's own content never says who that is."""

import json
import random
from hashlib import sha256

import pytest

from agent.aws.permissions import Holder, Scope, policy
from agent.aws.tagged_groups import BUCKET_OWNER_TAG
from agent.cli import main as cli
from agent.model.faults import Refused
from agent.settings import loading, published
from agent.wiring.clients import Wiring
from agent.wiring.instance import InstanceWiring
from lab.aws.iam.policies import Request, allowed
from tests.cli import operators_machine
from tests.kit.aws.bucket_contents import NAME
from tests.kit.aws.imds_server import IDENTITY, lab_imds
from tests.kit.aws.moto_server import REAL, REGION, client, s3_error

pytestmark = pytest.mark.tier("push")

gateway, desk = operators_machine.gateway, operators_machine.desk
OURS, OTHER = "123456789012", "210987654321"
OF_THE_INSTANCE = IDENTITY["accountId"]


def clients(desk, owner=OURS):
    return Wiring(loading.load(desk.config, flags={"storage.owner": owner}))


def expected_by(gateway, run):
    """Return the owners that the requests to the bucket expected. The other services' requests are `POST /`."""
    gateway.clear()
    run()
    return {owner for line, owner in zip(gateway.heard, gateway.owners, strict=True) if f" /{REAL}" in line}


@pytest.mark.tier("night")
def test_documents_listings_parts_and_ranges_name_the_owner(desk, gateway):
    side, database = clients(desk), random.Random(1).randbytes(9 << 20)
    gateway.clear()
    side.store.upload(NAME, [database, sha256(database).digest()])
    with side.store.open_url(f"s3://{REAL}/etcd/{desk.cluster}/{NAME.data_key}") as pieces:
        assert b"".join(pieces).startswith(database)
    assert side.bucket.head() is None
    for kind in ("uploads", "partNumber", "^POST .*uploadId", "^GET .*zst", "generations"):
        assert gateway.requests(kind), kind
    assert set(gateway.owners) == {OURS}


@pytest.fixture
def on_an_instance(monkeypatch):
    """IMDS answers, for an instance of the account `OF_THE_INSTANCE`. The credentials are still an operator's."""
    with lab_imds() as imds:
        monkeypatch.setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", imds.gateway.url)
        monkeypatch.delenv("AWS_EC2_METADATA_DISABLED")
        yield


@pytest.mark.usefixtures("on_an_instance")
def test_by_default_an_agent_expects_its_instances_account_and_needs_no_sts(desk, gateway):
    agent = InstanceWiring(loading.load(desk.config))
    assert expected_by(gateway, lambda: agent.background_clients().bucket.head()) == {OF_THE_INSTANCE}  # noqa: PLW0108
    assert expected_by(gateway, lambda: agent.bucket.head()) == {OF_THE_INSTANCE}  # noqa: PLW0108
    assert not gateway.requests("GetCallerIdentity")


def test_by_default_a_command_expects_the_account_of_its_credentials(desk, gateway):
    assert expected_by(gateway, lambda: desk.run("snapshot", "list")) == {OURS}
    assert len(gateway.requests("GetCallerIdentity")) == 1


@pytest.mark.usefixtures("on_an_instance")
def test_an_operator_on_an_instance_needs_no_route_to_sts(desk, gateway):
    assert expected_by(gateway, lambda: desk.side.bucket.head()) == {OURS}  # noqa: PLW0108

    def without_sts():
        gateway.spoil("GetCallerIdentity", 500, times=99)
        desk.side.bucket.head()

    assert expected_by(gateway, without_sts) == {OF_THE_INSTANCE}


def test_without_a_known_account_nothing_is_sent_to_the_bucket(desk, gateway):
    gateway.spoil("GetCallerIdentity", 500, times=99)
    side = desk.side
    for request in (side.bucket.handover, lambda: side.store.upload(NAME, [b"x" * 512, sha256(b"x" * 512).digest()])):
        with pytest.raises(Refused, match=r"add --set storage\.owner=ID"):
            request()
    assert not gateway.requests(f" /{REAL}")


def test_by_default_a_bucket_copy_must_have_the_same_owner(desk, gateway):
    client("s3").create_bucket(Bucket="the-copy", CreateBucketConfiguration={"LocationConstraint": REGION})
    desk.instances(0)
    gateway.clear()
    desk.run("recover", "--from-copy", "s3://the-copy/etcd/old", "--dry-run")
    sent = zip(gateway.heard, gateway.owners, strict=True)
    assert {owner for line, owner in sent if " /the-copy" in line} == {OURS}


@pytest.mark.parametrize("holder", Holder)
def test_by_default_a_printed_policy_allows_only_a_bucket_of_the_holders_account(desk, capsys, holder):
    def may_list(owner, *settings):
        assert desk.run("iam-policy", "--for", holder, "--set=tls.mode=ca", *settings) == 0
        context = {"s3:resourceaccount": [owner], "aws:principalaccount": [OURS]}
        statements = json.loads(capsys.readouterr().out)["Statement"]
        return allowed(Request("s3:ListBucket", f"arn:aws:s3:::{REAL}", context), statements)

    assert may_list(OURS)
    assert not may_list(OTHER)
    assert may_list(OTHER, "--set=storage.owner=")


def test_with_an_empty_setting_and_in_another_bucket_no_owner_is_named(desk, gateway):
    assert expected_by(gateway, lambda: clients(desk, "").bucket.head()) == {""}  # noqa: PLW0108
    client("s3").create_bucket(Bucket="imports", CreateBucketConfiguration={"LocationConstraint": REGION})
    client("s3").put_object(Bucket="imports", Key="old.db", Body=b"data")
    gateway.clear()
    with clients(desk).store.open_url("s3://imports/old.db") as pieces:
        assert b"".join(pieces) == b"data"
    assert set(gateway.owners) == {""}


@pytest.mark.parametrize(
    ("message", "may_be_the_owner"),
    [
        ("Access Denied", True),
        ("is not authorized to perform: s3:GetObject with an explicit deny in an identity-based policy", True),
        ("is not authorized to perform: s3:GetObject because no identity-based policy allows it", False),
        ("is not authorized to perform: kms:Decrypt on a key", False),
    ],
)
def test_a_denial_says_that_the_owner_may_be_the_cause(desk, gateway, message, may_be_the_owner):
    side = clients(desk)
    gateway.spoil(f" /{REAL}", 403, s3_error("AccessDenied").replace(b"said the test", message.encode()), times=99)
    for request in (side.bucket.handover, lambda: side.store.upload(NAME, [b"x" * 512, sha256(b"x" * 512).digest()])):
        with pytest.raises(Refused) as raised:
            request()
        hint = f"was denied: the bucket may not belong to account {OURS} (storage.owner)"
        assert (hint in str(raised.value)) == may_be_the_owner


@pytest.mark.tier("night")
def test_by_name_the_owner_is_never_what_the_bucket_says(desk, gateway, capsys):
    def shown(*words, cluster=desk.cluster):
        def run():
            assert cli.main(["iam-policy", "--cluster", cluster, *words]) == 0

        (sent,) = expected_by(gateway, run)
        last = json.loads(capsys.readouterr().out)["Statement"][-1]
        assert last.get("Condition", {}).get("StringNotEquals", {}).get("s3:ResourceAccount", "") == sent
        return sent

    desk.publish({"storage.owner": "666666666666"})
    assert shown(cluster=f"s3://{REAL}/etcd/{desk.cluster}") == OURS, "without a group, the caller's account"
    desk.instances(0)
    desk.tag()
    assert shown() == OURS, "the group's account"
    on = {"ResourceId": desk.cluster, "ResourceType": "auto-scaling-group", "PropagateAtLaunch": False}
    client("autoscaling").create_or_update_tags(Tags=[{"Key": BUCKET_OWNER_TAG, "Value": OTHER, **on}])
    assert shown() == OTHER
    assert expected_by(gateway, lambda: cli.main(["clusters"])) == {OTHER}
    capsys.readouterr()
    assert shown("--set", f"storage.owner={OURS}") == OURS
    assert shown("--set", "storage.owner=auto") == OTHER
    assert shown("--set", "storage.owner=") == ""
    assert expected_by(gateway, lambda: desk.by_name("iam-policy", "--set", "storage.owner=me")) == set()
    assert "12 digits" in capsys.readouterr().err


def test_the_owner_is_not_published(desk):
    assert "storage.owner" not in published.values_of(clients(desk).settings)


@pytest.mark.parametrize("holder", Holder)
@pytest.mark.parametrize(
    ("action", "key"), [("s3:ListBucket", ""), ("s3:GetObject", "/prod/generations/settings/000001.json")]
)
def test_the_policies_allow_nothing_in_another_accounts_bucket(holder, action, key):
    statements = policy(Scope("acme", "prod/", groups=("prod",), bucket_owner=OURS), holder)["Statement"]
    for account in (OURS, OTHER):
        request = Request(action, f"arn:aws:s3:::acme{key}", {"s3:resourceaccount": [account]})
        assert allowed(request, statements) == (account == OURS)
