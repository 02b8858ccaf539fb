"""The streams, and `--json` on every command."""

import argparse
import json

import pytest

from agent.cli.completion import all_parsers
from agent.cli.main import main, parser_for
from agent.cli.shared import console
from agent.model.faults import Refused


@pytest.mark.tier("push")
def test_every_command_of_an_operator_has_it() -> None:
    """The lab's verbs break machines or pass a program's output on; `lab status` has it."""
    leaves = [each for each in all_parsers() if each._subparsers is None]
    lacking = {each.prog.partition(" ")[2] for each in leaves if "--json" not in each._option_string_actions}
    for_units = {"run", "new-volume", "volumes attach", "volumes detach"}
    assert {each for each in lacking if not each.startswith("lab ")} == for_units


def test_no_text_is_rewritten_and_a_sentence_stays_one_line(capsys) -> None:
    with console.running(parser_for(["hold"]).parse_args(["hold", "--cluster=prod"])):
        console.say("etcd-asg-agent status\nforged")
        console.note("etcd-asg-agent status\nforged")
        console.rows(["etcd-asg-agent status"])
        console.data("etcd-asg-agent status\n")
    sentence = "etcd-asg-agent status\\nforged\n"
    assert capsys.readouterr() == (sentence + 2 * "etcd-asg-agent status\n", sentence)


def run(command, *words):
    parser = argparse.ArgumentParser()
    parser.set_defaults(command=command)
    console.add_recorded_json(parser)
    args = parser.parse_args(words)
    with console.running(args):
        return args.command(args)


def test_the_text_moves_to_standard_error(capsys) -> None:
    def command(_):
        console.say("deleted one")
        console.record(deleted=["one"])
        return 0

    assert run(command) == 0
    assert capsys.readouterr() == ("deleted one\n", "")
    assert run(command, "--json") == 0
    out, err = capsys.readouterr()
    assert (json.loads(out), err) == ({"ok": True, "deleted": ["one"]}, "deleted one\n")


@pytest.mark.parametrize(("trouble", "said"), [(Refused("in use"), "in use"), (KeyboardInterrupt(), "interrupted")])
def test_a_failure_keeps_what_was_done(trouble, said, capsys) -> None:
    def command(_):
        console.record(deleted=["one"])
        raise trouble

    with pytest.raises(type(trouble)):
        run(command, "--json")
    assert json.loads(capsys.readouterr().out) == {"ok": False, "error": said, "deleted": ["one"]}


@pytest.mark.parametrize(
    ("words", "field", "inside"),
    [
        ("runbook", "entries", "disk-full"),
        ("runbook tls", "text", "authority"),
        ("config example", "settings", "storage.bucket"),
    ],
)
def test_a_page_is_one_object(words, field, inside, capsys) -> None:
    assert main([*words.split(), "--json"]) == 0
    assert inside in json.loads(capsys.readouterr().out)[field]
