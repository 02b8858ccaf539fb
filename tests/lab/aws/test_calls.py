"""Names the call that a request makes."""

import pytest

from lab.aws.calls import read_call
from tests.lab.aws.signed_requests import request


@pytest.mark.parametrize(
    ("method", "path", "query", "operation"),
    [
        ("GET", "/", "", "ListBuckets"),
        ("HEAD", "/b", "", "HeadBucket"),
        ("GET", "/b", "list-type=2&prefix=p", "ListObjectsV2"),
        ("GET", "/b", "lifecycle", "GetBucketLifecycleConfiguration"),
        ("GET", "/b", "uploads", "ListMultipartUploads"),
        ("GET", "/b/k", "", "GetObject"),
        ("HEAD", "/b/k", "", "HeadObject"),
        ("PUT", "/b/k", "", "PutObject"),
        ("PUT", "/b/k", "partNumber=1&uploadId=u", "UploadPart"),
        ("POST", "/b/k", "uploads", "CreateMultipartUpload"),
        ("POST", "/b/k", "uploadId=u", "CompleteMultipartUpload"),
        ("DELETE", "/b/k", "uploadId=u", "AbortMultipartUpload"),
        ("DELETE", "/b/k", "", "DeleteObject"),
        ("POST", "/b", "delete", "DeleteObjects"),
    ],
)
def test_s3_requests_are_named(method: str, path: str, query: str, operation: str) -> None:
    call = read_call(request(method, path, query), str.lower)
    assert (call.service, call.operation, call.caller) == ("s3", operation, "key")


def test_a_form_is_named_by_its_action_and_not_consumed() -> None:
    body = "Action=DescribeInstances&InstanceId.1=i-1"
    environ = request("POST", "/", body=body, service="ec2", CONTENT_TYPE="application/x-www-form-urlencoded")
    call = read_call(environ, str)
    assert (call.service, call.operation, call.is_listing) == ("ec2", "DescribeInstances", True)
    assert "i-1" in call.resource
    assert environ["wsgi.input"].read() == body.encode()
