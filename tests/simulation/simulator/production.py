"""The production example's settings, as the simulated agents' policy."""

import re
import tomllib
from dataclasses import replace
from datetime import timedelta

from agent.model.policy import Policy
from agent.settings import kinds
from tests.kit.production_example import VARIABLES, module_constants, module_variable

SIZE = int(module_variable("size"))
AUTOSCALING = tomllib.loads(module_constants()["settings"])["autoscaling"]
DEFAULTS = Policy(cluster="prod")

(_DRAIN,) = re.findall(r'"drain = \\"(\w+)\\""', VARIABLES.with_name("load-balancer.tf").read_text())
_DURATION = kinds.Duration(timedelta(0), timedelta.max)


def as_in_production(policy: Policy, hung_grace: str = AUTOSCALING["hung_grace"]) -> Policy:
    return replace(
        policy,
        hung_grace=_DURATION.read(hung_grace),
        drain=_DURATION.read(_DRAIN),
        groups_interval=DEFAULTS.groups_interval,
    )
