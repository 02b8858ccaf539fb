"""The lines of `export` and `diff --json` are what `json.dumps` writes."""

import json
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.cli.keys.diff import Difference, Kind
from agent.cli.keys.json_lines import difference_line, pair_line
from agent.etcd.key_value import KeyValue
from agent.system.quoting import as_json

BYTES = st.binary() | st.text().map(str.encode)
OLD, NEW = KeyValue(b'"k"', b"\xff", 2, 3, 1), KeyValue(b'"k"', b"\x7f\n", 2, 9, 2, lease=255)


def version(pair: KeyValue) -> dict[str, Any]:
    numbers = {name: getattr(pair, name) for name in ("create_revision", "mod_revision", "version")}
    return {**as_json("value", pair.value), **numbers, "lease": "00000000000000ff" if pair.lease else None}


@given(BYTES, BYTES, st.sampled_from([0, 255]))
def test_a_pair(key: bytes, value: bytes, lease: int) -> None:
    pair = KeyValue(key, value, 2, 3, 4, lease)
    assert pair_line(pair) == json.dumps({**as_json("key", key), **version(pair)}) + "\n"


@pytest.mark.parametrize(
    ("each", "revision", "within"),
    [
        (Difference(Kind.ADDED, OLD.key, None, NEW), 9, None),
        (Difference(Kind.CHANGED, OLD.key, OLD, NEW), 9, None),
        (Difference(Kind.DELETED, OLD.key, OLD, None, 8), 8, None),
        (Difference(Kind.DELETED, OLD.key, OLD, None), None, [4, 7]),
    ],
)
def test_a_difference(each: Difference, revision: int | None, within: list[int] | None) -> None:
    expected = {
        "change": each.kind,
        **as_json("key", each.key),
        "revision": revision,
        "deleted_within": within,
        "before": each.before and version(each.before),
        "after": each.after and version(each.after),
    }
    assert difference_line(each, (4, 7)) == json.dumps(expected) + "\n"
