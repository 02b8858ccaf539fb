"""Which commands distrust the links in the data root, and when. `shared/test_as_root.py` shows the effect."""

import os
from argparse import Namespace
from pathlib import Path

import pytest

from agent.cli.main import parse
from agent.cli.shared.settings_arguments import load_settings


@pytest.mark.parametrize("command", ["quarantine list", "volumes list", "doctor", "recover"])
def test_an_operators_command_does_if_the_process_is_its_own(command: str) -> None:
    assert "on_data_root" in parse(command.split(), owns_process=True)
    assert "on_data_root" not in parse(command.split(), owns_process=False)


@pytest.mark.parametrize("command", ["run", "volumes attach", "volumes detach", "new-volume vol-0123456789abcdef0"])
def test_a_command_of_the_units_does_not(command: str) -> None:
    assert "on_data_root" not in parse(command.split(), owns_process=True)


def test_loading_the_settings_names_the_data_root_only_if_it_is_asked_for() -> None:
    given = ["cluster.name=prod", "storage.bucket=b-1", "etcd.data_root=/srv/etcd"]
    made_up, named = Namespace(config=Path(os.devnull), cluster=None, settings=given), []
    assert load_settings(made_up) == load_settings(Namespace(**vars(made_up), on_data_root=named.append))
    assert named == [Path("/srv/etcd")]
