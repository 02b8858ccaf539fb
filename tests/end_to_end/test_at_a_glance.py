"""In six situations, the terminal, the page in a real browser, the JSON and the metrics say the same on every instance.

With `PICTURES=folder`, each test saves the page as a desktop and a phone show it, light and dark.
"""

import os
import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any, Literal

import msgspec
import pytest
from playwright.sync_api import Browser, Page

from agent.model.commands import Options
from agent.summary.display.briefing import briefings
from agent.summary.values import Summary
from lab.client import Instance, Lab
from tests.kit.lab import commands, recovery
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.harness import HTTP_PORT, all_ready, fetch, metrics, stop_agent, summary_of, wait_until, wait_whole

pytestmark = pytest.mark.lab

PATIENCE_S = 120
CHECK_EXITS = {"healthy": 0, "degraded": 3, "no-quorum": 4}
PHONE_WIDTH = 360

LOWEST_CONTRAST = """() => {
  const channels = colour => colour.match(/[\\d.]+/g).map(Number);
  const linear = c => (c /= 255) <= 0.03928 ? c / 12.92 : ((c + 0.055) / 1.055) ** 2.4;
  const light = ([r, g, b]) => 0.2126 * linear(r) + 0.7152 * linear(g) + 0.0722 * linear(b) + 0.05;
  const paper = e => (c => c[3] === 0 ? paper(e.parentElement) : c)(channels(getComputedStyle(e).backgroundColor));
  return Math.min(...[...document.body.querySelectorAll('*')].map(e => {
    const ratio = light(channels(getComputedStyle(e).color)) / light(paper(e));
    return Math.max(ratio, 1 / ratio);
  }));
}"""
"""WCAG's contrast ratio of the worst element."""


@pytest.fixture
def fleet(fleet: Lab) -> Lab:
    """The module's three voters, once the agents that an earlier test stopped serve again."""
    wait_until(lambda: all_ready(fleet), PATIENCE_S, "every agent to be ready")
    return fleet


@contextmanager
def opened(browser: Browser, instance: Instance, query: str = "?paused") -> Iterator[Page]:
    """Open the instance's page with scripts off."""
    with browser.new_context(java_script_enabled=False, viewport={"width": 1180, "height": 700}) as context:
        context.set_default_timeout(PATIENCE_S * 1000)
        page = context.new_page()
        page.goto(f"http://{instance.address}:{HTTP_PORT}/{query}")
        yield page


@dataclass(frozen=True)
class Told:
    """What one face says, without the figures that change from second to second."""

    verdict: str
    todo: str  # the first step
    members: list[list[str]]  # instance, zone, EC2 state, role, and whether etcd is silent
    voters: tuple[int, ...]  # wanted, present, answering
    held: bool


def timeless(text: str) -> str:
    return re.sub(r"\d\d:\d\d:\d\d UTC( \(\d+ \w+\))?", "TIME", text).replace("`", "")


def _told(verdict: str, todo: str, rows: list[list[str]], voters: str, hold: str) -> Told:
    members = [[*row[:4], str(row[6].startswith("silent"))] for row in rows]
    counts = tuple(map(int, re.findall(r"(\d+) (?:wanted|present|answering)", voters)))
    return Told(timeless(verdict), timeless(todo), members, counts, hold.startswith("by "))


def in_terminal(text: str) -> Told:
    lines = text.splitlines()
    labelled = {line[:18].strip(): line[20:] for line in lines}
    rows = [re.split(r"  +", line) for line in lines if line.startswith("i-")]
    return _told(lines[0], lines[1], rows, labelled.get("voters", ""), labelled.get("hold", ""))


def on_page(page: Page) -> Told:
    def fact(label: str) -> str:
        return "".join(page.locator(f'dt:text-is("{label}") + dd').all_inner_texts())

    rows = [row.locator("th, td").all_inner_texts() for row in page.locator("tbody tr").all()]
    rows = [[row[0].split()[0], *row[1:]] for row in rows]
    todo = "".join(page.locator("#todo p").all_inner_texts()[:1])
    return _told(page.locator("#verdict").inner_text(), todo, rows, fact("voters"), fact("hold"))


def in_json(s: dict[str, Any]) -> Told:
    members = [[r["instance"], r["zone"], r["ec2"], r["role"], str(r["etcd"] == "silent")] for r in s["members"]]
    voters = tuple((s["voters"] or {}).get(each, -1) for each in ("wanted", "present", "answering"))
    first_step = next(briefings(msgspec.convert(s, Summary), Options())).steps[0].sentence
    return Told(timeless(s["verdict"]), timeless(first_step), members, voters, bool(s["holds"]))


