"""The commands, HTTP routes, metrics and errors of running agents.

Each command runs in its own process with an instance's settings. A failure is one line, never a traceback.
"""

import json
import re
import subprocess
import time
from collections.abc import Iterator
from html.parser import HTMLParser
from pathlib import Path

import pytest

from lab.client import Instance, Lab
from lab.spec import LabSpec
from tests.kit.lab import commands
from tests.kit.lab.evidence import events
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.harness import (
    AS_OPERATOR,
    a_follower,
    agent_status,
    fetch,
    leader,
    member_list,
    metrics,
    ready,
    the_leader,
    voters,
    wait_removed,
    wait_until,
    wait_whole,
)
from tests.kit.lab.observation import SETTINGS, checked_lab, wait_idle
from tests.kit.lab.recovery import environment_of, on_machine, wait_snapshot

pytestmark = [pytest.mark.lab, pytest.mark.timeout(400)]


@pytest.fixture(scope="module")
def four(tmp_path_factory: pytest.TempPathFactory, etcd_binary: str) -> Iterator[Lab]:
    """Three voters and a standby learner. No task begins after the first snapshot, so an idle agent stays idle."""
    settings = {**SETTINGS, "snapshots": {"interval": "1h", "drill_interval": "0s"}}
    spec = LabSpec(instances=4, etcd=etcd_binary, settings=settings)
    with checked_lab(spec, tmp_path_factory.mktemp("commands") / "lab") as lab:
        wait_until(lambda: len(voters(lab) or ()) == 3 and learner_of(lab), 90, "three voters and a standby learner")
        wait_snapshot(lab, 1)
        yield lab


@pytest.fixture
def calm(four: Lab) -> Lab:
    """Like `four`, with idle agents that reach every member. The test before may have frozen one."""
    wait_until(lambda: leaders_agent_reaches_all(four), 60, "the leader's agent to reach every member")
    wait_idle(four)
    return four


def leaders_agent_reaches_all(lab: Lab) -> bool:
    """Check a round that ends after this call: the published one may be older than the last fault."""
    leading, since = leader(lab), time.time()
    if leading is None:
        return False
    ended = "etcd_asg_agent_last_successful_loop_timestamp_seconds"
    wait_until(lambda: (metrics(leading) or {}).get(ended, 0) > since, 60, "another round of the leader's agent")
    found = metrics(leading) or {}
    return found.get("etcd_asg_agent_leader") == 1 and found.get('etcd_asg_agent_members{state="unreachable"}') == 0


def learner_of(lab: Lab) -> Instance | None:
    """Return the instance whose member is a started learner."""
    names = {member.name for member in member_list(lab) or () if member.is_learner}
    return next((each for each in lab.instances() if each.id in names), None)


Done = subprocess.CompletedProcess[str]


def run(*words: str | Path, env: dict[str, str] | None = None) -> Done:
    """Run a command of the agent. Fails if it prints a traceback."""
    done = commands.run(*words, env=env)
    assert "Traceback" not in done.stdout + done.stderr, done.stderr
    return done


def the_learner(lab: Lab) -> Instance:
    return wait_until(lambda: learner_of(lab), 60, "a standby learner")


def on(instance: Instance, *words: str) -> Done:
    """Run a command of the agent with that instance's settings and environment."""
    return run(*words, "--config", instance.folder / "config.toml", env=environment_of(instance))


def one_line(done: Done, code: int = 1) -> str:
    """Assert that a command failed with one line on standard error, and return that line."""
    assert done.returncode == code, done
    assert done.stdout == "", done
    lines = done.stderr.splitlines()
    assert len(lines) == 1, done.stderr
    return lines[0]


# ---- plan, status, members ------------------------------------------------------------------------------------------


@pytest.mark.tier("release")
def test_plan_shows_evidence_rule_and_reason(calm: Lab) -> None:
    for instance in (the_leader(calm), the_learner(calm)):
        done = on(instance, "plan", "-v")
        assert done.returncode == 0, done.stderr
        assert re.search(r"^ +decision  no action is needed$", done.stdout, re.MULTILINE), done.stdout
        assert re.search(r"^ +because  \S", done.stdout, re.MULTILINE)
        assert re.search(r"^ +disk  ", done.stdout, re.MULTILINE)


