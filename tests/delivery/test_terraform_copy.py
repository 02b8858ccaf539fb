"""The module etcd-copy, as docs/tasks/terraform.md sets it up, against the emulated AWS.

That only stores the replication's settings and the key's policy, so the policies are evaluated here.
"""

import json
import subprocess
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import boto3
import pytest
from botocore.exceptions import ClientError

from agent.aws.bucket_lifecycle import harmful_rules
from agent.model.aws.bucket_rules import BucketRules
from agent.model.aws.location import Location
from agent.model.bucket.sites import COPY_TAG, Origin, is_cluster_url
from lab.aws.iam.policies import Request, Statement, allowed, denied
from lab.client import Lab
from lab.spec import ACCOUNT, OPERATOR_KEY, REGION, LabSpec
from tests.delivery.account import strict_account
from tests.kit.etcd import versions
from tests.kit.lab.harness import running_lab, wait_until
from tests.kit.lab.log_archive import SETTINGS
from tests.kit.lab.recover_command import SURE
from tests.kit.lab.recovery import PACE, document, keys, record_key, root
from tests.kit.lab.stored_chunks import wait_in_archive
from tests.kit.lab.two_sites import COPY_BUCKET, two_sites
from tests.kit.manual.pages import Block, Blocks, aws_cli, joined, runs, tokens
from tests.kit.terraform import Terraform, TerraformFailed, example_in, network_of

pytestmark = [pytest.mark.delivery, pytest.mark.timeout(1800)]

SECTION = "second-site.md#the-terraform-module-for-the-copy"
UNASKED = ("-input=false", "-no-color", "-auto-approve")
COPY_REGION, READER = "eu-north-1", "arn:aws:iam::111122223333:role/ops"
SOURCE, COPY, ROOT = f"prod-etcd-{ACCOUNT}", f"prod-etcd-copy-{ACCOUNT}", "etcd/prod/"
FOLDERS = ("generations/", "snapshots/", "log/")
RECORD, SNAPSHOT = f"{ROOT}generations/000002.json", f"{ROOT}snapshots/any"
REPLICATING = {"ReplicateObject", "ReplicateDelete"}
WRITES = {"PutObject", "DeleteObject", "DeleteObjectVersion", "BypassGovernanceRetention", *REPLICATING}


def s3(action: str, bucket: str, key: str = "", context: Mapping[str, str] | None = None) -> Request:
    given = {"aws:securetransport": "true", "s3:resourceaccount": ACCOUNT, **(context or {})}
    resource = f"arn:aws:s3:::{bucket}/{key}".removesuffix("/")
    return Request(f"s3:{action}", resource, {name: [value] for name, value in given.items()})


def kms(action: str, key: str, through: str = "s3") -> Request:
    return Request(f"kms:{action}", key, {"kms:viaservice": [f"{through}.{key.split(':')[3]}.amazonaws.com"]})


def statements_of(policy: Any) -> list[Statement]:
    return list((json.loads(policy) if isinstance(policy, str) else policy)["Statement"])


def about(principal: str, policy: list[Statement]) -> list[Statement]:
    """Return a resource's statements that name this principal or all, in the form that the evaluator takes."""
    return [
        {**each, "Principal": "*"}
        for each in policy
        if each["Principal"] == "*" or each["Principal"]["AWS"] in (principal, [principal])
    ]


@dataclass(frozen=True)
class Applied:
    """The example without instances, and the page's `copy.tf`."""

    terraform: Terraform
    lab: Lab

    def there(self, service: str) -> Any:
        secret = {"aws_access_key_id": OPERATOR_KEY, "aws_secret_access_key": "lab"}
        return boto3.client(service, region_name=COPY_REGION, endpoint_url=self.lab.endpoint, **secret)

    def key_of(self, bucket: str) -> str:
        (rule,) = self.there("s3").get_bucket_encryption(Bucket=bucket)["ServerSideEncryptionConfiguration"]["Rules"]
        return str(rule["ApplyServerSideEncryptionByDefault"]["KMSMasterKeyID"])

    def replication(self) -> dict[str, Any]:
        return dict(self.lab.aws("s3").get_bucket_replication(Bucket=SOURCE)["ReplicationConfiguration"])

    def bucket_policy(self, bucket: str = COPY) -> list[Statement]:
        return statements_of(self.there("s3").get_bucket_policy(Bucket=bucket)["Policy"])

    def key_policy(self) -> list[Statement]:
        return statements_of(self.there("kms").get_key_policy(KeyId=self.key_of(COPY), PolicyName="default")["Policy"])

    def granted_to(self, role: str) -> list[Statement]:
        iam = self.lab.aws("iam")
        names = iam.list_role_policies(RoleName=role)["PolicyNames"]
        documents = [iam.get_role_policy(RoleName=role, PolicyName=each)["PolicyDocument"] for each in names]
        return [statement for each in documents for statement in statements_of(each)]

    def type_in(self, block: Block) -> None:
        environment = {
            **self.terraform.environment,
            "PATH": f"{aws_cli().parent}:{self.terraform.environment['PATH']}",
            "TF_CLI_ARGS_apply": "-auto-approve",
        }
        done = subprocess.run(
            ["bash", "-euo", "pipefail", "-c", block.script.replace("terraform ", f"{self.terraform.program} ")],
            cwd=self.terraform.folder, env=environment, capture_output=True, text=True, check=False,
        )  # fmt: skip
        assert done.returncode == 0, f"{block.script}{done.stdout}{done.stderr}"
        assert "Warning" not in done.stdout + done.stderr


