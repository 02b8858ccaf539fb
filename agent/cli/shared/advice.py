"""Makes the commands that a message advises reach the same cluster, when they are pasted on the same machine."""

from __future__ import annotations

import argparse
import re
import shlex

_WITH_VERB = r"(?:auth|config|snapshot|tls|upgrade|volumes) [a-z]+|hold (?:on|off)"
_ALONE = (
    r"adopt|etcdctl|give-back|history|hold|iam-policy|members|plan|recover|release|replace|restart|space|status"
    r"|switchover"
)
_FLAG = r" --(?:cluster|profile|region)[ =][^-\s`]"  # without a name, `--cluster` is etcdctl's
_COMMAND = re.compile(rf"\betcd-asg-agent (?:{_WITH_VERB}|{_ALONE})(?![\w-])(?![^`\n]*{_FLAG})")
"""A command that works on any machine, and does not have the flags yet."""


def pasteable(text: str, args: argparse.Namespace) -> str:
    """Return the text with the flags that chose the cluster in each command. Without such a flag, it is unchanged."""
    if not any(getattr(args, name, None) for name in ("cluster", "profile", "region")):
        return text
    from agent.cli.shared.settings_arguments import same_cluster  # late, because `--help` needs no settings

    return _COMMAND.sub(lambda found: f"{found[0]} {shlex.join(same_cluster(args))}", text)