@pytest.mark.tier("release")
def test_plan_only_reads_from_aws(calm: Lab) -> None:
    """`plan` gets the operator's credentials. The call log then tells it from the agents, which write at any time."""
    for instance in (the_leader(calm), the_learner(calm)):
        since = calm.last_call()
        env = environment_of(instance) | AS_OPERATOR
        assert run("plan", "--config", instance.folder / "config.toml", env=env).returncode == 0
        calls = [call for call in calm.calls(since) if call["caller"] == "operator"]
        assert {"ec2", "s3"} <= {call["service"] for call in calls}
        assert [call for call in calls if not call["operation"].startswith(("Describe", "Get", "Head", "List"))] == []


def test_plan_as_json_is_the_whole_round(calm: Lab) -> None:
    asker = the_leader(calm)
    found = json.loads(on(asker, "plan", "--json").stdout)
    assert found["instance"] == asker.id
    assert found["decision"] == found["decided"]
    assert (found["decision"]["action"], found["decision"]["rule"]) == ("Rest", "rest")
    assert found["objections"] == []
    assert len(found["observation"]["membership"]["members"]) == 4


def test_plan_shows_a_removal_without_doing_it(calm: Lab) -> None:
    """The agents are stopped, so that only `plan` sees the terminated member."""
    asker = the_leader(calm)
    dead = a_follower(calm)
    env, config = environment_of(asker), asker.folder / "config.toml"

    def planned() -> str:
        found = json.loads(run("plan", "--json", "--config", config, env=env).stdout)
        return str(found["decision"]["action"])

    for each in calm.instances():
        calm.stop_agent(each.id)
    try:
        calm.terminate(dead.id)
        wait_until(lambda: planned() == "RemoveMember", 30, "plan says that it would remove the dead member")
        assert dead.id in {member.name for member in member_list(calm) or ()}
    finally:
        for each in calm.instances():
            if each.powered:
                calm.start_agent(each.id)
    wait_removed(calm, dead)
    wait_until(
        lambda: len(voters(calm) or ()) == 3 and learner_of(calm), 60, "three voters and a standby learner again"
    )


@pytest.mark.tier("release")
def test_status_asks_the_agent_on_this_instance(calm: Lab) -> None:
    instance = calm.instances()[0]
    done = on(instance, "status", "-v")
    assert done.returncode == 0
    assert instance.id in done.stdout
    assert re.search(r"^ +decision  no action is needed", done.stdout, re.MULTILINE), done.stdout
    found = json.loads(on(instance, "status", "--json").stdout)
    assert found["instance"] == instance.id
    assert found["cluster"] == "lab"
    assert found["observation"]["local"]["version"].startswith("3.")


@pytest.mark.tier("release")
def test_members_lists_every_member_with_its_role(calm: Lab) -> None:
    learner = the_learner(calm)
    for instance in (the_leader(calm), learner):
        done = on(instance, "members", "--json")
        assert done.returncode == 0, done.stderr
        rows = {row["instance"]: row for row in json.loads(done.stdout)["members"]}
        assert set(rows) == {each.id for each in calm.instances()}
        assert sorted(row["state"] for row in rows.values()) == ["learner", "voter", "voter", "voter"]
        assert sorted(row["answers"] for row in rows.values()) == ["leader", "yes", "yes", "yes"]
        assert rows[learner.id]["state"] == "learner"
    table = on(calm.instances()[0], "members").stdout.splitlines()
    assert table[0].startswith("cluster ")
    assert len(table) == 2 + 4


def test_a_silent_member_is_shown_as_silent(calm: Lab) -> None:
    asker = the_leader(calm)
    voting = wait_until(lambda: voters(calm), 60, "the voters")
    away, other = (each for each in calm.instances() if each.id in voting and each.id != asker.id)
    calm.freeze(away.id)
    try:
        rows = {row["instance"]: row["answers"] for row in json.loads(on(asker, "members", "--json").stdout)["members"]}
        assert rows[away.id] == "silent"
        assert re.search(rf"because  .*{away.id} \(\w+\) is silent, and stays", on(other, "plan").stdout)
    finally:
        calm.thaw(away.id)


