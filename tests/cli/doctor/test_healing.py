"""The doctor's findings about what a new instance needs."""

import pytest

from agent.cli.doctor.healing import check
from agent.cli.shared.finding import Level
from agent.model.aws.prerequisites import Template
from agent.model.known import Unknown, UnknownReason
from agent.telemetry import descriptions
from tests.kit.examples.prerequisites import SUSPENDED, WELL, WITHOUT_IMAGE, with_group

HOOKED = {"lifecycle-hooks": Level.OK}


@pytest.mark.parametrize(
    ("seen", "expected"),
    [
        (WELL, {"healing": Level.OK, **HOOKED}),
        (WITHOUT_IMAGE, {"launch-template": Level.FAILURE, **HOOKED}),
        (with_group(hooks=()), {"lifecycle-hooks": Level.WARNING}),
        (with_group(templates=Unknown(UnknownReason.DENIED)), {"healing-unknown": Level.UNKNOWN, **HOOKED}),
    ],
)
def test_it_judges_with_what_the_running_agent_has_seen(seen, expected):
    status = {"hazards": descriptions.hazards(WELL)}
    assert {each.check: each.level for each in check(seen, status)} == expected


@pytest.mark.parametrize(("image", "checked"), [("ami-1", "only the image was checked"), ("", "nothing was checked")])
def test_a_template_that_may_not_be_read_is_no_fault_but_is_named(image, checked):
    seen = with_group(templates=(Template("prod", is_read=False, image=image),))
    (finding,) = (each for each in check(seen, {}) if each.check.startswith("healing"))
    assert finding.level is Level.OK
    assert checked in finding.found


def test_without_an_agent_a_member_may_be_unhealthy():
    (finding,) = (each for each in check(SUSPENDED, {}) if each.check == "suspended-processes")
    assert "resume-processes" not in finding.fix
