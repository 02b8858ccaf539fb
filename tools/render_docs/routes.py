"""The page of ports and HTTP routes."""

from collections.abc import Iterator

from agent.settings.schema import Etcd, Http
from agent.telemetry.status import ROUTES
from tools.render_docs.markup import inline, table

PORTS = (
    (Http().listen.port, "the agents' port", "http.listen"),
    (Etcd().client_port, "etcd's client port", "etcd.client_port"),
    (Etcd().peer_port, "etcd's peer port", "etcd.peer_port"),
    (Etcd().metrics_port, "etcd's metrics port", "etcd.metrics_port"),
)

ACCESS = """\
The agents' port and etcd's metrics port authenticate no client, so open them only to your own network
(`metrics_cidr_blocks` in Terraform). On the [image](../tasks/image.md), the node exporter also serves the machine's
`/metrics` on port 9100."""

METHODS = """\
GET, HEAD and OPTIONS get the same status, with or without a trailing slash. An unknown route gets 404.
`/livez` and `/readyz` do not queue behind other pages."""

OBSERVATION = """\
Under `observation`, `/status` has the facts of the agent's last round, as do `status --json` and `plan --json`. Scripts
can rely on `observation.head`, the newest generation, with its `generation`, `founders`, `cause` and `seed`. The rest
of `observation` is for diagnosis, and may change with any release. So may the `details` of a decision, and `/view`."""

OF_ETCD = {
    "/metrics": "etcd's metrics.",
    "/readyz": "200 if the member is a voter, serves a linearizable read, and has no CORRUPT alarm. The Terraform "
    "module's load balancer checks it, which needs etcd 3.5.19 or later.",
}


def page() -> Iterator[str]:
    yield "# Ports and HTTP routes"
    ports = ((str(port), name, f"[`{key}`](settings.md#{key.replace('.', '')})") for port, name, key in PORTS)
    yield from (table(("default port", "name", "setting"), ports), ACCESS)
    yield from ("## The agent", f"Port {Http().listen.port} serves HTTP, or HTTPS with `http.tls`.\n{METHODS}")
    yield from (_table(ROUTES), OBSERVATION)
    yield from ("## etcd", f"Port {Etcd().metrics_port} serves etcd's own routes, always without TLS. These are used:")
    yield _table(OF_ETCD)


def _table(routes: dict[str, str]) -> str:
    return table(("route", "answer"), ((f"`{route}`", inline(text)) for route, text in routes.items()))
