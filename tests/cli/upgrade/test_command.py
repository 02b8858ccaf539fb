"""`upgrade plan` and `upgrade back` on clusters given as values, and the page that describes them."""

import json
from dataclasses import dataclass, field

import pytest

from agent.cli.main import main
from agent.cli.shared.progress import OnBytes
from agent.cli.upgrade.command import Downgrader, failing_handshakes, show_plan
from agent.cli.upgrade.plan import Running
from agent.model.bucket.snapshot import Manifest
from agent.model.commands import Options, using
from agent.model.etcd.cluster import MemberStatus
from agent.model.etcd.versions import LINES, Minor, dotted
from agent.model.faults import Refused, Unavailable
from agent.model.ids import ClientUrl
from agent.model.known import UnknownReason
from agent.summary.problem_kinds import Kind
from agent.summary.problems.tls import REPLACE_AUTHORITY
from tests.kit.checkout import ROOT
from tests.kit.etcd import versions
from tests.kit.examples.etcd_versions import V5, V6, V7, on_versions

PAGE = ROOT / "docs/tasks/upgrade.md"
STEADY = on_versions(V7, V7, storage_version="3.7.0")
ENABLED = on_versions(V7, V7, storage_version="3.7.0", downgrade_to="3.6.0")
CONVERTED = on_versions(V7, V7, storage_version="3.6.0", downgrade_to="3.6.0")


@dataclass
class Scripted:
    """A cluster that returns the next state at each read (None: no quorum), and records the calls."""

    states: list[Running | None]
    damaged: bool = False
    calls: list[str] = field(default_factory=list)
    hung: bool = False  # a member's disk; only a probe shows that
    last: Running | None = None

    def look(self) -> Running:
        if (state := self.states.pop(0)) is None:
            raise Unavailable(UnknownReason.UNREACHABLE, "no quorum answers")
        self.last = state
        return state

    def probe(self, via: ClientUrl, endpoints: list[ClientUrl]) -> dict[str, MemberStatus]:
        return {name: each.with_due(each.applied_index + self.hung) for name, each in self.last.members.items() if each}

    def enable_downgrade(self, endpoint: ClientUrl, to: Minor) -> None:
        self.calls.append(f"enable {dotted(to)}")

    def cancel_downgrade(self, endpoint: ClientUrl) -> None:
        self.calls.append("cancel")

    def verify(self, manifest: Manifest, on_bytes: OnBytes) -> None:
        if self.damaged:
            raise Refused("the digest differs", UnknownReason.MALFORMED)
        self.calls.append(f"verify {manifest.etcd_version}")

    @property
    def driver(self) -> Downgrader:
        return Downgrader(self.look, self, self, lambda: None)


def test_no_downgrade_begins_beside_a_hung_member(capsys: pytest.CaptureFixture[str]) -> None:
    scripted = Scripted([STEADY], hung=True)
    with pytest.raises(Refused, match="was not begun"):
        scripted.driver.run("3.6", wait=False)
    assert "does not apply what is committed" in capsys.readouterr().out
    assert scripted.calls == []


def test_a_plan_over_two_lines_has_each_step_with_what_is_in_its_way(capsys: pytest.CaptureFixture[str]) -> None:
    running = on_versions("3.5.27", V5, V5, extra={"experimental-memory-mlock": "true"})
    assert show_plan(running, "3.7", as_json=False) == 1
    assert capsys.readouterr().out.splitlines() == [
        "i-a  etcd 3.5.27",
        "i-b  etcd 3.5.37",
        "i-c  etcd 3.5.37",
        "newest snapshot: 4 min old",
        "",
        "From etcd 3.5 to 3.7 in 3 steps:",
        "1. roll out etcd 3.5.37 or a later patch",
        "2. roll out etcd 3.6.18 or a later patch",
        "   in the way: etcd 3.6.18 needs a newer patch on i-a",
        "          fix: first upgrade every member to etcd 3.5.37 or later",
        "3. roll out etcd 3.7.5 or a later patch",
        "   in the way: the settings do not fit: etcd 3.7 ignores experimental-memory-mlock in [etcd] extra",
        "          fix: in the settings, rename it to memory-mlock, which 3.6 also accepts",
        "",
        "Step 1 can begin. Run this command again when it is done.",
    ]


def test_the_pages_table_matches_the_known_and_the_tested_lines() -> None:
    rows = [line.strip("| ").split(" | ") for line in PAGE.read_text().splitlines() if line.startswith("|")][2:]
    known = [(dotted(each.minor), dotted(each.minimum), versions.pinned(dotted(each.minor))) for each in LINES]
    assert [(line, minimum, tested) for line, minimum, _, tested in rows] == known


