"""The settings, metrics, commands and messages in the operator's pages match the code."""

import re

import pytest
from prometheus_client.parser import text_string_to_metric_families

from agent.cli.main import main
from agent.settings.printing import example
from agent.settings.schema import DECLARED
from agent.telemetry.metrics import Metrics
from tests.kit.manual.calls import SHORT_FORMS
from tests.kit.manual.messages import PLACEHOLDER, recovery_blockers
from tests.kit.manual.pages import MANUAL

PAGES = {
    name: MANUAL[f"{name}.md"].read_text(encoding="utf-8")
    for name in (
        *("on-call", "operate", "everyday", "change", "remove", "upgrade", "keys"),
        *("backups", "log-archive", "recovery", "restore", "rare-cases", "second-site"),
    )
}
TEXT = "\n".join(PAGES.values())
LOG_MESSAGES = ("status page failed",)  # they begin with a command's name


def test_the_settings_exist() -> None:
    sections = {key.partition(".")[0] for key in DECLARED}
    named = {word for word in re.findall(r"`([a-z]+\.[a-z_]+)[` ]", TEXT) if word.partition(".")[0] in sections}
    assert named - set(DECLARED) == {"etcd.service"}


def test_the_quoted_defaults_are_right() -> None:
    quoted = re.findall(r"`snapshots\.(\w+)` \((\d+)(?: ([a-z])[a-z]*)?\)", PAGES["backups"])
    assert len(quoted) == 5
    section = example().partition("[snapshots]")[2].partition("\n[")[0].replace('"', "").splitlines()
    for setting, number, unit in quoted:
        assert f"#{setting} = {number}{unit}" in section


def test_the_metrics_exist() -> None:
    exposed = Metrics(version="0", rules=[], blockers=["hold"]).exposition()[0].decode()
    there = {sample.name for family in text_string_to_metric_families(exposed) for sample in family.samples}
    named = set(re.findall(r"etcd_asg_agent_[a-z_]+[a-z]", TEXT))
    assert named
    assert named <= there, named - there


def commands_in_sentences() -> list[str]:
    spans = {each.removeprefix("etcd-asg-agent ") for each in re.findall(r"`([^`\n]+)`", TEXT)}
    found = sorted(each for each in spans if each.partition(" ")[0] in SHORT_FORMS and each not in LOG_MESSAGES)
    assert found
    return found


@pytest.mark.parametrize("command", commands_in_sentences())
def test_a_command_in_a_sentence_exists_with_its_flags(command: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as ended:
        main([*command.partition(" -")[0].split(), "--help"])
    assert ended.value.code == 0
    assert set(re.findall(r" (-[\w-]+)", command)) <= set(re.findall(r"-[\w-]+", capsys.readouterr().out))


PROOFS_OF_TERMINATION = (
    "EC2 has not known it for minutes",
    "EC2 says terminated",
    "its Auto Scaling group terminated it",
)
"""Texts of the proof of loss that show a termination, and so are not blockers."""


def test_every_recovery_blocker_is_explained() -> None:
    """Searches for each message's longest constant part."""
    blocking = [each for each in recovery_blockers() if not each.startswith(PROOFS_OF_TERMINATION)]
    pieces = {max(each.split(PLACEHOLDER), key=len).strip() for each in blocking}
    assert len(pieces) > 10
    table = PAGES["operate"].partition("\n### What a recovery waits for\n")[2].partition("\n#")[0]
    assert not {piece for piece in pieces if piece not in table}
