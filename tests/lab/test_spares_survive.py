"""A quorum is lost for good, and a hot spare is among those who are left, or is all that is left.

Its etcd runs on. A learner tells no list, names its last leader for ever, and cannot be made a cluster of its own as it
is: none of that may keep the fleet waiting, and what its log holds counts like any other's.
"""

from __future__ import annotations

import time

import pytest

from agent.lab.client import Instance, Lab
from agent.lab.spec import LabSpec
from tests import etcd_versions
from tests.lab.evidence import log_size
from tests.lab.harness import member_list, wait_until
from tests.lab.losing import (
    PACE,
    QUICK,
    account,
    generations,
    head,
    rescues,
    tell,
    terminate_for_good,
    under_load,
    wait_formed,
)
from tests.lab.watching import well_kept_lab

pytestmark = [pytest.mark.lab, pytest.mark.long, pytest.mark.timeout(240)]


@pytest.mark.parametrize("line", etcd_versions.LINES)
def test_a_spare_keeps_nobody_waiting_and_is_as_good_as_a_voter(
    line: str, tmp_path_factory: pytest.TempPathFactory
) -> None:
    etcd = str(etcd_versions.of_line(line).etcd)
    spec = LabSpec(instances=4, etcd=etcd, settings=QUICK, pace=PACE)
    with well_kept_lab(spec, tmp_path_factory.mktemp("spare") / "lab") as lab:
        voters, spare = three_and_a_spare(lab)
        loses(lab, voters[:2], [voters[2], spare])
        voters, spare = three_and_a_spare(lab)
        loses(lab, voters, [spare])


def three_and_a_spare(lab: Lab) -> tuple[list[Instance], Instance]:
    """Once there are three voters and a learner, all started."""

    def settled() -> bool:
        found = member_list(lab) or ()
        return sorted(each.is_learner for each in found if each.name) == [False, False, False, True]

    wait_until(settled, 90, "three voters and a spare")
    learners = {each.name for each in member_list(lab) or () if each.is_learner}
    (spare,) = (each for each in lab.instances() if each.id in learners)
    return [each for each in lab.instances() if each.id != spare.id], spare


def loses(lab: Lab, gone: list[Instance], left: list[Instance]) -> None:
    """These are terminated for good, under load; the next generation is made of the best of the others' logs."""
    lost, logged = head(lab), {each.id: log_size(each) for each in left}
    with under_load(lab) as load:
        load.grows()
        began = time.monotonic()
        terminate_for_good(lab, *gone)
        record = wait_formed(lab, lost + 1)
        load.grows()
    tell(f"{len(left)} left: the first write was acknowledged {load.gap_s(began):.1f} s after the loss")
    three_and_a_spare(lab)
    assert generations(lab)[-1] == lost + 1
    (source,) = (each for each in left if record["seed"]["source"] == f"survivor {each.id}")
    assert rescues(source, logged[source.id])
    for survivor in left:
        found = account(load, lab, survivor, lost, began)
        assert found.lost == ()
