"""The single commands in the manual's pages: those in blocks, and those in prose."""

import re
import shlex

from agent.cli.main import COMMANDS
from tests.kit.manual.pages import all_blocks, tokens

MESSAGES = ("status page failed", "members without an agent may still serve (`--exclude unmanaged` excludes them)")
"""Quoted messages that begin like a command."""
SHORT_FORMS = {name for name, *_ in COMMANDS} - {"etcdctl"}
"""The commands that a page may name without `etcd-asg-agent`. A bare `etcdctl` is etcd's own."""


def commands(*, in_prose: bool = True) -> list[tuple[str, str]]:
    """Return the section and the text of each command in a block, and of each code span that is or may be one."""
    found = [(block.section, command) for block in all_blocks() for command in block.commands]
    found += [(section, inner) for section, command in found for inner in re.findall(r"\$\((etcd.*?) \|", command)]
    for section, token in tokens() if in_prose else ():
        for span in (each.content for each in token.children or () if each.type == "code_inline"):
            if span in MESSAGES or " " not in span or " = " in span:
                continue
            if span.split()[0] in SHORT_FORMS:
                found.append((section, f"etcd-asg-agent {span}"))
            elif section == "lab.md#commands" and re.match(r"[a-z-]+ (ID|N|--)", span):
                found.append((section, f"etcd-asg-agent lab {span}"))
            else:
                found.append((section, span))
    return found


def calls_of(program: str, *, in_prose: bool = True) -> list[tuple[str, list[str]]]:
    """Return the section and the arguments of each call of a program, up to a pipe, a redirection or an ellipsis."""
    call = re.compile(rf"(?:^|\bsudo | -- )(?:\S*/)?{program} (.*?)(?:\s[|<>]|…|$)")
    found = [(section, call.search(re.sub(r"\$\(.*\)", "1", text))) for section, text in commands(in_prose=in_prose)]
    calls = [(section, shlex.split(each[1])) for section, each in found if each]
    assert calls, f"no page calls {program}"
    return calls
