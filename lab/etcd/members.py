"""A small etcd client for the lab's commands and tests. It uses etcd's JSON gateway, so it needs no gRPC.

If a member does not answer within the timeout, the result is None, never a guess.
"""

import base64
import http.client
import json
import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Any

from agent.system import tls_contexts

CLIENT_PORT = 2379
METRICS_PORT = 2381
NO_LEADER = "no leader"
TIMEOUT_S = 2.0


@dataclass(frozen=True)
class ClientTls:
    """A client's certificate, key and trusted CA, for members that use mutual TLS. The files are read once."""

    ca: Path
    cert: Path
    key: Path

    @cached_property
    def context(self) -> ssl.SSLContext:
        """A context that rejects a certificate that has expired or is for another address."""
        found = tls_contexts.verifying(self.ca)
        tls_contexts.present(found, self.cert, self.key)
        return found


def connection(address: str, timeout_s: float, tls: ClientTls | None = None) -> http.client.HTTPConnection:
    """Return an unopened connection to a member's client port."""
    if tls is None:
        return http.client.HTTPConnection(address, CLIENT_PORT, timeout=timeout_s)
    return http.client.HTTPSConnection(address, CLIENT_PORT, timeout=timeout_s, context=tls.context)


def ask(
    address: str, path: str, body: dict[str, Any], timeout_s: float = TIMEOUT_S, tls: ClientTls | None = None
) -> dict[str, Any] | None:
    """POST to a member's JSON gateway. Return the response, which may be an error, or None if there is none."""
    answer = _post(address, path, body, timeout_s, tls)
    if answer is None:
        _tokens.pop(address, None)  # etcd blocks until the timeout on a token from an earlier cluster
    refusal = "" if answer is None else str(answer.get("message", answer.get("error", "")))
    if _user is not None and refusal.endswith(UNAUTHENTICATED):
        token = _post(address, "/v3/auth/authenticate", {"name": _user[0], "password": _user[1]}, timeout_s, tls)
        _tokens[address] = str((token or {}).get("token", ""))
        answer = _post(address, path, body, timeout_s, tls)
    return answer


UNAUTHENTICATED = ("user name is empty", "invalid auth token", "permission denied")
"""What etcd answers to a request without a valid token: the last if it checks client certificates."""
_user: tuple[str, str] | None = None
_tokens: dict[str, str] = {}


@contextmanager
def as_user(name: str, password: str) -> Iterator[None]:
    """Authenticate as this user, where etcd requires it, in every thread for the duration of a `with` block."""
    global _user  # noqa: PLW0603 - writer and watcher threads must use the same user as their test
    before, _user = _user, (name, password)
    try:
        yield
    finally:
        _user = before
        _tokens.clear()


def headers_for(address: str) -> dict[str, str]:
    """Return the headers of a request to this member, with the token of the last login there."""
    token = _tokens.get(address)
    return {"Content-Type": "application/json", **({"Authorization": token} if token else {})}


def _post(
    address: str, path: str, body: dict[str, Any], timeout_s: float, tls: ClientTls | None
) -> dict[str, Any] | None:
    opened = connection(address, timeout_s, tls)
    try:
        opened.request("POST", path, json.dumps(body), headers_for(address))
        answer: dict[str, Any] = json.loads(opened.getresponse().read())
    except OSError, http.client.HTTPException, ValueError:
        return None
    finally:
        opened.close()
    return answer


@dataclass(frozen=True)
class Status:
    """The status that a member reports. `leader` is 0 if it sees no leader."""

    member_id: int
    cluster_id: int
    leader: int
    is_learner: bool
    revision: int
    raft_term: int
    version: str
    size_bytes: int

    @property
    def role(self) -> str:
        """One of leader, voter and learner, or `NO_LEADER` if the member sees none."""
        if self.leader == 0:
            return NO_LEADER
        if self.is_learner:
            return "learner"
        return "leader" if self.leader == self.member_id else "voter"


