"""Keeps botocore's requests to the instance metadata service away from a proxy that the environment names.

A proxy would answer with the credentials of its own instance, or not at all. Calls to AWS's APIs do use it.
"""

from __future__ import annotations

from collections.abc import Mapping
from urllib.parse import urlsplit

from agent.system.routes import IMDS_ENDPOINT, IMDS_IPV4, IMDS_IPV6


def imds_without_proxy(environ: Mapping[str, str]) -> dict[str, str]:
    """The variable to set, with the operator's own exceptions kept. Python prefers the lower-case name."""
    listed = environ.get("no_proxy", environ.get("NO_PROXY", ""))
    if listed == "*" or not any(name.lower() in ("http_proxy", "https_proxy") for name in environ):
        return {}
    imds = (str(IMDS_IPV4), f"[{IMDS_IPV6}]", urlsplit(environ.get(IMDS_ENDPOINT, "")).netloc)
    return {"no_proxy": ",".join(dict.fromkeys(filter(None, (*listed.split(","), *imds))))}
