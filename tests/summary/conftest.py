import pytest

from tests.kit.examples import kept_volumes as kept
from tests.kit.examples.cluster import A, B, C
from tests.summary.scene import Scene


@pytest.fixture
def scene() -> Scene:
    """A healthy cluster, a minute after each agent's first round."""
    found = Scene()
    found.passes(60)
    for each in found.agents:
        found.quiet_round(each)
    return found


@pytest.fixture
def three() -> Scene:
    """A healthy cluster on kept volumes, a minute after its last round."""
    scene = Scene(first_rounds=False)
    scene.aws.put(*kept.ledger())
    for each in (A, B, C):
        scene.plays(kept.a_kept_three(each).seeing(hold=None, snapshots=scene.listed))
    scene.passes(60)
    return scene
