"""Each file that an operator writes is read as Windows editors and PowerShell save it."""

from __future__ import annotations

from pathlib import Path

import pytest

from agent.etcd.auth import Login
from agent.model.faults import Unavailable
from agent.model.limits import PASSWORD
from agent.settings import loading
from agent.settings.printing import example
from agent.settings.problems import SettingsError
from packer.image.data_volume import asked_for

ENCODINGS = ["utf-8", "utf-16-le", "utf-16-be"]


def saved(folder: Path, text: str, encoding: str) -> Path:
    """Write a private file with a byte order mark and CRLF."""
    path = folder / "file"
    path.write_text(f"\ufeff{text}", encoding=encoding, newline="\r\n")
    path.chmod(0o600)
    return path


@pytest.mark.parametrize("encoding", [*ENCODINGS, "utf-32-le"])
def test_settings(encoding: str, tmp_path: Path) -> None:
    assert loading.load(saved(tmp_path, example(), encoding), {}, {}).cluster.name == "prod"


def test_settings_that_are_cut_off_within_a_character(tmp_path: Path) -> None:
    path = saved(tmp_path, example(), "utf-16-le")
    path.write_bytes(path.read_bytes()[:-1])
    with pytest.raises(SettingsError, match="expected a TOML file in UTF-8"):
        loading.load(path, {}, {})


@pytest.mark.parametrize("encoding", ENCODINGS)
@pytest.mark.parametrize("password", [" sé\u0a0acret ", "x" * PASSWORD.most], ids=["not ASCII", "longest"])
def test_a_password(password: str, encoding: str, tmp_path: Path) -> None:
    assert Login("root", saved(tmp_path, f"{password}\nanother line\n", encoding)).password() == password


def test_only_the_first_line_of_a_password_file_must_be_text(tmp_path: Path) -> None:
    login = Login("root", saved(tmp_path, "", "utf-8"))
    with pytest.raises(Unavailable, match="is empty"):
        login.password()
    login.password_file.write_bytes(b"secret\n\xe9")
    assert login.password() == "secret"
    login.password_file.write_bytes(b"s\xe9cret\n")
    with pytest.raises(Unavailable, match="not text"):
        login.password()


@pytest.mark.parametrize("encoding", ENCODINGS)
def test_the_name_of_the_data_volume(encoding: str, tmp_path: Path) -> None:
    assert asked_for(saved(tmp_path, 'DEVICE="/dev/xvdb"\n', encoding)) == "/dev/xvdb"
