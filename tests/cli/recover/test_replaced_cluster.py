"""What `recover` reads of the cluster that it replaces: its agents' conditions, and its users and roles."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from agent.cli.recover.plan.access_changes import Replaced
from agent.cli.recover.plan.report import AgentCondition, RecoveryReport
from agent.cli.recover.replaced_cluster import CHEAP_BYTES, AccountReader, condition_of, with_agents, with_rescues
from agent.etcd.files.empty_database import empty_snapshot
from agent.model.bucket.snapshot import BackupInspection
from agent.model.decision.advice import run
from agent.model.etcd.accounts import Account, Accounts
from agent.model.faults import Refused
from agent.model.hold import Hold
from agent.model.ids import ClientUrl
from agent.model.known import Unknown
from agent.summary.intake.outages import BUCKET, EC2
from agent.summary.values import Activity, AgentState
from agent.summary.views import AgentAnswer, AgentView, Outage, TlsView
from tests.kit.examples.cluster import NOW, A, B, C, client, manifest
from tests.kit.examples.points import living, seeing_too
from tests.kit.examples.recovery import ALIVE, EMPTY_BUCKET, NO_DATA, SURVIVOR
from tests.kit.recover.desk import FILE_IN_S3, Desk

VIEW = AgentView("prod", A, "0", NOW, Activity("Rest", "all is well"), quorum=True, quota_bytes=1)
GUARDED = Accounts(enabled=True, users={"root": Account(b"hash")})


def alerting(reason: str) -> AgentView:
    return replace(VIEW, activity=Activity("CallHuman", "why", reason, "what to do"))


@pytest.mark.parametrize(
    ("view", "what", "fences"),
    [
        (replace(VIEW, stuck=True), "is stuck", False),
        (replace(VIEW, outages=(Outage(BUCKET, "denied", "", 90),)), "cannot read the bucket", False),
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
        replace(VIEW, outages=(Outage(EC2, "timeout", "", 90),)),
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
    assert not with_rescues(SURVIVOR, lambda _: AgentAnswer(AgentState.UNKNOWN), (A,)).failing_rescues


def read(report: RecoveryReport, database: Path, *, streams: bool) -> Replaced | None:
    """The members have no users, and the newest snapshot has."""

    def snapshot(url: ClientUrl) -> Iterator[bytes]:
        if not streams:
            raise Refused("permission denied")
        yield from empty_snapshot()

    reader = AccountReader(database, snapshot, lambda *_: BackupInspection(users=("root",), accounts=GUARDED))
    return reader(replace(report, client_urls={each: client(each) for each in (A, B, C)}))


def test_the_accounts_come_from_the_local_member_another_member_or_the_newest_snapshot(tmp_path: Path) -> None:
    database = tmp_path / "db"
    assert read(living(), database, streams=True) == Replaced(Accounts())
    assert read(living(), database, streams=False) == Replaced(GUARDED, manifest().name)
    large = read(seeing_too(living(), manifest=manifest(size_bytes=CHEAP_BYTES + 1)), database, streams=False)
    assert large is not None
    assert "permission denied" in str(large.accounts)
    assert read(seeing_too(EMPTY_BUCKET, manifest=None), database, streams=False) is None
    database.write_bytes(empty_snapshot()[0])
    assert read(living(), database, streams=False) == Replaced(Accounts())


@pytest.mark.parametrize("source", ["latest", "empty", FILE_IN_S3])
def test_a_dry_run_says_that_authentication_goes_off(source: str, capsys: pytest.CaptureFixture[str]) -> None:
    desk = Desk([ALIVE]).with_a_file(b"".join(empty_snapshot()))
    assert desk.recover(source=source, dry_run=True, read_replaced=lambda *_: Replaced(GUARDED)) == 0
    assert "! AUTHENTICATION GOES OFF: it is on in the live cluster" in capsys.readouterr().out


def test_a_hold_is_named_for_every_source(capsys: pytest.CaptureFixture[str]) -> None:
    desk = Desk([ALIVE])
    desk.aws.put(Hold("bob", "we move volumes", NOW))
    assert desk.recover(source="latest", dry_run=True) == 0
    assert "starts only after `hold off`" in capsys.readouterr().out
