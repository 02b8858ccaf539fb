"""Stories use the simulation's fixture."""

from tests.simulation.conftest import begin

__all__ = ["begin"]
