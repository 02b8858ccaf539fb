"""DeleteObjects as S3 authorizes it: each key on its own. A denied key is an error within a successful response."""

import io
from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any
from xml.etree import ElementTree
from xml.sax.saxutils import escape

from lab.aws.calls import Call

NOTHING_DELETED = b'<DeleteResult xmlns="http://s3.amazonaws.com/doc/2006-03-01/"></DeleteResult>'


def take_out_denied(
    environ: dict[str, Any], call: Call, denial: Callable[[dict[str, Any], Call], str | None]
) -> tuple[dict[str, str], bool]:
    """Remove the denied keys from the request. Return them with their messages, and whether any key is left."""
    body = environ["wsgi.input"].read(int(environ.get("CONTENT_LENGTH") or 0))
    root, denied = ElementTree.fromstring(body), {}  # noqa: S314 - the lab serves only its own instances
    for each in root.findall("{*}Object"):
        key = each.findtext("{*}Key", "")
        operation = "DeleteObject" if each.find("{*}VersionId") is None else "DeleteObjectVersion"
        why = denial(environ, replace(call, operation=operation, resource=f"{call.resource.rstrip('/')}/{key}"))
        if why is not None:
            denied[key] = why
            root.remove(each)

    left = root.find("{*}Object") is not None
    if denied:
        for each in root.iter():
            each.tag = each.tag.rpartition("}")[2]  # moto reads no prefixed names
        body = ElementTree.tostring(root)

    environ.update({"wsgi.input": io.BytesIO(body), "CONTENT_LENGTH": str(len(body))})
    return denied, left or not denied


def with_errors(body: bytes, denied: Mapping[str, str]) -> bytes:
    """Return the response with an error for each denied key."""
    errors = "".join(
        f"<Error><Key>{escape(key)}</Key><Code>AccessDenied</Code><Message>{escape(why)}</Message></Error>"
        for key, why in denied.items()
    )
    end = b"</DeleteResult>"
    return (body if end in body else NOTHING_DELETED).replace(end, errors.encode() + end)
