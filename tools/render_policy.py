"""Writes the Terraform module's policy templates from the table of permissions: `python -m tools.render_policy`.

The table in the code is the only source; tests/delivery/test_terraform_policy.py fails where the template differs.
"""

import json
import re
from dataclasses import replace
from typing import Any

from agent.aws.permissions import Holder, Scope, policy
from agent.model.aws.ebs import Owner
from tests.kit.checkout import ROOT

MODULE = ROOT / "terraform-example" / "modules" / "etcd-cluster"
TEMPLATE = MODULE / "iam-policy.json.tftpl"
AUTHORITY = MODULE / "iam-policy-authority.json.tftpl"
VOLUMES = MODULE / "iam-policy-volumes.json.tftpl"
REPLACE = MODULE / "iam-policy-replace.json.tftpl"
PEOPLE = {holder: MODULE / f"iam-policy-{holder}.json.tftpl" for holder in Holder if holder is not Holder.INSTANCE}
SCOPE = Scope(
    bucket="${bucket}",
    root="${root}",
    tags=(("etcd-cluster", "${cluster}"),),
    kms_key_id="arn:KEY",
    partition="${partition}",
    boot_region="${region}",
    user_data_region="${region}",
    bucket_owner="${account}",
)
WITH_AN_AUTHORITY = replace(SCOPE, parameters="/etcd-asg-agent/${cluster}", parameters_key_id="arn:KEY")


def rendered() -> str:
    """The policy with Terraform's variables in it. The module always has a key, and restore tests are on by default.

    The module leaves out the statement ReadTemplates unless it has `see_launches`.
    """
    return _as_template(policy(SCOPE))


def rendered_for_an_authority() -> str:
    """What `tls.mode = "ca"` needs besides. The authority has the bucket's key."""
    return _added_by(WITH_AN_AUTHORITY)


def rendered_for_kept_volumes() -> str:
    """What `volumes.kept` needs besides, with a KMS key. `bucket_tag` is BUCKET/PREFIX, or BUCKET without a prefix."""
    scope = replace(SCOPE, volumes=Owner("${cluster}", "${bucket_tag}"), volumes_key_id="arn:KEY")
    return _added_by(scope)


def rendered_for_replacements() -> str:
    """What `autoscaling.replace_unhealthy` needs besides."""
    return _added_by(replace(SCOPE, replaces=True))


def rendered_for(holder: Holder) -> str:
    """A person's whole policy. The module leaves out the statements about an authority if it has none."""
    scope = replace(WITH_AN_AUTHORITY, root="${prefix}/${cluster}/", region="${region}")
    return _as_template(policy(scope, holder))


def _added_by(scope: Scope) -> str:
    more = [each for each in policy(scope)["Statement"] if each not in policy(SCOPE)["Statement"]]
    return _as_template({**policy(scope), "Statement": more})


def _as_template(document: dict[str, Any]) -> str:
    text = re.sub(r"\$\{\w+:", r"$\g<0>", json.dumps(document, indent=2))  # IAM's variables are not Terraform's
    return text.replace("arn:KEY", "${kms_key_arn}") + "\n"


if __name__ == "__main__":
    for person, file in PEOPLE.items():
        file.write_text(rendered_for(person), encoding="utf-8")
    TEMPLATE.write_text(rendered(), encoding="utf-8")
    AUTHORITY.write_text(rendered_for_an_authority(), encoding="utf-8")
    REPLACE.write_text(rendered_for_replacements(), encoding="utf-8")
    VOLUMES.write_text(rendered_for_kept_volumes(), encoding="utf-8")
