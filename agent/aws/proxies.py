"""Keeps botocore's IMDS requests from going through a proxy that the environment configures.

A proxy would return the credentials of its own instance, or nothing. Calls to the AWS APIs still use the proxy.
"""

from collections.abc import Mapping
from urllib.parse import urlsplit

from agent.system.routes import IMDS_ENDPOINT, IMDS_IPV4, IMDS_IPV6


def imds_without_proxy(environ: Mapping[str, str]) -> dict[str, str]:
    """Return the variable `no_proxy` with the operator's entries plus IMDS, or nothing if no proxy would be used."""
    listed = environ.get("no_proxy", environ.get("NO_PROXY", ""))  # Python prefers the lower-case name
    if listed == "*" or not any(name.lower() in ("http_proxy", "https_proxy") for name in environ):
        return {}
    imds = (str(IMDS_IPV4), f"[{IMDS_IPV6}]", urlsplit(environ.get(IMDS_ENDPOINT, "")).netloc)
    return {"no_proxy": ",".join(dict.fromkeys(filter(None, (*listed.split(","), *imds))))}