def in_metrics(instance: Instance) -> tuple[object, ...]:
    found = {name.removeprefix("etcd_asg_agent_"): value for name, value in (metrics(instance) or {}).items()}
    health = [name.split('"')[1] for name, value in found.items() if name.startswith("cluster_health") and value == 1]
    return health, tuple(found.get(f"voters_{each}") for each in ("wanted", "present", "answering")), found.get("hold")


def all_agree(lab: Lab, browser: Browser, asked: Instance, health: str, verdict: str, name: str) -> Told:
    """Wait until all agents give this verdict and all faces of `asked` agree. Then check the page, and return it all.

    The faces are read one after another, so they can agree only once the cluster has stopped changing.
    """

    def agreement() -> Told | None:
        summaries = [summary_of(each) for each in lab.instances() if each.powered]
        print("verdicts:", [each.get("verdict") for each in summaries])  # noqa: T201 - shown if the wait fails
        if not all(each and each["health"] == health and re.match(verdict, each["verdict"]) for each in summaries):
            return None
        done = recovery.on_machine(lab, asked, "status", "--check")
        with opened(browser, asked) as page:
            told, *others = in_terminal(done.stdout), on_page(page), *map(in_json, summaries)
        numbers, expected = (
            (done.returncode, *in_metrics(asked)),
            (CHECK_EXITS[health], [health], told.voters, told.held),
        )
        print("faces:", told, *others, numbers, sep="\n")  # noqa: T201
        return told if all(each == told for each in others) and numbers == expected else None

    told = wait_until(agreement, PATIENCE_S, f"all faces to say {verdict}")
    with opened(browser, asked) as page:
        check_layout(page, name)
        for link in page.locator('main a[href^="runbook#"]').all():
            anchor = (link.get_attribute("href") or "").partition("#")[2]
            assert f'id="{anchor}"' in (fetch(asked, "/runbook", PATIENCE_S) or (0, ""))[1]
    return told


def check_layout(page: Page, name: str) -> None:
    """Check the contrast, that a phone need not scroll sideways, and what a screen reader is given."""
    schemes: tuple[Literal["light", "dark"], ...] = ("light", "dark")
    for width in (1180, PHONE_WIDTH):
        page.set_viewport_size({"width": width, "height": 700})
        assert page.evaluate("document.documentElement.scrollWidth") <= width
        assert page.get_by_role("table", name="Members").get_by_role("columnheader").count() == 8
        assert page.get_by_role("rowheader").count() >= 3
        for scheme in schemes:
            page.emulate_media(color_scheme=scheme)
            assert page.evaluate(LOWEST_CONTRAST) >= 4.5
            if folder := os.environ.get("PICTURES"):
                page.screenshot(path=f"{folder}/{name}-{width}-{scheme}.png", full_page=True)
    assert page.get_by_role("heading", level=2).first.get_attribute("id") == "verdict"
    assert not page.locator("details pre").is_visible(), "the raw data is folded away"


@pytest.mark.tier("release")
def test_healthy(fleet: Lab, browser: Browser) -> None:
    def all_know_of_a_backup() -> bool:
        """Until then, the advice is to wait for the first one."""
        return all(summary_of(each).get("todo") == "Nothing to do." for each in fleet.instances())

    wait_until(all_know_of_a_backup, PATIENCE_S, "the first backup")
    told = all_agree(fleet, browser, recovery.roles(fleet).one, "healthy", "Healthy: 3 of 3 voters answer", "healthy")
    assert (told.todo, told.voters) == ("Nothing to do.", (3, 3, 3))
    assert sorted(row[3] for row in told.members) == ["leader", "voter", "voter"]


def test_a_member_is_lost(fleet: Lab, browser: Browser) -> None:
    cast = recovery.roles(fleet)
    with opened(browser, cast.one, query="") as page:
        fleet.stop(cast.other.id)
        try:
            page.get_by_role("heading", name=f"{cast.other.id} is stopped").wait_for()  # it refreshes by itself
            told = all_agree(fleet, browser, cast.one, "degraded", f"Degraded: {cast.other.id} is stopped", "lost")
            with opened(browser, cast.one) as paused:
                paused.get_by_role("link", name="Runbook: EtcdMemberMissing").click()
                assert paused.locator("h3:has(> :target)").inner_text() == "A member is missing"
        finally:
            fleet.start_again(cast.other.id)
    assert told.verdict == f"Degraded: {cast.other.id} is stopped, silent since TIME."
    deadline = "within 2 min, because the group has no terminating hook"
    assert told.todo == f"Start the stopped instance, or AWS deletes its disk {deadline}."


