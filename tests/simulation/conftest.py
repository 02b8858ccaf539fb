"""The fixtures of the scenario tests."""

from tests.simulation.scenes.fixtures import begin, kept

__all__ = ["begin", "kept"]
