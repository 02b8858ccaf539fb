"""The sizes of a database, and the check of its records, on files that no etcd has written."""

import random
from collections.abc import Callable, Iterable
from pathlib import Path

import pytest

from agent.etcd.files import bolt
from agent.etcd.files.btree import META_PAGES, PAGE, Tree
from agent.etcd.files.btree_writer import replace_buckets, write_database
from agent.etcd.files.damage import Damage
from agent.etcd.key_value import KeyValue, check_key_value
from agent.etcd.protobuf_fields import encode_bytes, encode_varint
from agent.host.defragmentation import defragment_copy
from tests.kit.etcd.files import a_tool_that

PAGE_BYTES = 4096
RUNS = 32
"""A sample of a few percent of these files, as `SAMPLE_RUNS` gives of a large database."""


def with_values(path: Path, sizes: Iterable[int]) -> Path:
    """Write a dense database with values of these sizes, and a few free pages."""
    with path.open("w+b") as file:
        records = ((number.to_bytes(8) + b"_" + bytes(8), bytes(size)) for number, size in enumerate(sizes))
        write_database(file, {b"key": records, b"lease": [(b"1", bytes(50_000))]}, PAGE_BYTES)
        file.flush()
        replace_buckets(file, {b"lease": ()})
    return path


def thin_out(path: Path, is_affected: Callable[[int], bool]) -> None:
    """Leave one record in each leaf of one page whose place is affected, as a compaction may. That frees no page."""
    with path.open("r+b") as file:
        tree = Tree(file.fileno())
        for place, number in enumerate(tree.levels(tree.buckets()[b"key"])[-1]):
            if is_affected(place) and tree.bytes_of([number]) == PAGE_BYTES:
                file.seek(number * PAGE_BYTES + PAGE.size - 6)
                file.write((1).to_bytes(2, "little"))


def mixed(count: int) -> list[int]:
    """Return sizes as in Kubernetes: most values are small, some span pages, and a few are very large."""
    return random.Random(1).choices((300, 1500, 6000, 900_000), (600, 300, 100, 1), k=count)


def bytes_read(work: Callable[[], object]) -> int:
    def so_far() -> int:
        return int(Path("/proc/thread-self/io").read_text().split()[1])

    before = so_far()
    work()
    return so_far() - before


def test_the_used_bytes_are_those_of_all_pages_in_the_tree(tmp_path: Path) -> None:
    path = with_values(tmp_path / "db", mixed(3000))
    with path.open("rb") as file:
        tree = Tree(file.fileno())
        pages = [page for bucket in (tree.root, *tree.buckets().values()) for page in tree.pages(bucket)]
    in_the_tree = META_PAGES * PAGE_BYTES + sum(len(page.content) for page in pages)
    assert bolt.used_bytes(path) == in_the_tree < bolt.size_bytes(path) - 50_000


def test_neither_size_takes_a_pass_over_the_file(tmp_path: Path) -> None:
    path = with_values(tmp_path / "db", [1700] * 20_000)
    assert bytes_read(lambda: bolt.used_bytes(path)) < bolt.size_bytes(path) / 20
    assert bytes_read(lambda: bolt.defragmented_bytes(path, RUNS)) < bolt.size_bytes(path) / 10


@pytest.mark.parametrize(
    ("is_affected", "least_gain"),
    [(lambda _: False, -0.01), (lambda place: place % 3 == 0, 0.02), (lambda place: place > 3000, 0.02)],
    ids=["dense", "thin everywhere", "thin at the end"],
)
def test_a_sample_gives_the_estimate_of_all_leaves(
    tmp_path: Path, is_affected: Callable[[int], bool], least_gain: float
) -> None:
    path = with_values(tmp_path / "db", mixed(20_000))
    thin_out(path, is_affected)
    of_all = bolt.defragmented_bytes(path, None)
    assert of_all < (1 - least_gain) * bolt.size_bytes(path)
    assert bolt.defragmented_bytes(path, 4 * RUNS) == pytest.approx(of_all, rel=0.015)


def test_at_the_quota_a_gain_outside_the_sample_is_found(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    leaves = 18_000
    path = with_values(tmp_path / "db", [1700] * 2 * leaves)
    sampled = set(bolt._evenly_spread(range(leaves), bolt.SAMPLE_RUNS))
    thin_out(path, lambda place: place not in sampled)
    assert bolt.defragmented_bytes(path) > 0.99 * bolt.size_bytes(path)

    a_tool_that("etcdutl", 'echo "asked to $1"; exit 1', tmp_path)
    defragment_copy(str(a_tool_that("etcd", "", tmp_path)), path, quota_bytes=bolt.size_bytes(path) + PAGE_BYTES)
    assert "asked to defrag" in caplog.text


def test_an_inspection_meets_a_damaged_leaf(tmp_path: Path) -> None:
    path = with_values(tmp_path / "db", [1700] * 100)
    with path.open("r+b") as file:
        tree = Tree(file.fileno())
        file.seek(tree.levels(tree.buckets()[b"key"])[-1][7] * PAGE_BYTES)
        file.write(bytes(PAGE_BYTES))
    with pytest.raises(Damage, match="is not a page of the tree"):
        bolt.backup_inspection(path)


def passes(read: Callable[[bytes], object], record: bytes) -> bool:
    try:
        read(record)
    except ValueError, IndexError:
        return False
    return True


@pytest.mark.parametrize("lease", [b"", b"\x30\x07"], ids=["no lease", "a lease"])
@pytest.mark.parametrize("value_bytes", [1, 127, 128, 16383, 16384])
@pytest.mark.parametrize("key_bytes", [1, 127, 128])
def test_the_quick_check_of_a_record_agrees_with_its_decoding(key_bytes: int, value_bytes: int, lease: bytes) -> None:
    """It does so for the record itself, with any bit flipped before its value, and with another length."""
    head = encode_bytes(1, b"k" * key_bytes) + b"\x10\x05\x18" + encode_varint(10**9) + b"\x20\x01"
    record = head + encode_bytes(5, bytes(value_bytes)) + lease
    assert passes(check_key_value, record)

    changed = [record + b"\0", record[:-1], *(record[:length] for length in range(len(head) + 4))]
    for at in range(len(head) + 3):
        changed += [record[:at] + bytes([record[at] ^ 1 << bit]) + record[at + 1 :] for bit in range(8)]
    assert [each for each in changed if passes(check_key_value, each) != passes(KeyValue.decode, each)] == []
