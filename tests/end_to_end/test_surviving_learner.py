"""A quorum is lost, and a standby learner survives, alone or with a voter.

A learner serves no member list, keeps naming its last leader, and cannot be forced into a cluster of its own. None of
that may delay recovery, and its log counts like a voter's.
"""

import time

import pytest

from lab.client import Instance, Lab
from lab.spec import LabSpec
from tests.kit.lab.evidence import log_size
from tests.kit.lab.harness import member_list, wait_until
from tests.kit.lab.observation import checked_lab
from tests.kit.lab.recovery import (
    PACE,
    UNDER_LOAD,
    account,
    first_write_after_s,
    generations,
    head,
    report,
    rescues,
    terminate_together,
    wait_formed,
)
from tests.kit.load import under_load

pytestmark = [pytest.mark.lab, pytest.mark.timeout(240)]


@pytest.mark.every_line
def test_a_surviving_learner_delays_nothing_and_its_log_counts(
    etcd_binary: str, tmp_path_factory: pytest.TempPathFactory
) -> None:
    spec = LabSpec(instances=4, etcd=etcd_binary, settings=UNDER_LOAD, pace=PACE)
    with checked_lab(spec, tmp_path_factory.mktemp("learner") / "lab") as lab:
        voters, learner = three_and_a_learner(lab)
        loses(lab, voters[:2], [voters[2], learner])
        voters, learner = three_and_a_learner(lab)
        loses(lab, voters, [learner])


def three_and_a_learner(lab: Lab) -> tuple[list[Instance], Instance]:
    """Wait for three voters and a learner, all started."""

    def settled() -> bool:
        found = member_list(lab) or ()
        return sorted(each.is_learner for each in found if each.name) == [False, False, False, True]

    wait_until(settled, 90, "three voters and a standby learner")
    learners = {each.name for each in member_list(lab) or () if each.is_learner}
    (learner,) = (each for each in lab.instances() if each.id in learners)
    return [each for each in lab.instances() if each.id != learner.id], learner


def loses(lab: Lab, gone: list[Instance], left: list[Instance]) -> None:
    """Terminate `gone` under load. Assert that the next generation comes from the best log of `left`."""
    lost, logged = head(lab), {each.id: log_size(each) for each in left}
    with under_load(lab) as load:
        load.grows()
        began = time.monotonic()
        terminate_together(lab, *gone)
        record = wait_formed(lab, lost + 1)
        load.grows()
    report(
        f"{len(left)} left: the first write was acknowledged {first_write_after_s(load, began):.1f} s after the loss"
    )
    three_and_a_learner(lab)
    assert generations(lab)[-1] == lost + 1
    (source,) = (each for each in left if record["seed"]["source"] == f"survivor {each.id}")
    assert rescues(source, logged[source.id])
    for survivor in left:
        found = account(load, lab, survivor, lost, began)
        assert found.lost == ()
