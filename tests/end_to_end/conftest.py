"""The fixtures of the tests that run the real agent in a lab."""

import pytest

from tests.kit.lab.authentication import password_file
from tests.kit.lab.fixtures import etcd_binary, fleet, lab, make_lab, shared_three, three
from tests.kit.lab.production import make_production

__all__ = ["etcd_binary", "fleet", "lab", "make_lab", "make_production", "password_file", "shared_three", "three"]


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Run the whole lives first: at the end of a parallel run they would leave the other workers idle for minutes."""
    items.sort(key=lambda item: item.path.name != "test_whole_life.py")
