"""Real summarisers that ask each other through JSON, with a fake etcd, the simulation's AWS and a manual clock."""

import json
import re
from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from functools import cached_property
from typing import Any, cast

import msgspec

from agent.aws.permissions import Feature, Scope, statements_for
from agent.daemon.account_check import AccountCheck
from agent.daemon.summary.clients import SummaryClients
from agent.daemon.summary.summariser import Summariser
from agent.model.aws.fleet import Group, InstanceState
from agent.model.aws.hazards import AwsSettings
from agent.model.aws.prerequisites import GroupLaunch, Prerequisites
from agent.model.bucket.snapshot import ListedSnapshot, RestoreTestRecord, RestoreTestResult
from agent.model.decision.actions import Decision, NoAction, Outcome, Result
from agent.model.etcd.cluster import Answers, MemberMetrics, Membership, MemberStatus
from agent.model.faults import Unavailable
from agent.model.ids import ClientUrl, InstanceId
from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from agent.model.memory import remember
from agent.model.round import Round
from agent.summary.values import AgentState, Summary
from agent.summary.views import AgentAnswer, AgentView
from agent.telemetry.json_values import plain
from agent.telemetry.metrics import Metrics
from agent.telemetry.recovery import judge
from tests.kit.aws.simulated_aws import SimulatedAws
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import NOW, A, B, C, Example
from tests.simulation.simulator.fakes.fake_bucket import listing

NO_ANSWER = Unavailable(UnknownReason.TIMEOUT, "no answer")
STATEMENTS = statements_for(Feature.LOG_ARCHIVE, Scope("acme", "etcd/prod/"))
IDLE = Decision(NoAction(), "all is well", "rest")
DONE = Result(Outcome.DONE)
TESTED = RestoreTestRecord(ex.snapshot_name(minutes_ago=60), A, RestoreTestResult.PASSED, "", 1.0, age_seconds=3600)


