"""Compares the Terraform module's templates with the agent's settings and policy, without Terraform."""

import json
import re
from dataclasses import replace

import pytest

from agent.aws.bucket_lifecycle import harmful_rules
from agent.aws.permissions import Holder, policy
from agent.cli.doctor.alarm_delivery import Expected
from agent.cli.iam_policy import with_its_family
from agent.model.aws.alarm import ALARM_ON, ALARM_TAG, DIMENSION, NAMESPACE
from agent.model.aws.fleet import MODULES_TAG
from agent.settings import loading
from agent.settings.schema import AwsOptions, Settings
from agent.telemetry.runbook import served_page
from agent.wiring.iam_scope import iam_scope
from lab.aws.iam.policies import Request, allowed
from tools.render_policy import (
    AUTHORITY,
    MODULE,
    PEOPLE,
    REPLACE,
    TEMPLATE,
    VOLUMES,
    rendered,
    rendered_for,
    rendered_for_an_authority,
    rendered_for_kept_volumes,
    rendered_for_replacements,
)

GIVEN = {
    "partition": "aws",
    "account": "123456789012",
    "region": "eu-west-1",
    "bucket": "acme-etcd",
    "root": "team/etcd/prod/",
    "cluster": "prod",
    "prefix": "team/etcd",
    "kms_key_arn": "arn:aws:kms:eu-west-1:123456789012:key/abc",
    "bucket_tag": "acme-etcd/team/etcd",
}
KEY = GIVEN["kms_key_arn"]
PLACE = {
    "cluster.name": GIVEN["cluster"],
    "discovery.tags": f"{MODULES_TAG}={GIVEN['cluster']}",
    "storage.bucket": GIVEN["bucket"],
    "storage.prefix": GIVEN["prefix"],
    "storage.owner": GIVEN["account"],
    "storage.kms_key_id": KEY,
}
WITH_A_CA = {"tls.mode": "ca", "tls.kms_key_id": KEY}
WITH_FILES = {"tls.mode": "files"} | {
    f"tls.{name}": f"/tls/{name}" for name in ("ca", "cert", "key", "peer_ca", "peer_cert", "peer_key")
}
WITH_KEPT_VOLUMES = {"volumes.kept": "true", "volumes.kms_key_id": KEY}


def filled(text: str) -> str:
    """As templatefile fills it in."""
    return re.sub(r"\$\{(\w+)\}", lambda found: GIVEN[found[1]], text).replace("$${", "${")


def settings_with(options: dict[str, str]) -> Settings:
    """Return the module's settings with these options. test_terraform_example.py compares those of a real apply."""
    return replace(loading.load(None, flags=PLACE | options), aws=AwsOptions(region=GIVEN["region"]))


def role_with_see_launches(settings: Settings) -> dict:
    """Return what `iam-policy` prints, and the statement that the module keeps only with `see_launches`."""
    return policy(replace(iam_scope(settings), user_data_region=GIVEN["region"]))


def test_the_template_matches_the_permission_table() -> None:
    assert REPLACE.read_text() == rendered_for_replacements(), "python -m tools.render_policy writes it anew"
    assert TEMPLATE.read_text() == rendered(), "python -m tools.render_policy writes it anew"


def test_the_module_gives_each_policys_template_all_its_values() -> None:
    """A new statement in the agent's table may need a further one, and every `plan` would fail without it."""
    for template in MODULE.glob("iam-*"):
        caller = MODULE / ("people.tf" if template in PEOPLE.values() else "role.tf")
        (call,) = re.findall(r"templatefile\(.*?, \{\n(.*?)\}\)", caller.read_text(), re.DOTALL)
        given = set(re.findall(r"(\w+) += ", call))
        assert set(re.findall(r"\$\{(\w+)\}", template.read_text())) <= given, template.name


def test_the_roles_policy_equals_iam_policy() -> None:
    settings = settings_with({})
    assert json.loads(filled(TEMPLATE.read_text())) == role_with_see_launches(settings)


def test_the_role_reads_user_data_only_in_the_clusters_region() -> None:
    statements = json.loads(filled(TEMPLATE.read_text()))["Statement"]
    for region in ("eu-west-1", "us-east-1"):
        request = Request("ec2:DescribeLaunchTemplateVersions", "*", {"aws:requestedregion": [region]})
        assert allowed(request, statements) is (region == GIVEN["region"])


@pytest.mark.parametrize("action", ["ec2:StartInstances", "ec2:RebootInstances"])
def test_the_role_boots_no_cluster_of_the_same_name_in_another_region(action: str) -> None:
    statements = json.loads(filled(TEMPLATE.read_text()))["Statement"]
    for region in ("eu-west-1", "us-east-1"):
        instance = f"arn:aws:ec2:{region}:{GIVEN['account']}:instance/i-0abc"
        request = Request(action, instance, {"aws:resourcetag/etcd-cluster": ["prod"]})
        assert allowed(request, statements) is (region == GIVEN["region"])


def test_with_an_authority_both_policies_equal_iam_policy() -> None:
    assert AUTHORITY.read_text() == rendered_for_an_authority(), "python -m tools.render_policy writes it anew"
    settings = settings_with(WITH_A_CA)
    assert settings.tls.mode == "ca"
    both = [json.loads(filled(each.read_text()))["Statement"] for each in (TEMPLATE, AUTHORITY)]
    assert sorted([*both[0], *both[1]], key=str) == sorted(role_with_see_launches(settings)["Statement"], key=str)


