"""An advised command is quoted once, and gets the options that chose the cluster."""

import shlex
from concurrent.futures import ThreadPoolExecutor

import pytest

from agent.model.commands import PROGRAM, Options, advised, aws_fields, command_line, using
from agent.model.decision.advice import exclusion, repair, run, terminate_hung

ODD = """ann's "own" $HOME"""
OPTIONS = Options(("--cluster", "prod", "--profile", ODD), ("--profile", ODD))


@pytest.mark.parametrize(
    ("words", "typed"),
    [
        ([PROGRAM, "recover", "--from", ODD], [PROGRAM, "recover", "--from", ODD, *OPTIONS.own]),
        (["aws", "ec2", "wait", "it", "--id", ODD], ["aws", "ec2", "wait", "it", *OPTIONS.aws, "--id", ODD]),
        ([PROGRAM, "quarantine", "delete", ODD], None),
        (["chmod", "go=", ODD], None),
    ],
)
def test_a_shell_reads_the_words_and_their_options(words, typed):
    assert shlex.split(command_line(*words, options=OPTIONS)) == (typed or words)


def test_the_options_hold_in_every_thread_until_the_command_ends():
    with using(Options(("--cluster", "prod"))), ThreadPoolExecutor(1) as pool:
        assert pool.submit(advised, "hold", "off").result() == "`etcd-asg-agent hold off --cluster prod`"
        assert command_line(PROGRAM, "plan", options=Options()) == "etcd-asg-agent plan"
    assert advised("hold", "off") == "`etcd-asg-agent hold off`"


@pytest.mark.parametrize(
    ("step", "typed"),
    [
        (run((PROGRAM, "recover", "--from", ODD)), [PROGRAM, "recover", "--from", ODD, *OPTIONS.own]),
        (run((PROGRAM, "recover", "--from", ODD), "i-a"), [PROGRAM, "recover", "--from", ODD]),
        (exclusion([ODD]), [PROGRAM, "recover", "--exclude", ODD, *OPTIONS.own]),
        (repair("do it", "i-a", by_hand=(PROGRAM, "restart", ODD)), [PROGRAM, "restart", ODD, *OPTIONS.own]),
        (
            terminate_hung("i-a", effect="it ends"),
            ["aws", "ec2", "terminate-instances", *OPTIONS.aws, "--instance-ids", "i-a", "--skip-os-shutdown"],
        ),
    ],
)
def test_a_steps_command_has_the_options_unless_it_runs_on_an_instance(step, typed):
    with using(OPTIONS):
        assert shlex.split(str(step).split("`")[1]) == typed


def test_the_shorthand_of_the_aws_cli_quotes_what_it_would_take_apart():
    assert aws_fields(Key="a:b", Value="acme/ann's, b") == 'Key=a:b,Value="acme/ann\'s, b"'


def test_the_end_of_inner_options_leaves_the_outer_ones_in_order():
    with using(Options()), using(Options(("--cluster", "prod"))):
        with using(Options()):
            assert advised("plan") == "`etcd-asg-agent plan`"
        assert advised("plan") == "`etcd-asg-agent plan --cluster prod`"
