"""Empty disks become exactly one cluster, whatever S3 does meanwhile."""

from collections.abc import Mapping

import pytest

from lab.spec import LabSpec, Pace
from tests.kit.lab.evidence import RECORD, Document, actions, claim_of, events, log_size, objects, starts_as_new
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.formation import MANUAL_START, reset, start_all, wait_for_machines, wait_formed
from tests.kit.lab.harness import agent_status, stays, wait_until, wait_whole
from tests.kit.lab.recovery import report

pytestmark = pytest.mark.lab

# ---- races and lost answers -----------------------------------------------------------------------------------------

SLOW_S = 1.5
"""Longer than the others need to come to the same decision."""

FAULTS: Mapping[str, tuple[Document, Document]] = {
    "applied, then an error": ({"status": 500, "code": "InternalError", "after": True},) * 2,
    "applied, then silence": ({"hang": True, "after": True},) * 2,
    "refused for now": ({"status": 409, "code": "ConditionalRequestConflict"}, {"status": 503, "code": "SlowDown"}),
}
"""The faults of each agent's first write of the record, and of its claim."""


@pytest.mark.timeout(400)
def test_agents_that_race_for_the_first_generation_form_one_cluster(make_lab: MakeLab) -> None:
    """Slow writes of the record make sure that there is a race."""
    machines = make_lab(pace=MANUAL_START)
    for name, (for_the_record, for_the_claim) in FAULTS.items():
        prefix = reset(machines)
        report(f"{prefix}: {name}")
        ids = [each.id for each in machines.instances()]
        logged = {each.id: log_size(each) for each in machines.instances()}
        for each in ids:
            first = {"service": "s3", "operation": "PutObject", "caller": each, "times": 1}
            machines.fault(match=RECORD, delay_s=SLOW_S, **first, **for_the_record)
            machines.fault(match=claim_of(each), **first, **for_the_claim)
        slow = machines.fault(service="s3", operation="PutObject", match=RECORD, delay_s=SLOW_S)
        start_all(machines)
        wait_until(lambda: RECORD in objects(machines, "generations/", prefix), 30, "the record")  # noqa: B023
        machines.clear_faults(slow)
        held = wait_formed(machines, prefix)
        done = {i.id: [each["action"] for each in actions(i, logged[i.id])] for i in machines.instances()}
        racers = [each for each in ids if "CreateGeneration" in done[each]]
        assert len(racers) > 1, "there was no race"
        tokens = {each["launch"]["token"] for i in machines.instances() for each in starts_as_new(i, logged[i.id])}
        assert tokens == {held[RECORD]["token"]}


def test_an_instance_that_ec2_refuses_is_an_initial_member_and_status_names_its_clock(make_lab: MakeLab) -> None:
    """AWS answers like this to an instance whose clock is ten minutes ahead."""
    lab = make_lab(pace=MANUAL_START)
    late, *_ = wait_for_machines(lab)
    lab.fault(service="ec2", caller=late, status=401, code="AuthFailure")
    start_all(lab)
    assert late in {each.name for each in wait_whole(lab, 3)}

    def problems() -> str:
        return str(((agent_status(lab.instance(late)) or {}).get("summary") or {}).get("problems"))

    wait_until(lambda: f"{late} cannot read EC2" in problems() and "clock" in problems(), 150, "the cause in status")


# ---- the probe of conditional writes --------------------------------------------------------------------------------


def test_a_bucket_that_ignores_preconditions_is_refused_with_the_reason(make_lab: MakeLab) -> None:
    lab = make_lab(honours_preconditions=False, pace=Pace(pending_s=0.1, boot_s=0.1))
    wait_until(lambda: all(each.agent_exit is not None for each in lab.instances()) and lab.instances(), 30, "an end")
    for instance in lab.instances():
        last = events(instance)[-1]
        assert (instance.agent_exit, last["level"], last["message"]) == (2, "error", "cannot start")
        assert f"bucket {LabSpec().bucket} overwrote" in last["because"]
        assert "use a store that honours If-None-Match" in last["hint"]
    stays(lambda: not objects(lab, "generations/"), 1, "no cluster is formed")
    assert all(each.agent_starts == 1 for each in lab.instances()), "the exit code prevents a restart"


def test_no_cluster_forms_until_the_probe_has_succeeded(make_lab: MakeLab) -> None:
    lab = make_lab(pace=MANUAL_START)
    wait_for_machines(lab)
    fault = lab.fault(service="s3", operation="PutObject", match="probe.json", status=503, code="SlowDown")
    start_all(lab)
    wait_until(lambda: len(objects(lab, "assembly/0")) == 3, 30, "three reports")
    settings = "generations/settings/"  # published after a minute without a leader
    stays(lambda: all(key.startswith(settings) for key in objects(lab, "generations/")), 3, "no cluster is formed")
    lab.clear_faults(fault)
    wait_formed(lab)