def test_the_authority_as_the_other_mode_needs_the_same_policies() -> None:
    settings = settings_with(WITH_A_CA | WITH_FILES | {"tls.also": "ca"})
    both = [json.loads(filled(each.read_text()))["Statement"] for each in (TEMPLATE, AUTHORITY)]
    assert sorted([*both[0], *both[1]], key=str) == sorted(role_with_see_launches(settings)["Statement"], key=str)


def test_own_certificates_need_no_further_policy() -> None:
    settings = settings_with(WITH_FILES)
    assert settings.tls.mode == "files"
    assert json.loads(filled(TEMPLATE.read_text())) == role_with_see_launches(settings)


def test_with_kept_volumes_both_policies_equal_iam_policy() -> None:
    assert VOLUMES.read_text() == rendered_for_kept_volumes(), "python -m tools.render_policy writes it anew"
    settings = settings_with(WITH_KEPT_VOLUMES)
    assert settings.volumes.kept
    both = [each for file in (TEMPLATE, VOLUMES) for each in json.loads(filled(file.read_text()))["Statement"]]
    assert sorted(both, key=str) == sorted(role_with_see_launches(settings)["Statement"], key=str)


@pytest.mark.parametrize("holder", PEOPLE)
@pytest.mark.parametrize("options", [{}, WITH_KEPT_VOLUMES, WITH_A_CA])
def test_a_persons_policy_equals_iam_policy(holder, options) -> None:
    assert PEOPLE[holder].read_text() == rendered_for(holder), "python -m tools.render_policy writes it anew"
    statements = json.loads(filled(PEOPLE[holder].read_text()))["Statement"]
    as_in_the_module = [each for each in statements if options is WITH_A_CA or "Authority" not in each["Sid"]]
    scope = replace(iam_scope(settings_with(options)), region=GIVEN["region"])
    assert as_in_the_module == policy(scope, holder)["Statement"]


def test_the_module_shortens_an_operators_actions_as_the_command_does() -> None:
    (pattern,) = re.findall(r'^ +("/.*ApplicationStatus.*/"), ', (MODULE / "people.tf").read_text(), re.MULTILINE)
    for each in json.loads(rendered_for(Holder.OPERATOR))["Statement"]:
        written = json.dumps(each["Action"], separators=(",", ":"))
        shortened = json.loads(re.sub(json.loads(pattern).strip("/"), r'"\1*"', written))
        assert shortened == sorted(set(map(with_its_family, each["Action"])))


def test_the_launch_template_gives_volumes_the_tag_that_the_operators_policy_asks_for() -> None:
    group = (MODULE / "group.tf").read_text()
    (block,) = re.findall(r'dynamic "tag_specifications" \{.*?^  \}', group, re.MULTILINE | re.DOTALL)
    assert '"volume"' in block
    assert f"{MODULES_TAG} = var.name" in block


@pytest.mark.parametrize("expected", Expected)
def test_the_module_has_each_alarm_that_doctor_expects(expected: Expected) -> None:
    (alarm,) = re.findall(
        rf'"{expected.name.lower()}" \{{.*?^\}}', (MODULE / "alarms.tf").read_text(), re.MULTILINE | re.DOTALL
    )
    arguments = dict(re.findall(r"^  (\w+) += (.*)$", alarm, re.MULTILINE))
    assert arguments["namespace"] == f'"{NAMESPACE}"'
    assert arguments["metric_name"] == f'"{expected.metric}"'
    assert arguments["dimensions"] == f"{{ {DIMENSION} = var.name }}"
    assert re.search(rf'key += "{ALARM_TAG}"\n +value += "{ALARM_ON}"', (MODULE / "group.tf").read_text())
    (entry,) = re.findall(r"docs/operate\.md#([a-z-]+)", arguments["alarm_description"])
    assert f'id="{entry}"' in (served_page("/runbook") or "")


def test_only_deleted_snapshots_and_chunks_expire() -> None:
    rules = re.findall(r"^  rule \{\n    id .*?^  \}", (MODULE / "bucket.tf").read_text(), re.MULTILINE | re.DOTALL)
    for prefix in ("snapshots/", "log/"):
        (rule,) = (each for each in rules if f'"${{local.root}}{prefix}"' in each)
        assert set(re.findall(r"(\w*days|date|expired_object_delete_marker) +=", rule)) == {
            "noncurrent_days",
            "expired_object_delete_marker",
        }


def test_no_lifecycle_rule_expires_records() -> None:
    text = (MODULE / "bucket.tf").read_text()
    prefixes = re.findall(r'prefix = "\$\{local\.root\}([^"]*)"', text)
    rules = [
        {"ID": each, "Status": "Enabled", "Filter": {"Prefix": f"r/{each}"}, "Expiration": {"Days": 1}}
        for each in prefixes
    ]
    assert len(rules) == len(re.findall(r"^  rule \{\n    id ", text, re.MULTILINE)), "each rule names its prefix"
    assert harmful_rules(rules, "bucket", "r/").records is None