class Scene:
    """A healthy cluster of A, B and C that A leads. A test changes the attributes, and puts values into `aws`."""

    def __init__(self, *, first_rounds: bool = True) -> None:
        self.answers: dict[InstanceId, MemberStatus | Unknown] = {each: ex.status(each) for each in (A, B, C)}
        self.listing = ex.fleet(*map(ex.instance, (A, B, C)))
        self.aws = SimulatedAws(ex.a_snapshot(), TESTED)
        self.confirmed: Membership | None = None  # the answer to a read of the member list
        self.unmanaged: dict[ClientUrl, MemberStatus | Unknown] = {}  # the answers of members outside the fleet
        self.transfers: int | None = 0  # in any member's metrics; None: they do not answer
        self.exceptions: list[Exception] = []
        self.agents: dict[InstanceId, Summariser] = {}
        self.states: dict[InstanceId, AgentState] = {}  # of agents that are not simply running
        self.waits_for: dict[InstanceId, str] = {}  # of starting agents
        self.clocks: dict[InstanceId, timedelta] = {}  # how far those of the asked agents are ahead
        for each in (A, B, C) if first_rounds else ():
            self.plays(ex.a_healthy_three(each).seeing(hold=None, snapshots=self.listed))

    @property
    def now(self) -> datetime:
        return self.aws.sim.now

    @property
    def listed(self) -> tuple[ListedSnapshot, ...]:
        return listing(self.aws.sim)

    @property
    def aws_calls(self) -> Counter[str]:
        return Counter(name for name, *_ in (*self.aws.bucket.method_calls, *self.aws.cloud.method_calls))

    def has_snapshots(self, *listed: ListedSnapshot) -> None:
        self.aws.sim.empty_bucket("snapshots/")
        self.aws.put(*listed)

    def plays(self, example: Example, decision: Decision = IDLE, result: Result = DONE) -> bool:
        """Give the example's agent a round at the present time. Return whether it shows news."""
        observed, name = replace(example.observed, now=self.now), example.observed.me.instance
        observed = replace(observed, clock_step=self.clocks.get(name, observed.clock_step))
        memory = remember(example.memory, observed, example.policy)
        played = Round(observed, decision, (), decision, result, memory, timedelta(0), timedelta(0))
        if name not in self.agents:
            self.agents[name] = Summariser(example.policy, lambda: self.states.get(name, AgentState.RUNNING))
        return self.agents[name].note(played, judge(played, example.policy))

    def quiet_round(self, name: InstanceId, decision: Decision = IDLE, **seen: Any) -> bool:
        """Play a round that reads nothing from AWS, unless `seen` says so."""
        facts = {"fleet": NOT_ASKED, "head": NOT_ASKED, "answers": Answers(), **seen}
        return self.plays(ex.a_healthy_three(name).seeing(**facts), decision)

    def restarts(self, name: str, *, with_its_file: bool = True) -> None:
        history = self.agents[name].history if with_its_file else ()
        self.agents[name] = Summariser(ex.a_healthy_three(name).policy, lambda: AgentState.RUNNING, history)
        self.states.pop(name, None)
        self.plays(ex.a_healthy_three(name))

    def passes(self, seconds: float) -> None:
        self.aws.sim.skip(seconds)

    def reads_alarm_tag(self, name: InstanceId, *, is_on: bool) -> None:
        """Let this agent play a round in which it reads the group."""
        self.passes(1)
        self.listing = replace(self.listing, groups=(Group("group", 3, has_alarm=is_on),))
        example = ex.a_healthy_three(name).seeing(fleet=self.listing)
        self.plays(replace(example, memory=replace(example.memory, ec2=type(example.memory.ec2)())))

    def loses(self, name: InstanceId, state: InstanceState = InstanceState.STOPPED) -> None:
        self.answers[name], self.states[name] = ex.SILENT, AgentState.UNKNOWN
        changed = (replace(each, state=state) if each.id == name else each for each in self.listing.instances)
        self.listing = replace(self.listing, instances=tuple(changed))

    def reports(self, name: InstanceId, **changes: Any) -> None:
        """Change the member's answer to Status."""
        self.answers[name] = replace(ex.status(name), **changes)

    def witnesses_of_hooks(self, hooks, named_hooks=(), foreign_hooks=()):
        """Return the witnesses of an agent that has read these lifecycle hooks of the group."""
        group = GroupLaunch(ex.instance(A).group, hooks=hooks, foreign_hooks=foreign_hooks)
        return self.witnesses_of(Prerequisites((group,), named_hooks=named_hooks))

    def witnesses_of(self, seen: Prerequisites):
        check = AccountCheck(tuple, lambda _: seen, lambda _: None, lambda: self.now)
        check.read_if_due()
        return replace(self.witnesses, account=check)

    def summary_with(self, settings: AwsSettings) -> Summary:
        """Return B's summary after a check of the account that has read these settings."""
        check = AccountCheck(
            tuple, lambda _: Prerequisites(), lambda _: None, lambda: self.now, look=lambda _: settings
        )
        check.read_if_due()
        found = self.agents[B].refresh(replace(self.witnesses, account=check), watched=False)
        assert found is not None
        return found

    def summary(self, at: InstanceId = B, *, watched: bool = True) -> Summary:
        found = self.agents[at].refresh(self.witnesses, watched=watched)
        assert found is not None
        return found

    @cached_property
    def _metrics(self) -> Metrics:
        return Metrics(version="0", rules=(), blockers=())

    def exported(self) -> set[str]:
        """Return the problems in B's metrics, after a refresh without an operator."""
        self._metrics.set_summary(self.summary(watched=False))
        return set(re.findall(r'etcd_asg_agent_problem\{problem="(.+)"\} 1', self._metrics.exposition()[0].decode()))

    def history(self, at: InstanceId = B) -> list[str]:
        """Return the changes after a refresh, without the creation of generation 1."""
        return [each.text for each in self.summary(at).changes if each.at >= NOW]

    @property
    def witnesses(self) -> SummaryClients:
        self.aws.put(self.listing)
        clients = cast("Any", self), self.aws.bucket, self.aws.cloud
        ask = SummaryClients(*clients, self._agent, lambda: self.now, lambda _, e: self.exceptions.append(e), 60)
        return replace(ask, archive_statements=STATEMENTS)

    def _agent(self, address: str) -> AgentAnswer:
        name = next(each for each, ip in ex.IPS.items() if ip == address)
        state = self.states.get(name, AgentState.RUNNING if name in self.agents else AgentState.DOWN)
        if state not in (AgentState.RUNNING, AgentState.STUCK):
            return AgentAnswer(state, waits_for=self.waits_for.get(name, ""))
        sent = self.agents[name].view(self.now + self.clocks.get(name, timedelta(0)))
        document = json.loads(json.dumps(plain(sent)))
        view = msgspec.convert(document, AgentView)
        return AgentAnswer(state, view, f"http://{address}:9379/")

    def statuses(self, endpoints: Sequence[ClientUrl]) -> dict[ClientUrl, MemberStatus | Unknown]:
        known = {ex.client(name): answer for name, answer in self.answers.items()} | self.unmanaged
        return {each: known.get(each, ex.SILENT) for each in endpoints}

    def metrics(self, _endpoint: ClientUrl) -> MemberMetrics:
        if self.transfers is None:
            raise NO_ANSWER
        return MemberMetrics(0, True, False, 0, timedelta(0), self.transfers)

    def membership(self, _endpoint: ClientUrl) -> Membership:
        if self.confirmed is None:
            raise NO_ANSWER
        return self.confirmed
