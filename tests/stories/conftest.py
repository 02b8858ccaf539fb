"""Stories use the simulation's fixture."""

from tests.simulation.fixtures import begin

__all__ = ["begin"]