def test_a_plan_as_json(capsys: pytest.CaptureFixture[str]) -> None:
    assert show_plan(on_versions(V6), V7, as_json=True) == 0
    assert json.loads(capsys.readouterr().out) == {
        "members": {"i-a": V6},
        "snapshot_age_seconds": 240,
        "to": V7,
        "steps": [{"to": V7, "or_later": False, "back": False, "problems": [], "warnings": []}],
        "downgrade_to": None,
        "ready": True,
    }


@pytest.mark.parametrize("text", ["", "3", "4.0", "3.4", "3.99", "3.6.x", "3.06", "latest"])
def test_a_target_that_is_no_supported_version_is_a_usage_error(text: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit, match="2"):
        main(["upgrade", "plan", "--to", text])
    assert "3.5, 3.6, 3.7" in capsys.readouterr().err


@pytest.mark.parametrize(("text", "is_newer"), [("3.8", True), ("v3.8.1", True), ("4.0", True), ("3.4", False)])
def test_a_newer_target_needs_a_newer_agent(text: str, is_newer: bool, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit, match="2"):
        main(["upgrade", "plan", "--to", text])
    assert ("upgrade the agent first" in capsys.readouterr().err) is is_newer


def test_back_outlasts_an_election_and_ends_with_a_verified_snapshot() -> None:
    etcd = Scripted(
        [STEADY, ENABLED, CONVERTED, None, on_versions(V6, V7), on_versions(V6, snapshot_by=V7), on_versions(V6)]
    )
    assert etcd.driver.run("3.6", wait=True) == 0
    assert (etcd.calls, etcd.states) == (["enable 3.6", f"verify {V6}"], [])


def test_without_waiting_it_returns_only_when_the_data_is_converted() -> None:
    etcd = Scripted([ENABLED, ENABLED, CONVERTED])
    assert etcd.driver.run("3.6", wait=False) == 0
    assert (etcd.calls, etcd.states) == ([], [])


@pytest.mark.parametrize(
    ("running", "target"),
    [
        (STEADY, "3.5"),
        (on_versions(V5), "3.6"),
        (STEADY, "3.6.2"),
        (STEADY, "3.6.10"),
        (on_versions(V7, V6), "3.6.2"),
        (on_versions(V7, None), "3.7"),
        (on_versions(V7, None), "3.6"),
        (on_versions(V7, snapshot_by=V6), "3.6"),
        (on_versions(V7, extra={"feature-gates": "PriorityRequest=true"}), "3.6"),
    ],
)
def test_back_starts_nothing_if_a_condition_fails(running: Running, target: str) -> None:
    etcd = Scripted([running])
    with pytest.raises(Refused):
        etcd.driver.run(target, wait=True)
    assert not etcd.calls


def test_a_downgrade_that_was_cancelled_elsewhere_is_not_begun_again() -> None:
    etcd = Scripted([CONVERTED, STEADY])
    with pytest.raises(Refused, match="ended early"):
        etcd.driver.run("3.6", wait=True)
    assert not etcd.calls


def test_back_fails_if_the_final_snapshot_is_damaged() -> None:
    with pytest.raises(Refused, match="digest"):
        Scripted([on_versions(V6)] * 2, damaged=True).driver.run("3.6", wait=True)


def test_cancel_believes_the_members_and_not_the_reply() -> None:
    assert Scripted([CONVERTED, STEADY]).driver.cancel() == 0
    with pytest.raises(Refused, match="still reports"):
        Scripted([CONVERTED, CONVERTED]).driver.cancel()


def test_a_plan_without_steps_still_names_a_bad_version_and_a_downgrade(capsys: pytest.CaptureFixture[str]) -> None:
    show_plan(on_versions("3.6.2", downgrade_to="3.5.0"), "3.6.2", as_json=False)
    assert "must not be used" in (said := capsys.readouterr().out)
    assert "a downgrade to 3.5 is enabled" in said


def test_an_agents_advice_for_a_failing_handshake_gets_the_operators_options() -> None:
    of_the_agent = Kind.PEER_TLS_FAILS.problem("members cannot reconnect").advising(REPLACE_AUTHORITY)
    with using(Options(("--cluster", "prod"))):
        (problem,) = failing_handshakes([Kind.NO_QUORUM.problem("it is lost"), of_the_agent])
    assert "`etcd-asg-agent tls init --cluster prod`" in problem.fix
