"""An advised command repeats the flags that chose the cluster."""

import re
import shlex

import pytest

from agent.cli.main import parser_for
from agent.cli.shared.advice import pasteable


def advised(text: str, *flags: str) -> str:
    return pasteable(text, parser_for(["hold"]).parse_args(["hold", *flags]))


@pytest.mark.parametrize(
    "command",
    ["snapshot list", "recover --from latest", "upgrade back --cancel", "hold off", "etcdctl defrag --cluster"],
)
def test_the_command_parses_with_the_same_flags(command: str) -> None:
    said = advised(f"see `etcd-asg-agent {command}`, twice", "--cluster=prod", "--profile=a b", "--set=tls.cert=/c")
    words = shlex.split(re.fullmatch(r"see `etcd-asg-agent (.*)`, twice", said)[1])
    args = parser_for(words[:1]).parse_args(words)
    assert (args.cluster, args.profile, args.settings) == ("prod", "a b", ["tls.cert=/c"])


@pytest.mark.parametrize("command", ["runbook no-quorum", "doctor", "status --cluster other", "recovers"])
def test_a_command_that_takes_no_such_flags_or_has_them_stays(command: str) -> None:
    assert advised(f"`etcd-asg-agent {command}`", "--cluster=prod") == f"`etcd-asg-agent {command}`"


def test_advice_on_an_instance_stays_short() -> None:
    assert advised("etcd-asg-agent status", "--set=log.level=debug") == "etcd-asg-agent status"


@pytest.mark.parametrize("verb", ["on", "off"])
def test_the_flags_follow_the_verb_of_hold(verb: str) -> None:
    assert advised(f"`etcd-asg-agent hold {verb}`", "--cluster=lab") == f"`etcd-asg-agent hold {verb} --cluster lab`"
