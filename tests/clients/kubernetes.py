"""A real kube-apiserver with its controllers, and a client of its API. There are no nodes, so Pods stay pending."""

import http.client
import json
import ssl
import time
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

from tests.clients.probes import NotWritten
from tests.clients.programs import Program, installed
from tests.kit.background import in_background
from tests.kit.lab.harness import wait_until

TOKEN = "lab"
TIMEOUT_S = 60
PROBE_TIMEOUT_S = 5
RESTART_S = 5
CONTROLLERS = (
    "namespace", "garbagecollector", "serviceaccount", "root-ca-cert-publisher", "deployment", "replicaset", "endpoint",
    "endpointslice",
)  # fmt: skip
UNVERIFIED = ssl._create_unverified_context()  # noqa: S323 - the API server signs its own certificate


class ApiError(NotWritten):
    """A request failed. `status` is 0 without an answer."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(f"{status} {message}")
        self.status = status


@dataclass
class ApiServer:
    program: Program
    port: int

    @property
    def kubeconfig(self) -> Path:
        return self.program.folder / f"{self.program.name}.conf"

    def call(self, method, path, body=None, timeout_s=TIMEOUT_S):
        """Return the JSON answer. Raise ApiError."""
        with self._answer(method, path, body, timeout_s) as answer:
            return json.load(answer)

    def find(self, path):
        """Return the JSON at a path, or None after any failure."""
        with suppress(ApiError):
            return self.call("GET", path)
        return None

    def events(self, path):
        """Yield the events of a watch until it ends. Raise ApiError."""
        with self._answer("GET", path, None, None) as answer:
            yield from map(json.loads, answer)

    def is_ready(self) -> bool:
        with suppress(ApiError), self._answer("GET", "/readyz", None, TIMEOUT_S):
            return True
        return False

    def wait_ready(self) -> None:
        def is_ready() -> bool:
            assert self.program.is_running(), f"the API server exited: see {self.program.log}"
            return self.is_ready()

        wait_until(is_ready, 240, f"a ready API server: see {self.program.log}", 0.5)

    @contextmanager
    def _answer(self, method, path, body, timeout_s):
        headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": "application/json"}
        link = http.client.HTTPSConnection("127.0.0.1", self.port, timeout=timeout_s, context=UNVERIFIED)
        try:
            with closing(link):
                link.request(method, path, body and json.dumps(body), headers)
                with link.getresponse() as answer:
                    if answer.status >= http.client.MULTIPLE_CHOICES:
                        raise ApiError(answer.status, answer.read().decode())
                    yield answer
        except (OSError, http.client.HTTPException, json.JSONDecodeError) as error:
            raise ApiError(0, repr(error)) from error


@contextmanager
def api_server(folder: Path, resolver: Path, port: int, etcd_flags: Sequence[str]) -> Iterator[ApiServer]:
    """Run an API server during the block. It is never restarted. Those of one folder belong to one cluster."""
    _write_credentials(folder)
    name = f"api-server-{port}"
    command = [
        installed("kube-apiserver", "kube-apiserver"), *etcd_flags, f"--secure-port={port}", f"--cert-dir={name}",
        "--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none",
        "--token-auth-file=tokens", "--service-cluster-ip-range=10.96.0.0/24", "--service-account-issuer=https://lab",
        "--service-account-key-file=signing.key", "--service-account-signing-key-file=signing.key",
    ]  # fmt: skip
    server = ApiServer(Program(name, command, folder, resolver, {}), port)
    cluster = {"server": f"https://127.0.0.1:{port}", "insecure-skip-tls-verify": True}
    config = {
        "current-context": "lab",
        "clusters": [{"name": "lab", "cluster": cluster}],
        "users": [{"name": "lab", "user": {"token": TOKEN}}],
        "contexts": [{"name": "lab", "context": {"cluster": "lab", "user": "lab"}}],
    }
    server.kubeconfig.write_text(json.dumps({"apiVersion": "v1", "kind": "Config", **config}))
    with server.program.running():
        yield server


def _write_credentials(folder: Path) -> None:
    if not (folder / "tokens").exists():
        (folder / "tokens").write_text(f"{TOKEN},admin,1,system:masters\n")
        form = (serialization.Encoding.PEM, serialization.PrivateFormat.TraditionalOpenSSL)
        key = ec.generate_private_key(ec.SECP256R1()).private_bytes(*form, serialization.NoEncryption())
        (folder / "signing.key").write_bytes(key)


@contextmanager
def controllers(server: ApiServer) -> Iterator[Program]:
    """Run the controller manager during the block. It exits if it loses its lease, and is restarted as by systemd."""
    command = [
        installed("kube-apiserver", "kube-controller-manager"), f"--kubeconfig={server.kubeconfig}", "--secure-port=0",
        f"--controllers={','.join(CONTROLLERS)}",
    ]  # fmt: skip
    program = Program("controllers", command, server.program.folder, server.program.resolver, {})
    with program.running(), in_background(program.start, RESTART_S):
        yield program


def deployment(name: str, replicas: int = 2):
    labels = {"app": name}
    pod = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": name, "image": "none"}]}}
    spec = {"replicas": replicas, "selector": {"matchLabels": labels}, "template": pod}
    return {"metadata": {"name": name}, "spec": spec}


def wait_for_controllers(server: ApiServer) -> None:
    """Wait until a new Deployment in a new namespace has its Pods. That takes the informers of four controllers."""
    name = f"n{time.monotonic_ns()}"
    server.call("POST", "/api/v1/namespaces", {"metadata": {"name": name}})
    server.call("POST", f"/apis/apps/v1/namespaces/{name}/deployments", deployment("web"))
    pods = f"/api/v1/namespaces/{name}/pods"
    wait_until(lambda: len((server.find(pods) or {}).get("items", ())) == 2, 180, "a new Deployment's Pods", 0.5)


# ---- an application -------------------------------------------------------------------------------------------------

NAMESPACE = "/api/v1/namespaces/default"
KINDS = {
    "configmaps": {},
    "secrets": {},
    "serviceaccounts": {},
    "persistentvolumeclaims": {"spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1"}}}},
    "limitranges": {},
    "podtemplates": {"template": deployment("probe")["spec"]["template"]},
}
"""The API server has a connection to etcd for each kind, and a balancer sends each to another member."""


@dataclass
class Application:
    """Creates objects of each kind in turn, and keeps a list of them up to date as an informer does."""

    server: ApiServer
    created: dict[tuple[str, str], float] = field(default_factory=dict)
    """When the creation of each object was acknowledged, by its kind and name."""
    watched: dict[str, set[str]] = field(default_factory=dict)
    is_following: bool = True

    def stop_following(self) -> None:
        """Open no further watch. Python leaks a TLS socket that a dying server resets before the handshake."""
        self.is_following = False

    def write(self, number: int) -> None:
        """Create an object. After a failure the kind stays the same, so one stalled connection stops all writes."""
        kind, name = list(KINDS)[len(self.created) % len(KINDS)], f"probe-{self.server.port}-{number}"
        self.server.call("POST", f"{NAMESPACE}/{kind}", {"metadata": {"name": name}, **KINDS[kind]}, PROBE_TIMEOUT_S)
        self.created[kind, name] = time.monotonic()

    def cached(self, kind: str) -> set[str] | None:
        """Return the names in the API server's cache, which is all that a list at version 0 reads."""
        listed = self.server.find(f"{NAMESPACE}/{kind}?resourceVersion=0")
        return listed and _names(listed)

    def follow(self, kind: str) -> None:
        """List once, and then watch. Return only if the API server says that the version is gone, or fails."""
        if not self.is_following:
            return
        with suppress(ApiError):
            listed = self.server.call("GET", f"{NAMESPACE}/{kind}?resourceVersion=0")
            self.watched[kind], version = _names(listed), listed["metadata"]["resourceVersion"]
            while self.is_following:
                for event in self.server.events(f"{NAMESPACE}/{kind}?watch=1&resourceVersion={version}"):
                    if event["type"] == "ERROR":
                        return
                    found = event["object"]["metadata"]
                    change = set.difference if event["type"] == "DELETED" else set.union
                    self.watched[kind], version = change(self.watched[kind], {found["name"]}), found["resourceVersion"]


def _names(listed) -> set[str]:
    return {each["metadata"]["name"] for each in listed["items"]}
