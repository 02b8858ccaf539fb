"""Builds the WSGI environment of a signed request to the emulated AWS."""

import io
from typing import Any


def request(
    method: str, path: str, query: str = "", body: str = "", service: str = "s3", **more: str
) -> dict[str, Any]:
    environ: dict[str, Any] = {
        "REQUEST_METHOD": method,
        "PATH_INFO": path,
        "QUERY_STRING": query,
        "HTTP_AUTHORIZATION": f"AWS4-HMAC-SHA256 Credential=KEY/20260101/eu-west-1/{service}/aws4_request, Signed",
        "wsgi.input": io.BytesIO(body.encode()),
        "CONTENT_LENGTH": str(len(body)),
        **more,
    }
    return environ
