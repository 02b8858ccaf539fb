"""Which keys a namespace has, when its deletion began, and in which order its objects return."""

from __future__ import annotations

import json
import sqlite3
from collections.abc import Mapping
from contextlib import closing
from dataclasses import replace
from itertools import groupby

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.cli.give_back.kubernetes import CLAIMS, PROTOBUF, SECRETS, SERVICES, Namespace, Object, Owner, decode
from agent.cli.give_back.moment import Moment, Unreadable, moment_in
from agent.cli.give_back.order import EDGES, INHERITED, TABLES, Item, Order
from agent.etcd.key_value import KeyValue
from tests.kit.examples.shop import ACTIVE, NAMESPACE, SERVICE, SHOP, TERMINATING, as_json, only

SECRET = SHOP[only("secrets")]
DELETED_AT = decode(TERMINATING).deleted_at


@pytest.mark.parametrize(
    ("name", "key", "is_inside"),
    [
        ("shop", "/registry/namespaces/shop", True),
        ("shop", "/registry/pods/shop/web", True),
        ("shop", "/registry/services/specs/shop/web", True),
        ("shop", "/registry/example.com/carts/shop/big", True),
        ("shop", "/registry/namespaces/shop-2", False),
        ("shop", "/registry/pods/shop-2/web", False),
        ("shop", "/registry/pods/other/shop", False),
        ("shop", "/registry/clusterroles/shop", False),
        ("shop", "/registry/services/specs/other/shop", False),
        ("shop", "/registry/example.com/regions/shop", False),
        ("shop", "/registry/example.com/namespaces/shop", False),
        ("shop", "/registry/shop.example.com/shop/other/x", False),
        ("shop", "/registry-2/pods/shop/web", False),
        ("shop", "pods/shop/web", False),
        ("regions", "/registry/example.com/regions/north", False),
        ("apiservices", "/registry/apiregistration.k8s.io/apiservices/v1.", False),
        ("specs", "/registry/services/specs/other/web", False),
        ("specs", "/registry/services/specs/specs/web", True),
    ],
)
def test_the_keys_of_a_namespace(name: str, key: str, is_inside: bool) -> None:
    assert Namespace(name.encode()).has(key.encode()) is is_inside


def test_the_api_servers_values_are_read() -> None:
    deployment, replicas, pod = (decode(SHOP[only(each)]) for each in ("deployments", "replicasets", "pods"))
    assert (deployment.owners, replicas.owners, pod.owners) == (
        (),
        (Owner(deployment.uid, "Deployment", "web"),),
        (Owner(replicas.uid, "ReplicaSet", only("replicasets").rpartition(b"/")[2].decode()),),
    )
    assert decode(SHOP[b"/registry/configmaps/shop/of-the-cart"]).owners[0].uid == decode(SHOP[only("example.com")]).uid
    assert decode(SHOP[SERVICE], SERVICES).addresses == ("IP address 10.96.0.50", "node port 30080")
    assert decode(SHOP[only("persistentvolumeclaims")], CLAIMS).volume == "disk-1"
    assert (decode(ACTIVE).deleted_at, DELETED_AT.year, decode(SECRET)) == (None, 2026, None)


def test_json_is_read_as_protobuf_is() -> None:
    service = as_json("a", "b", clusterIP="None", ports=[{"nodePort": 30080}, {}], healthCheckNodePort=30081)
    assert decode(service, SERVICES) == Object("a", (Owner("b"),), None, ("node port 30080", "node port 30081"))
    assert decode(as_json("a", ports=7, volumeName="x"), b"example.com/carts") == Object("a")
    assert decode(b'{"metadata": {"uid": "a", "deletionTimestamp": "2026-01-01T00:00:00Z"}}').deleted_at is not None


@given(st.sampled_from([b"", PROTOBUF, b'{"metadata":', SHOP[SERVICE][:60]]), st.binary())
def test_other_values_are_no_error(start: bytes, rest: bytes) -> None:
    assert isinstance(decode(start + rest, SERVICES), Object | None)


ONCE = [(5, ACTIVE), (8, ACTIVE), (20, TERMINATING), (28, TERMINATING), (30, None)]
TWICE = [*ONCE, (40, ACTIVE), (50, TERMINATING), (60, None)]


@pytest.mark.parametrize(
    ("versions", "first", "last", "expected"),
    [
        (ONCE, 0, 99, Moment(19, True, DELETED_AT)),
        (ONCE, 19, 25, Moment(19, True, DELETED_AT)),
        (ONCE, 20, 99, None),
        (ONCE[2:], 0, 99, None),
        (ONCE, 0, 15, Moment(15, False)),
        (ONCE, 16, 15, None),
        (ONCE, 0, 4, None),
        (TWICE, 0, 99, Moment(49, True, DELETED_AT)),
        (TWICE, 0, 39, Moment(19, True, DELETED_AT)),
        ([(5, ACTIVE), (9, None)], 0, 99, Moment(8, True)),
        ([(5, ACTIVE), (7, SECRET)], 0, 99, Unreadable((7,), exists=True)),
        ([(5, SECRET), (7, SECRET), (9, None)], 0, 99, Unreadable((5, 7), exists=False)),
        ([(2, SECRET), *ONCE], 0, 99, Moment(19, True, DELETED_AT)),
    ],
)
def test_the_moment_before_the_last_deletion(versions: list, first: int, last: int, expected: object) -> None:
    pairs = [(at, value and KeyValue(NAMESPACE, value, 1)) for at, value in versions]
    found = moment_in(pairs, first, last)
    assert (replace(found, has_before=False) if isinstance(found, Moment) else found) == expected


@pytest.mark.parametrize(("first", "has_before"), [(39, True), (40, False)])
def test_the_revision_before_the_creation_outlasts_a_compaction(first: int, has_before: bool) -> None:
    versions = [(45, KeyValue(NAMESPACE, ACTIVE, 40)), (50, None)]
    assert moment_in(versions, first, 99) == Moment(49, True, None, 39, has_before)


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
