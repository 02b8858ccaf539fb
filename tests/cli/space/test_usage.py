"""Keys add up by prefix."""

from collections.abc import Iterator, Mapping

from hypothesis import given
from hypothesis import strategies as st

from agent.cli.keys.index import Sizes
from agent.cli.space.usage import Node, Shape, Usage, tree

SIZES = st.dictionaries(st.lists(st.sampled_from(b"/:ab\0\xff"), min_size=1, max_size=6).map(bytes), st.integers(1, 99))


def entries(sizes: Mapping[bytes, int]) -> list[Sizes]:
    return [(key, 1, size, size, 1) for key, size in sorted(sizes.items())]


def nodes(node: Node) -> Iterator[Node]:
    yield node
    for each in node.children:
        yield from nodes(each)


SHAPES = st.builds(Shape, st.integers(1, 4), st.integers(1, 3), st.sampled_from([b"/", b":", b"//"]))


@given(SIZES, SIZES, SHAPES, st.sampled_from([b"", b"/", b"a", b"a/"]))
def test_each_row_has_the_sums_of_its_keys(
    now: dict[bytes, int], earlier: dict[bytes, int], shape: Shape, prefix: bytes
) -> None:
    for node in nodes(tree(prefix, entries(now), entries(earlier), shape)):
        below = {key for key in (*now, *earlier) if (key == node.path if node.is_key else key.startswith(node.path))}
        assert (node.usage.keys, node.usage.earlier_keys) == (len(below & now.keys()), len(below & earlier.keys()))
        assert node.usage.stored_bytes == sum(now.get(key, 0) for key in below)
        assert node.usage.earlier_stored_bytes == sum(earlier.get(key, 0) for key in below)
        assert len({(each.path, each.is_key) for each in node.children}) == len(node.children) <= shape.top


def test_the_largest_children_are_kept_and_the_rest_is_summed() -> None:
    now = {b"/a/1": 5, b"/b/1": 30, b"/b/2/x": 40, b"/c": 1, b"/d/1": 2}
    root = tree(b"", entries(now), entries({b"/gone/1": 50}), Shape(depth=2, top=2))
    assert [each.path for each in nodes(root)] == [b"", b"/b/", b"/b/2/", b"/b/1", b"/gone/", b"/gone/1"]
    assert (root.others, root.others_usage.stored_bytes) == (3, 8)


def test_history_is_all_but_the_current_version() -> None:
    rewritten, deleted = (b"a", 3, 140, 50, 11), (b"b", 2, 90, 0, 0)
    found = tree(b"", [rewritten, deleted], [], Shape(1, 1)).usage
    assert found == Usage(keys=1, versions=5, stored_bytes=230, history_bytes=180, data_bytes=11)
