"""Builds and alters AWS responses: errors in each service's format, and empty or incomplete listings.

Every result must parse like a real AWS response. Otherwise the agent would be tested against the lab's own format.
"""

import json
import re
from collections.abc import Callable, Mapping
from datetime import UTC, datetime, timedelta
from xml.etree import ElementTree
from xml.sax.saxutils import escape

LISTS = frozenset(
    {
        "reservationSet",
        "instanceStatusSet",
        "AutoScalingGroups",
        "AutoScalingInstances",
        "Activities",
        "Instances",
        "tagSet",
        "volumeSet",
    }
)
NAMES = frozenset({"instanceId", "InstanceId", "Key"})
ENTRIES = frozenset({"item", "member", "Contents"})
CODES = {403: "AccessDenied", 409: "ConditionalRequestConflict", 412: "PreconditionFailed", 503: "SlowDown"}
THROTTLED = {"ec2": "RequestLimitExceeded", "s3": "SlowDown"}


def error_body(service: str, status: int, code: str, message: str = "injected by the lab") -> bytes:
    """Return an error body in the service's format. An empty `code` selects the usual one for the status."""
    code = code or _usual_code(service, status)
    if service in ("ssm", "monitoring"):
        return json.dumps({"__type": code, "message": message}).encode()
    error = f"<Error><Code>{escape(code)}</Code><Message>{escape(message)}</Message></Error>"
    if service == "s3":
        return f'<?xml version="1.0" encoding="UTF-8"?>{error}'.encode()
    if service == "ec2":
        return f"<Response><Errors>{error}</Errors><RequestID>lab</RequestID></Response>".encode()
    return f"<ErrorResponse>{error}<RequestId>lab</RequestId></ErrorResponse>".encode()


def _usual_code(service: str, status: int) -> str:
    if service == "ec2" and status == 403:
        return "UnauthorizedOperation"
    if service == "ssm" and status == 403:
        return "AccessDeniedException"
    if status == 503:
        return THROTTLED.get(service, "Throttling")
    return CODES.get(status, "InternalError" if status >= 500 else "ValidationError")


def emptied(body: bytes) -> bytes:
    """Return the listing with no entries and no next page."""
    root = _parse(body)
    for element in root.iter():
        if _local(element) in LISTS:
            for child in list(element):
                element.remove(child)
    _prune(root, lambda child: _local(child) in ("Contents", "CommonPrefixes", "NextToken", "nextToken"))
    for element in root.iter():
        if _local(element) == "KeyCount":
            element.text = "0"
    return _unparse(root)


def without(body: bytes, names: frozenset[str]) -> bytes:
    """Return the listing without the named instances or objects."""
    root = _parse(body)
    _prune(root, lambda child: _local(child) in ENTRIES and _name(child) in names)
    _prune(root, _is_empty_reservation)
    return _unparse(root)


def upload_id_of(body: bytes) -> str:
    """Return the upload ID in a CreateMultipartUpload response."""
    return next(each.text or "" for each in _parse(body).iter() if _local(each) == "UploadId")


def with_upload_times(body: bytes, begun: Mapping[str, datetime]) -> bytes:
    """Return the listing of unfinished uploads with their real start times. moto dates every upload to 2010."""
    root = _parse(body)
    for upload in (each for each in root.iter() if _local(each) == "Upload"):
        fields = {_local(each): each for each in upload}
        at = begun.get(fields["UploadId"].text or "")
        if at is not None:
            fields["Initiated"].text = _timestamp(at)
    return _unparse(root)


def aged(body: bytes, by: timedelta) -> bytes:
    """Return the listing of unfinished uploads with every start time moved back by `by`."""
    root = _parse(body)
    for element in root.iter():
        if _local(element) == "Initiated":
            element.text = _timestamp(datetime.fromisoformat(element.text or "") - by)
    return _unparse(root)


def _timestamp(at: datetime) -> str:
    return at.astimezone(UTC).strftime("%Y-%m-%dT%H:%M:%S.000Z")


def _prune(element: ElementTree.Element, matches: Callable[[ElementTree.Element], bool]) -> None:
    for child in list(element):
        if matches(child):
            element.remove(child)
        else:
            _prune(child, matches)


def _name(entry: ElementTree.Element) -> str | None:
    return next((child.text for child in entry if _local(child) in NAMES), None)


def _is_empty_reservation(element: ElementTree.Element) -> bool:
    return any(_local(child) == "instancesSet" and len(child) == 0 for child in element)


def _local(element: ElementTree.Element) -> str:
    return element.tag.rpartition("}")[2]


def _parse(body: bytes) -> ElementTree.Element:
    namespace = re.search(rb'xmlns="([^"]+)"', body)
    if namespace:
        ElementTree.register_namespace("", namespace.group(1).decode())
    return ElementTree.fromstring(body)  # noqa: S314 - the emulator's own response, so it is trusted


def _unparse(root: ElementTree.Element) -> bytes:
    text: bytes = ElementTree.tostring(root, encoding="utf-8", xml_declaration=True)
    return text
