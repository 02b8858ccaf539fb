"""The agent's descriptions of AWS services are subsets of botocore's."""

import json
import os
from collections.abc import Iterator, Mapping
from functools import cache
from pathlib import Path
from typing import Any

import pytest
from botocore.loaders import Loader

from agent.aws.loader import API_VERSIONS, DESCRIPTIONS
from agent.aws.session import DIAGNOSTICS, METHODS, OPERATORS, Aws
from tests.kit.aws.moto_server import REGION, closed_port, use_endpoint

Description = Mapping[str, Any]

SIMPLE = ("string", "integer", "boolean", "timestamp")


@cache
def ours(service: str) -> Description:
    return dict(json.loads((DESCRIPTIONS / service / API_VERSIONS[service] / "service-2.json").read_text()))


@cache
def theirs(service: str) -> Description:
    return dict(Loader().load_service_model(service, "service-2", API_VERSIONS[service]))


def differences(mine: Description, full: Description, shape: str, other: str, seen: set[str]) -> Iterator[str]:
    """Yield what differs from the full description in this shape and in those below it."""
    if shape in seen:
        return
    here, there = mine["shapes"][shape], full["shapes"][other]
    if here["type"] != there["type"]:
        yield f"{shape} is a {there['type']}"
    if here["type"] in SIMPLE:
        return
    seen.add(shape)
    found = here.get("members") or {"member": here["member"]}
    known = there.get("members") or {"member": there["member"]}
    for name, member in found.items():
        there_too = {key: value for key, value in known.get(name, {}).items() if key not in ("shape", "documentation")}
        if {key: value for key, value in member.items() if key != "shape"} != there_too or name not in known:
            yield f"{shape}.{name} is {known.get(name)}"
        else:
            yield from differences(mine, full, member["shape"], known[name]["shape"], seen)


@pytest.mark.parametrize("service", API_VERSIONS)
def test_what_is_described_is_as_botocore_describes_it(service: str) -> None:
    mine, full = ours(service), theirs(service)
    assert mine["metadata"].items() <= full["metadata"].items()
    seen = set[str]()
    for name, operation in mine["operations"].items():
        assert operation["http"] == full["operations"][name]["http"]
        assert ("output" in operation) == ("output" in full["operations"][name])
        for way in ("input", "output") if "output" in operation else ("input",):
            shape, other = operation[way]["shape"], full["operations"][name][way]["shape"]
            assert list(differences(mine, full, shape, other, seen)) == []
    simple = {name for name, shape in mine["shapes"].items() if shape["type"] in SIMPLE}
    assert set(mine["shapes"]) == seen | simple, "every shape is needed"


def test_a_difference_is_noticed() -> None:
    full = theirs("ec2")
    tag = {"type": "structure", "members": {"Key": {"shape": "String", "locationName": "Key"}}}
    wrong = {"shapes": {"Tag": tag, "String": {"type": "string"}}}
    assert len(list(differences(wrong, full, "Tag", "Tag", set()))) == 1
    assert len(list(differences({"shapes": {"Tag": {"type": "string"}}}, full, "Tag", "Tag", set()))) == 1


@pytest.mark.parametrize("service", API_VERSIONS)
def test_the_client_uses_it_and_knows_every_call_of_the_agents(service: str, monkeypatch: pytest.MonkeyPatch) -> None:
    with closed_port() as address:
        use_endpoint(monkeypatch, f"http://{address}")
        client = Aws(REGION)._client(service)
    assert client.meta.service_model.api_version == API_VERSIONS[service]
    assert set(client.meta.service_model.operation_names) == set(ours(service)["operations"])
    called = {name for name in METHODS | DIAGNOSTICS | OPERATORS if name in theirs(service)["operations"]}
    assert called <= set(ours(service)["operations"])


def test_an_operators_own_descriptions_are_found(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "partitions.json").write_text('{"partitions": []}')
    monkeypatch.setenv("AWS_DATA_PATH", f"/nowhere{os.pathsep}{tmp_path}")
    assert Aws(REGION)._session._loader.load_data("partitions") == {"partitions": []}


def test_two_sessions_share_what_they_parse() -> None:
    one, other = (Aws(region)._session._loader.load_data("endpoints") for region in (REGION, "us-east-1"))
    assert one is other
