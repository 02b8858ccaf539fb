"""An agent that etcd's authentication locks out names the cause and the remedy."""

import pytest

from agent.decide.table import decide
from agent.model.settings.lockout import LoginRefused
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import A, B, C
from tests.summary.scene import Scene

WRONG = LoginRefused("Authenticate as 'root': etcdserver: authentication failed").unknown


@pytest.mark.parametrize("refusing", [(C,), (A, B, C)])
def test_the_verdict_names_authentication(refusing: tuple[str, ...]) -> None:
    scene = Scene(first_rounds=False)
    scene.plays(ex.a_healthy_three(B).with_policy(login_user="root").seeing(hold=None))
    scene.answers |= dict.fromkeys(refusing, WRONG)
    s = scene.summary()
    assert f"etcd's authentication locks the agent on {B} out" in s.verdict
    assert "auth.password_file" in s.todo
    assert not {"waiting-ignorance", "unknown-ours"} & {each.entry for each in s.problems}


def test_the_agents_alert_is_not_repeated_and_shows_on_other_instances() -> None:
    scene = Scene()
    locked = ex.a_healthy_three(B).seeing(local=WRONG, membership=WRONG, hold=None)
    scene.plays(locked, decide(*locked.values))
    assert scene.summary(A).problems[0].entry == "locked-out"
    scene.answers = dict.fromkeys((A, B, C), WRONG)
    assert [each.entry for each in scene.summary(B).problems] == ["locked-out"]
