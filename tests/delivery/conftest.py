"""The Debian that a test boots, and the fixtures of the pages that are typed in a fresh checkout."""

import pytest

from tests.delivery.paths import DEBIAN_12, DEBIAN_13, Debian
from tests.delivery.user import provider, user, users_account

__all__ = ["provider", "user", "users_account"]


@pytest.fixture(
    scope="module",
    params=[DEBIAN_13, pytest.param(DEBIAN_12, marks=pytest.mark.tier("night"))],
    ids=lambda debian: debian.target,
)
def debian(request: pytest.FixtureRequest) -> Debian:
    """Each Debian at night, and only the default for a release, which boots the other in `test_image_refresh.py`."""
    return request.param
