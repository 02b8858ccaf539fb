"""Reads what `terraform-example/production` chooses, for the production lab and for `make aws-check`."""

import json
import re
import textwrap
from contextlib import suppress
from typing import Any

from tests.kit.checkout import ROOT

EXAMPLE = ROOT / "terraform-example/production/main.tf"
VARIABLES = ROOT / "terraform-example/modules/etcd-cluster/variables.tf"


def module_arguments() -> dict[str, str]:
    """Return the first line of each value that the example gives to the module, as it is written."""
    (block,) = re.findall(r'^module "etcd" {$(.*?)^}$', EXAMPLE.read_text(), re.MULTILINE | re.DOTALL)
    return dict(re.findall(r"^  (\w+) += (.*?)(?: +#.*)?$", block, re.MULTILINE))


def module_constants() -> dict[str, Any]:
    """Return the example's values for the module's variables, except those that depend on its user's own variables."""
    (settings,) = re.findall(r"settings = <<-TOML\n(.*?\n) *TOML\n", EXAMPLE.read_text(), re.DOTALL)
    constants = {"settings": textwrap.dedent(settings)}
    for name, text in module_arguments().items():
        if name != "source" and "${" not in text:
            with suppress(json.JSONDecodeError):
                constants[name] = json.loads(text)
    return constants


def module_variable(name: str) -> str:
    """Return the plain value that the example gives to a variable of the module, or else its default."""
    default = re.search(
        rf'^variable "{name}" {{.*?^  default +=(.*?)$', VARIABLES.read_text(), re.MULTILINE | re.DOTALL
    )
    return (module_arguments().get(name) or default[1]).strip(' "')
