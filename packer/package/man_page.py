"""Prints the man page, made from the parser of the command line. `build` runs it."""

import argparse
import os
import re
import time
from collections.abc import Iterator

from agent import __version__
from agent.cli.completion import all_parsers
from agent.cli.shared.exit_codes import MEANINGS

DOC = "/usr/share/doc/etcd-asg-agent"
LISTS = {
    "EXIT STATUS": {str(code): text for code, text in MEANINGS.items()},
    "ENVIRONMENT": {
        "ETCD_ASG_AGENT__SECTION__KEY": "Sets section.key and overrides the file: ETCD_ASG_AGENT__LOG__LEVEL=debug.",
        "ETCD_ASG_AGENT_CLUSTER": "The default of --cluster, unless --config is given.",
        "NO_COLOR": "Turns colour off.",
    },
    "FILES": {
        "/etc/etcd-asg-agent/config.toml": "The settings. `etcd-asg-agent config example` explains each one.",
        "/var/lib/etcd": "etcd's data, and the agent's files beside it.",
        f"{DOC}/docs/index.md": "The manual. `etcd-asg-agent runbook` prints its pages.",
        f"{DOC}/docs/alerts.yaml": "Alerting rules for Prometheus.",
        f"{DOC}/docs/alertmanager.yaml": "Grouping and inhibition for Alertmanager.",
        f"{DOC}/docs/dashboard.json": "A dashboard for Grafana.",
        "/usr/bin/install-etcd": "Installs etcd, from a build or a verified release. See its `--help`.",
    },
}


def page() -> Iterator[str]:
    """Yield the lines of the page."""
    top, *commands = all_parsers()
    day = time.strftime("%Y-%m-%d", time.gmtime(int(os.environ["SOURCE_DATE_EPOCH"])))
    yield f'.TH ETCD-ASG-AGENT 1 {day} "{top.prog} {__version__}" "User Commands"'
    yield from (".nh", ".ad l", ".SH NAME", rf"{top.prog} \- keep an etcd cluster alive on AWS Auto Scaling groups")
    yield from (".SH SYNOPSIS", _usage(top), ".SH DESCRIPTION", *_body(top), ".SH COMMANDS")
    for command in commands:
        yield from (f".SS {_roff(command.prog.removeprefix(f'{top.prog} '))}", _usage(command), *_body(command))
    for title, items in LISTS.items():
        yield f".SH {title}"
        yield from (_item(name, text) for name, text in items.items())
    yield from (".SH SEE ALSO", ".BR systemctl (1),", ".BR journalctl (1)")


def _usage(parser: argparse.ArgumentParser) -> str:
    return _roff(" ".join(parser.format_usage().split()[1:]))


def _body(parser: argparse.ArgumentParser) -> Iterator[str]:
    yield from _prose(parser.description)
    formatter = parser.formatter_class(prog=parser.prog)
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            yield from (_item(verb.dest, verb.help or "") for verb in action._get_subactions())
        elif action.help != argparse.SUPPRESS and action.dest != "help":
            text = formatter._expand_help(action) if action.help else ""
            yield _item(formatter._format_action_invocation(action), text)
    yield from _prose(parser.epilog)


def _prose(text: str | None) -> Iterator[str]:
    """Yield the paragraphs. A line break stays after a sentence, and before an indented line."""
    for paragraph in (text or "").split("\n\n"):
        if paragraph.strip():
            yield ".PP\n" + re.sub(r"(?<=[.:])\n(?=\S)", "\n.br\n", _roff(paragraph.strip("\n")))


def _item(name: str, text: str) -> str:
    return f".TP\n\\fB{_roff(name)}\\fR\n{_roff(text)}"


def _roff(text: str) -> str:
    """Escape the text, so that `man` shows the very characters that have to be typed."""
    named = {"\\": r"\e", "-": r"\-", "'": r"\(aq", "`": r"\(ga", "~": r"\(ti", "^": r"\(ha", '"': r"\(dq"}
    escaped = "".join(named.get(each, each if each.isascii() else rf"\[u{ord(each):04X}]") for each in text)
    return re.sub(r"^(?=\.|$)", r"\\&", escaped, flags=re.MULTILINE)


if __name__ == "__main__":
    print(*page(), sep="\n")
