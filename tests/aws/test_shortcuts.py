"""With its shortcuts, the agent sends and parses what plain botocore does. A failure here may be due to a new botocore.

Only the first test uses the network. In the others, a handler of `before-send` answers each finished request.
"""

import io
import re
import sys
from datetime import UTC, datetime

import boto3
import pytest
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest, AWSResponse
from botocore.credentials import Credentials
from botocore.regions import S3_UNREFERENCED_PARAMS
from urllib3 import HTTPResponse

from agent.aws.errors import ApiCall
from agent.aws.objects import Objects
from agent.aws.session import DIAGNOSTICS, METHODS, OPERATORS, Aws
from agent.aws.shortcuts import ReadSigner
from tests.kit.aws.moto_server import REAL, REGION, s3_error, use_endpoint

OWNER = "123456789012"
SECRET = "a/secret+key"
KEYS = ("etcd/prod/log/000001/999999999998.zst", "a b+c%20&=?#~*'é日/..//./x/", "/")
STORED = {
    "Content-Length": "0",
    "ETag": '"abc"',
    "Last-Modified": "Fri, 18 Sep 2026 08:22:00 GMT",
    "x-amz-request-id": "1",
    "X-Amz-Version-Id": "v1",
    "x-amz-meta-note": "hello",
    "x-amz-object-lock-retain-until-date": "2027-09-18T08:22:00.000Z",
    "x-amz-checksum-crc32": "AAAAAA==",
}
REPEATED_WORK = {
    "EndpointRulesetResolver.construct_endpoint",
    "PoolManager.connection_from_url",
    "UserAgentString._build_feature_metadata",
    "SigV4Auth.signature",
    "SigV4Auth.payload",
    "_host_from_url",
    "parse_timestamp",
}


def plain_client(aws):
    session = boto3.Session()
    session.get_credentials()  # as the agent does; otherwise the user agent would name their source
    return session.client("s3", config=aws._config)


def calls_of(read):
    """Return the name of each Python function that `read` calls, once for each call."""
    names = []
    sys.setprofile(lambda frame, event, _: event == "call" and names.append(frame.f_code.co_qualname))
    try:
        read()
    finally:
        sys.setprofile(None)
    return names


@pytest.mark.usefixtures("gateway")
def test_a_second_read_takes_every_shortcut():
    aws = Aws(REGION)
    objects, plain = Objects(aws, REAL, "etcd", "short"), plain_client(aws)
    objects.put("a", "{}", once=False)

    def read_plainly():
        return plain.get_object(**objects.address("a"))["Body"].read()

    assert objects.get("a")["Body"] == read_plainly()
    ours, theirs = calls_of(lambda: objects.get("a")), calls_of(read_plainly)
    assert set(theirs) >= REPEATED_WORK
    assert not set(ours) & REPEATED_WORK
    assert ours.count("HeadersDict.__getitem__") < theirs.count("HeadersDict.__getitem__") - 20


class Wire:
    """Notes a client's finished requests, and answers them: first with `answers`, and then with an empty object."""

    def __init__(self, client, answers):
        self.requests = []
        self._answers = list(answers)
        client.meta.events.register("before-send", self._answer)

    def _answer(self, request, **_):
        self.requests.append(request)
        status, headers, body = self._answers.pop(0) if self._answers else (200, STORED, b"")
        return AWSResponse(request.url, status, headers, HTTPResponse(io.BytesIO(body), preload_content=False))


def headers_of(request):
    return {name.lower(): text.decode() if isinstance(text, bytes) else text for name, text in request.headers.items()}


def timeless(request):
    """Return the request without what differs between any two: the time, the ID, and so the signature."""
    headers = headers_of(request) | {"x-amz-date": "", "amz-sdk-invocation-id": ""}
    headers["authorization"] = re.sub(r"/\d{8}/|Signature=\w+", "", headers["authorization"])
    headers["amz-sdk-request"] = re.sub(r"ttl=\w+", "", headers["amz-sdk-request"])
    headers["user-agent"] = set(re.split(r"[ ,/]", headers["user-agent"]))  # its features have no order
    return request.method, request.url, request.body, headers


def is_signed_as_by_botocore(request):
    headers = headers_of(request)
    fields = r"/\d{8}/(.+)/(.+)/aws4_request, SignedHeaders=(.+), Signature=(.+)"
    region, service, names, signature = re.search(fields, headers["authorization"]).groups()
    signed = {name: headers[name] for name in names.split(";") if name != "host"}
    unsigned = AWSRequest(request.method, request.url, signed)
    unsigned.context["timestamp"] = headers["x-amz-date"]
    signer = S3SigV4Auth(Credentials("", SECRET), service, region)
    return signature == signer.signature(signer.string_to_sign(unsigned, signer.canonical_request(unsigned)), unsigned)


