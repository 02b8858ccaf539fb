"""The real summary of one simulated agent. It is refreshed only when an operator looks, and without threads."""

from collections.abc import Sequence
from concurrent.futures import Future
from dataclasses import replace

from agent.cli.shared.spot_notices import Notices
from agent.daemon.summary.clients import SummaryClients
from agent.daemon.summary.copy_schedule import CopySchedule
from agent.daemon.summary.summariser import Summariser
from agent.daemon.summary.summary_watch import HEALTHY_INTERVAL_SECONDS
from agent.decide.recovery.loss import Lost, NotProven
from agent.model.bucket.generation import GenerationRecord
from agent.model.etcd.cluster import Membership, MemberStatus
from agent.model.faults import Unavailable
from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from agent.model.round import Round
from agent.summary.assembly import summarise
from agent.summary.evidence import Evidence
from agent.summary.intake.rounds import Roster
from agent.summary.values import AgentState, Summary, Vanished
from agent.summary.views import AgentAnswer
from agent.telemetry.recovery import judge
from tests.simulation.simulator.fakes.fake_archive import SimChunks
from tests.simulation.simulator.fakes.fake_bucket import S3Session
from tests.simulation.simulator.fakes.fake_services import SimCloud
from tests.simulation.simulator.promises import advice_promises, consistent_status
lazy from tests.simulation.simulator.agents import Agent
lazy from tests.simulation.simulator.sim import Sim


class Status:
    def __init__(self, agent: Agent) -> None:
        self.agent = agent
        self.summariser = Summariser(agent.policy, lambda: AgentState.RUNNING)
        self.proof: Lost | NotProven | None = None
        self.copy: CopySchedule | None = None
        self.head: GenerationRecord | None = None
        self.roster = Roster()
        self.local: MemberStatus | Unknown = NOT_ASKED  # its etcd's answer in the last round

    def note(self, round_: Round) -> None:
        """The last proof stands until there is a new one or a quorum answers, as in the daemon's reporter."""
        proof, head = judge(round_, self.agent.policy), round_.memory.bucket.head
        if proof is not None or head != self.head or isinstance(round_.observation.membership, Membership):
            self.proof, self.head = proof, head
        shows_news = self.summariser.note(round_, self.proof)

        self.roster = self.roster.after(round_, self.agent.policy)
        self.local = round_.observation.local
        if shows_news:
            consistent_status.check(self._of_last_rounds(round_))

    def _of_last_rounds(self, round_: Round) -> Summary:
        """Return a summary of what each agent's last round has seen. It makes no request, and so changes no walk."""
        me = round_.observation.me.instance
        statuses = {name: each.status for name, each in self.agent.sim.agents.items() if each.status} | {me: self}
        views = {name: view for name, each in statuses.items() if (view := each.summariser.view())}

        silent = Unknown(UnknownReason.UNREACHABLE)
        answers = {
            member.client_url: statuses[member.instance].local if member.instance in statuses else silent
            for member in self.roster.members
        }
        agents = {name: AgentAnswer(AgentState.RUNNING, view) for name, view in views.items()}
        evidence = Evidence(views[me].at, self.agent.policy, me, self.roster, views[me].facts, answers, agents)
        return summarise(evidence, None)

    def refresh(self, *, watched: bool = True) -> Summary | None:
        clients = self.agent.clients
        ask = SummaryClients(
            clients.etcd, clients.bucket, SimCloud(self.agent), self.ask, clients.clock.wall, start=_at_once
        )
        chunks = clients.archive and SimChunks(self.agent.sim, S3Session(self.agent), "watch")
        summary = self.summariser.refresh(replace(ask, chunks=chunks, copy=self.copy), watched=watched)
        if summary is not None:
            consistent_status.check(summary)
            advice_promises.check(self.agent.sim, summary)
        if summary is not None and summary.backups.vanished is not None:
            self.agent.sim.promises.said_vanished.add(summary.backups.vanished.example)
        return summary

    def ask(self, address: str) -> AgentAnswer:
        sim = self.agent.sim
        machine = sim.at(f"http://{address}:9379")
        if machine is None or machine.hung_since is not None or not machine.reaches(self.agent.machine):
            return AgentAnswer(AgentState.UNKNOWN)
        other = sim.agents.get(machine.id)
        if other is None:
            return AgentAnswer(AgentState.DOWN)
        if other.status is None:
            return AgentAnswer(AgentState.OLDER)
        view = other.status.summariser.view(other.clients.clock.wall())
        return AgentAnswer(AgentState.STARTING if view is None else AgentState.RUNNING, view)

    def announce(self, addresses: Sequence[str]) -> None:
        for view in filter(None, (self.ask(each).view for each in addresses)):
            self.agent.sim.agents[view.instance].status.summariser.expect_record()


class AgentPorts:
    """`agent.cli.restart.agents.Agents`, for a command."""

    def __init__(self, shell: Agent) -> None:
        self.sim, self.ask = shell.sim, Status(shell).ask

    def summary(self) -> Summary:
        reached = (each for name, each in sorted(self.sim.agents.items()) if self.view(name).view)
        found = next(filter(None, (each.summary() for each in reached)), None)
        if found is None:
            raise Unavailable(UnknownReason.UNREACHABLE, "no agent answers")
        return found

    def view(self, instance: str, *, prompt: bool = False) -> AgentAnswer:
        answer = self.ask(self.sim.machines[instance].ip)
        if prompt and answer.view is not None:
            self.sim.agents[instance].status.summariser.expect_restart()
        return answer

    def spot_notices(self, instances) -> Notices:
        return Notices(tuple(each for each in instances if self.sim.machines[each].notice is not None))


def keep_refreshing(sim: Sim) -> None:
    """Refresh every summary as often as a healthy agent does, with no operator looking."""
    for agent in list(sim.agents.values()):
        agent.summary(watched=False)
    sim.after(HEALTHY_INTERVAL_SECONDS, lambda: keep_refreshing(sim))


def vanished_in(sim: Sim) -> list[Vanished | None]:
    """Return what the last summary of each agent says about vanished backups."""
    return [each.status.summariser.summary.backups.vanished for each in sim.agents.values()]


def _at_once(call):
    future = Future()
    future.set_result(call())
    return future
