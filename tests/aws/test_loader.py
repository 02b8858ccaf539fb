"""The lean loader gives botocore what its own loader would, but for the documentation."""

import json
from collections.abc import Mapping
from pathlib import Path

import pytest
from botocore.exceptions import DataNotFoundError
from botocore.loaders import JSONFileLoader, Loader
from botocore.regions import EndpointResolver

from agent.aws.loader import LeanLoader, _parsed
from tests.kit.selection import only


def undocumented(value: object) -> object:
    if isinstance(value, Mapping):
        is_prose = isinstance(value.get("documentation"), str)
        return {key: "" if is_prose and key == "documentation" else undocumented(each) for key, each in value.items()}
    return [undocumented(each) for each in value] if isinstance(value, list) else value


@pytest.mark.parametrize("kind", ["service-2", "endpoint-rule-set-1"])
@pytest.mark.parametrize("service", only(["s3", "autoscaling", "cloudwatch", "elbv2", "route53", "ssm", "sts"], "s3"))
def test_a_service_lacks_only_its_documentation(service: str, kind: str) -> None:
    """Both parse the file anew, because botocore changes a description when it makes a call."""
    stem = str(Path(Loader.BUILTIN_DATA_PATH, service, Loader().determine_latest_version(service, kind), kind))
    assert _parsed.__wrapped__(stem) == undocumented(JSONFileLoader().load_file(stem))


def test_the_endpoints_are_all_there_and_resolve_alike() -> None:
    ours, theirs = _parsed.__wrapped__(f"{Loader.BUILTIN_DATA_PATH}/endpoints"), Loader().load_data("endpoints")
    assert ours == theirs
    for service in ("s3", "route53", "sts", "no-such-service"):
        for region in ("eu-west-1", "cn-north-1", "us-gov-west-1"):
            found, wanted = (EndpointResolver(each).construct_endpoint(service, region) for each in (ours, theirs))
            assert found == wanted


def test_only_the_values_of_documentation_are_emptied(tmp_path: Path) -> None:
    kept = {"text": 'see "documentation":"this"', "members": {"documentation": {"shape": "String"}}}
    (tmp_path / "own.json").write_text(json.dumps({"documentation": 'a "quote" and a backslash \\', **kept}))
    assert LeanLoader([str(tmp_path)]).load_data("own") == {"documentation": "", **kept}


def test_a_missing_file_is_botocores_error() -> None:
    with pytest.raises(DataNotFoundError):
        LeanLoader().load_data("no-such-file")
