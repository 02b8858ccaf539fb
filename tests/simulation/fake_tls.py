"""TLS in the simulation: the files on each instance, handshakes, and connections that outlive their certificates.

- A certificate is checked only in a handshake. An etcd reads its authorities at its start, and its certificates always.
- An agent keeps its connection to an etcd until that restarts, the agent dies, or the agent's files change.
- An etcd that starts is `locked_out` of raft until its handshakes with all connected members succeed. A partition or a
  suspension ends no connection.

`Sim(operators_files=True)` is the mode `files`, and `Sim(certified=True)` the mode `ca`.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import TYPE_CHECKING, Any

from agent.model.disk import EtcdRunning
from agent.model.faults import Unavailable
from agent.model.fleet import Instance
from agent.model.ids import ClientUrl, InstanceId
from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from agent.model.shared_settings import ServingMember
from agent.model.tls import CertificateInUse, Port, Refusal, TlsFileContents, warning_begins
from tests.simulation.fake_services import Fake
from tests.simulation.machines import START, Broken, Machine

if TYPE_CHECKING:
    from tests.simulation.agents import Agent
    from tests.simulation.sim import Sim

YEAR = timedelta(days=365)


@dataclass(frozen=True)
class Files:
    """An instance's certificates and its bundle. Authorities are numbers."""

    bundle: frozenset[int] = frozenset({1})
    issuer: int = 1
    client_until: datetime = START + YEAR
    peer_until: datetime = START + YEAR

    def until(self, port: Port) -> datetime:
        return self.client_until if port is Port.CLIENT else self.peer_until


class Tls:
    """The operator's files, and the handshakes between all instances."""

    def __init__(self, sim: Sim, *, operators_files: bool) -> None:
        self.sim, self.operators_files = sim, operators_files
        self.for_all = Files()  # also what new instances get
        self.for_one: dict[InstanceId, Files] = {}

    # ---- what an operator does, or fails to do. Without names it concerns all instances.

    def expire(self, *names: InstanceId, ports: Sequence[Port] = tuple(Port), after: float = 0.0) -> None:
        """Let the certificates for these ports end in `after` seconds. Connections stay, as if they always had."""
        self._change(names, **{f"{port}_until": self.sim.now + timedelta(seconds=after) for port in ports})

    def renew(self, *names: InstanceId, issuer: int | None = None) -> None:
        """Install new certificates, from the same authority or from `issuer`."""
        until = self.sim.now + YEAR
        self._change(names, client_until=until, peer_until=until, **({} if issuer is None else {"issuer": issuer}))
        self._reconnect_agents(names)

    def trust(self, bundle: set[int], *names: InstanceId) -> None:
        """Install a bundle of these authorities."""
        self._change(names, bundle=frozenset(bundle))
        self._reconnect_agents(names)

    def _change(self, names: Sequence[InstanceId], **changes: Any) -> None:
        assert self.operators_files
        self.sim.tell(f"TLS files of {', '.join(names) or 'all instances'}: {changes}")
        for name in names or tuple(self.for_one):
            self.for_one[name] = replace(self.for_one.get(name, self.for_all), **changes)
        if not names:
            self.for_all = replace(self.for_all, **changes)

    def _reconnect_agents(self, names: Sequence[InstanceId]) -> None:
        for name, agent in self.sim.agents.items():
            if not names or name in names:
                agent.connections.clear()

    # ---- handshakes

    def files_of(self, machine: Machine) -> Files | None:
        if self.operators_files:
            return self.for_one.get(machine.id, self.for_all)
        if (issued := machine.issued) is None:
            return None
        until = issued.expires_at
        return Files(frozenset(issued.authorities.trusted), issued.authorities.issuer, until, until)

    def refusal(self, client: Machine, server: Machine, port: Port, trusted: frozenset[int]) -> Refusal | None:
        """Return why a handshake fails for a client that trusts these authorities."""
        own, shown = self.files_of(client), self.files_of(server)
        if own is None or shown is None:
            return None
        if shown.issuer not in trusted or shown.until(port) <= self.sim.now + client.skew:
            return Refusal("etcd's certificate fails verification")
        if own.issuer not in server.trusts or own.until(port) <= self.sim.now + server.skew:
            return Refusal("etcd rejects this instance's certificate", by_etcd=True)
        return None

    def connect(self, agent: Agent, server: Machine) -> None:
        """Raise unless the agent has a connection to this etcd, or can make one."""
        connection = (server.id, server.starts)
        if self.operators_files and connection not in agent.connections:
            files = self.for_one.get(agent.name, self.for_all)
            if refusal := self.refusal(agent.machine, server, Port.CLIENT, files.bundle):
                raise Unavailable(UnknownReason.OURS, refusal.why)
            agent.connections.add(connection)

    def shuts_out(self, server: Machine, client: Machine) -> bool:
        """Return whether the client's agent has no connection to this etcd, and even its own files can make none."""
        files, agent = self.files_of(server), self.sim.agents.get(client.id)
        if files is None or (agent is not None and (server.id, server.starts) in agent.connections):
            return False
        return self.refusal(server, server, Port.CLIENT, files.bundle) is not None

    def at_start(self, machine: Machine) -> None:
        if (files := self.files_of(machine)) is not None:
            machine.trusts = files.bundle
        machine.locked_out = self.operators_files and self._is_refused(machine, machine.trusts)

    def pass_time(self) -> None:
        for machine in self.sim.machines.values():
            if machine.locked_out and machine.running:
                machine.locked_out = self._is_refused(machine, machine.trusts)

    def _is_refused(self, machine: Machine, trusted: frozenset[int]) -> bool:
        running = self.sim.raft.running(machine.data.lineage) if machine.data else []
        connected = [each for each in running if each is not machine and not each.locked_out]
        return any(self.refusal(machine, each, Port.PEER, trusted) for each in connected)

    def is_reload(self, machine: Machine) -> bool:
        """Return whether a stop loads new authorities. Raise Broken if the member could not reconnect."""
        files = self.files_of(machine)
        if files is None or machine.trusts == files.bundle:
            return False
        if self.operators_files and self.sim.promises.no_other_faults and self._is_refused(machine, files.bundle):
            raise Broken(f"{machine.id} restarts its etcd, which cannot reconnect")
        return True