@pytest.fixture(scope="module")
def applied(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Applied]:
    """With the provider 5. The provider 6 reads a bucket's tags from S3 Control, at a host that the lab lacks."""
    folder = tmp_path_factory.mktemp("copy")
    example = example_in(folder)
    with running_lab(strict_account(), folder / "lab") as lab:
        environment = {**example.environment, "AWS_ENDPOINT_URL": lab.endpoint}
        terraform = Terraform(example.folder, environment, example.program)
        (folder / ".aws").mkdir()
        (folder / ".aws/credentials").write_text(
            f"[backups]\naws_access_key_id = {OPERATOR_KEY}\naws_secret_access_key = lab\n"
        )
        (text,) = (token.content for section, token in tokens() if (section, token.info) == (SECTION, "text"))
        (terraform.folder / "copy.tf").write_text(text)
        variables = {"name": "prod", "size": 0, "load_balancer": False, "tls": "ca", "data_volumes": "kept"}
        (terraform.folder / "terraform.tfvars.json").write_text(json.dumps(network_of(lab) | variables))
        terraform("init", "-input=false", "-no-color")
        assert "Warning" not in terraform("apply", *UNASKED)
        yield Applied(terraform, lab)
        assert_only_a_forced_destroy_deletes_the_copy(Applied(terraform, lab))


@runs(SECTION)
def test_the_page_is_typed(blocks: Blocks, applied: Applied) -> None:
    block = joined(blocks)
    # The emulated AWS has no batch jobs. With this option the CLI checks the arguments, and sends nothing.
    applied.type_in(block.filled({"copy_older_objects)": "copy_older_objects) --generate-cli-skeleton output"}))
    applied.terraform("fmt", "-check", "copy.tf")


def test_a_second_plan_has_only_the_rules_which_replicate_what_a_restore_reads(applied: Applied) -> None:
    """moto answers a rule without its filter, its delete markers and its choice of objects, so the plan shows those."""
    (change,) = (each for each in applied.terraform.changes() if each["module_address"] == "module.copy")
    assert (change["type"], change["change"]["actions"]) == ("aws_s3_bucket_replication_configuration", ["update"])
    stored, sent = (change["change"][each]["rule"] for each in ("before", "after"))
    forgotten = dict.fromkeys(("filter", "delete_marker_replication", "source_selection_criteria"))
    assert [each | forgotten for each in stored] == [each | forgotten for each in sent]

    assert [each["filter"][0]["prefix"] for each in sent] == [ROOT + each for each in FOLDERS]
    assert len({each["priority"] for each in sent}) == len(sent)
    for each in sent:
        assert each["delete_marker_replication"] == [{"status": "Enabled"}]
        assert each["source_selection_criteria"][0]["sse_kms_encrypted_objects"] == [{"status": "Enabled"}]
    for each in applied.replication()["Rules"]:
        assert (each["Status"], each["Destination"]["Bucket"]) == ("Enabled", f"arn:aws:s3:::{COPY}")
        assert each["Destination"]["EncryptionConfiguration"] == {"ReplicaKmsKeyID": applied.key_of(COPY)}


