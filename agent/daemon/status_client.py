"""Reads `/status` of the agent that runs on this instance."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from typing import Any

import urllib3

from agent.model.addresses import url_of
from agent.model.documents import Document, load
from agent.model.faults import Refused, Unavailable
from agent.model.known import UnknownReason
from agent.model.limits import AGENT_STATUS, PEM_FILE
from agent.settings.schema import Settings
from agent.system import bounded
from agent.system.http_request import fetch

TIMEOUT_SECONDS = 5.0


def read_agent_status(settings: Settings) -> dict[str, Any]:
    """Return the agent's `/status` document. Raise Unavailable if there is no valid response."""
    listen = settings.http.listen
    host = {"0.0.0.0": "127.0.0.1", "::": "::1"}.get(listen.host, listen.host)
    files = None
    if settings.http.tls:
        from agent.daemon.wiring import server_tls_files  # late, because it loads every client

        files = server_tls_files(settings)
    url = url_of("http" if files is None else "https", host, listen.port) + "/status"
    # Verify only the CA: an operator's certificate need not name the loopback address.
    trust: dict[str, Any] = {} if files is None else {"ca_certs": str(files.ca), "assert_hostname": False}
    try:
        if files is not None:
            bounded.checked(files.ca, PEM_FILE)
        with urllib3.PoolManager(**trust) as pool:
            found = load(fetch(pool, url, AGENT_STATUS, TIMEOUT_SECONDS)[1], AGENT_STATUS)
        return Document({"/status": found}).mapping("/status")
    except (urllib3.exceptions.HTTPError, OSError, ValueError) as error:
        hint = "is it running? See `systemctl status etcd-asg-agent` and `journalctl -u etcd-asg-agent`"
        raise Unavailable(UnknownReason.UNREACHABLE, f"the agent does not answer at {url} ({error}); {hint}") from error


def refuse_if_agent_is_busy(settings: Settings) -> None:
    """Raise Refused if the local agent is running a task, because tasks share one scratch directory."""
    with suppress(Unavailable):  # no agent is running
        refuse_if_busy(read_agent_status(settings))


def refuse_if_busy(status: Mapping[str, Any]) -> None:
    """Raise Refused if the status shows a running task."""
    work = (status.get("observation") or {}).get("work") or {}
    if work.get("state") == "working":
        message = f"the agent on this instance is busy with {work.get('task')}: wait until `status` shows no work"
        raise Refused(message, UnknownReason.FAILED)