@pytest.mark.tier("release")
def test_switchover_moves_the_leadership(calm: Lab) -> None:
    to = a_follower(calm)
    done = on(the_learner(calm), "switchover", "--to", to.id[:-2], "--json")
    assert done.returncode == 0, done.stderr
    assert json.loads(done.stdout)["leader"]["instance"] == to.id


@pytest.mark.tier("release")
def test_history_has_the_first_generation(calm: Lab) -> None:
    found = json.loads(on(calm.instances()[0], "history", "--all", "--json").stdout)
    (created,) = (each for each in found["changes"] if each["subject"] == "generation")
    assert created["text"].startswith("generation 1 was created as the first cluster, empty; ")


def test_switchover_heeds_a_spot_notice_and_works_on_hold(make_lab: MakeLab) -> None:
    lab = make_lab(settings=SETTINGS)
    wait_whole(lab, 3)
    asker, reclaimed = the_leader(lab), a_follower(lab)
    assert on(asker, "hold", "on", "--why", "a test").returncode == 0
    lab.spot_notice(reclaimed.id, "stop")
    wait_until(lambda: (agent_status(reclaimed) or {}).get("observation", {}).get("spot"), 30, "the notice")
    assert "has a spot interruption notice" in one_line(on(asker, "switchover", "--to", reclaimed.id))
    (third,) = (each for each in lab.instances() if each.id not in (asker.id, reclaimed.id))
    result, hold = on(asker, "switchover").stdout.splitlines()
    assert re.fullmatch(rf"{third.id} \(\w+\) is now the leader, in place of {asker.id} \(\w+\)\.", result)
    assert hold.startswith("The hold stays on")
    with lab.injecting(status=403):
        done = on(third, "switchover", "--to", asker.id)
    assert (done.returncode, "EC2 did not list the instances" in done.stderr) == (0, True)


def test_members_without_a_quorum_needs_neither_etcd_nor_the_bucket(make_lab: MakeLab) -> None:
    lab = make_lab(settings=SETTINGS)
    wait_whole(lab, 3)
    asker, *others = lab.instances()
    env, config = environment_of(asker), asker.folder / "config.toml"
    wait_idle(lab)
    for each in lab.instances():
        lab.stop_agent(each.id)
    for dead, source, answering in ((others, f"the etcd of {asker.id}", 1), ([asker], f"the data of {asker.id}", 0)):
        for each in dead:
            lab.kill_etcd(each.id)
        with lab.injecting(status=403):
            done = run("members", "--json", "--config", config, env=env)
        found = json.loads(done.stdout)
        assert (done.returncode, found["confirmed"], found["source"]) == (1, False, source)
        assert {row["instance"] for row in found["members"]} == {each.id for each in lab.instances()}
        assert sum(row["answers"] != "silent" for row in found["members"]) == answering


@pytest.mark.parametrize("command", ["plan", "members"])
def test_commands_without_imds_are_one_line(command: str, calm: Lab) -> None:
    instance = calm.instances()[0]
    for fault in ("error", "refuse"):
        calm.imds_fault(instance.id, fault)
        try:
            assert "IMDS" in one_line(on(instance, command))
        finally:
            calm.imds_fault(instance.id, None)


def test_plan_with_aws_down_says_what_is_unknown(calm: Lab) -> None:
    asker = the_leader(calm)
    with calm.injecting(status=403):
        done = on(asker, "plan")
        assert done.returncode == 0
        assert "unknown" in done.stdout
        assert "ec2:DescribeInstances" in done.stdout
        assert on(asker, "members").returncode == 0


# ---- HTTP routes ----------------------------------------------------------------------------------------------------