def test_the_copy_names_its_source_and_expires_only_old_versions(applied: Applied) -> None:
    client, outputs = applied.there("s3"), applied.terraform.outputs()["copy"]
    assert (outputs["url"], outputs["region"]) == (f"s3://{COPY}/etcd/prod", COPY_REGION)
    assert is_cluster_url(outputs["url"])
    tags = {each["Key"]: each["Value"] for each in client.get_bucket_tagging(Bucket=COPY)["TagSet"]}
    assert Origin.from_tag(tags[COPY_TAG]) == Origin(Location(ACCOUNT, REGION), SOURCE)

    lock = client.get_object_lock_configuration(Bucket=COPY)["ObjectLockConfiguration"]
    assert lock["Rule"]["DefaultRetention"].items() >= {"Mode": "GOVERNANCE", "Days": 14}.items()
    rules = client.get_bucket_lifecycle_configuration(Bucket=COPY)["Rules"]
    assert harmful_rules(rules, COPY, ROOT) == BucketRules()
    assert [(each["Expiration"], each["NoncurrentVersionExpiration"]) for each in rules] == 2 * [
        ({"ExpiredObjectDeleteMarker": True}, {"NoncurrentDays": 14})
    ]


def test_the_replication_has_its_rights_in_both_accounts(applied: Applied) -> None:
    """The actions are those of AWS's "Setting up permissions", "Object Lock considerations" and "Batch Replication"."""
    role = applied.replication()["Role"]
    granted, as_role = applied.granted_to(role.rpartition("/")[2]), {"aws:principalarn": role}
    at_source = [*granted, *about(role, applied.bucket_policy(SOURCE))]
    for action in ("GetReplicationConfiguration", "ListBucket", "PutInventoryConfiguration"):
        assert allowed(s3(action, SOURCE), at_source)
    for key in (f"{ROOT}{folder}any" for folder in FOLDERS):
        for action in ("VersionForReplication", "VersionAcl", "VersionTagging", "Retention", "LegalHold"):
            assert allowed(s3(f"GetObject{action}", SOURCE, key), at_source)
        assert allowed(s3("InitiateReplication", SOURCE, key), at_source)
        for policy in (granted, about(role, applied.bucket_policy())):
            may = {each for each in WRITES if allowed(s3(each, COPY, key, as_role), policy)}
            assert may == REPLICATING
    assert not allowed(s3("ReplicateObject", COPY, RECORD, {"s3:resourceaccount": "999999999999"}), granted)

    assert allowed(kms("Decrypt", applied.key_of(SOURCE)), granted)
    assert not allowed(kms("Decrypt", applied.key_of(SOURCE), "ssm"), granted), "the certificate authority"
    for policy in (granted, about(role, applied.key_policy())):
        assert all(allowed(kms(each, applied.key_of(COPY)), policy) for each in ("Encrypt", "Decrypt"))


def test_the_instances_have_no_right_on_the_copy_and_cannot_lock_a_source(applied: Applied) -> None:
    granted = applied.granted_to(applied.terraform.outputs()["role"])
    once = {"s3:if-none-match": "*"}
    assert allowed(s3("PutObject", SOURCE, SNAPSHOT, once), granted)
    actions = {each for statement in granted for each in statement["Action"] if statement["Effect"] == "Allow"}
    assert not [each for each in actions if "*" in each]
    for service, action in (each.split(":") for each in actions):
        if service == "s3":
            assert not any(allowed(s3(action, COPY, key, once), granted) for key in ("", RECORD, SNAPSHOT))
        if service == "kms":
            assert not allowed(kms(action, applied.key_of(COPY)), granted)
    assert not actions & {"s3:PutObjectRetention", "s3:PutObjectLegalHold", "s3:PutReplicationConfiguration"}


def test_an_administrator_cannot_write_to_the_copy(applied: Applied) -> None:
    administrator = {"aws:principalarn": f"arn:aws:iam::{ACCOUNT}:role/admin"}
    assert all(denied(s3(each, COPY, RECORD, administrator), applied.bucket_policy()) for each in WRITES)
    assert denied(s3("GetObject", COPY, RECORD, {"aws:securetransport": "false"}), applied.bucket_policy())
    with pytest.raises(ClientError, match="explicit deny"):
        applied.there("s3").put_object(Bucket=COPY, Key=RECORD, Body=b"{}", IfNoneMatch="*")


