"""What `recover` reads of the cluster that it replaces: its agents' conditions, and its users and roles."""

from dataclasses import replace

import pytest

from agent.cli.recover.plan.agents import advice_on_excluded
from agent.cli.recover.plan.choice import plan_recovery
from agent.cli.recover.plan.locks import Keep
from agent.cli.recover.plan.report import AgentCondition, RecoveryReport
from agent.cli.recover.plan.result import Refusal
from agent.cli.recover.plan.source import Source
from agent.cli.recover.plan.stop import with_stop
from agent.cli.recover.replaced_cluster import condition_of, with_agents, with_rescues
from agent.etcd.files.empty_database import empty_snapshot
from agent.model.decision.advice import run
from agent.model.etcd.accounts import Account, Accounts
from agent.model.hold import Hold
from agent.model.known import Unknown
from agent.summary.intake.failing_services import BUCKET, EC2
from agent.summary.values import Activity, AgentState
from agent.summary.views import AgentAnswer, AgentView, FailingService, TlsView
from tests.kit.examples.cluster import IPS, NOW, A, B, C
from tests.kit.examples.points import POINT, living
from tests.kit.examples.recovery import ALIVE, NO_DATA, SURVIVOR
from tests.kit.recover.desk import FILE_IN_S3, Desk
from tests.kit.recover.lock_databases import FakeLockDatabases

VIEW = AgentView("prod", A, "0", NOW, Activity("Rest", "all is well"), quorum=True, quota_bytes=1)
GUARDED = Accounts(enabled=True, users={"root": Account(b"hash")})


def alerting(reason: str) -> AgentView:
    return replace(VIEW, activity=Activity("CallHuman", "why", reason, "what to do"))


@pytest.mark.parametrize(
    ("view", "what", "fences"),
    [
        (replace(VIEW, stuck=True), "is stuck", False),
        (replace(VIEW, outages=(FailingService(BUCKET, "denied", "", 90),)), "cannot read the bucket", False),
        (alerting("unsound-bucket"), "unsound-bucket", False),
        (alerting("port-taken"), "port-taken", True),
        (replace(VIEW, tls=TlsView(peer_fault="it has expired")), "it has expired", True),
    ],
)
def test_an_agents_view_shows_why_it_would_not_follow(view: AgentView, what: str, fences: bool) -> None:
    found = condition_of(A, AgentAnswer(AgentState.RUNNING, view))
    assert isinstance(found, AgentCondition)
    assert found.obstacle is not None
    assert (what in found.obstacle.what, found.obstacle.fences) == (True, fences)


@pytest.mark.parametrize(
    "view",
    [
        *map(alerting, ("database-full", "garbled-record", "strange-cluster-id", "corruption")),
        replace(VIEW, outages=(FailingService(EC2, "timeout", "", 90),)),
        replace(VIEW, tls=TlsView(peer_fault="an unknown authority", reload_due=True)),
    ],
)
def test_what_a_new_generation_ends_or_does_not_need_is_no_obstacle(view: AgentView) -> None:
    assert condition_of(A, AgentAnswer(AgentState.RUNNING, view)) == AgentCondition()


def test_the_agents_are_asked_only_while_the_cluster_has_a_leader() -> None:
    found = with_agents(living(), lambda _: AgentAnswer(AgentState.RUNNING, VIEW)).agents
    assert found[A] == AgentCondition()
    assert isinstance(found[B], Unknown), "another instance's agent answered at its address"
    assert with_agents(NO_DATA, lambda _: pytest.fail("asked")).agents == {}


def asked(state: AgentState, *instances: str) -> RecoveryReport:
    """Return the report on a living cluster whose agents run, except for these, which are in this state."""
    answers = {IPS[name]: AgentAnswer(AgentState.RUNNING, replace(VIEW, instance=name)) for name in (A, B, C)}
    answers |= {IPS[name]: AgentAnswer(state) for name in instances}
    return with_agents(living(), answers.__getitem__)


DOWN_OR_OLDER = pytest.mark.parametrize(
    ("state", "said"),
    [
        (AgentState.DOWN, "the agent does not run (start it)"),
        (AgentState.OLDER, "the agent is older than 0.9.0 (upgrade it to 0.9.0 first)"),
    ],
    ids=["down", "older"],
)


@DOWN_OR_OLDER
def test_a_majority_of_agents_that_are_down_or_older_refuses_the_plan(state: AgentState, said: str) -> None:
    refusal = plan_recovery(asked(state, B, C), Source.of_point(POINT), (), None)
    assert isinstance(refusal, Refusal)
    assert f"might not stop the old cluster: on {B}, {C}, {said}" in refusal.why


@DOWN_OR_OLDER
def test_one_agent_that_is_down_or_older_is_relied_on_for_nothing(state: AgentState, said: str) -> None:
    report = asked(state, C)
    plan = plan_recovery(report, Source.of_point(POINT), (), None)
    assert not isinstance(plan, Refusal)

    warnings = "\n".join(with_stop(plan, report, None, Keep()).warnings)
    assert f"on {C}, {said}" in warnings
    assert f"the agents of {C} are not known to stop their members" in warnings
    assert advice_on_excluded(report, (B, C))[0].startswith(f"stop or terminate {C}: ")


@pytest.mark.parametrize(
    ("entry", "advised", "is_of", "fails"),
    [
        ("recovery-stuck", A, A, True),
        ("recovery-stuck", B, A, False),
        ("recovery-stuck", A, B, False),
        (None, A, A, False),
    ],
)
def test_only_its_own_alert_shows_that_a_rescue_fails(entry: str | None, advised: str, is_of: str, fails: bool) -> None:
    activity = Activity("CallHuman", "why", entry, "what to do", (run(f"etcd-asg-agent recover --exclude {advised}"),))
    answer = AgentAnswer(AgentState.RUNNING, replace(VIEW, instance=is_of, activity=activity))
    assert with_rescues(SURVIVOR, lambda _: answer, (A,)).failing_rescues == ({A} if fails else set())


@pytest.mark.parametrize("state", [AgentState.UNKNOWN, AgentState.DOWN, AgentState.OLDER])
def test_an_agent_without_a_view_shows_no_failing_rescue(state: AgentState) -> None:
    assert not with_rescues(SURVIVOR, lambda _: AgentAnswer(state), (A,)).failing_rescues


@pytest.mark.parametrize("source", ["latest", "empty", FILE_IN_S3])
def test_a_dry_run_says_that_authentication_goes_off(source: str, capsys: pytest.CaptureFixture[str]) -> None:
    desk = Desk([ALIVE]).with_a_file(b"".join(empty_snapshot()))
    flags = {"dry_run": True, "keep_accounts": False, "no_keep_locks": True}
    assert desk.recover(source=source, databases=lambda: FakeLockDatabases(accounts_now=GUARDED), **flags) == 0
    assert "! AUTHENTICATION GOES OFF: it is on in the old cluster" in capsys.readouterr().out


def test_a_hold_is_named_for_every_source(capsys: pytest.CaptureFixture[str]) -> None:
    desk = Desk([ALIVE])
    desk.aws.put(Hold("bob", "we move volumes", NOW))
    assert desk.recover(source="latest", dry_run=True) == 0
    assert "starts only after `hold off`" in capsys.readouterr().out