@pytest.mark.tier("release")
def test_readyz_is_200_on_voters_and_503_on_a_learner(calm: Lab) -> None:
    learner = the_learner(calm)

    def answers(instance: Instance) -> tuple[int, bool, int]:
        code, body = fetch(instance, "/readyz") or (0, "")
        return code, "etcd is a learner" in body, (fetch(instance, "/livez") or (0, ""))[0]

    expected = {each.id: (200, False, 200) for each in calm.instances()} | {learner.id: (503, True, 200)}
    assert len(expected) == 4
    wait_until(
        lambda: {each.id: answers(each) for each in calm.instances()} == expected,
        30,
        "three voters to pass, and the learner to give its reason",
    )


def test_without_quorum_readyz_is_503_and_the_commands_say_so(calm: Lab) -> None:
    """Two of three voters are frozen. The third answers without a quorum."""
    standing = the_leader(calm)
    frozen = [each for each in calm.instances() if each.id != standing.id and each.id in (voters(calm) or ())]
    for each in frozen:
        calm.freeze(each.id)
    try:
        wait_until(lambda: (fetch(standing, "/readyz") or (0, ""))[0] == 503, 30, "readyz to notice")
        blocked = 'etcd_asg_agent_blocked{reason="quorum"}'
        wait_until(lambda: (metrics(standing) or {}).get(blocked) == 1, 20, "a metric says what it waits for")
        assert (fetch(standing, "/livez") or (0, ""))[0] == 200
        listed = on(standing, "members")
        assert (listed.returncode, "no quorum" in listed.stderr) == (1, True)
        assert "NO QUORUM: last known list, from " in listed.stdout.splitlines()[0]
        assert {line.split()[0] for line in listed.stdout.splitlines() if " silent " in line} >= {
            each.id for each in frozen
        }
        assert re.search(rf"^{standing.id} .* (yes|leader) ", listed.stdout, re.MULTILINE), listed.stdout
        plan = json.loads(on(standing, "plan", "--json").stdout)
        assert plan["decision"]["action"] in ("Wait", "FileReport"), "a report may be due"
        assert "no quorum" in plan["decision"]["because"]
        assert {each.id for each in frozen} <= {each["who"] for each in plan["recovery"]["blockers"]}
        assert "quorum" in on(standing, "status").stdout
    finally:
        for each in frozen:
            calm.thaw(each.id)
    wait_until(lambda: ready(standing), 30, "readyz and the agent to recover")


@pytest.mark.tier("release")
def test_status_is_json_and_names_no_secret(calm: Lab) -> None:
    for instance in calm.instances():
        found = agent_status(instance)
        assert found is not None
        assert found["decision"]["action"] == "Rest"
        assert {"disk", "process", "local", "membership", "me"} <= set(found["observation"])
        assert not re.search(r"\b(AKIA|ASIA)[A-Z0-9]{16}\b|SecretAccessKey", json.dumps(found))


class Checker(HTMLParser):
    """Checks that every element is closed and that nothing external is loaded."""

    VOID = frozenset({"meta", "br", "link"})

    def __init__(self) -> None:
        super().__init__()
        self.open: list[str] = []
        self.seen: set[str] = set()

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.seen.add(tag)
        assert tag == "a" or not [value for name, value in attrs if name in ("src", "href")]
        if tag not in self.VOID:
            self.open.append(tag)

    def handle_endtag(self, tag: str) -> None:
        assert self.open.pop() == tag


@pytest.mark.tier("release")
def test_the_status_page_is_well_formed(calm: Lab) -> None:
    instance = calm.instances()[0]
    code, page = fetch(instance, "/") or (0, "")
    assert code == 200
    checker = Checker()
    checker.feed(page)
    assert checker.open == []
    assert "script" not in checker.seen
    assert instance.id in page
    assert "ready" in page
    assert (fetch(instance, "/nothing") or (0, ""))[0] == 404


