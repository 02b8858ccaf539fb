"""The class of all argument parsers, `SuggestingParser`, which suggests what a mistyped word may have meant."""

import argparse
from collections.abc import Callable, Collection, Sequence
from typing import Any, NoReturn
lazy import difflib  # a valid command line needs no suggestion

from agent.cli.shared.passwords import without_passwords
from agent.model.units import one_of
from agent.system.terminal import one_line

MOST_SUGGESTIONS = 3

_RESTORE = "`recover --from` replaces the cluster with a backup, and `give-back` writes deleted keys back"
_ETCDCTL = ("get", "put", "del", "txn", "watch", "lease", "alarm", "defrag", "compaction", "endpoint", "user", "role")
OTHER_WORDS = {
    **dict.fromkeys(("restore", "rollback"), _RESTORE),
    "snapshot restore": f"{_RESTORE}. To write only a data directory, use etcd's own etcdutl",
    "snapshot status": "`snapshot list` shows the snapshots, and `snapshot verify` checks one",
    **dict.fromkeys(("backup", "backups"), "`snapshot take` makes a backup, and `snapshot list` lists them"),
    "logs": "`history` shows what changed. On an instance, journalctl has the logs of the agent and of etcd",
    "events": "`history` shows what changed",
    "failover": "`switchover` moves the leadership, and `recover` starts again after a lost quorum",
    "move-leader": "`switchover` moves the leadership",
    "pause": "`hold on --why TEXT` pauses changes to the cluster",
    "resume": "`hold off` releases a hold",
    **dict.fromkeys(("list", "ls"), "`clusters`, `members`, `snapshot list` and `volumes list` list things"),
    "member": "`members` lists the members, and `replace INSTANCE` retires one. The agents add and remove them",
    **dict.fromkeys(("nodes", "instances"), "`members` lists the members with their instances"),
    **dict.fromkeys(("health", "cluster-health"), "`status --check` gives the health as its exit code"),
    **dict.fromkeys(
        ("remove", "drain"), "`replace INSTANCE` retires a member; lower the group's capacity to have fewer"
    ),
    **dict.fromkeys(("cert", "certs"), "`tls` shows the CA and issues certificates"),
    "settings": "`config show` prints the settings",
    "demo": "`lab demo` runs a cluster on this computer",
    **dict.fromkeys(_ETCDCTL, "to run a command of etcdctl, put `etcd-asg-agent etcdctl` before it"),
}
"""Words that other tools use for a command, each with this program's commands for that purpose.

The advice is only printed. No command is run in the word's place, because most of these words have two meanings.
"""


def did_you_mean(typed: str, known: Collection[str]) -> str:
    """Return a question that names the most similar known words, with a space in front. Empty if none is similar."""
    # Three searches, of which the first with a result counts. A cutoff of 1 would accept only equal words.
    word = typed.lower()
    containing = (candidate for candidate in known if len(word) > 1 and word in candidate)
    close = (
        # 1. One very similar word, as after a typo.
        difflib.get_close_matches(word, known, n=1, cutoff=0.8)
        # 2. The words that contain the typed one. Those that begin with it come first.
        or sorted(containing, key=lambda candidate: candidate.index(word))[:MOST_SUGGESTIONS]
        # 3. Roughly similar words.
        or difflib.get_close_matches(word, known, n=MOST_SUGGESTIONS, cutoff=0.65)
    )
    return f" Did you mean {one_of(map(repr, close))}?" if close else ""


class SuggestingParser(argparse.ArgumentParser):
    """A parser whose errors suggest a correction. Its subparsers are of this class too."""

    divided: Callable[[Sequence[str]], tuple[list[str], list[str]]] | None = None
    """A function that divides the arguments into this parser's own and those for another program.

    The command `etcdctl` sets it, and gets the other program's arguments, unparsed, as `args.passed_on`.
    """

    def __init__(self, *args: Any, **options: Any) -> None:
        # This keeps the paragraphs and lists of a description, and wraps nothing. So write each for 80 columns.
        options.setdefault("formatter_class", argparse.RawDescriptionHelpFormatter)
        super().__init__(*args, **options)

    def error(self, message: str) -> NoReturn:
        """Print the usage and the message, and exit. The message may quote any word that was typed."""
        super().error(one_line(without_passwords(message)))

    def _check_value(self, action: argparse.Action, value: Any) -> None:
        """Check the value against the argument's choices, and add a suggestion to the error.

        This overrides the private method with which argparse checks every choice, including a command's name.
        """
        try:
            super()._check_value(action, value)
        except argparse.ArgumentError:
            _program, *command = self.prog.split()
            typed = " ".join((*command, str(value)))
            if instead := OTHER_WORDS.get(typed.lower()):
                raise argparse.ArgumentError(action, f"there is no command {typed!r}: {instead}") from None

            # The operator may have left out the dashes, as in `etcd-asg-agent version`.
            general_options = {"--help", "--version"} & set(self._option_string_actions)
            known = [*map(str, action.choices or ()), *general_options]
            if question := did_you_mean(str(value), known):
                raise argparse.ArgumentError(action, f"invalid choice: {value!r}.{question}") from None
            raise

    def parse_known_args(self, args: Any = None, namespace: Any = None) -> tuple[Any, list[str]]:
        """Parse as argparse does, but first take out the arguments that `divided` passes on to another program."""
        own, passed_on = (args, None) if self.divided is None else self.divided(args)
        parsed, unknown = super().parse_known_args(own, namespace)

        # argparse would leave this error to the main parser, whose usage does not show the command's options.
        if unknown:
            option = next((word.partition("=")[0] for word in unknown if word.startswith("--")), None)
            suggestion = "" if option is None else did_you_mean(option, self._option_string_actions)
            self.error(f"unrecognized arguments: {' '.join(unknown)}{suggestion and f'.{suggestion}'}")

        if passed_on is not None:
            parsed.passed_on = passed_on
        return parsed, unknown
