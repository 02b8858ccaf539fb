"""Status says what is untested while a member runs an etcd that is newer than the supported lines."""

from tests.kit.examples.cluster import B, C
from tests.summary.scene import Scene


def test_an_untested_line_is_named_on_every_instance_and_degrades_nothing(scene: Scene) -> None:
    scene.reports(C, version="3.8.0")
    scene.quiet_round(C)
    summary = scene.summary(B)
    assert summary.verdict == (
        f"Healthy, but etcd 3.8.0 on {C} is newer than the agent supports: "
        "restarts, replacements and recoveries are untested."
    )
    assert "upgrade the agent" in summary.todo.lower()
    assert scene.exported() == {"untested-etcd"}
