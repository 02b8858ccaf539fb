"""Which keys a namespace has, and what is read from the API server's values."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.cli.give_back.kubernetes import CLAIMS, PROTOBUF, SERVICES, Namespace, Object, Owner, decode
from tests.kit.examples.shop import ACTIVE, DELETED_AT, SECRET, SERVICE, SHOP, as_json, only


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
