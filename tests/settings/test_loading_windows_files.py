"""Each file that an operator writes is read as UTF-8, also as Windows saves that. Another encoding is refused."""

import re
from collections.abc import Callable
from pathlib import Path

import pytest

from agent.etcd.auth import Login
from agent.model.faults import Unavailable
from agent.model.limits import PASSWORD
from agent.settings import loading
from agent.settings.printing import example
from agent.settings.problems import SettingsError
from packer.image.data_volume import GivenUp, asked_for, id_file_for


def saved(folder: Path, text: str, encoding: str = "utf-8-sig") -> Path:
    """Write a private file with CRLF."""
    path = folder / "file"
    path.write_text(text, encoding=encoding, newline="\r\n")
    path.chmod(0o600)
    return path


def test_settings(tmp_path: Path) -> None:
    assert loading.load(saved(tmp_path, example()), {}, {}).cluster.name == "prod"


@pytest.mark.parametrize("password", [" sé\u0a0acret ", "x" * PASSWORD.most], ids=["not ASCII", "longest"])
def test_a_password(password: str, tmp_path: Path) -> None:
    assert Login("root", saved(tmp_path, f"{password}\nanother line\n")).password() == password


def test_only_the_first_line_of_a_password_file_must_be_text(tmp_path: Path) -> None:
    login = Login("root", saved(tmp_path, ""))
    with pytest.raises(Unavailable, match="is empty"):
        login.password()
    login.password_file.write_bytes(b"secret\n\xe9")
    assert login.password() == "secret"


def test_the_name_of_the_data_volume(tmp_path: Path) -> None:
    assert asked_for(saved(tmp_path, 'DEVICE="/dev/xvdb"\n')) == "/dev/xvdb"


READERS = {
    "settings": (lambda path: loading.load(path, {}, {}), SettingsError),
    "password": (lambda path: Login("root", path).password(), Unavailable),
    "data volume": (asked_for, GivenUp),
    "settings of a kept volume": (lambda path: id_file_for("kept", path), GivenUp),
}


@pytest.mark.parametrize(("read", "refusal"), READERS.values(), ids=READERS)
@pytest.mark.parametrize(
    ("encoding", "text"),
    [
        ("utf-16", "secret"),
        ("utf-32", "secret"),
        ("cp1252", "secrét"),
        ("utf-16-le", "secret"),  # these two have no byte order mark, so each of their bytes is valid in UTF-8
        ("utf-16-be", "secret"),
    ],
)
def test_another_encoding_is_refused_and_not_quoted(
    read: Callable[[Path], object], refusal: type[Exception], encoding: str, text: str, tmp_path: Path
) -> None:
    path = saved(tmp_path, f'DEVICE="{text}"\n', encoding)
    with pytest.raises(refusal, match="save it as UTF-8") as refused:
        read(path)
    assert str(path) in str(refused.value)
    assert not re.search("secr|0x|\0", str(refused.value).replace(str(path), ""))
