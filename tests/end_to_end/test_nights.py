"""A group with kept volumes that scales to zero night after night."""

import pytest

from lab.client import Lab
from tests.kit.lab.evidence import quarantined
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.harness import wait_until
from tests.kit.lab.kept_volumes import WITHIN_S, assert_nothing_lost, kept_lab, settings, volumes, wait_settled
from tests.kit.lab.recovery import acted, head, on_machine, wait_formed
from tests.kit.load import under_load

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1200)]


def sleep_and_wake(lab: Lab) -> None:
    generation = head(lab)
    lab.scale(0)
    wait_until(lambda: not lab.instances(), WITHIN_S, "no instances")
    lab.scale(3)
    wait_formed(lab, generation + 1, WITHIN_S)
    wait_settled(lab)


def wait_for_one_copy(lab: Lab) -> None:
    def is_tidy() -> bool:
        names = [[folder.name.split("-")[1] for folder in quarantined(each)] for each in lab.instances()]
        return names == [[last]] * 3 and not any(any(each.disk.glob("scratch/expired-*")) for each in lab.instances())

    last = f"g{head(lab) - 1:06d}"
    wait_until(is_tidy, WITHIN_S, f"only the copy of {last} on each volume", every_s=0.5)


def test_each_volume_keeps_only_the_copy_of_the_last_night(make_lab: MakeLab) -> None:
    """The third day has no write. The load ends before each night, so that no leader's last entry is replaced."""
    archiving = {**settings(), "snapshots": {**settings()["snapshots"], "archive_interval": "1s"}}
    lab, loads = kept_lab(make_lab, settings=archiving, launch_hook_s=600, terminate_hook_s=600), []
    for has_writes in (True, True, False, True):
        if has_writes:
            with under_load(lab, lab.addresses()) as load:
                load.grows()
            loads.append(load)
        sleep_and_wake(lab)
        wait_for_one_copy(lab)
    assert_nothing_lost(lab, *loads)
    assert len(volumes(lab)) == 3
    assert all(acted(each, "ExpireCopies") for each in lab.instances())
    here = lab.instances()[0]
    told = f"{here.id} deleted from its quarantine"
    wait_until(lambda: told in on_machine(lab, here, "history").stdout, WITHIN_S, "the deletion in `history`", 1)
