"""The page of commands, from the argument parsers. argparse's own formatting varies by version, so it is not used."""

import argparse
import textwrap
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass

from agent.cli.main import COMMANDS, FOR_UNITS, TASKS, parser_for
from agent.cli.shared.places import PLACES
from agent.cli.shared.settings_arguments import add_settings_arguments
from tools.render_docs.markup import bullets, codes, help_text, inline, sentence, table, verbatim

INTRODUCTION = """\
These are the commands of `etcd-asg-agent`. Each prints its part of this page with `--help`, and
`etcd-asg-agent --version` prints the version. See also the [exit codes](exit-codes.md), and the forms of
[times and revisions](times.md)."""

WHERE = """\
Each entry says where its command runs. "Any machine" is an instance of the cluster or
[your own machine](../tasks/own-machine.md). The [ports](routes.md) are those of the cluster's instances. A replay
of the log archive also needs `etcd` and `etcdutl` on the `PATH`."""

STATE_DIR = """\
Each verb lists its options with `--help`. Except for `lab demo`, the default of `--state-dir` is
`$LAB_STATE_DIR`, or else `etcd-asg-agent-lab` in `$XDG_STATE_HOME` or `~/.local/state`."""
"""The parser's own text has this machine's folder in it."""

SHARED = """\
These choose the cluster and its [settings](settings.md).
A command takes all of them, unless its entry says otherwise."""

JSON = "`--json` prints the result as JSON. A command that also prints text then sends that to standard error."
PLAIN_JSON = ("print JSON", "print the result as JSON, and the text on standard error")
"""The help texts of `--json` that say no more than that."""

COMMON_OPTIONS = "Several commands have these options. They mean this, unless the command's entry explains them:"
COMMON = 4
"""An option with the same help in this many commands is explained once."""

WITHOUT_ENTRY = ("new-volume",)
"""Only a script of the image calls it."""


@dataclass(frozen=True, slots=True)
class Command:
    """A command, or a command with a verb."""

    name: str
    summary: str
    parser: argparse.ArgumentParser
    parents_description: str | None = None

    @property
    def anchor(self) -> str:
        return "#" + self.name.replace(" ", "-")

    @property
    def description(self) -> str:
        text = self.parser.description
        return text if text and text != self.summary else sentence(self.summary)

    @property
    def verbs(self) -> list[Command]:
        return [
            Command(
                f"{self.name} {each.dest}".strip(), each.help or "", action.choices[each.dest], self.parser.description
            )
            for action in self.parser._actions
            if isinstance(action, argparse._SubParsersAction)
            for each in action._get_subactions()
        ]

    @property
    def arguments(self) -> list[argparse.Action]:
        """The visible arguments, the positional ones first."""
        shown = (each for each in self.parser._actions if each.help != argparse.SUPPRESS and each.dest != "help")
        return sorted(shown, key=lambda each: bool(each.option_strings))


def all_commands() -> list[Command]:
    """Return each command, followed by its verbs."""
    program = Command("", "", parser_for({name for name, _, _ in COMMANDS}))
    return [each for command in program.verbs for each in (command, *command.verbs)]


def entries() -> list[Command]:
    """Return the commands that have an entry. The lab's verbs have only a row, because `--help` is at hand there."""
    return [each for each in all_commands() if each.name not in WITHOUT_ENTRY and not each.name.startswith("lab ")]


def page() -> Iterator[str]:
    yield from ("# Commands", INTRODUCTION, WHERE)
    rows = [
        ("" if index else task, f"[`{name}`](#{name})", inline(text))
        for task, commands in {**TASKS, "For systemd": FOR_UNITS}.items()
        for index, (name, text, _) in enumerate(commands)
        if name not in WITHOUT_ENTRY
    ]
    yield table(("task", "command", "purpose"), rows)
    parser = argparse.ArgumentParser(add_help=False)
    add_settings_arguments(parser)
    shared = [_explained(each) for each in parser._actions]
    yield from ("## Shared options", SHARED, bullets(shared), JSON)
    counts = Counter(_explained(each) for command in entries() for each in command.arguments if _needs_a_line(each))
    common = [line for line, count in counts.items() if count >= COMMON and line not in shared]
    yield from (COMMON_OPTIONS, bullets(common))
    for command in entries():
        yield from _entry(command, shared, common)


def _entry(command: Command, shared: list[str], common: list[str]) -> Iterator[str]:
    yield f"{'###' if ' ' in command.name else '##'} {command.name}"
    arguments = [] if command.verbs else command.arguments
    own = [each for each in arguments if _explained(each) not in shared]
    if not command.verbs:
        yield _usage(command, own)
    if command.description != command.parents_description:
        yield from help_text(command.description)
    if command.name in PLACES:
        yield f"**Runs** {inline(PLACES[command.name])}."
    if not command.verbs:
        yield from _shared_taken([each.option_strings[0] for each in arguments if each not in own], len(shared))
    yield bullets([_explained(each) for each in own if _needs_a_line(each) and _explained(each) not in common])
    yield from help_text(command.parser.epilog or "")
    if command.name == "lab":
        yield STATE_DIR
        yield table(("command", "purpose"), [(_lab_verb(each), inline(each.summary)) for each in command.verbs])


def _needs_a_line(action: argparse.Action) -> bool:
    return bool(action.help) and action.help not in PLAIN_JSON and not isinstance(action.choices, dict)


def _shared_taken(options: list[str], of: int) -> Iterator[str]:
    if len(options) < of:
        yield f"Of the shared options it takes {f'only {codes(options)}' if options else 'none'}."


def _lab_verb(verb: Command) -> str:
    operands = (_typed(each) for each in verb.arguments if not each.option_strings)
    return f"`{' '.join((verb.name, *operands))}`"


def _usage(command: Command, arguments: list[argparse.Action]) -> str:
    """Return the synopsis. Brackets mark what is optional, and a bar the arguments that exclude each other."""
    groups = {each: group for group in command.parser._mutually_exclusive_groups for each in group._group_actions}
    parts = []
    for action in arguments:
        if group := groups.get(action):
            choices = " | ".join(map(_typed, group._group_actions))
            parts.append(f"({choices})" if group.required else f"[{choices}]")
        else:
            required = action.required if action.option_strings else action.nargs in (None, "+")
            parts.append(_typed(action) if required else f"[{_typed(action)}]")
    unbroken = (each.replace(" ", "\0") for each in dict.fromkeys(parts))
    line = " ".join(("usage: etcd-asg-agent", command.name, *unbroken))
    lines = textwrap.fill(line, 80, subsequent_indent=" " * 7, break_on_hyphens=False, break_long_words=False)
    return verbatim(lines.replace("\0", " "))


def _typed(action: argparse.Action) -> str:
    """Return an argument as it is typed, such as `--lines N`."""
    value = str(action.metavar or "|".join(action.choices or ()) or action.dest.upper())
    if action.nargs in ("*", "+", argparse.REMAINDER):
        value = value.removesuffix("...") + "..."
    return " ".join((*action.option_strings[-1:], *([] if action.nargs == 0 else [value])))


def _explained(action: argparse.Action) -> str:
    text = (action.help or "") % vars(action)
    if action.default and action.nargs != 0 and "default" not in text:
        text += f" (default: {action.default})"
    return f"{codes((*action.option_strings[:-1], _typed(action)))}: {inline(text)}"