def test_a_reader_of_another_account_reads_and_a_fencer_only_fences(applied: Applied) -> None:
    outputs = applied.terraform.outputs()["copy"]
    reads, fences = statements_of(outputs["reader_policy"]), statements_of(outputs["fence_policy"])
    for policy in (reads, about(READER, applied.bucket_policy())):
        for action in ("GetBucketTagging", "GetBucketVersioning", "GetLifecycleConfiguration", "ListBucketVersions"):
            assert allowed(s3(action, COPY), policy)
        assert all(allowed(s3(each, COPY, SNAPSHOT), policy) for each in ("GetObject", "GetObjectVersion"))
        assert not any(allowed(s3(each, COPY, SNAPSHOT), policy) for each in WRITES)
    for policy in (reads, about(READER, applied.key_policy())):
        assert allowed(kms("Decrypt", applied.key_of(COPY)), policy)
    assert not allowed(s3("GetObject", COPY, SNAPSHOT), about(f"{READER}-2", applied.bucket_policy()))

    assert all(allowed(s3("ListBucket", SOURCE, "", {"s3:prefix": ROOT + each}), fences) for each in FOLDERS)
    assert all(allowed(s3("GetObject", SOURCE, each), fences) for each in (RECORD, f"{ROOT}log/any"))
    assert allowed(s3("PutObject", SOURCE, RECORD, {"s3:if-none-match": "*"}), fences)
    assert all(allowed(kms(each, applied.key_of(SOURCE)), fences) for each in ("Decrypt", "GenerateDataKey"))
    assert not allowed(s3("PutObject", SOURCE, RECORD), fences)
    assert not allowed(s3("GetObject", SOURCE, SNAPSHOT), fences)
    assert not allowed(kms("Decrypt", applied.key_of(SOURCE), "ssm"), fences)
    for policy, bucket in ((reads, COPY), (fences, SOURCE)):
        assert denied(s3("GetObject", bucket, RECORD, {"s3:resourceaccount": "999999999999"}), policy)


def test_the_policies_of_people_suffice_for_a_restore_and_its_fence(applied: Applied, tmp_path: Path) -> None:
    """In two labs with real clusters, whose bucket names replace the module's. Their objects have no KMS key."""
    outputs = applied.terraform.outputs()["copy"]
    spec = LabSpec(instances=1, etcd=str(versions.default().etcd), settings=SETTINGS, pace=PACE, enforces_iam=True)
    with two_sites(tmp_path, spec) as sites:
        wait_in_archive(sites.old, 1)
        sites.replicator.catch_up()
        wait_until(lambda: keys(sites.new, "generations/settings/"), 120, "the new site's settings")

        def renamed(policy: str) -> str:
            bucket, prefix = root(sites.old)
            return str(outputs[policy]).replace(COPY, COPY_BUCKET).replace(SOURCE, bucket).replace(ROOT, prefix)

        operates = sites.operator.run("iam-policy", "--for", "operator", *sites.at_new).stdout
        new = sites.operator.under("restorer", operates, renamed("reader_policy"))
        old = replace(sites.operator, lab=sites.old).under("fencer", renamed("fence_policy")).variables
        credentials = new.home / "credentials"
        credentials.write_text("[old]\n" + "".join(f"{k.lower()} = {v}\n" for k, v in old.items() if "ACCESS_KEY" in k))
        new = new.having(AWS_SHARED_CREDENTIALS_FILE=str(credentials))

        for words in (
            ("snapshot", "verify", "--all", *sites.at_copy),
            ("recover", *sites.at_new, "--from-copy", sites.copy, "--old-profile", "old", *SURE),
        ):
            done = new.run(*words, timeout=300)
            assert done.returncode == 0, done.stdout + done.stderr
            assert "denied" not in (done.stdout + done.stderr).lower()
        assert document(sites.old, record_key(2))["cause"]["kind"] == "moved"


def assert_only_a_forced_destroy_deletes_the_copy(applied: Applied) -> None:
    terraform, client, key = applied.terraform, applied.there("s3"), applied.key_of(COPY)

    def protections() -> list[Any]:
        reads = (
            client.get_bucket_policy, client.get_bucket_versioning, client.get_bucket_encryption,
            client.get_public_access_block, client.get_bucket_lifecycle_configuration, client.get_bucket_tagging,
            client.get_bucket_ownership_controls, client.get_object_lock_configuration,
        )  # fmt: skip
        answers = [*(read(Bucket=COPY) for read in reads), applied.there("kms").describe_key(KeyId=key)]
        return [each | {"ResponseMetadata": None} for each in answers]

    before = protections()
    with pytest.raises(TerraformFailed, match="DeleteBucketPolicy"):
        terraform("destroy", *UNASKED, "-target=module.copy")
    assert protections() == before

    file = terraform.folder / "copy.tf"
    file.write_text(file.read_text().replace("force_destroy = false", "force_destroy = true"))
    terraform("apply", *UNASKED, "-target=module.copy")
    terraform("destroy", *UNASKED, "-target=module.copy")
    assert {each["Name"] for each in client.list_buckets()["Buckets"]} & {SOURCE, COPY} == {SOURCE}
    assert applied.there("kms").describe_key(KeyId=key)["KeyMetadata"]["KeyState"] == "PendingDeletion"
