import pytest

from agent import __version__
from agent.model.releases import OLDEST_RELEASE, is_too_old, upgrade_first
from tests.kit.releases import LAST_RELEASE


def test_the_oldest_supported_release_is_the_one_that_the_tests_run() -> None:
    assert LAST_RELEASE.name == OLDEST_RELEASE


@pytest.mark.parametrize("version", ["0.1.0", "0.8.0", "0.8.12", "0.8.0+build.5", "0.9.0.dev0", "0.9.0rc1"])
def test_these_are_too_old(version: str) -> None:
    assert is_too_old(version) is True


@pytest.mark.parametrize(
    "version", ["0.9.0", "0.9.0+build.5", "0.9.1.dev0", "0.10.0.dev0", "0.10.0", "1.0.0", "1.0.0rc1", __version__]
)
def test_these_are_not(version: str) -> None:
    assert is_too_old(version) is False


@pytest.mark.parametrize("text", ["", "0", "0.6", "v0.6.0", "0.6.0\n", "0.6.x", "-1.0.0", "٠.٦.٠", "0.6." + "1" * 5000])
def test_other_texts_say_nothing(text: str) -> None:
    assert is_too_old(text) is None


def test_the_refusal_names_every_instance() -> None:
    assert upgrade_first(["i-a"]).startswith("the agent on i-a is older than 0.9.0: upgrade it to 0.9.0 first")
    assert upgrade_first({"i-b", "i-a"}).startswith("the agents on i-a, i-b are older than 0.9.0: upgrade them")
