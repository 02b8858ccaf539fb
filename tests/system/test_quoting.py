"""Any bytes are shown as one word that a shell reads back as the same bytes."""

import subprocess

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.system.quoting import abridged, as_json, quoted
from agent.system.terminal import escaped


@given(st.lists(st.binary() | st.text().map(str.encode) | st.text("'\\$x41 \n!").map(str.encode), min_size=1))
def test_a_shell_reads_back_the_same_bytes(values: list[bytes]) -> None:
    values = [each.replace(b"\0", b"") for each in values]  # a shell cannot hold one
    words = " ".join(map(quoted, values))
    assert escaped(words) == words
    done = subprocess.run(["bash"], input=rf"printf '%s\0' {words}".encode(), capture_output=True, check=True)
    assert done.stdout.split(b"\0")[:-1] == values


@pytest.mark.parametrize(
    ("data", "shown"),
    [
        (b"/registry/pods/kube-system/a.b", "/registry/pods/kube-system/a.b"),
        (b"", "''"),
        (b"-", "-"),
        (b"(3 others)", "'(3 others)'"),
        ("grüße".encode(), "'grüße'"),
        (b"\0\x1b\n", r"$'\x00\x1b\n'"),
        (b"k" * 1201, f"{'k' * 200}... (1,201 bytes)"),
    ],
)
def test_bytes_are_shown_as_plainly_as_is_safe(data: bytes, shown: str) -> None:
    assert abridged(data) == shown


def test_json_has_text_only_for_utf_8() -> None:
    assert as_json("key", b"a") == {"key": "a", "key_base64": "YQ=="}
    assert as_json("key", b"\xff") == {"key": None, "key_base64": "/w=="}
