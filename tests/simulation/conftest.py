"""The fixtures of the scenario tests."""

from tests.simulation.fixtures import begin, kept

__all__ = ["begin", "kept"]