class SimTlsProbe(Fake):
    name = "etcd"

    def files(self) -> TlsFileContents:
        files = self.sim.tls.files_of(self.machine)
        if files is None:
            return TlsFileContents(unusable="there are no certificates")
        since = START - YEAR if self.machine.issued is None else self.machine.issued.issued_at - timedelta(minutes=5)
        ends = {port: files.until(port) for port in Port}
        return TlsFileContents(
            tuple(
                CertificateInUse(f"the {port} certificate", port, since, warning_begins(since, end), end)
                for port, end in ends.items()
            )
        )

    def refusal(self, url: str, port: Port) -> Refusal | None:
        server, files = self.sim.at(url), self.sim.tls.files_of(self.machine)
        if files is None or server is None or not server.speaks or not server.reaches(self.machine):
            raise Unavailable(UnknownReason.UNREACHABLE, f"{url} does not answer")
        return self.sim.tls.refusal(self.machine, server, port, files.bundle)

    def bundles_changed(self, process: EtcdRunning, client_url: ClientUrl) -> bool | Unknown:
        files = self.sim.tls.files_of(self.machine)
        return files.bundle != self.machine.trusts if self.sim.tls.operators_files and files else NOT_ASKED


@dataclass(frozen=True)
class SimAgents:
    """The other agents, as far as a connection to their ports shows them."""

    sim: Sim

    def listening(self, instances: Sequence[Instance]) -> frozenset[InstanceId]:
        return frozenset(each.id for each in instances if each.id in self.sim.agents and self.sim.agents[each.id].last)

    def serving(self, instances: Sequence[Instance]) -> tuple[ServingMember, ...]:
        return ()

    def reload_due(self, address: str) -> bool:
        agent = next((each for each in self.sim.agents.values() if each.machine.ip == address), None)
        if agent is None:
            raise Unavailable(UnknownReason.UNREACHABLE, "its agent gives no status")
        return agent.memory.etcd.must_reload
