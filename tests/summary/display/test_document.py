"""The advice in an agent's JSON, for an operator on another machine."""

import shlex

from agent.model.commands import PROGRAM, Options, using
from agent.model.decision.actions import AlertOperator
from agent.model.decision.advice import repair, run, terminate_hung
from agent.model.decision.reasons import Reason
from agent.summary.display.agent_facts import agent_facts
from agent.summary.display.document import hint_in, with_options
from agent.summary.problem_kinds import Kind
from agent.telemetry.json_values import plain

OPTIONS = Options(("--cluster", "prod"), ("--profile", "my team"))
USERS_TEXT = "this one is here: see `etcd-asg-agent status` or aws ec2 help"


def test_each_command_gets_the_options_and_no_text_changes():
    steps = (run("etcd-asg-agent space"), run("etcd-asg-agent space", "i-a"), repair("go", by_hand=(PROGRAM, "plan")))
    problem = plain(Kind.NO_QUORUM.problem(USERS_TEXT).advising(*steps, repair(USERS_TEXT))) | {"later": 1}
    (found,) = with_options({"problems": [problem]}, OPTIONS)["problems"]
    assert [(step["command"][1:], step["by_hand"][1:]) for step in found["advice"]] == [
        (["space", "--cluster", "prod"], []),
        (["space"], []),
        ([], ["plan", "--cluster", "prod"]),
        ([], []),
    ]
    assert found["todo"].startswith("Run `etcd-asg-agent space --cluster prod`. Run `etcd-asg-agent space` on i-a.")
    assert found["todo"].endswith(f"{USERS_TEXT[1:]}.")
    assert (found["what"], found["later"]) == (USERS_TEXT, 1)


def test_a_hint_gets_the_options_but_loses_no_warning():
    alert = plain(AlertOperator.advising(Reason.HUNG_INSTANCES, terminate_hung("i-a", effect="it ends")))
    held = alert | {"hint": f"Terminate no instance. Without the hold: {alert['hint']}"}
    with using(OPTIONS):
        assert "terminate-instances --profile 'my team'" in hint_in({"details": alert})
        assert hint_in({"details": held}) == held["hint"]
        assert hint_in({"details": {"hint": "look", "advice": [{"do": "a later kind"}]}}) == "look"


def test_a_hazards_command_gets_the_options():
    command = ["aws", "autoscaling", "resume-processes", "--auto-scaling-group-name", "ann's aws ec2 group"]
    hazard = {"fact": "it is so", "consequence": "it fails", "command": shlex.join(command)}
    with using(OPTIONS):
        (fix,) = (line.text for _, line in agent_facts({"hazards": {"found": [hazard]}}) if not line.wraps)
    assert shlex.split(fix) == ["fix:", *command[:3], *OPTIONS.aws, *command[3:]]
