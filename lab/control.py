"""The lab's control API: JSON over HTTP below /lab/, at the same address as the emulated AWS.

    GET    /lab/status                    the state of the whole lab
    POST   /lab/down                      kill every process and exit
    POST   /lab/change                    {"pace": {...}, "settings": {...}, "honours_preconditions": false,
                                          "kept_volumes": true, "refusals": [...]}; the list replaces the enabled ones
    POST   /lab/instances/ID/VERB         stop, kill-agent, kill-etcd, reboot, wipe, freeze, thaw, isolate, login, ...
    POST   /lab/instances/ID/move         reboot with another address
    POST   /lab/instances/ID/interrupt    {"action": A, "seconds": 120}; A: terminate, stop, hibernate, rebalance
    POST   /lab/instances/ID/root-volume  {"target": T, "data_too": false}: replace it; IMDS shows T meanwhile
    POST   /lab/instances/ID/imds         {"path": P, "value": V}, {"path": P, "restore": true} or {"fault": F}
    POST   /lab/servers                   {"outbound": true, "inbound": false}: cut them off from the instances
    POST   /lab/servers/NAME/VERB         add {"zone": Z}, start {"command": [...]}, kill-etcd, isolate, heal
    POST   /lab/replication/BUCKET/VERB   begin, pending, read, receive, settle: see `aws.replication`
    GET    /lab/faults                    the active faults
    POST   /lab/faults                    inject one (the fields of `faults.Fault`); returns {"id": ...}
    DELETE /lab/faults[/ID]               clear one, or all
    GET    /lab/calls?since=SEQ           the log of API calls
    GET    /lab/counters                  counts of API calls

Errors are {"error": "one sentence"} with status 400.
"""

import json
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any, Protocol
from urllib.parse import parse_qs

from lab.aws.calls import CallLog
from lab.aws.faults import Fault, FaultInjector
from lab.spec import LabError

Reply = dict[str, Any] | list[dict[str, Any]]


class Controlled(Protocol):
    """The methods of the cloud that the control API calls."""

    def status(self) -> dict[str, Any]:
        """Return the state of the whole lab."""

    def change(self, wanted: dict[str, Any]) -> None:
        """Change the pace, the agent settings, the behaviour of S3 or the refusals."""

    def act(self, instance_id: str, verb: str) -> dict[str, Any]:
        """Apply a verb to one machine."""

    def override_imds(self, instance_id: str, wanted: dict[str, Any]) -> None:
        """Override or break an instance's metadata."""

    def interrupt(self, instance_id: str, wanted: dict[str, Any]) -> None:
        """Reclaim a spot instance after a notice."""

    def replace_root_volume(self, instance_id: str, target: str, data_too: bool) -> None:
        """Replace the root volume of an instance, as an instance refresh does."""

    def on_server(self, name: str, verb: str, wanted: dict[str, Any]) -> None:
        """Add a server outside the group, or apply a verb to it."""

    def cut_servers(self, outbound: bool, inbound: bool) -> None:
        """Cut the servers off from the instances in these directions."""

    def replicate(self, bucket: str, verb: str, wanted: dict[str, Any]) -> dict[str, Any]:
        """Apply a verb of replication to a bucket."""

    def go_down(self) -> None:
        """Ask the daemon to exit."""


@dataclass(frozen=True)
class Request:
    """A parsed control request."""

    method: str
    path: tuple[str, ...]
    query: dict[str, list[str]]
    body: dict[str, Any]


class Control:
    """The control API as a WSGI application. `faults` and `calls` return the gateway's objects."""

    def __init__(self, cloud: Controlled, faults: Callable[[], FaultInjector], calls: Callable[[], CallLog]) -> None:
        self._cloud = cloud
        self._faults = faults
        self._calls = calls

    def __call__(self, environ: dict[str, Any], start: Callable[..., Any]) -> Iterable[bytes]:
        """Answer one request in JSON."""
        try:
            status, reply = "200 OK", self._answer(_read(environ))
        except (LabError, TypeError, ValueError) as error:
            status = "400 Bad Request"
            reply = {"error": str(error)}
        body = json.dumps(reply).encode()
        start(status, [("Content-Type", "application/json"), ("Content-Length", str(len(body)))])
        return [body]

    def _answer(self, request: Request) -> Reply:
        """Route a request to the cloud. A command without a result answers with an empty object."""
        match request.method, request.path:
            case "GET", ("status",):
                return self._cloud.status()
            case "POST", ("down",):
                self._cloud.go_down()
            case "POST", ("change",):
                self._cloud.change(request.body)
            case "POST", ("instances", instance_id, "imds"):
                self._cloud.override_imds(instance_id, request.body)
            case "POST", ("instances", instance_id, "interrupt"):
                self._cloud.interrupt(instance_id, request.body)
            case "POST", ("instances", instance_id, "root-volume"):
                self._cloud.replace_root_volume(instance_id, **request.body)
            case "POST", ("instances", instance_id, verb):
                return self._cloud.act(instance_id, verb)
            case "POST", ("servers", name, verb):
                self._cloud.on_server(name, verb, request.body)
            case "POST", ("servers",):
                self._cloud.cut_servers(**request.body)
            case _:
                return self._answer_about_calls(request)
        return {}

    def _answer_about_calls(self, request: Request) -> Reply:
        """Answer the routes for injected faults, replication and the call log. Raise LabError for any other."""
        match request.method, request.path:
            case "GET", ("faults",):
                return self._faults().listing()
            case "POST", ("faults",):
                return {"id": self._faults().add(Fault.from_json(request.body))}
            case "DELETE", ("faults", *rest):
                return {"ended": self._faults().clear(rest[0] if rest else None)}
            case "POST", ("replication", bucket, verb):
                return self._cloud.replicate(bucket, verb, request.body)
            case "GET", ("calls",):
                return self._calls().since(int(request.query.get("since", ["0"])[0]))
            case "GET", ("counters",):
                return self._calls().counters()
            case _:
                pass
        raise LabError(f"no {request.method} /lab/{'/'.join(request.path)}")


def _read(environ: dict[str, Any]) -> Request:
    length = int(environ.get("CONTENT_LENGTH") or 0)
    body = json.loads(environ["wsgi.input"].read(length)) if length else {}
    path = tuple(str(environ["PATH_INFO"]).strip("/").split("/")[1:])
    return Request(str(environ["REQUEST_METHOD"]), path, parse_qs(str(environ.get("QUERY_STRING", ""))), body)
