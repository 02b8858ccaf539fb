"""Keeps the tags of a CreateBucket request, which moto drops. Terraform's AWS provider 6 tags a new bucket that way."""

from functools import cache
from typing import Any
from xml.etree import ElementTree

from moto.s3.responses import S3Response


@cache
def install() -> None:
    """Wrap moto's handler. Call this before the first request; it affects the whole process."""
    original = S3Response._bucket_response_put  # noqa: SLF001 - moto has no public method for CreateBucket

    def put_bucket(response: Any, request: Any, bucket_name: str, querystring: dict[str, Any]) -> Any:
        answer = original(response, request, bucket_name, querystring)
        is_creation = not querystring  # every other PUT of a bucket names a subresource, such as `?policy`
        if is_creation and response.body and (tags := _tags_in(response.body)):
            response.backend.put_bucket_tagging(bucket_name, tags)
        return answer

    S3Response._bucket_response_put = put_bucket  # type: ignore[assignment, method-assign]  # noqa: SLF001


def _tags_in(configuration: str | bytes) -> dict[str, str]:
    tags = ElementTree.fromstring(configuration).iterfind("{*}Tags/{*}Tag")  # noqa: S314 - from the lab's own user
    return {tag.findtext("{*}Key", ""): tag.findtext("{*}Value", "") for tag in tags}
