"""The procedure of the commands that ask. A plan is here its concerns' texts, by key."""

import pytest

from agent.cli.shared.confirming import Concern, confirmed
from agent.model.faults import Refused


def run(shown, fresh, steps):
    return confirmed(
        shown,
        ask=lambda: steps.append("ask"),
        prepare=lambda _: steps.append("upload") or "uploaded",
        plan_again=lambda prepared: steps.append(f"plan with the {prepared}") or fresh,
        concerns=lambda plan: (Concern(*each) for each in plan.items()),
    )


def test_the_last_check_follows_the_upload_and_accepts_other_figures_and_less_risk():
    steps, fresh = [], {"old": "2 min old"}
    assert run({"old": "1 min old", "silent": "B is silent"}, fresh, steps) is fresh
    assert steps == ["ask", "upload", "plan with the uploaded"]


def test_a_concern_that_was_not_shown_is_refused_and_named():
    with pytest.raises(Refused, match=r"things changed meanwhile \(B has more data\)"):
        run({"old": "1 min old"}, {"old": "2 min old", "better": "B has more data"}, [])
