"""Makes the commands that a message advises reach the same cluster, when they are pasted on the same machine.

For example, after `status --cluster prod`, the advice `etcd-asg-agent hold off` is printed with `--cluster prod`.
"""

from __future__ import annotations

import argparse
import re
import shlex

# The commands that get the flags. List a new command here if it takes `--cluster`, and if messages advise it.
# The flags must follow the verb, so a command with verbs is matched together with its verb.
_WITH_VERB = r"(?:auth|config|snapshot|tls|upgrade|volumes) [a-z]+|hold (?:on|off)"
_ALONE = (
    r"adopt|etcdctl|give-back|history|hold|iam-policy|members|plan|recover|release|replace|restart|space|status"
    r"|switchover"
)

# One of the flags, with a value. `--cluster` without a value does not count: etcdctl has its own flag of that name.
_FLAG = r" --(?:cluster|profile|region)[ =][^-\s`]"
_COMMAND = re.compile(rf"\betcd-asg-agent (?:{_WITH_VERB}|{_ALONE})(?![\w-])(?![^`\n]*{_FLAG})")
"""Matches one of these commands, unless it has such a flag before the closing backtick or the end of the line."""


def pasteable(text: str, args: argparse.Namespace) -> str:
    """Return the text, with the flags that chose the cluster added to each command that it advises."""
    # `--config` or `--set` alone adds nothing, so that advice on an instance stays short.
    if not any(getattr(args, name, None) for name in ("cluster", "profile", "region")):
        return text

    from agent.cli.shared.settings_arguments import same_cluster  # late, because `--help` needs no settings

    return _COMMAND.sub(lambda command: f"{command[0]} {shlex.join(same_cluster(args))}", text)
