"""All clients at work on one lab: each through the load balancer, and through DNS."""

import json
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from functools import partial
from math import inf

from tests.clients import kubernetes
from tests.clients.kubernetes import KINDS, Application
from tests.clients.lab_site import BALANCER_NAME, DNS_NAME, WITHIN_S, Site
from tests.clients.patroni import Cluster, patroni_cluster
from tests.clients.probes import Probe, longest_pause_s
from tests.clients.programs import Program
from tests.kit.background import in_background
from tests.kit.lab.harness import wait_until
from tests.kit.lab.log_archive import wait_in_archive

PAUSE_S = 0.25
ROUTES = {"balancer": BALANCER_NAME, "DNS": DNS_NAME}
NO_FAILSAFE = "Patroni, no failsafe"
WATCHED = ("configmaps", "secrets")
STEADY_WRITES = 2 * len(KINDS)


@dataclass
class Scene:
    site: Site
    applications: dict[str, Application] = field(default_factory=dict)
    databases: dict[str, Cluster] = field(default_factory=dict)
    probes: dict[str, Probe] = field(default_factory=dict)
    controllers: Program | None = None
    began: float = 0.0
    protected_at: float = inf
    """Writes up to this moment must survive the event."""

    def begin(self) -> None:
        """Measure from now on, and forget the earlier primaries."""
        self.began = time.monotonic()
        for each in self.databases.values():
            each.reigns = set()

    def wait_protected(self) -> None:
        """Wait until the log archive has the writes so far. A recovery may lose later ones."""
        self.protected_at = time.monotonic()
        revision = json.loads(self.site.type("etcdctl get x --write-out=json"))["header"]["revision"]
        wait_in_archive(self.site.lab, 1, revision)

    def wait_for_writes(self) -> None:
        """Wait until every client has written again and again from now on."""
        now = time.monotonic()
        for name, probe in self.probes.items():
            try:
                wait_until(lambda probe=probe: probe.count_since(now) >= STEADY_WRITES, WITHIN_S, f"writes of {name}")
            except AssertionError as error:
                error.add_note(f"its last error: {probe.last_error}")
                raise

    def wait_for_etcd(self) -> None:
        """Wait until every Patroni works with etcd again. PostgreSQL's writes do not show that."""
        now = time.time()
        for name, each in self.databases.items():
            wait_until(partial(each.has_reached_etcd_since, now), 120, f"{name} to reach etcd", 1)

    def wait_settled(self) -> None:
        self.wait_for_etcd()
        for each in self.databases.values():
            each.wait_whole()
        self.wait_for_writes()

    def pauses_s(self) -> dict[str, float]:
        now = time.monotonic()
        return {name: longest_pause_s(probe.times(), self.began, now) for name, probe in self.probes.items()}

    @contextmanager
    def writing(self) -> Iterator[None]:
        with ExitStack() as stack:
            for probe in self.probes.values():
                stack.enter_context(in_background(probe.attempt, PAUSE_S))
            for database in self.databases.values():
                stack.enter_context(in_background(database.observe, PAUSE_S))
            yield


@contextmanager
def all_clients(site: Site) -> Iterator[Scene]:
    """Run two API servers with controllers, and three Patroni clusters, during the block."""
    scene, place = Scene(site), (site.folder, site.resolver)
    with ExitStack() as watches, ExitStack() as programs:  # a watch ends only with its API server
        for number, (name, settings) in enumerate(_patroni_settings(site).items()):
            cluster = patroni_cluster(*place, f"pg{number}", 5500 + 10 * number, settings)
            scene.databases[name] = programs.enter_context(cluster)
        for port, (route, host) in enumerate(ROUTES.items(), 6443):
            server = programs.enter_context(kubernetes.api_server(*place, port, site.api_server_flags(host)))
            server.wait_ready()
            scene.applications[f"API server, {route}"] = application = Application(server)
            programs.callback(application.stop_following)
            for kind in WATCHED:
                watches.enter_context(in_background(partial(application.follow, kind), PAUSE_S))
            scene.controllers = scene.controllers or programs.enter_context(kubernetes.controllers(server))
        kubernetes.wait_for_controllers(server)
        for database in scene.databases.values():
            database.wait_whole()
            assert database.primary().ask("create table probe (number int)") == []
        scene.probes = {name: Probe(each.write) for name, each in (scene.applications | scene.databases).items()}
        yield scene


def _patroni_settings(site: Site) -> dict[str, dict]:
    found = {f"Patroni, {route}": site.patroni_settings(host) for route, host in ROUTES.items()}
    found[NO_FAILSAFE] = site.patroni_settings()
    del found[NO_FAILSAFE]["bootstrap"]["dcs"]["failsafe_mode"]
    return found
