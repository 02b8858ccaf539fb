"""An operator's machine. It runs the real steps of `adopt` and `release` with fake clients.

One turn is one step, so anything may happen between two steps. The examination before an adoption is modelled by its
result: it passes if every member answers.
"""

from collections.abc import Iterator
from datetime import timedelta

from agent.cli.adopt.plan.values import COMMANDS, Await, Done, Facts, Next, Refusal, Request, Step
from agent.cli.adopt.reading import HandoverClients, read_facts
from agent.cli.adopt.runner import run, write_record
from agent.model.bucket.snapshot import Origin
from agent.model.etcd.cluster import Member, Membership, MemberStatus
from agent.model.etcd.members import UnmanagedMember
from agent.model.faults import CallError, Refused
from agent.model.ids import ClientUrl, GenerationNumber, InstanceId
from tests.simulation.simulator.agents import Agent
from tests.simulation.simulator.fakes.fake_etcd import SimEtcd
from tests.simulation.simulator.fakes.fake_host import SimTaskRunner
from tests.simulation.simulator.fakes.fake_services import SimClock
from tests.simulation.simulator.machines import START, Machine
from tests.simulation.simulator.unmanaged import MixedSim, peer_url_of

GOALS = {command: goal for goal, command in COMMANDS.items()}

AGAIN = timedelta(seconds=5)
"""The time until an operator repeats a command that has ended short of its goal."""


class Operator(Agent):
    """Types each command of `plan` until it is done, and starts the members whose flags `release` prints."""

    sim: MixedSim

    def __init__(self, sim: MixedSim, name: str = "operator") -> None:
        self._machine = Machine(InstanceId(name), "10.0.100.1", "z0", None, START)
        self.plan: list[str] = []
        self.said: Next | None = None
        self.one_zone = False
        self._process: Iterator[tuple[Next, Facts]] | None = None
        super().__init__(sim, InstanceId(name))

    @property
    def machine(self) -> Machine:
        return self._machine

    def begin(self, *commands: str) -> None:
        """Interrupt the running command, and type these instead."""
        self.plan, self.said, self._process, self.wakes_at = list(commands), None, None, self.sim.now
        self.sim.operators = [each for each in self.sim.operators if each is not self] + [self] * bool(commands)

    def finishes(self, *commands: str, within: float = 300) -> None:
        """Type the commands, and run the simulator until they are done."""
        self.begin(*commands)
        self.sim.run_until(lambda: not self.plan, within)

    def _begin_anew(self) -> None:
        self.sim.tell(f"the command of {self.name} is killed")
        self._process, self.wakes_at = None, self.sim.now + AGAIN

    def _round(self) -> None:
        self._begin_round()
        plan = self.plan
        try:
            self._process = self._process or self._start(plan[0])
            self.wakes_at = self.sim.now + timedelta(seconds=self.sim.random.uniform(0, 0.3))
            said, facts = next(self._process)
            if isinstance(said, Await) and said.to_start is not None:
                self._start_member(said.to_start, facts)
        except CallError as trouble:
            said = Refusal(str(trouble))
        if isinstance(said, Step) or said != self.said:
            self.sim.tell(f"{self.name} `{plan[0]}`: {type(said).__name__}: {said.text}")
        if plan is not self.plan:
            return  # interrupted in the middle of this step
        self.said = said
        if isinstance(said, Done):
            self.begin(*plan[1:])
        elif isinstance(said, Refusal):
            self._process, self.wakes_at = None, self.sim.now + AGAIN
        elif isinstance(said, Await):
            self.wakes_at = self.sim.now + timedelta(seconds=2)

    def _start(self, command: str) -> Iterator[tuple[Next, Facts]]:
        (direction, goal), c = GOALS[command], self.clients
        clients = HandoverClients(_Clock(self), c.bucket, c.cloud, c.etcd, self.policy, _Snapshots(self).store)
        if command == "adopt" and c.bucket.head() is None:
            self._write_record(clients)
            self.effects = 0
        named = self._newcomers() if command == "release" else ()
        newcomers = tuple(UnmanagedMember(each.id, (peer_url_of(each),)) for each in named)
        return run(clients, Request(direction, goal, self.name, newcomers, self.one_zone), read_facts(clients))

    def _newcomers(self) -> list[Machine]:
        """Return the machines for `release`. After `release --back` it takes a new one."""
        unused = [
            each for each in self.sim.unmanaged if not each.data or each.data.member not in each.data.lineage.gone
        ]
        return unused or [self.sim.add_unmanaged()]

    def _write_record(self, clients: HandoverClients) -> None:
        answers = clients.etcd.statuses([each.client_urls[0] for each in self.sim.unmanaged])
        urls = {each.member_id: url for url, each in answers.items() if isinstance(each, MemberStatus)}
        if len(urls) < len(answers):
            raise Refused("nothing was changed: a member does not answer")
        revision = max(each.revision for each in answers.values() if isinstance(each, MemberStatus))
        write_record(clients, self.clients.metadata.me(), clients.etcd.membership(next(iter(answers))), urls, revision)

    def _start_member(self, learner: Member, facts: Facts) -> None:
        machine = self.sim.at(learner.peer_urls[0])
        assert isinstance(facts.membership, Membership)
        if machine is not None:
            members = facts.membership.members
            self.sim.start_unmanaged(machine, tuple((each.name, each.peer_urls[0]) for each in members))


class _Clock(SimClock):
    def sleep(self, duration: timedelta) -> None:
        """Return at once: the pause has passed between two turns."""


class _Snapshots(SimTaskRunner):
    def store(self, generation: GenerationNumber, endpoint: ClientUrl) -> None:
        SimEtcd(self.agent).status(endpoint)
        machine = self.sim.at(endpoint)
        assert machine is not None
        assert machine.data is not None
        assert machine.data.applied is not None
        self.sim.promises.at_effect(self.agent, "s3")
        self.agent.faults.count_down("crash_before")
        for _ in self._store(self._manifest(machine.data, machine.data.applied, generation, Origin.DEMAND, None)):
            pass
        self.agent.faults.count_down("crash_after")
