"""A lab whose instances are launched with different TLS settings."""

from typing import Any

from lab.client import Instance, Lab
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.harness import ready, wait_until
from tests.kit.lab.recovery import PACE, TIMING_UNDER_LOAD, wait_formed

WITHIN_S, PAUSE_S = 180, 0.1
OFF, CA, CA_AND_OFF = {"mode": "off"}, {"mode": "ca"}, {"mode": "ca", "also": "off"}
Tls = dict[str, str]


def settings(tls: Tls) -> dict[str, Any]:
    return {"timing": TIMING_UNDER_LOAD, "tls": tls}


def started(make_lab: MakeLab, tls: Tls, size: int = 3, **more: Any) -> Lab:
    lab = make_lab(instances=0, settings=settings(tls), pace=PACE, launch_hook_s=60, terminate_hook_s=60, **more)
    if size:
        grow(lab, size)
    return lab


def grow(lab: Lab, size: int) -> None:
    lab.scale(size)
    wait_serving(lab, size)
    wait_formed(lab, 1, WITHIN_S)


def wait_serving(lab: Lab, size: int) -> None:
    def all_serve() -> bool:
        return [each.lifecycle == "InService" and ready(each) for each in lab.instances()] == [True] * size

    wait_until(all_serve, WITHIN_S, f"{size} voters in service")


def launch(lab: Lab, tls: Tls) -> Instance:
    """Add an instance with these settings to the group."""
    before = {each.id for each in lab.instances()}
    lab.change(settings=settings(tls))
    lab.scale(len(before) + 1)
    return wait_until(lambda: next((each for each in lab.instances() if each.id not in before), None), 60, "a launch")
