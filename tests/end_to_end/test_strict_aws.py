"""A lab with all of AWS's refusals switched on. test_whole_life.py runs a whole life in it."""

from functools import partial
from pathlib import Path

import pytest

from lab.client import Instance
from tests.kit.lab.group import is_gone, terminate_in_group
from tests.kit.lab.harness import wait_until
from tests.kit.lab.strict_aws import healthy, strict_lab
from tests.kit.lab.whole_life import PATIENCE_S
from tests.kit.load import Writer

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1200)]


def test_a_refresh_that_waits_for_the_load_balancer_leaves_clients_two_healthy_targets(
    etcd_binary: str, tmp_path: Path
) -> None:
    """One instance is replaced at a time, and the next one once the newest is healthy, as with `instance_warmup`."""
    with strict_lab(etcd_binary, tmp_path / "lab", drain="5s") as (lab, targets):
        first, counts = lab.instances(), list[int]()

        def replaced(instance: Instance) -> bool:
            serving = healthy(lab, targets)
            counts.append(len(serving))
            return is_gone(lab, instance) and len(serving) == 3

        with Writer(lab) as writer:
            for each in first:
                terminate_in_group(lab, each)
                wait_until(partial(replaced, each), PATIENCE_S, f"{each.id} to be replaced")
        writer.assert_nothing_lost()
        assert not {each.id for each in first} & {each.id for each in lab.instances()}
        assert min(counts) == 2
