"""Stories use the simulation's fixture."""

from tests.simulation.scenes.fixtures import begin

__all__ = ["begin"]
