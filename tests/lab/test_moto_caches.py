"""The caches fit the pinned moto, and a release without their names still runs."""

from pkgutil import resolve_name

import pytest

from lab.aws import moto_caches


@pytest.mark.parametrize(("place", "name"), moto_caches.LOOKUPS)
def test_the_pinned_release_has_the_function(place: str, name: str) -> None:
    assert callable(getattr(resolve_name(place), name))


@pytest.mark.parametrize("place", ["moto.gone:Class", "moto.core:Gone", "moto.core"])
def test_a_missing_module_class_or_function_raises_nothing(place: str) -> None:
    moto_caches.install(((place, "gone"),))
