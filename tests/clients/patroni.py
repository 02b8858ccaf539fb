"""A real Patroni cluster of two PostgreSQL servers, and an application that commits rows to its primary."""

import json
import sys
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field
from functools import cache
from importlib import import_module
from pathlib import Path

from tests.clients.probes import NotWritten
from tests.clients.programs import AS_NOBODY, TOOLS, Program, installed
from tests.kit.lab.harness import wait_until

PACKAGES = TOOLS / "patroni"
WITHIN_S = 240
HBA = ["host all all 127.0.0.0/8 trust", "host replication all 127.0.0.0/8 trust"]


@cache
def psycopg():
    """Return PostgreSQL's driver, which `make clients` installs with Patroni."""
    sys.path.append(str(PACKAGES))
    return import_module("psycopg")


class Session:
    """A connection to one server, which is opened again after a failure. One thread uses it."""

    def __init__(self, port: int) -> None:
        self._port, self._link = port, None

    def rows(self, statement: str) -> list[tuple] | None:
        """Return the rows, or None after a failure. There is no time limit: a cancelled commit would look done."""
        try:
            if self._link is None or self._link.closed:
                where = f"host=127.0.0.1 port={self._port} user=postgres connect_timeout=5"
                self._link = psycopg().connect(where, autocommit=True)
            cursor = self._link.execute(statement)
            return cursor.fetchall() if cursor.description else []
        except psycopg().Error:
            return None

    def close(self) -> None:
        if self._link is not None:
            self._link.close()


@dataclass
class Node:
    program: Program
    port: int
    writer: Session
    observer: Session

    def ask(self, statement: str) -> list[tuple] | None:
        """Run a statement on a new connection: an old one fails once after a restart."""
        with closing(Session(self.port)) as session:
            return session.rows(statement)

    def rest(self, path: str, body=None):
        """Return the answer of Patroni's REST API, or None after a failure."""
        request = urllib.request.Request(
            f"http://127.0.0.1:{self.port + 3000}{path}", body and json.dumps(body).encode()
        )
        try:
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=60) as answer:
                return answer.read().decode()
        except urllib.error.HTTPError as error:
            error.close()
        except OSError:
            pass
        return None

    def reign(self):
        """Return what identifies its time as the primary, or None if it is none. A demotion restarts the server."""
        rows = self.observer.rows("select pg_postmaster_start_time() where not pg_is_in_recovery()")
        return (self.program.name, rows[0][0]) if rows else None

    def allow_replication(self, *, allowed: bool) -> None:
        ((path,),) = self.ask("show hba_file")
        Path(path).write_text("\n".join(HBA if allowed else HBA[:1]) + "\n")
        assert self.ask("select pg_reload_conf(), pg_sleep(1)")
        if not allowed:
            assert self.ask("select pg_terminate_backend(pid) from pg_stat_replication")


@dataclass
class Cluster:
    scope: str
    nodes: list[Node]
    reigns: set[tuple] = field(default_factory=set)
    """Each time as the primary that `observe` has seen."""
    had_two_primaries: bool = False

    def write(self, number: int) -> None:
        if not any(each.writer.rows(f"insert into probe values ({number})") is not None for each in self.nodes):  # noqa: S608
            raise NotWritten("no server commits")

    def observe(self) -> None:
        """Note the primaries. The first server is asked twice, so that a switchover does not look like two."""
        first, second = self.nodes
        before, between, after = first.reign(), second.reign(), first.reign()
        self.reigns |= {before, between, after} - {None}
        self.had_two_primaries |= bool(before and between and before == after)

    def primary(self) -> Node | None:
        return next((each for each in self.nodes if each.ask("select pg_is_in_recovery()") == [(False,)]), None)

    def synchronous_standby(self) -> str | None:
        """Return the standby that the primary waits for, and that Patroni's keys in etcd name too."""
        primary = self.primary()
        rows = primary and primary.ask("select application_name from pg_stat_replication where sync_state = 'sync'")
        listed = json.loads(primary.rest("/cluster") or "{}").get("members", ()) if rows else ()
        roles = {each["name"]: each["role"] for each in listed}
        return rows[0][0] if rows and roles == {primary.program.name: "leader", rows[0][0]: "sync_standby"} else None

    def wait_whole(self) -> None:
        def is_whole() -> str | None:
            assert all(each.program.is_running() for each in self.nodes), f"a Patroni of {self.scope} exited"
            return self.synchronous_standby()

        wait_until(is_whole, WITHIN_S, f"a primary with a synchronous standby: see {self.nodes[0].program.log}", 1)

    def has_reached_etcd_since(self, wall_time: float) -> bool:
        """Return whether each Patroni has read its keys since then, and is out of failsafe mode."""
        states = [json.loads(each.rest("/patroni") or "{}") for each in self.nodes]
        return all(
            each.get("dcs_last_seen", 0) > wall_time and not each.get("failsafe_mode_is_active") for each in states
        )

    def switch_over(self) -> None:
        primary = self.primary()
        said = primary.rest("/switchover", {"leader": primary.program.name})
        wait_until(lambda: self.primary() not in (None, primary), WITHIN_S, f"a switchover; Patroni said {said}", 0.5)

    def committed(self) -> set[int]:
        return {number for (number,) in self.primary().ask("select number from probe")}


@contextmanager
def patroni_cluster(folder: Path, resolver: Path, scope: str, port: int, given: dict) -> Iterator[Cluster]:
    """Run two Patronis on `port` and the next during the block. `given` is the page's part of their settings."""
    with ExitStack() as stack:
        nodes = []
        for each in (port, port + 1):
            name, sessions = f"{scope}-{each}", [Session(each) for _ in range(2)]
            (folder / f"{name}.yml").write_text(json.dumps(_settings(folder, scope, name, each, given)))
            command = [*AS_NOBODY, sys.executable, "-m", "patroni", f"{name}.yml"]
            program = Program(name, command, folder, resolver, {"PYTHONPATH": str(PACKAGES)})
            for session in sessions:
                stack.callback(session.close)
            nodes.append(Node(stack.enter_context(program.running()), each, *sessions))
        yield Cluster(scope, nodes)


def _settings(folder: Path, scope: str, name: str, port: int, given: dict) -> dict:
    rest, sql = f"127.0.0.1:{port + 3000}", f"127.0.0.1:{port}"
    postgresql = {
        "listen": sql,
        "connect_address": sql,
        "data_dir": str(folder / name),
        "bin_dir": str(installed("postgres", "postgres").parent),
        "pgpass": str(folder / f"{name}.pgpass"),
        "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "replicator"}},
        "basebackup": {"checkpoint": "fast"},
        "use_pg_rewind": True,
        "pg_hba": HBA,
        "parameters": {
            "unix_socket_directories": "",
            "shared_buffers": "16MB",
            "fsync": "off",
            "dynamic_shared_memory_type": "mmap",  # the default leaves files in /dev/shm after a kill
        },
    }
    bootstrap = {**given["bootstrap"], "initdb": ["no-sync", "data-checksums"]}
    own = {"scope": scope, "name": name, "restapi": {"listen": rest, "connect_address": rest}, "postgresql": postgresql}
    return {**given, **own, "bootstrap": bootstrap}
