"""TLS in the simulation: the files on each instance, handshakes, and connections that outlive their certificates.

- A certificate is checked only in a handshake. An etcd reads its authorities at its start, and its certificates always.
- An agent keeps its connection to an etcd until that restarts, the agent dies, or the agent's files change.
- An etcd that starts is `locked_out` of raft until its handshakes with all connected members succeed. A partition or a
  suspension ends no connection.
- An instance has the settings of the launch template at its launch. They give its URLs, and whom it trusts.
- An operator's machine has whatever a member asks of a client.

`Sim(operators_files=True)` is the mode `files`, `Sim(certified=True)` the mode `ca`, and `Sim(tls=…)` any setting.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import TYPE_CHECKING, Any

from agent.model.aws.fleet import Instance
from agent.model.faults import Unavailable
from agent.model.host.disk import EtcdRunning
from agent.model.host.space import Space
from agent.model.host.tls import CertificateInUse, Port, Refusal, TlsFileContents, warning_begins
from agent.model.ids import ClientUrl, InstanceId, MemberId
from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from agent.model.settings.shared_settings import ServingMember, is_tls
from tests.simulation.simulator.fakes.fake_services import Fake
from tests.simulation.simulator.machines import START, Broken, Machine, TlsSetting
lazy from tests.simulation.simulator.agents import Agent

if TYPE_CHECKING:  # not `lazy`: a dataclass would load the types of its fields at once
    from tests.simulation.simulator.sim import Sim


YEAR = timedelta(days=365)

OPERATORS = 100
"""The first number of the operator's authorities, in a fleet that may also have one of its own."""


@dataclass(frozen=True)
class Files:
    """An instance's certificates and its bundle. Authorities are numbers."""

    bundle: frozenset[int]
    issuer: int
    client_until: datetime = START + YEAR
    peer_until: datetime = START + YEAR

    def until(self, port: Port) -> datetime:
        return self.client_until if port is Port.CLIENT else self.peer_until


class Tls:
    """The operator's files, and the handshakes between all instances."""

    def __init__(self, sim: Sim, template: TlsSetting, first_authority: int) -> None:
        self.sim, self.template = sim, template
        self.steps: tuple[TlsSetting, ...] = (template,)  # the templates of a planned change of mode, in order
        self.for_all = Files(frozenset({first_authority}), first_authority)  # also what new instances get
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
        """Return the certificates that it presents, and all authorities in its bundles. None: it has no certificate."""
        operators = self.for_one.get(machine.id, self.for_all) if machine.tls.uses("files") else None
        if not machine.tls.uses("ca"):
            return operators
        if (issued := machine.issued) is None:
            return operators if machine.tls.mode == "files" else None
        until = issued.expires_at
        own = Files(frozenset(issued.authorities.trusted), issued.authorities.issuer, until, until)
        if operators is None:
            return own
        return replace(own if machine.tls.mode == "ca" else operators, bundle=own.bundle | operators.bundle)

    def refusal(self, client: Machine, server: Machine, port: Port, trusted: frozenset[int]) -> Refusal | None:
        """Return why a handshake fails for a client that trusts these authorities."""
        own, shown = self.files_of(client), self.files_of(server)
        if own is None or shown is None:
            return None
        if shown.issuer not in trusted or shown.until(port) <= self.sim.now + client.skew:
            return Refusal("etcd's certificate fails verification")
        if port is Port.CLIENT and server.tls.uses("off"):
            return None  # it asks for no certificate
        if own.issuer not in server.trusts or own.until(port) <= self.sim.now + server.skew:
            return Refusal("etcd rejects this instance's certificate", by_etcd=True)
        return None

    def connect(self, agent: Agent, server: Machine, url: str) -> None:
        """Raise unless the agent has a connection to this etcd, or can make one."""
        client, connection = agent.machine, (server.id, server.starts)
        is_operator = client.id not in self.sim.machines
        if not is_operator and not (server.tls.mode != "off" if is_tls(url) else server.tls.uses("off")):
            raise Unavailable(UnknownReason.UNREACHABLE, f"{url} closes the connection")
        if not is_tls(url) or connection in agent.connections:
            return
        client = server if is_operator else client
        if (files := self.files_of(client)) is None and not is_operator:
            raise Unavailable(UnknownReason.OURS, "this instance has no certificates")
        if files is not None and (refusal := self.refusal(client, server, Port.CLIENT, files.bundle)):
            raise Unavailable(UnknownReason.OURS, refusal.why)
        agent.connections.add(connection)

    def shuts_out(self, server: Machine, client: Machine) -> bool:
        """Return whether the client's agent has no connection to this etcd, and even its own files can make none."""
        files, agent = self.files_of(server), self.sim.agents.get(client.id)
        if files is None or (agent is not None and (server.id, server.starts) in agent.connections):
            return False
        return self.refusal(server, server, Port.CLIENT, files.bundle) is not None

    def at_start(self, machine: Machine) -> None:
        files = self.files_of(machine)
        machine.trusts = frozenset() if files is None else files.bundle
        machine.locked_out = self._is_refused(machine, machine.trusts)

    def pass_time(self) -> None:
        for machine in self.sim.machines.values():
            if machine.locked_out and machine.running:
                machine.locked_out = self._is_refused(machine, machine.trusts)

    def _is_refused(self, machine: Machine, trusted: frozenset[int]) -> bool:
        running = self.sim.raft.running(machine.data.lineage) if machine.data else []
        connected = [each for each in running if each is not machine and not each.locked_out]
        over_tls = [each for each in connected if not (each.tls.uses("off") and machine.tls.uses("off"))]
        return any(
            "off" in (machine.tls.mode, each.tls.mode) or self.refusal(machine, each, Port.PEER, trusted)
            for each in over_tls
        )

    def is_reload(self, machine: Machine) -> bool:
        """Return whether a stop loads new authorities. Raise Broken if the member could not reconnect."""
        files = self.files_of(machine)
        if files is None or machine.trusts == files.bundle:
            return False
        if self.sim.promises.no_other_faults and self._is_refused(machine, files.bundle):
            raise Broken(f"{machine.id} restarts its etcd, which cannot reconnect")
        return True


