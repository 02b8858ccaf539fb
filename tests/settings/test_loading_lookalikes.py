"""A file that was pasted from a web page: its refusal names what the user cannot see."""

import pytest

from agent.cli.main import main
from agent.settings import toml
from packer.image.data_volume import GivenUp, asked_for

GOOD = '[cluster]\nname = "prod"\n\n[storage]\nbucket = "acme-etcd"\n'
QUOTES = "put the value in quotes"


@pytest.mark.parametrize(
    ("line", "remedy"),
    [
        ('name =\u00a0"prod"', "retype the no-break space (U+00A0) in plain ASCII"),
        ('\u00a0\u00a0name = "prod"', "U+00A0"),
        ("name = \u201cprod\u201d", "(U+201C) and the right double quotation mark (U+201D)"),
        ('name = "prod\u201d', "U+201D"),
        ('name = "prod"\u200b', "zero width space"),
        ('\ufeffname = "prod"', "U+FEFF"),
        ("name = prod # it\u2019s ours", QUOTES),
        ("name = 5m", QUOTES),
    ],
)
def test_a_syntax_error_says_what_to_change(line, remedy, tmp_path, capsys):
    (tmp_path / "config.toml").write_text(GOOD.replace('name = "prod"', line))
    assert main(["config", "check", "--config", str(tmp_path / "config.toml")]) != 0
    said = " ".join("".join(capsys.readouterr()).split())
    assert "line 2" in said
    assert remedy in said


@pytest.mark.parametrize(
    "text", ["a = 1\na = 2\n", "# it\u2019s ours\n[a\n", "a = [1,", "a = " + "[" * 100 + "]" * 100]
)
def test_another_mistake_gets_no_remedy(text):
    with pytest.raises(ValueError) as refused:  # noqa: PT011
        toml.parse(text)
    assert toml.remedy(refused.value) == ""


@pytest.mark.parametrize(
    ("line", "code"),
    [("\u200bDEVICE=kept", "200B"), ("DEVICE=\u201ckept\u201d", "201C"), ("DEVICE=\u00a0/dev/xvdb", "00A0")],
)
def test_a_device_that_only_looks_right_is_refused(line, code, tmp_path):
    (tmp_path / "data-volume").write_text(f"# it\u2019s ours\n{line}\n")
    with pytest.raises(GivenUp, match=code):
        asked_for(tmp_path / "data-volume")