def status(address: str, timeout_s: float = TIMEOUT_S, tls: ClientTls | None = None) -> Status | None:
    """Return the status of the member at an address, or None if it does not answer."""
    reply = ask(address, "/v3/maintenance/status", {}, timeout_s, tls)
    if reply is None or "header" not in reply:
        return None
    header = reply["header"]
    return Status(
        member_id=int(header.get("member_id", 0)),
        cluster_id=int(header.get("cluster_id", 0)),
        leader=int(reply.get("leader", 0)),
        is_learner=bool(reply.get("isLearner", False)),
        revision=int(header.get("revision", 0)),
        raft_term=int(reply.get("raftTerm", 0)),
        version=str(reply.get("version", "")),
        size_bytes=int(reply.get("dbSize", 0)),
    )


def role_in_metrics(address: str, timeout_s: float = TIMEOUT_S, port: int = METRICS_PORT) -> str | None:
    """Return `Status.role` from a member's metrics, which need no certificate or password. None: no answer."""
    opened = http.client.HTTPConnection(address, port, timeout=timeout_s)
    try:
        opened.request("GET", "/metrics")
        lines = opened.getresponse().read().decode().splitlines()
    except OSError, http.client.HTTPException:
        return None
    finally:
        opened.close()
    roles = {"is_leader 1": "leader", "has_leader 0": NO_LEADER, "is_learner 1": "learner", "has_leader 1": "voter"}
    return next((role for sample, role in roles.items() if f"etcd_server_{sample}" in lines), None)


@dataclass(frozen=True)
class Member:
    """One entry of the member list."""

    id: int
    name: str
    peer_urls: tuple[str, ...]
    client_urls: tuple[str, ...]
    is_learner: bool

    @property
    def started(self) -> bool:
        """Whether the member has ever started. It has no name before that."""
        return bool(self.name)


def member_list(address: str, timeout_s: float = TIMEOUT_S, tls: ClientTls | None = None) -> tuple[Member, ...] | None:
    """Return one member's view of the member list, ordered by ID, or None if it does not answer."""
    reply = ask(address, "/v3/cluster/member/list", {}, timeout_s, tls)
    if reply is None or "members" not in reply:
        return None
    found = [
        Member(
            id=int(raw["ID"]),
            name=raw.get("name", ""),
            peer_urls=tuple(raw.get("peerURLs", ())),
            client_urls=tuple(raw.get("clientURLs", ())),
            is_learner=bool(raw.get("isLearner", False)),
        )
        for raw in reply["members"]
    ]
    return tuple(sorted(found, key=lambda member: member.id))


def put(address: str, key: str, value: str, timeout_s: float = TIMEOUT_S, tls: ClientTls | None = None) -> int | None:
    """Write a key through one member. Return the revision, or None if the write was not acknowledged."""
    found = acknowledged(address, key, value, timeout_s, tls)
    return None if found is None else found[0]


def acknowledged(
    address: str, key: str, value: str, timeout_s: float = TIMEOUT_S, tls: ClientTls | None = None
) -> tuple[int, int] | None:
    """Like `put`, but return the revision and the raft term."""
    reply = ask(address, "/v3/kv/put", {"key": _encoded(key), "value": _encoded(value)}, timeout_s, tls)
    if reply is None or "header" not in reply:
        return None
    return int(reply["header"]["revision"]), int(reply["header"]["raft_term"])


def get(
    address: str, key: str, timeout_s: float = TIMEOUT_S, tls: ClientTls | None = None, *, serializable: bool = False
) -> str | None:
    """Return a key's value, or None if it is absent or the member does not answer. Linearizable by default."""
    reply = ask(address, "/v3/kv/range", {"key": _encoded(key), "serializable": serializable}, timeout_s, tls)
    found = (reply or {}).get("kvs", [])
    return _decoded(found[0].get("value", "")) if found else None


def get_prefix(
    address: str, prefix: str, timeout_s: float = 10.0, tls: ClientTls | None = None
) -> dict[str, str] | None:
    """Return all keys and values below a prefix (linearizable), or None if the member does not answer or refuses."""
    end = prefix[:-1] + chr(ord(prefix[-1]) + 1)
    reply = ask(address, "/v3/kv/range", {"key": _encoded(prefix), "range_end": _encoded(end)}, timeout_s, tls)
    if reply is None or "header" not in reply:
        return None
    return {_decoded(raw["key"]): _decoded(raw.get("value", "")) for raw in reply.get("kvs", [])}


def _encoded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def _decoded(text: str) -> str:
    return base64.b64decode(text).decode()