def test_no_quorum(fleet: Lab, browser: Browser) -> None:
    cast = recovery.roles(fleet)
    stopped = sorted((cast.leader.id, cast.other.id))
    for each in stopped:
        fleet.stop(each)
    try:
        starts = f"Start {stopped[0]} and {stopped[1]}, or "
        wait_until(lambda: summary_of(cast.one).get("todo", "").startswith(starts), PATIENCE_S, "EC2's answer")
        told = all_agree(fleet, browser, cast.one, "no-quorum", "No quorum: 1 of 3 voters answers", "no-quorum")
    finally:
        for each in stopped:
            fleet.start_again(each)
    # The agents announce their own start only once the next backup is overdue.
    its_end = r"or (wait: the agents will try that before )?AWS deletes their disks "
    assert re.match(f"Start the 2 stopped instances, {its_end}", told.todo)


def test_recovering(make_lab: MakeLab, browser: Browser) -> None:
    """S3 refuses the next record, so that the recovery lasts. It has its own lab, whose verdict then stays changed."""
    fleet, generation = make_lab(settings=recovery.QUICK, pace=recovery.PACE), 2
    cast = recovery.roles(fleet)
    recovery.wait_snapshot(fleet, 1)
    with fleet.injecting(operation="PutObject", match=recovery.record_key(generation), status=500):
        recovery.terminate_together(fleet, cast.leader, cast.other)
        wait_until(lambda: sum(each.powered for each in fleet.instances()) == 3, PATIENCE_S, "the replacements")
        told = all_agree(fleet, browser, cast.one, "no-quorum", "No quorum: recovering", "recovering")
    assert told.todo.startswith("Wait: ")
    recovery.wait_recovered(fleet, generation)
    created = f"generation {generation} was created after the quorum was lost"
    wait_until(lambda: created in str(summary_of(cast.one)["changes"]), PATIENCE_S, "the history to have the recovery")


def test_on_hold(fleet: Lab, browser: Browser) -> None:
    cast = recovery.roles(fleet)
    assert recovery.on_machine(fleet, cast.leader, "hold", "on", "--why", "moving the volumes").returncode == 0
    try:
        told = all_agree(fleet, browser, cast.one, "healthy", "Healthy, but on hold by ", "on-hold")
    finally:
        assert recovery.on_machine(fleet, cast.leader, "hold", "off").returncode == 0
    assert told.held
    assert "hold off" in told.todo


def test_an_agent_needs_the_operator(fleet: Lab, browser: Browser) -> None:
    cast = recovery.roles(fleet)
    identity = cast.other.disk / "identity.json"
    aside = identity.rename(identity.with_suffix(".aside"))
    try:
        verdict = f"Degraded: {cast.other.id} needs an operator: there is etcd data on the disk, but no identity"
        told = all_agree(fleet, browser, cast.one, "degraded", verdict, "needs-operator")
    finally:
        aside.rename(identity)
    assert "restore its identity.json" in told.todo


def test_status_looks_for_itself_while_the_agent_is_down(fleet: Lab) -> None:
    instance = recovery.roles(fleet).one
    environment = recovery.environment_of(instance)
    stop_agent(fleet, instance)

    def run(*words: str) -> subprocess.CompletedProcess[str]:
        return commands.run(*words, f"--config={instance.folder}/config.toml", env=environment)

    def shown() -> str | None:
        done = run("status", "--check")
        assert done.returncode == 1
        assert re.fullmatch(r"etcd-asg-agent: .*the agent does not answer at .*journalctl.*\n", done.stderr)
        return done.stdout if done.stdout.startswith(f"Degraded: the agent on {instance.id} is down.") else None

    try:
        text = wait_until(shown, PATIENCE_S, "the members to answer the command")
        assert run("plan").returncode == 0, "plan needs no running agent"
    finally:
        fleet.start_agent(instance.id)
    assert in_terminal(text).voters == (3, 3, 3)
    assert "this command read etcd, EC2 and the bucket itself" in text
    wait_whole(fleet, 3)
