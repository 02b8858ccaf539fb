"""This checkout's trial: its files in terraform-example/trial, and the Terraform that runs there."""

import json
import os
import shutil
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Any

from deploy import disk
from deploy.account import RUNNING, account_id
from deploy.image_etcd import EARLIER_LINE
from deploy.programs import ROOT, Aws, Failed, output, run, with_credentials
from deploy.user_files import Damaged, record_in

FOLDER = ROOT / "terraform-example/trial"
VARIABLES = FOLDER / "terraform.tfvars.json"
STATE = FOLDER / "terraform.tfstate"
KEYS = FOLDER / "keys"
TERRAFORM = "tofu" if shutil.which("tofu") and not shutil.which("terraform") else "terraform"
PROVIDER_MB = 1100
"""Terraform's AWS provider, with its download."""


@dataclass(frozen=True)
class Trial:
    """The variables of terraform-example/trial. The name is random, so `down` can match nothing of another cluster."""

    name: str
    account: str
    region: str
    zones: list[str]
    instance_type: str
    ssh_from: str
    keep_ssh_from: bool = False
    image_id: str = ""
    size: int = 0
    etcd_line: str = EARLIER_LINE

    @classmethod
    def load(cls) -> Trial:
        """Return this checkout's trial. In another account it would look removed, so such credentials are refused."""
        if not VARIABLES.exists():
            raise Failed(
                "This checkout has no trial. Begin one with `deploy/trial image REGION`, "
                "or find that of a lost checkout with `deploy/trial down`."
            )
        try:
            trial = cls(**record_in(VARIABLES, cls))
        except Damaged as cause:
            raise Failed(
                f"{VARIABLES} is damaged ({cause}). Correct it, or delete it and run: deploy/trial down"
            ) from None
        if (account := account_id(trial.aws)) != trial.account:
            raise Failed(
                f"The trial is in account {trial.account}, but you are logged in to {account}: set AWS_PROFILE."
            )
        return trial

    def saved(self, **changes: Any) -> Trial:
        changed, new = replace(self, **changes), VARIABLES.with_suffix(".new")
        new.write_text(json.dumps(asdict(changed), indent=2))
        new.replace(VARIABLES)
        return changed

    @property
    def aws(self) -> Aws:
        return Aws(self.region)

    @property
    def given_ssh_from(self) -> str | None:
        return self.ssh_from if self.keep_ssh_from else None

    def instances(self) -> Any:
        ours = ("--filters", f"Name=tag:etcd-cluster,Values={self.name}", RUNNING)
        return self.aws("ec2", "describe-instances", *ours, query="Reservations[].Instances[]")

    def group(self) -> Any:
        named = ("--auto-scaling-group-names", self.name)
        return self.aws("autoscaling", "describe-auto-scaling-groups", *named, query="AutoScalingGroups[0]")

    def in_service(self) -> list[str]:
        instances = (self.group() or {}).get("Instances", [])
        return [each["InstanceId"] for each in instances if each["LifecycleState"] == "InService"]


def provider_folder(name: str) -> Path:
    """Return Terraform's data folder. TF_DATA_DIR itself could lead to another configuration's state."""
    chosen = os.environ.get("TF_DATA_DIR")
    return Path(chosen, name).absolute() if chosen else FOLDER / ".terraform"


def provider_space(name: str) -> list[disk.Need]:
    folder = provider_folder(name)
    if any(folder.glob("providers/*/hashicorp/aws/*/*/terraform-provider-*")):
        return []
    cache = os.environ.get("TF_PLUGIN_CACHE_DIR")
    return [disk.Need(Path(cache).absolute() if cache else folder, PROVIDER_MB)]


def terraform(trial: Trial, verb: str, *options: str) -> Any:
    """Apply or destroy without a question, and return the outputs."""
    command = (TERRAFORM, f"-chdir={FOLDER}")

    # Terraform must get the values that were checked: not an edited file, and not those of a *.auto.tfvars.
    trial.saved()
    options = (f"-var-file={VARIABLES.name}", *options)

    with with_credentials() as environment:
        for name in [each for each in environment if each.startswith(("TF_WORKSPACE", "TF_CLI_ARGS"))]:
            del environment[name]  # they could lead to another configuration's state
        environment["TF_DATA_DIR"] = str(provider_folder(trial.name))
        run(*command, "init", "-input=false", environment=environment)
        run(*command, verb, "-input=false", "-auto-approve", "-compact-warnings", *options, environment=environment)
        return json.loads(output(*command, "output", "-json", environment=environment))