@pytest.mark.tier("release")
def test_metrics_show_identity_members_and_decision(calm: Lab) -> None:
    asker, learner = the_leader(calm), the_learner(calm)
    wait_until(lambda: (metrics(asker) or {}).get("etcd_asg_agent_leader") == 1, 20, "its agent knows that it leads")
    found = metrics(asker) or {}
    assert found["etcd_asg_agent_generation"] == 1
    assert found["etcd_asg_agent_member"] == found["etcd_asg_agent_leader"] == found["etcd_asg_agent_has_leader"] == 1
    assert found["etcd_asg_agent_learner"] == 0
    assert found["etcd_asg_agent_quorum_margin"] == 1
    assert found['etcd_asg_agent_members{state="voter"}'] == 3
    assert found['etcd_asg_agent_members{state="learner"}'] == 1
    assert found['etcd_asg_agent_members{state="unreachable"}'] == 0
    assert found['etcd_asg_agent_decision{rule="rest"}'] == 1
    assert found["etcd_asg_agent_needs_human"] == 0
    assert found['etcd_asg_agent_aws_requests_total{operation="DescribeInstances",result="ok",service="ec2"}'] > 0
    assert abs(found["etcd_asg_agent_last_successful_loop_timestamp_seconds"] - time.time()) < 30
    assert (metrics(learner) or {})["etcd_asg_agent_learner"] == 1
    identity = [name for name in found if name.startswith("etcd_asg_agent_identity_info")]
    assert len(identity) == 1
    assert f'instance="{asker.id}"' in identity[0]


# ---- mistakes in the setup ------------------------------------------------------------------------------------------


@pytest.mark.tier("release")
def test_config_show_and_config_example_work(calm: Lab, tmp_path: Path) -> None:
    instance = calm.instances()[0]
    shown = on(instance, "config", "show")
    assert shown.returncode == 0
    found = json.loads(on(instance, "config", "show", "--json").stdout)
    assert found["cluster.name"]["value"] == "lab"
    example = tmp_path / "example.toml"
    example.write_text(run("config", "example").stdout)
    assert run("config", "check", "--config", example).returncode == 0


@pytest.fixture(scope="module")
def fresh(tmp_path_factory: pytest.TempPathFactory, etcd_binary: str) -> Iterator[Lab]:
    """One instance that has formed no cluster, because S3 denies everything."""
    spec = LabSpec(instances=0, etcd=etcd_binary, settings=SETTINGS).with_pace(boot_s=0.2, agent_restart_s=0.2)
    with checked_lab(spec, tmp_path_factory.mktemp("fresh") / "lab") as lab:
        lab.fault(service="s3", status=403)
        lab.scale(1)
        lab.wait_agents(1)
        yield lab


def warnings_about(instance: Instance, start: int, about: str) -> list[str]:
    """Return the warnings and errors from line `start` on that contain `about`."""
    lines = [line for line in events(instance)[start:] if line["level"] in ("warning", "error")]
    facts = [str(line.get("because") or line.get("detail") or "") for line in lines]
    return [said for said in facts if about in said]


def test_a_missing_bucket_is_one_line_that_names_it(fresh: Lab) -> None:
    instance = fresh.instances()[0]
    fresh.clear_faults()
    fresh.change(settings={**SETTINGS, "storage": {"bucket": "no-such-bucket"}})
    start = len(events(instance))
    try:
        fresh.wipe(instance.id)
        said = wait_until(
            lambda: warnings_about(instance, start, "there is no such bucket"), 30, "a line in the log about the bucket"
        )[0]
        assert "s3:PutObject on s3://no-such-bucket/" in said
        assert "storage.bucket" in said
    finally:
        fresh.change(settings=SETTINGS)


def test_an_agent_starts_with_a_misread_setting_and_warns_of_it(fresh: Lab) -> None:
    instance = fresh.instances()[0]
    fresh.clear_faults()
    written = {"etcd": {"auto_compaction_retention": "0.5s"}}
    fresh.change(settings={**SETTINGS, **written})
    start = len(events(instance))
    try:
        fresh.wipe(instance.id)
        said = wait_until(lambda: warnings_about(instance, start, "never compacts"), 30, "the warning in the log")[0]
        assert said.startswith("etcd.auto_compaction_retention (")
        findings = json.loads(on_machine(fresh, instance, "doctor", "--json").stdout)["findings"]
        assert [each["level"] for each in findings if each["check"] == "settings-meaning"] == ["warning"]
    finally:
        fresh.change(settings=SETTINGS)


