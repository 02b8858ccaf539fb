"""The optional file beside the settings file, in which an unknown setting is only a warning."""

import os

import pytest

from agent.settings import loading
from agent.settings.problems import SettingsError


@pytest.fixture
def load(tmp_path):
    def with_optional(text, name="config.optional.toml"):
        (tmp_path / "config.toml").write_text('[cluster]\nname = "prod"\n[storage]\nbucket = "acme"\nprefix = "a"\n')
        (tmp_path / name).write_text(text)
        return loading.load(tmp_path / "config.toml")

    return with_optional


def test_it_is_read_and_the_settings_file_wins(load):
    settings = load('[storage]\nowner = "123456789012"\nprefix = "b"\n')
    assert (settings.storage.owner, settings.storage.prefix, settings.doubts) == ("123456789012", "a", ())
    assert settings.origins["storage.owner"].endswith("config.optional.toml")


def test_that_of_another_settings_file_is_not_read(load):
    assert load('[storage]\nowner = "123456789012"\n', "staging.optional.toml").storage.owner == "auto"


def test_a_setting_of_a_later_release_gets_a_warning(load):
    first, second = map(str, load("[storage]\nlater = 1\n[future]\nkey = 2\n").doubts)
    assert first.startswith("storage.later (")
    assert second.startswith("future.key (")


@pytest.mark.parametrize("text", ['[storage]\nowner = "me"\n', "[storage", 'owner = "123456789012"'])
def test_a_mistake_is_refused_and_does_not_drop_a_protection(load, text):
    with pytest.raises(SettingsError, match=r"config\.optional\.toml"):
        load(text)


def test_that_of_another_user_is_ignored_with_a_warning(tmp_path):
    (tmp_path / "config.toml").symlink_to(os.devnull)  # empty, and root's
    optional = tmp_path / "config.optional.toml"
    optional.write_text('[storage]\nowner = "123456789012"\n')
    os.chown(optional, os.geteuid() or 12345, -1)
    settings = loading.load(tmp_path / "config.toml", flags={"cluster.name": "prod", "storage.bucket": "acme"})
    assert (settings.storage.owner, [each.found for each in settings.doubts]) == ("auto", [f"{optional} is ignored"])