@pytest.fixture
def configure(monkeypatch, tmp_path):
    """Give temporary keys, and a function that writes the default profile."""
    use_endpoint(monkeypatch, "")
    monkeypatch.delenv("AWS_ENDPOINT_URL")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", SECRET)
    monkeypatch.setenv("AWS_SESSION_TOKEN", "a  token/+=")
    monkeypatch.setenv("AWS_CONFIG_FILE", str(tmp_path / "config"))
    return lambda profile: (tmp_path / "config").write_text(f"[default]\n{profile}\n")


def compare_reads(region, buckets, answers=()):
    """Make the same reads with the agent's client and with a plain one. Return the URLs, once all has proved equal."""
    aws = Aws(region)
    plain = plain_client(aws)
    ours, theirs = Wire(aws._client("s3"), answers), Wire(plain, answers)
    for bucket in buckets:
        aws.expect_owner(bucket, OWNER)
        for key, more in zip(KEYS, ({"Range": "bytes=0-4095"}, {"VersionId": "a+b /c"}, {}), strict=True):
            parsed = aws.call(ApiCall("s3", "GetObject"), Bucket=bucket, Key=key, **more)
            expected = plain.get_object(Bucket=bucket, Key=key, ExpectedBucketOwner=OWNER, **more)
            assert parsed == expected | {"Body": b""}
            assert parsed["LastModified"] == datetime(2026, 9, 18, 8, 22, tzinfo=UTC)

    assert list(map(timeless, ours.requests)) == list(map(timeless, theirs.requests))
    assert all(map(is_signed_as_by_botocore, ours.requests))
    return [request.url for request in ours.requests]


@pytest.mark.parametrize(
    ("region", "profile", "start"),
    [
        ("eu-west-1", "", "https://acme.s3.eu-west-1.amazonaws.com/"),
        ("us-east-1", "", "https://acme.s3."),
        ("eu-west-1", "s3 =\n addressing_style = path", "https://s3.eu-west-1.amazonaws.com/acme/"),
        ("eu-west-1", "s3 =\n payload_signing_enabled = false", "https://acme.s3.eu-west-1."),
        ("eu-west-1", "auth_scheme_preference = sigv4", "https://acme.s3.eu-west-1."),
        ("us-east-2", "use_fips_endpoint = true\nuse_dualstack_endpoint = true", "https://acme.s3-fips.dualstack."),
        ("cn-north-1", "", "https://acme.s3.cn-north-1.amazonaws.com.cn/"),
        ("us-gov-west-1", "use_fips_endpoint = true", "https://acme.s3-fips.us-gov-west-1.amazonaws.com/"),
        ("eu-west-1", "endpoint_url = https://Store.example:443/s3", "https://Store.example:443/s3/acme/"),
        ("eu-west-1", "endpoint_url = http://[::1]:9000", "http://[::1]:9000/acme/"),
    ],
)
def test_the_requests_and_responses_are_those_of_plain_botocore(configure, region, profile, start):
    configure(profile)
    assert compare_reads(region, ["acme", "with.dots"])[0].startswith(start)


def test_a_redirect_is_followed_and_remembered(configure):
    configure("")
    moved = (301, {"x-amz-bucket-region": "us-west-2"}, s3_error("PermanentRedirect"))
    urls = compare_reads("eu-west-1", ["acme"], [(200, STORED, b""), moved])
    assert [url.split(".")[2] for url in urls] == ["eu-west-1", "eu-west-1", "us-west-2", "us-west-2"]


@pytest.mark.parametrize(("secret", "day"), [("old", "20260918"), ("new", "20260918"), ("new", "20260919")])
def test_other_keys_or_another_day_give_another_signing_key(secret, day):
    request = AWSRequest()
    request.context["timestamp"] = f"{day}T000000Z"
    ours, theirs = (kind(Credentials("same", secret), "s3", REGION) for kind in (ReadSigner, S3SigV4Auth))
    assert ours.signature("text", request) == theirs.signature("text", request)


def test_the_bucket_is_the_only_parameter_that_chooses_an_endpoint(configure):
    configure("")
    s3 = plain_client(Aws(REGION)).meta.service_model
    for name in (METHODS | DIAGNOSTICS | OPERATORS).keys() & set(s3.operation_names):
        operation = s3.operation_model(name)
        parameters = {parameter.name for parameter in operation.context_parameters}
        assert parameters.union(operation.operation_context_parameters) <= {"Bucket", *S3_UNREFERENCED_PARAMS}
