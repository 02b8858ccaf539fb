"""CloudWatch in the protocol RPC v2 CBOR, which Terraform's AWS provider 6 speaks and moto does not.

A request is translated to JSON, and a successful response back. botocore does both: it can only write requests and
read responses, so each message is handed to it as the other kind.
"""

from __future__ import annotations

import io
from collections.abc import Iterable
from copy import copy
from functools import cache
from typing import Any

from botocore.parsers import create_parser
from botocore.serialize import create_serializer
from botocore.session import get_session

from agent.lab.aws.gateway import App, Environ, Headers, StartResponse

CBOR = "smithy-rpc-v2-cbor"
TARGET = "GraniteServiceVersion20100801"
PATH = f"/service/{TARGET}/operation/"


def in_front_of(moto: App) -> App:
    """Return an application that translates these calls, and passes on all others."""

    def serve(environ: Environ, start: StartResponse) -> Iterable[bytes]:
        if not environ["PATH_INFO"].startswith(PATH):
            return moto(environ, start)

        operation = _cloudwatch().operation_model(environ["PATH_INFO"].removeprefix(PATH))
        sent = environ["wsgi.input"].read(int(environ.get("CONTENT_LENGTH") or 0))
        request = _translated(sent, operation, operation.input_shape, CBOR, "json")
        as_json = {
            **dict.fromkeys(("PATH_INFO", "RAW_URI", "REQUEST_URI"), "/"),
            "CONTENT_TYPE": "application/x-amz-json-1.0",
            "CONTENT_LENGTH": str(len(request)),
            "HTTP_X_AMZ_TARGET": f"{TARGET}.{operation.name}",
            "wsgi.input": io.BytesIO(request),
        }
        started: list[tuple[str, Headers]] = []
        body = b"".join(moto(environ | as_json, lambda status, headers, *_: started.append((status, headers))))
        status, headers = started[-1]
        if status.startswith("200"):
            body = _translated(body, operation, operation.output_shape, "json", CBOR)
            headers = [("Smithy-Protocol", "rpc-v2-cbor"), ("Content-Length", str(len(body)))]

        start(status, headers)
        return [body]

    return serve


@cache
def _cloudwatch() -> Any:
    return get_session().get_service_model("cloudwatch")


def _translated(body: bytes, operation: Any, shape: Any, source: str, target: str) -> bytes:
    """Return a message of this shape in another protocol."""
    values = dict(create_parser(source).parse({"body": body, "headers": {}, "status_code": 200}, shape))
    del values["ResponseMetadata"]
    message = copy(operation)
    message.input_shape = shape
    written = create_serializer(target, include_validation=False).serialize_to_request(values, message)["body"]
    return written.encode() if isinstance(written, str) else bytes(written)
