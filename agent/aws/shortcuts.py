"""Saves the processor time that botocore spends on the same results in each request to S3.

A replay reads a chunk for each second of the archive, and botocore takes most of that time. It still builds, signs,
sends, repeats and parses each request. The code here only remembers a result, or skips work that has none.

It relies on classes that botocore does not document. `tests/aws/test_shortcuts.py` shows that the requests and the
parsed responses equal those of plain botocore, and fails if a new version no longer takes a shortcut.
"""

import hmac
from collections.abc import Callable, Hashable, Mapping
from contextlib import suppress
from copy import copy
from functools import lru_cache
from typing import Any, override

from botocore.auth import AUTH_TYPE_MAPS, EMPTY_SHA256_HASH, SIGNED_HEADERS_BLACKLIST, S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.context import get_context
from botocore.credentials import Credentials
from botocore.parsers import ResponseParserFactory, RestXMLParser

READ_SIGNER = "s3v4-etcd-asg-agent"
"""The name of `ReadSigner` in botocore's table of signers."""

_RESOLVED = "etcd_asg_agent_resolved"  # a key in botocore's context of one request


def take_shortcuts(client: Any) -> None:
    """Let this S3 client sign its reads with `ReadSigner`, and remember endpoints, connection pools and user agents."""
    AUTH_TYPE_MAPS[READ_SIGNER] = ReadSigner
    # A profile's `auth_scheme_preference` is for botocore's own handlers to judge.
    if not client.meta.config.auth_scheme_preference:
        client.meta.events.register_first("choose-signer.s3.GetObject", _choose_signer)

    # botocore has no public way to replace these. They only save time, so a version without these names works too.
    with suppress(AttributeError):
        resolver = client._ruleset_resolver  # noqa: SLF001
        resolver.construct_endpoint = RememberedEndpoints(resolver.construct_endpoint)

        pools = client._endpoint.http_session._manager  # noqa: SLF001
        pools.connection_from_url = _remembering(pools.connection_from_url, _origin)

        user_agent = client._user_agent_creator  # noqa: SLF001
        user_agent.to_string = _remembering(user_agent.to_string, _features_in_use)


def _remembering(compute: Callable[..., Any], key_of: Callable[..., Hashable]) -> Callable[..., Any]:
    """Return `compute`, but run it only once for all arguments that have the same key. There must be few keys."""
    results: dict[Hashable, Any] = {}

    def remembered(*arguments: Any) -> Any:
        key = key_of(*arguments)
        if key not in results:
            results[key] = compute(*arguments)
        return results[key]

    return remembered


def _origin(url: str) -> str:
    """Return the URL without its path and query. urllib3 keeps one pool of connections for each origin."""
    return "/".join(url.split("/", 3)[:3])


def _features_in_use() -> frozenset[str]:
    """Return the features of botocore that this request has used. The rest of a client's user agent never changes."""
    context = get_context()
    return frozenset(context.features if context else ())


class RememberedEndpoints:
    """Resolves the endpoint once for each operation and bucket. S3's rules do not look at an object's key."""

    def __init__(self, resolve: Callable[..., Any]) -> None:
        self._resolve = resolve
        self._endpoints: dict[tuple[str, str | None], Any] = {}
        self._was_redirected = False

    def __call__(self, operation_model: Any, call_args: Mapping[str, Any], request_context: dict[str, Any]) -> Any:
        # botocore asks twice for one request only after a redirect. From then on, only it knows the bucket's region.
        if _RESOLVED in request_context:
            self._was_redirected = True
        request_context[_RESOLVED] = True
        if self._was_redirected:
            return self._resolve(operation_model, call_args, request_context)

        key = (operation_model.name, call_args.get("Bucket"))
        if key not in self._endpoints:
            self._endpoints[key] = self._resolve(operation_model, call_args, request_context)
        return self._endpoints[key]


def _choose_signer(signature_version: object, signing_name: str, **_: object) -> str | None:
    """Return `READ_SIGNER` for an ordinary bucket. None leaves the choice to botocore, as for a directory bucket."""
    return READ_SIGNER if (signature_version, signing_name) == ("v4", "s3") else None


class ReadSigner(S3SigV4Auth):
    """botocore's signer, for a request without a body. botocore makes one for each attempt, with the present keys."""

    _headers: Any = None  # the result of `headers_to_sign`

    @override
    def payload(self, request: AWSRequest) -> str:
        """Return the body's digest. To find the body, botocore would prepare the whole request once more."""
        # A profile's section `s3` may say that no body is signed.
        return super().payload(request) if request.context["client_config"].s3 else EMPTY_SHA256_HASH

    @override
    def headers_to_sign(self, request: AWSRequest) -> Any:
        """Return the headers that the signature covers. botocore asks twice, and changes none in between."""
        if self._headers is None:
            self._headers = {"host": _host(_origin(request.url or ""))}
            for name, value in request.headers.items():
                if name.lower() not in SIGNED_HEADERS_BLACKLIST:
                    self._headers[name.lower()] = value
        return self._headers

    @override
    def canonical_headers(self, headers_to_sign: Any) -> str:
        """Return the headers as they are signed. `headers_to_sign` is a plain dict: a read has no header twice."""
        return "\n".join(f"{name}:{' '.join(value.split())}" for name, value in sorted(headers_to_sign.items()))

    @override
    def signature(self, string_to_sign: str, request: AWSRequest) -> str:
        key = _signing_key(self.credentials.secret_key, self.credential_scope(request))
        return hmac.new(key, string_to_sign.encode(), "sha256").hexdigest()


@lru_cache(4)
def _host(origin: str) -> str:
    """Return the value of the header `Host`, as botocore signs it."""
    return str(S3SigV4Auth(Credentials("", ""), "s3", "").headers_to_sign(AWSRequest(url=origin))["host"])


@lru_cache(4)
def _signing_key(secret: str, scope: str) -> bytes:
    """Derive the key of Signature Version 4 for a scope, which is `DAY/REGION/SERVICE/aws4_request`."""
    key = f"AWS4{secret}".encode()
    for part in scope.split("/"):
        key = hmac.digest(key, part.encode(), "sha256")
    return key


class Parsers(ResponseParserFactory):
    """Makes botocore's parsers of responses, with `PresentHeadersParser` for S3's protocol."""

    def __init__(self, timestamp_parser: Callable[[Any], Any]) -> None:
        super().__init__()
        self.set_parser_defaults(timestamp_parser=timestamp_parser)
        self._timestamp_parser = timestamp_parser

    @override
    def create_parser(self, protocol_name: str) -> Any:
        if protocol_name == "rest-xml":
            return PresentHeadersParser(self._timestamp_parser)
        return super().create_parser(protocol_name)


class PresentHeadersParser(RestXMLParser):
    """Looks only for the headers that a response has. botocore would try each of the 40 that an object may have."""

    @override
    def parse(self, response: Mapping[str, Any], shape: Any) -> Any:
        narrowed = shape and _without_absent_headers(shape, tuple(response["headers"]))
        return super().parse(response, narrowed)


@lru_cache(32)
def _without_absent_headers(shape: Any, headers: tuple[str, ...]) -> Any:
    """Return a copy of a response's description, without the fields that come from other headers than these."""
    present = {header.lower() for header in headers}
    narrowed = copy(shape)
    narrowed.members = {
        name: field
        for name, field in shape.members.items()
        if field.serialization.get("location") != "header" or field.serialization.get("name", name).lower() in present
    }
    return narrowed
