"""Each field of each stored document is mutated: the reader refuses it, or reads exactly what is there.

released_documents.json was written by the code of the first release.
"""

import json
from collections.abc import Callable, Iterator
from copy import deepcopy
from dataclasses import replace
from functools import reduce
from operator import getitem
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from agent.host import identity_file
from agent.model.bucket.generation import Cause, Claim, Exclusion, Formed, GenerationRecord, Report
from agent.model.bucket.snapshot import Manifest, RestoreTestRecord
from agent.model.documents import load
from agent.model.hold import Hold
from agent.model.limits import DOCUMENT, FREE_TEXT, NESTING, OverLimit

Place = tuple[Any, ...]
"""A kind of document, then the keys and indices that lead to a field."""

RELEASED = json.loads(Path(__file__).with_name("released_documents.json").read_text())
MISSING = object()


def hold_from(text: str) -> Hold | None:
    found = Hold.from_json(text)
    if found is not None and found.since is None:
        raise ValueError(found.why)
    return found


READERS: dict[str, Callable[[str], Any]] = {
    "record": GenerationRecord.from_json,
    "claim": Claim.from_json,
    "formed": Formed.from_json,
    "report": Report.from_json,
    "exclusion": Exclusion.from_json,
    "manifest": Manifest.from_json,
    "drill": RestoreTestRecord.from_json,
    "hold": hold_from,
    "identity": identity_file.from_json,
}
NULLABLE = {
    "record": {"seed"},
    "report": {"generation", "cluster_id", "member_id", "leaderless_since", "position", "revision"},
    "manifest": {"cluster_id", "member_id", "fingerprint", "rescued"},
    "identity": {"cluster_id", "member_id"},
}
TABLES = {"founders", "voters"}


def places(value: Any, above: Place) -> Iterator[Place]:
    for key in value if isinstance(value, dict) else range(len(value)) if isinstance(value, list) else ():
        yield (*above, key)
        yield from places(value[key], (*above, key))


def fields_of(kind: str) -> list[Place]:
    return list(places(RELEASED[kind], (kind,)))


def at(place: Place, documents: Any = RELEASED) -> Any:
    return reduce(getitem, place, documents)


def read(kind: str) -> Any:
    return READERS[kind](json.dumps(RELEASED[kind]))


def written(kind: str, document: Any) -> Any:
    return identity_file.to_json(document) if kind == "identity" else document.to_json()


def mutated(place: Place, value: Any) -> Any:
    """Return the document as read with this value in that place, or the reader's ValueError."""
    kind = place[0]
    documents = {kind: deepcopy(RELEASED[kind])}
    if value is MISSING:
        del at(place[:-1], documents)[place[-1]]
    else:
        at(place[:-1], documents)[place[-1]] = value
    try:
        return READERS[kind](json.dumps(documents[kind]))
    except ValueError as error:
        return error


def is_refused(place: Place, value: Any) -> bool:
    """Return whether the error is short and names the field, or the list or table that contains it."""
    found = mutated(place, value)
    return isinstance(found, ValueError) and len(str(found)) < 300 and any(repr(k) in str(found) for k in place[-2:])


@pytest.mark.parametrize("kind", READERS)
class TestEachField:
    def test_what_the_release_wrote_is_read_and_written_alike(self, kind: str) -> None:
        again = {kind: json.loads(written(kind, read(kind)))}
        leaves = [place for place in fields_of(kind) if not isinstance(at(place), dict | list)]
        assert [at(place, again) for place in leaves] == [at(place) for place in leaves]

    def test_another_type_is_refused(self, kind: str) -> None:
        others: list[Any] = [True, False, 0, 1, 1.0, "", "1", "x" * 1000, [], [1], {}, {"a": 1}]
        for place in fields_of(kind):
            wrong = [each for each in (*others, json.dumps(at(place))) if type(each) is not type(at(place))]
            assert [each for each in wrong if not is_refused(place, each)] == [], place

    def test_null_is_refused_unless_agents_write_it(self, kind: str) -> None:
        accepted = {place for place in fields_of(kind) if not is_refused(place, None)}
        assert accepted == {(kind, key) for key in NULLABLE.get(kind, ())}

    def test_a_missing_field_is_refused_unless_older_agents_omit_it(self, kind: str) -> None:
        named = [place for place in fields_of(kind) if isinstance(place[-1], str) and place[-2] not in TABLES]
        omitted = {"record": {"bump_revision", "evidence"}, "report": {"ends", "etcd_version"}, "manifest": {"ends"}}
        assert {place[-1] for place in named if not is_refused(place, MISSING)} == omitted.get(kind, set())

    def test_an_unknown_field_is_ignored_at_each_level(self, kind: str) -> None:
        for place in [(kind,), *fields_of(kind)]:
            if isinstance(at(place), dict) and place[-1] not in {*TABLES, "evidence"}:
                assert mutated((*place, "of_a_newer_agent"), [{"a": -1.5}]) == read(kind)

    def test_deep_and_large_documents_are_refused(self, kind: str) -> None:
        with pytest.raises(ValueError, match="limit of 32 levels"):
            READERS[kind]('{"a": ' + "[" * 100_000 + "]" * 100_000 + "}")
        with pytest.raises(ValueError, match="limit of 1 MiB"):
            READERS[kind](json.dumps(RELEASED[kind]) + " " * DOCUMENT.most)