def test_wrong_settings_exit_with_2_and_one_line_each(fresh: Lab) -> None:
    instance = fresh.instances()[0]
    fresh.clear_faults()
    fresh.change(settings={**SETTINGS, "etcd": {"client_port": 0}, "log": {"level": "loud"}})
    try:
        fresh.stop_agent(instance.id)
        wait_until(lambda: fresh.instance(instance.id).agent_pid is None, 20, "the last agent to write no more")
        size = instance.log.stat().st_size
        fresh.wipe(instance.id)
        wait_until(lambda: fresh.instance(instance.id).agent_exit == 2, 20, "the agent to refuse its settings")
        said = instance.log.read_bytes()[size:].decode().splitlines()
        assert [line.split(" ")[0] for line in said] == ["etcd.client_port", "log.level"]
    finally:
        fresh.change(settings=SETTINGS)


# ---- the lab's own command line -------------------------------------------------------------------------------------


@pytest.fixture
def typed(tmp_path: Path, etcd_binary: str) -> Iterator[Path]:
    """A folder for a lab that the test starts by command. The lab is always taken down."""
    folder = tmp_path / "typed"
    yield folder
    run("lab", "down", "--state-dir", folder)


def lab_command(folder: Path, verb: str, *words: str) -> Done:
    return run("lab", verb, "--state-dir", folder, *words)


def test_lab_commands_refuse_bad_input_in_one_line(typed: Path, etcd_binary: str, tmp_path: Path) -> None:
    """All in one test, because a lab takes seconds to start."""
    for words in ("status", "terminate i-1", "scale 3", "logs i-1", "etcdctl"):
        assert "no lab is up" in one_line(lab_command(typed, *words.split()))
    assert lab_command(typed, "down").returncode == 0
    file = tmp_path / "file"
    file.write_text("")
    assert str(file) in one_line(lab_command(file / "below", "up", "--etcd", etcd_binary))
    assert not typed.exists(), "a failed start left files"

    up = lab_command(typed, "up", "--instances", "2", "--etcd", etcd_binary)
    assert up.returncode == 0, up.stderr
    ids = [line.split()[0] for line in up.stdout.splitlines() if line.startswith("i-")]
    assert len(ids) == 2
    for verb in ["terminate", "start", "kill-etcd", "reboot", "logs"]:
        said = one_line(lab_command(typed, verb, "i-missing"))
        assert all(word in said for word in ("i-missing", *ids)), said
        said = one_line(lab_command(typed, verb, "i-"))
        assert all(word in said for word in ("could be", *ids)), said
    assert "above max" in one_line(lab_command(typed, "scale", "99"))
    assert one_line(lab_command(typed, "scale", "-1"))
    assert lab_command(typed, "scale", "many").returncode == 2
    assert lab_command(typed, "logs", ids[0], "-n", "-3").returncode == 2
    assert lab_command(typed, "terminate", ids[0]).stdout == f"terminated {ids[0]}\n"
    assert "terminated" in one_line(lab_command(typed, "terminate", ids[0]))
    assert one_line(lab_command(typed, "kill-agent", ids[0]))
    status = lab_command(typed, "status")
    assert status.returncode == 0
    assert ids[0] not in status.stdout


@pytest.mark.root
def test_down_keeps_the_firewall_of_a_lab_that_reuses_the_block(fresh: Lab, tmp_path: Path) -> None:
    """A block is free once its lab has died, so another lab may take it before the cleanup."""
    if fresh.status()["cannot_isolate"]:
        pytest.skip(fresh.status()["cannot_isolate"])
    dead = json.loads((fresh.folder / "lab.json").read_text()) | {"pid": 0x7FFFFFFF}
    (tmp_path / "lab.json").write_text(json.dumps(dead))
    assert lab_command(tmp_path, "down").stdout == "the lab is down\n"
    instance = fresh.instances()[0]
    fresh.isolate(instance.id)
    fresh.heal(instance.id)
