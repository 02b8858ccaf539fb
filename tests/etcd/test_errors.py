"""The classification of failed etcd calls, by gRPC code and details.

The details are quoted from etcd 3.4.23 and 3.5.30, and from grpcio 1.85. Other contracts provoke most of them.
"""

import pytest
from grpc import StatusCode

from agent.etcd.errors import classify, translate_error
from agent.model.faults import Refused, Unavailable
from agent.model.known import UnknownReason

REFUSED = [
    (StatusCode.UNAVAILABLE, "etcdserver: unhealthy cluster"),
    (StatusCode.UNKNOWN, "etcdserver: re-configuration failed due to not enough started members"),
    (StatusCode.FAILED_PRECONDITION, "etcdserver: too many learner members in cluster"),
    (StatusCode.FAILED_PRECONDITION, "etcdserver: can only promote a learner member which is in sync with leader"),
    (StatusCode.FAILED_PRECONDITION, "etcdserver: can only promote a learner member"),
    (StatusCode.FAILED_PRECONDITION, "etcdserver: Peer URLs already exists"),
    (StatusCode.INVALID_ARGUMENT, "etcdserver: given member URLs are invalid"),
    (StatusCode.NOT_FOUND, "etcdserver: member not found"),
    (StatusCode.UNAVAILABLE, "etcdserver: rpc not supported for learner"),
    (StatusCode.FAILED_PRECONDITION, "etcdserver: not leader"),
    (StatusCode.FAILED_PRECONDITION, "etcdserver: bad leader transferee"),
    (StatusCode.DATA_LOSS, "etcdserver: corrupt cluster"),
    (StatusCode.RESOURCE_EXHAUSTED, "etcdserver: mvcc: database space exceeded"),
    (StatusCode.UNIMPLEMENTED, "unknown method MemberPromote for service etcdserverpb.Cluster"),
]


def connecting(code: str, error: str) -> tuple[StatusCode, str]:
    """Return gRPC's code and details for a failed connection attempt."""
    details = f"failed to connect to all addresses; last error: {code}: ipv4:127.0.0.1:2379: {error}"
    return StatusCode.UNAVAILABLE, details


UNKNOWN = {
    # etcd answered, but the change may still happen
    UnknownReason.FAILED: [
        (StatusCode.UNAVAILABLE, "etcdserver: request timed out"),
        (StatusCode.UNKNOWN, "etcdserver: request timed out"),
        (StatusCode.UNAVAILABLE, "etcdserver: no leader"),
        (StatusCode.UNAVAILABLE, "etcdserver: leader changed"),
        (StatusCode.UNAVAILABLE, "etcdserver: server stopped"),
        (StatusCode.UNKNOWN, "a new message"),
    ],
    UnknownReason.THROTTLED: [(StatusCode.RESOURCE_EXHAUSTED, "etcdserver: too many requests")],
    UnknownReason.TIMEOUT: [
        (StatusCode.DEADLINE_EXCEEDED, "Deadline Exceeded"),
        (StatusCode.DEADLINE_EXCEEDED, "context deadline exceeded"),
        (StatusCode.UNKNOWN, "context deadline exceeded"),
        (StatusCode.CANCELLED, "Stream removed (RST_STREAM (Received RST_STREAM with error code 8))"),
        connecting("UNKNOWN", "connection attempt timed out before receiving SETTINGS frame"),
        connecting("UNAVAILABLE", "Handshake read failed (Endpoint closing)"),
    ],
    UnknownReason.UNREACHABLE: [
        connecting("UNKNOWN", "Failed to connect to remote host: Connection refused"),
        connecting("UNKNOWN", "Failed to connect to remote host: connect() timed out"),
        connecting("UNKNOWN", "tcp handshaker shutdown"),
        connecting("UNAVAILABLE", "recvmsg:Connection reset by peer (104)"),
        (
            StatusCode.UNAVAILABLE,
            "errors resolving etcd.invalid:2379: [field:hostname lookup error: Domain name not found]",
        ),
        (StatusCode.UNAVAILABLE, "Stream removed (recvmsg:Connection reset by peer (104))"),
        (StatusCode.UNAVAILABLE, "Socket closed"),
        (StatusCode.CANCELLED, "Channel closed!"),
    ],
    # the local certificate, CA, port or identity
    UnknownReason.OURS: [
        connecting(
            "UNKNOWN",
            "Tls handshake failed (TSI_PROTOCOL_FAILURE): SSL_ERROR_SSL: error:1000007d:SSL routines:"
            "OPENSSL_internal:CERTIFICATE_VERIFY_FAILED: unable to get local issuer certificate: OK",
        ),
        connecting("UNAVAILABLE", "Unwrap failed (TSI_DATA_CORRUPTED)"),
        connecting("UNKNOWN", "Failed to create security handshaker."),
        connecting(
            "UNKNOWN",
            "Custom verification check failed with error: UNAUTHENTICATED: Hostname Verification Check failed.",
        ),
        connecting("UNAVAILABLE", "Socket closed"),
        connecting("UNAVAILABLE", "Handshake read failed (Socket closed)"),
        connecting("UNAVAILABLE", "Handshake read failed (recvmsg:Connection reset by peer (104))"),
        connecting(
            "INTERNAL",
            "Failed parsing HTTP/2 (Expected SETTINGS frame as the first frame, got frame type 80) "
            "(Trying to connect an http1.x server (HTTP status 400))",
        ),
        (StatusCode.INVALID_ARGUMENT, "etcdserver: user name is empty"),
        (StatusCode.UNKNOWN, "etcdserver: user name is empty"),
        (StatusCode.UNKNOWN, "auth: user name is empty"),
        (StatusCode.UNAUTHENTICATED, "etcdserver: invalid auth token"),
        (StatusCode.PERMISSION_DENIED, "etcdserver: permission denied"),
    ],
    UnknownReason.MALFORMED: [(StatusCode.INTERNAL, "Exception deserializing response!")],
}
UNKNOWN_CASES = [(code, details, why) for why, errors in UNKNOWN.items() for code, details in errors]


@pytest.mark.parametrize(("code", "details"), REFUSED, ids=[details for _, details in REFUSED])
def test_a_definite_refusal_is_refused(code: StatusCode, details: str) -> None:
    error = translate_error("MemberAdd", code, details)
    assert isinstance(error, Refused)
    assert str(error) == f"MemberAdd: {details}"
    assert error.unknown.why is UnknownReason.DENIED


@pytest.mark.parametrize(("code", "details", "why"), UNKNOWN_CASES)
def test_any_other_error_is_unavailable(code: StatusCode, details: str, why: UnknownReason) -> None:
    error = translate_error("MemberAdd", code, details)
    assert isinstance(error, Unavailable)
    assert error.unknown.why is why


@pytest.mark.parametrize("code", [code for code in StatusCode if code is not StatusCode.UNIMPLEMENTED])
def test_a_code_without_details_is_never_a_refusal(code: StatusCode) -> None:
    assert not classify(code, "").refused


def test_the_message_drops_the_generic_prefix() -> None:
    code, details = connecting("UNKNOWN", "Failed to connect to remote host: Connection refused")
    error = translate_error("Status at http://127.0.0.1:2379", code, details)
    assert str(error) == (
        "Status at http://127.0.0.1:2379: UNKNOWN: ipv4:127.0.0.1:2379: "
        "Failed to connect to remote host: Connection refused"
    )
