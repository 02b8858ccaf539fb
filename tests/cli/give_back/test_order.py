"""In which order a namespace's objects return."""

import json
import sqlite3
from collections.abc import Mapping
from contextlib import closing
from itertools import groupby

from hypothesis import given
from hypothesis import strategies as st

from agent.cli.give_back.kubernetes import PROTOBUF, SECRETS, Namespace, Owner, decode
from agent.cli.give_back.order import EDGES, INHERITED, TABLES, Item, Order
from tests.kit.examples.shop import NAMESPACE, SECRET, SERVICE, SHOP, as_json, only


def order_of(pairs: Mapping[bytes, bytes], *refused: bytes) -> closing[Order]:
    shop = Namespace(b"shop")
    named = ((key, shop.name_of(key), value) for key, value in sorted(pairs.items()))
    return closing(
        Order(shop, (Item(key, name, decode(value, name.resource), key in refused) for key, name, value in named))
    )


def families(pairs: Mapping[bytes, bytes], *refused: bytes) -> tuple[list[list[str]], list[str]]:
    """Return the families in order, and the objects that are lost with a refused one."""
    shop = Namespace(b"shop")

    def short(key: bytes) -> str:
        resource, name = shop.name_of(key)
        return f"{resource.decode()} {name.decode().partition('-6987')[0].partition('-gffgd')[0]}"

    with order_of(pairs, *refused) as order:
        found = [list(map(short, keys)) for _, keys in groupby(order.keys(), order.family)]
        return found, list(map(short, order.keys(lost=True)))


def test_families_stay_together_and_follow_what_they_use() -> None:
    assert families(SHOP | {only("secrets"): as_json("secret")})[0] == [
        ["namespaces shop", "configmaps kube-root-ca.crt", "serviceaccounts default"],
        ["configmaps settings"],
        ["persistentvolumeclaims data"],
        ["secrets password"],
        ["example.com/carts big", "configmaps of-the-cart"],
        ["services/specs web", "endpointslices web", "services/endpoints web"],
        ["deployments web", "replicasets web", "pods web"],
    ]


def test_an_encrypted_object_follows_all_that_may_own_it_and_precedes_what_it_may_own() -> None:
    found, _ = families(SHOP | {b"/registry/configmaps/shop/of-the-secret": as_json("c", "unknown")})
    assert found[-4:] == [
        ["deployments web", "replicasets web"],
        ["secrets password"],
        ["configmaps of-the-secret"],
        ["pods web"],
    ]


def test_if_all_is_encrypted_the_kinds_decide() -> None:
    kinds = [each[0].split()[0] for each in families(dict.fromkeys(SHOP, SECRET))[0]]
    assert kinds[:3] == ["namespaces", "example.com/carts", "configmaps"]
    assert kinds[-3:] == ["deployments", "replicasets", "pods"]


def test_no_step_scans_a_table_for_each_object() -> None:
    """That would take hours for a large namespace."""
    with closing(sqlite3.connect(":memory:")) as tables:
        tables.executescript(f"{TABLES}; {EDGES}")
        for _, _, value in INHERITED:
            plan = tables.execute(f"EXPLAIN QUERY PLAN SELECT {value} FROM objects")  # noqa: S608
            _, _, *inner = (row[-1] for row in plan)
            assert all(" USING " in each for each in inner), inner


def test_the_dependents_of_a_refused_object_are_lost_with_it() -> None:
    found, lost = families(SHOP, only("deployments"), SERVICE, NAMESPACE)
    assert lost == ["endpointslices web", "services/endpoints web", "replicasets web", "pods web"]
    assert sum(map(len, found)) == len(SHOP) - 7


ACCOUNT, TOKEN = b"/registry/serviceaccounts/shop/ci", b"/registry/secrets/shop/ci"
ITS_TYPE, ITS_ACCOUNT = "kubernetes.io/service-account-token", "kubernetes.io/service-account.name"


def token(kind: str = ITS_TYPE) -> bytes:
    return json.dumps({"metadata": {"uid": "t", "annotations": {ITS_ACCOUNT: "ci"}}, "type": kind}).encode()


def test_a_token_names_its_service_account() -> None:
    def field(number: int, data: bytes) -> bytes:
        return bytes([number << 3 | 2, len(data)]) + data

    metadata = field(5, b"t") + field(12, field(1, ITS_ACCOUNT.encode()) + field(2, b"ci"))
    stored = PROTOBUF + field(2, field(1, metadata) + field(3, ITS_TYPE.encode()))
    assert [decode(each, SECRETS).account for each in (stored, token(), token("Opaque"))] == ["ci", "ci", ""]


def test_a_token_follows_its_service_account_and_is_lost_with_it() -> None:
    owned = {only("deployments"): as_json("d"), ACCOUNT: as_json("a", "d"), TOKEN: token()}
    assert families(owned)[0] == [["deployments web", "serviceaccounts ci", "secrets ci"]]
    assert families(owned, ACCOUNT)[1] == ["secrets ci"]
    assert families({ACCOUNT: SECRET, TOKEN: SECRET})[0] == [["serviceaccounts ci"], ["secrets ci"]]


def test_one_owner_that_returns_or_may_exist_keeps_a_dependent() -> None:
    values = {"a": (), "b": (), "both": ("a", "b"), "other": ("a", "outside")}
    pairs = {f"/registry/pods/shop/{name}".encode(): as_json(name, *owners) for name, owners in values.items()}
    a, b, *_ = pairs
    assert (families(pairs, a)[1], families(pairs, a, b)[1]) == ([], ["pods both"])


def test_an_owner_outside_is_named_unless_another_keeps_the_dependent() -> None:
    pairs = SHOP | {NAMESPACE: as_json("shop", "tenant"), TOKEN: as_json("t", "shop", "outside")}
    with order_of(pairs) as order, order_of(pairs, NAMESPACE) as without:
        assert list(order.other_owners()) == [(NAMESPACE, Owner("tenant"))]
        assert list(without.other_owners()) == [(TOKEN, Owner("outside"))]
    with order_of(dict.fromkeys(SHOP, SECRET)) as encrypted:
        assert not list(encrypted.other_owners())


@given(
    st.lists(st.tuples(st.sampled_from(["pods", "secrets", "a.b/cs"]), st.sets(st.integers(0, 9))), max_size=10),
    st.booleans(),
)
def test_every_object_follows_its_owners_and_a_cycle_ends(objects: list, has_cycles: bool) -> None:
    owners = [
        {each for each in named if each < len(objects) and (has_cycles or each > number)}
        for number, (_, named) in enumerate(objects)
    ]
    pairs = {
        f"/registry/{kind}/shop/{number}".encode(): as_json(str(number), *map(str, owners[number]))
        for number, (kind, _) in enumerate(objects)
    }
    found, _ = families(pairs | {only("secrets"): SECRET})
    order = [int(name) for family in found for each in family if (name := each.split()[1]).isdigit()]
    assert sorted(order) == list(range(len(objects)))
    assert has_cycles or all(order.index(owner) < order.index(each) for each in order for owner in owners[each])
