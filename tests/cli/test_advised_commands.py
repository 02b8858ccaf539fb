"""Every printed command is built from its words, so that a shell reads each name in it as it was given."""

import ast
import re
import shlex
from collections.abc import Iterator

import pytest

from agent.cli.main import main
from agent.cli.recover.plan.source import Source
from agent.cli.recover.plan.suggestions import recover_with
from agent.model.aws.ebs import Owner
from agent.model.commands import PROGRAM, WITHOUT_CLUSTER
from agent.model.faults import Refused
from agent.model.settings.named_cluster import TaggedCluster
from agent.system.tls_contexts import require_no_passphrase
from agent.wiring.named_cluster import choose
from tests.kit.checkout import ROOT

ODD = """ann's "own" data"""

SPELLED_OUT = {
    "aws/hazards.py": "about the instance role",
    "aws/launches.py": "about the instance role",
    "cli/shared/suggestions.py": "words to put before the operator's own",
    "model/arrivals.py": "a pattern for what 0.7.0 has stored",
    "model/settings/combinations.py": "run on an instance",
    "settings/pasted.py": "no advice to run it",
    "summary/problems/alarm_metric.py": "run on an instance",
    "summary/problems/settings.py": "run on an instance",
    "summary/problems/tls.py": "run on an instance",
}
"""The files with a sentence whose command gets no `--cluster`, and why."""


def sources() -> Iterator[tuple[str, ast.Module]]:
    for path in sorted((ROOT / "agent").rglob("*.py")):
        yield str(path.relative_to(ROOT / "agent")), ast.parse(path.read_text())


def spells_out_a_command(module: ast.Module) -> bool:
    docstrings = {node.value for node in ast.walk(module) if isinstance(node, ast.Expr)}
    texts = (str(node.value) for node in ast.walk(module) if isinstance(node, ast.Constant) and node not in docstrings)
    return any(set(re.findall(rf"`{PROGRAM} ([a-z-]*)", text)) - WITHOUT_CLUSTER for text in texts)


def builds_a_command_at_import(module: ast.Module) -> bool:
    assignments = (node for node in module.body if isinstance(node, ast.Assign | ast.AnnAssign))
    names = {node.id for assignment in assignments for node in ast.walk(assignment) if isinstance(node, ast.Name)}
    return not names.isdisjoint({"advised", "command_line"})


@pytest.mark.tier("push")  # it parses every module
def test_no_sentence_has_a_command_that_would_lack_the_options():
    found = {name for name, module in sources() if spells_out_a_command(module) or builds_a_command_at_import(module)}
    assert found == set(SPELLED_OUT), "call `advised` where the message is made"


@pytest.mark.parametrize(
    ("flags", "repeated"),
    [
        (["--cluster", "prod", "--profile", ODD, "--set", f"tls.ca=/{ODD}"], True),
        (["--set", "log.level=debug"], False),  # advice on an instance stays short
    ],
)
def test_advice_repeats_the_flags_that_chose_the_cluster(flags, repeated, capsys):
    with pytest.raises(SystemExit):
        main(["etcdctl", *flags])
    command = re.findall(rf"`({PROGRAM} etcdctl help[^`]*)`", capsys.readouterr().err)[0]
    assert shlex.split(command) == [PROGRAM, "etcdctl", "help", *(flags if repeated else ())]


def test_the_source_of_a_recovery():
    url = f"s3://acme/{ODD}"
    assert shlex.split(recover_with(Source.of_unread_file(url).option).strip("`")) == [
        PROGRAM,
        "recover",
        "--from",
        url,
    ]


def test_a_key_with_a_passphrase(tmp_path):
    key = tmp_path / ODD
    key.write_text("-----BEGIN ENCRYPTED PRIVATE KEY-----")
    with pytest.raises(OSError, match="passphrase") as raised:
        require_no_passphrase(key)
    assert shlex.split(str(raised.value).split("`")[1]) == ["openssl", "pkey", "-in", str(key)]


def test_two_clusters_of_one_name():
    tagged = [TaggedCluster(Owner("prod", place)) for place in ("acme/ann's", "acme/(new)")]
    with pytest.raises(Refused) as raised:
        choose("prod", tagged, "eu-west-1")
    ways = str(raised.value).partition(": say ")[2]
    assert shlex.split(ways) == ["--cluster", tagged[0].url, "or", "--cluster", tagged[1].url]
