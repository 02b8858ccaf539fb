"""Which later state `give-back` names."""

from contextlib import closing

import pytest

from agent.cli.give_back.newer_state import Newer
from agent.etcd.files.key_requests import KeyRequest as Request
from agent.etcd.key_value import KeyValue

SOURCE = [KeyValue(b"a", b"1"), KeyValue(b"b", b"1")]
ALL_DELETED = Request(b"a", end=b"\0")
IF_AT_5 = Request(b"a", needs_key=True, is_conditional=True, expects=5)


@pytest.mark.parametrize(
    ("later", "cluster", "overwrite", "expected"),
    [
        ([], {}, False, None),
        ([ALL_DELETED], {}, False, None),
        ([Request(b"a", b"1"), ALL_DELETED], {}, False, None),
        ([Request(b"a", b"2"), Request(b"c", b"1"), ALL_DELETED], {}, False, 1),
        ([Request(b"b"), Request(b"a", b"2"), Request(b"a")], {}, False, 1),
        ([Request(b"a", b"2"), ALL_DELETED, Request(b"job", b"1"), Request(b"job")], {}, False, 0),
        ([Request(b"b"), Request(b"a", b"2"), Request(b"a"), Request(b"a", b"3", needs_key=True)], {}, False, 1),
        ([IF_AT_5, IF_AT_5._replace(value=b"2", expects=6), ALL_DELETED], {}, False, 1),
        ([IF_AT_5._replace(expects=0), IF_AT_5._replace(value=b"2"), ALL_DELETED], {}, False, 1),
        ([Request(b"a", b"2"), IF_AT_5, IF_AT_5._replace(value=b"3")], {}, False, 0),
        ([Request(b"c", b"1"), Request(b"a", end=b"c"), Request(b"d", b"1")], {}, False, 0),
        ([Request(b"c", b"1"), Request(b"a", end=b"c"), Request(b"d", b"1")], {b"a": b"2"}, False, 2),
        ([Request(b"c", b"1"), Request(b"a", end=b"c"), Request(b"d", b"1")], {b"a": b"2"}, True, 0),
        ([Request(b"c", b"1"), Request(b"a"), Request(b"b", b"2")], {}, False, 0),
        ([Request(b"lock", b"1", is_leased=True), ALL_DELETED], {}, False, None),
        ([Request(b"a", b"2"), Request(b"a", b"3"), Request(b"c", b"1")], {b"a": b"3", b"c": b"1"}, False, None),
        ([Request(b"a", b"2"), Request(b"a", b"3")], {b"a": b"3"}, True, 0),
        ([Request(b"a", b"3")], {b"a": b"3"}, True, None),
    ],
)
def test_the_last_new_value_before_the_loss(later: list, cluster: dict, overwrite: bool, expected: int | None) -> None:
    def get(keys: list[bytes]) -> list[KeyValue | None]:
        return [KeyValue(each, cluster[each]) if each in cluster else None for each in keys]

    with closing(Newer(get, overwrite=overwrite)) as newer:
        assert newer.fullest(SOURCE, enumerate(later)) == expected


def test_a_large_deletion_after_the_last_new_value_needs_no_read_of_its_keys() -> None:
    """The comparison reads them all anyway."""
    read = []

    def get(keys: list[bytes]) -> list[None]:
        read.extend(keys)
        return [None] * len(keys)

    source = [KeyValue(b"key %d" % number, b"1") for number in range(100)]
    later = [Request(b"key 7", b"2"), Request(b"key 8", b"2"), ALL_DELETED]
    with closing(Newer(get, overwrite=False)) as newer:
        assert newer.fullest(source, enumerate(later)) == 1
    assert sorted(read) == [b"key 7", b"key 8"]