class SimTlsProbe(Fake):
    name = "etcd"

    def files(self) -> TlsFileContents:
        files = self.sim.tls.files_of(self.machine)
        if files is None:
            return TlsFileContents(unusable="there are no certificates")
        since = START - YEAR if self.machine.tls.mode != "ca" else self.machine.issued.issued_at - timedelta(minutes=5)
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
        return files.bundle != self.machine.trusts if self.machine.tls.uses("files") and files else NOT_ASKED


class SimHandshakes(Fake):
    name = "etcd"

    def distrust(self, endpoints: Sequence[ClientUrl]) -> Mapping[ClientUrl, str]:
        own, found = self.sim.tls.files_of(self.machine), {}
        for url, server in self._with_tls(endpoints).items():
            if own is not None and self.sim.tls.files_of(server).issuer not in own.bundle:
                found[url] = "presents a certificate of a CA that this instance does not trust"
            elif own is not None and own.issuer not in server.trusts and not server.tls.uses("off"):
                found[url] = "does not accept this instance's certificate"
        return found

    def any_trusts_both(self, endpoints: Sequence[ClientUrl]) -> bool:
        return any(each.tls.uses("ca") and each.tls.uses("files") for each in self._with_tls(endpoints).values())

    def _with_tls(self, endpoints: Sequence[ClientUrl]) -> dict[ClientUrl, Machine]:
        there = {url: self.sim.at(url) for url in filter(is_tls, endpoints)}
        answering = {url: each for url, each in there.items() if each and each.speaks and each.reaches(self.machine)}
        return {url: each for url, each in answering.items() if self.sim.tls.files_of(each) is not None}


@dataclass(frozen=True)
class SimAgents:
    """The other agents, as far as a connection to their ports shows them."""

    sim: Sim
    asker: InstanceId

    def silent(self, instances: Sequence[Instance]) -> frozenset[InstanceId]:
        here = self.sim.machines[self.asker]
        reached = {name for name, agent in self.sim.agents.items() if agent.machine.reaches(here)}
        return frozenset(each.id for each in instances) - reached

    def listening(self, instances: Sequence[Instance]) -> frozenset[InstanceId]:
        return frozenset(each.id for each in instances if each.id in self.sim.agents and self.sim.agents[each.id].last)

    def serving(self, instances: Sequence[Instance]) -> tuple[ServingMember, ...]:
        return ()

    def differing(self, addresses: Sequence[str]) -> frozenset[MemberId]:
        here = self.sim.machines[self.asker]
        asked = (each for each in self.sim.agents.values() if each.machine.ip in addresses)
        return frozenset().union(*(each.memory.cluster.differing for each in asked if each.machine.reaches(here)))

    def spaces(self, addresses: Sequence[str]) -> dict[str, Space]:
        here = self.sim.machines[self.asker]
        asked = (each for each in self.sim.agents.values() if each.machine.ip in addresses)
        reached = (each for each in asked if each.machine.reaches(here))
        return {each.machine.ip: Space(each.policy.quota_bytes, each.machine.free_bytes) for each in reached}

    def reload_due(self, address: str) -> bool:
        agent = next((each for each in self.sim.agents.values() if each.machine.ip == address), None)
        if agent is None:
            raise Unavailable(UnknownReason.UNREACHABLE, "its agent gives no status")
        return agent.memory.etcd.must_reload