EVERY_FIELD = [place for kind in READERS for place in fields_of(kind)]
IDS = ["", "-a", "0xa", " a", "a_b", "1" * 17, "\u0661"]
NAMES = ["", "a b", "a,b=c", "../a", "a\n", "a" * 256]
URLS = ["", "10.0.1.5:2380", "http://a", "http://a:0", "http://a:65536", "ftp://a:1", "http://a:1,b=http://b:1"]
TIMES = ["", "yesterday", "2026-01-01T00:00:00", "0001-01-01T00:00:00+14:00", "9999-12-31T23:59:59-14:00"]
INVALID: dict[str, list[Any]] = {
    **dict.fromkeys(["id", "member_id", "cluster_id"], IDS),
    **dict.fromkeys(["cluster", "token", "nonce", "kind"], NAMES),
    **dict.fromkeys(["created_at", "leaderless_since", "at", "when"], TIMES),
    **{key: ["maybe"] for key in ("data", "seat", "sight", "origin", "result", "stage", "snapshot")},
    "taken_at": [*TIMES, "2001-01-01T00:00:00Z"],
    "peer_url": URLS,
    "generation": [0],
    "sha256": ["", "ab", "../" * 21 + "a"],
    "manifest": ["", "snapshots/000001/x.json", RELEASED["record"]["seed"]["manifest"].removesuffix(".json")],
    "founders": [
        {},
        {"i-a": "http://a:1", "i-b": "http://a:1"},
        *({"i-a": url} for url in URLS),
        *({name: "http://a:1"} for name in NAMES),
    ],
    "voters": [{}, {"a": "i-a", "0a": "i-b"}, *({each: "i-a"} for each in IDS)],
}


def test_a_value_out_of_range_is_refused() -> None:
    assert set(INVALID) <= {place[-1] for place in EVERY_FIELD}
    for place in EVERY_FIELD:
        wrong = [*INVALID.get(place[-1], ()), *([-2, 1 << 64] if type(at(place)) is int else [])]
        assert [each for each in wrong if not is_refused(place, each)] == [], place


@pytest.mark.parametrize(
    "place", [("record", "seed", "revision"), ("manifest", "revision"), ("manifest", "generation")]
)
def test_a_number_that_contradicts_the_snapshots_name_is_refused(place: Place) -> None:
    assert is_refused(place, at(place) + 1)


SCALARS = st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False) | st.text()
VALUES = st.recursive(SCALARS, lambda inner: st.lists(inner) | st.dictionaries(st.text(), inner), max_leaves=4)


@settings(max_examples=40, deadline=None)
@given(VALUES)
def test_any_value_in_any_field_is_refused_or_keeps_its_type(value: Any) -> None:
    for place in EVERY_FIELD:
        kind, found = place[0], mutated(place, value)
        if found is not None and not isinstance(found, ValueError):
            assert value is None or type(value) is type(at(place)), place
            assert type(at(place, {kind: json.loads(written(kind, found))})) is type(value), place


def test_a_field_that_is_there_twice_is_refused() -> None:
    with pytest.raises(ValueError, match="'seed' appears twice"):
        GenerationRecord.from_json(json.dumps(RELEASED["record"])[:-1] + ', "seed": null}')


def test_the_limits_are_exact_and_count_bytes() -> None:
    deepest, largest = "[" * NESTING.most + "]" * NESTING.most, '"' + "ä" * (DOCUMENT.most // 2 - 1) + '"'
    for text, over in ((deepest, f"[{deepest}]"), (largest, f"{largest} ")):
        assert load(text) == json.loads(text)
        with pytest.raises(OverLimit):
            load(over)


@pytest.mark.parametrize(
    ("kind", "key"), [("hold", "why"), ("hold", "who"), ("report", "trouble"), ("drill", "detail")]
)
def test_free_text_is_cut_when_written_and_when_read(kind: str, key: str) -> None:
    short = "ä" * (FREE_TEXT.most - 1) + "…"
    assert getattr(READERS[kind](replace(read(kind), **{key: "ä" * DOCUMENT.most}).to_json()), key) == short
    assert getattr(mutated((kind, key), "ä" * 100_000), key) == short


def test_a_record_keeps_the_evidence_of_1000_instances_and_is_readable_with_any() -> None:
    large = replace(read("record"), cause=Cause("quorum-lost", {f"i-{n}": RELEASED["report"] for n in range(1000)}))
    assert GenerationRecord.from_json(large.to_json()) == large
    needed = {"groups_without_agent": ["web"]}
    huge = replace(large, cause=Cause("operator", {**needed, "why": "x" * DOCUMENT.most}))
    found = GenerationRecord.from_json(huge.to_json())
    assert found == replace(large, cause=Cause("operator", {**needed, "left_out": str(DOCUMENT.exceeded())}))
