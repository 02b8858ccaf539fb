"""What the agent finds when its settings files change while it runs."""

import os
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from unittest.mock import Mock

import pytest

from agent.daemon.summary.settings_check import SettingsCheck
from agent.settings.loading import load, optional_file
from agent.summary.views import SettingsFile

VALID = '[cluster]\nname = "prod"\n[storage]\nbucket = "acme-etcd"\n'


@pytest.fixture
def check(tmp_path: Path) -> SettingsCheck:
    path = tmp_path / "config.toml"
    path.write_text(VALID)
    loading = partial(load, path, flags={"log.level": "debug"})
    check = SettingsCheck(loading(), path, Mock(wraps=loading))
    assert check.look() == SettingsFile()
    return check


def test_an_unchanged_file_is_not_read_again(check: SettingsCheck) -> None:
    check.look()
    assert check.load.call_count == 1


def test_the_time_of_the_loaded_files_stays_after_an_edit(check: SettingsCheck) -> None:
    written_at = datetime.fromtimestamp(check.path.stat().st_ctime, UTC)
    optional_file(check.path).write_text("[etcd]\nelection_ms = 2000\n")
    check.look()
    assert check.edited_at == written_at


def test_only_values_that_a_restart_would_change_count(check: SettingsCheck) -> None:
    check.path.write_text(f'{VALID}# a comment\n[log]\nlevel = "error"\n[etcd]\nquota_backend_bytes = "2GiB"\n')
    assert check.look() == SettingsFile()
    optional_file(check.path).write_text("[etcd]\nelection_ms = 2000\n")
    assert check.look() == SettingsFile(changed=("etcd.election_ms",))


@pytest.mark.parametrize(
    ("mistake", "words"),
    [
        ('[etcd]\nqouta_backend_bytes = "hunter2"', "did you mean etcd.quota_backend_bytes?"),
        ('[etcd]\nquota_backend_bytes = "hunter2"', "etcd.quota_backend_bytes: expected"),
        ("[auth]\nuser = hunter2", "line 6"),
    ],
)
def test_a_mistake_is_named_without_its_value_until_it_is_corrected(
    check: SettingsCheck, mistake: str, words: str
) -> None:
    check.path.write_text(VALID + mistake)
    assert words in check.look().fault
    assert "hunter2" not in check.look().fault
    check.path.write_text(VALID)
    assert check.look() == SettingsFile()


def test_a_deleted_file_would_not_load(check: SettingsCheck) -> None:
    check.path.unlink()
    assert "no such file" in check.look().fault


def test_a_pipe_is_not_read_again(check: SettingsCheck) -> None:
    check.path.unlink()
    os.mkfifo(check.path)
    assert check.look() == SettingsFile()
