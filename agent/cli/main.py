"""`etcd-asg-agent`: parses the command line, runs the command, and turns errors into a message and an exit code.

Exit codes: 0 success, 1 failure, 2 invalid settings or arguments, 130 interrupted.

Only the module of the command that is run gets imported, so that `--help` and `status` start quickly. Its
`add_arguments(parser)` adds the options and sets `command`, the function that runs it and returns the exit code.
"""

import argparse
import errno
import gc
import sys
from collections.abc import Collection, Sequence
from functools import cache
from importlib import import_module
from itertools import chain
from pathlib import Path
from types import ModuleType

from agent import __version__
from agent.cli.shared import console
from agent.cli.shared.exit_codes import EXIT_FAILED, EXIT_INTERRUPTED, EXIT_USAGE
from agent.cli.shared.passwords import hiding_passwords
from agent.cli.shared.recording import recording
from agent.cli.shared.suggestions import SuggestingParser
from agent.model.commands import Options, using
from agent.model.faults import CallError
from agent.settings.problems import SettingsError
from agent.system.terminal import escaping
lazy from agent.cli.shared.as_root import distrust_links
lazy from agent.cli.shared.settings_arguments import same_cluster

DESCRIPTION = """\
Forms, repairs and backs up an etcd cluster on AWS Auto Scaling groups.
Run a command on an instance, or anywhere with AWS credentials and
--cluster NAME. Each has --help and --json."""

EPILOG = """\
To try it without an AWS account, run `etcd-asg-agent lab demo`."""

TASKS = {
    "Look": (
        ("clusters", "list the clusters of the account and region, with their health", "agent.cli.clusters"),
        ("status", "show the cluster's health, what is wrong, and what to do", "agent.cli.status.command"),
        ("members", "list the members with their instances and raft progress", "agent.cli.members"),
        ("history", "show what changed: generations, members, leader and backups", "agent.cli.history.command"),
        ("plan", "show what the agent would do now and why, without doing it", "agent.cli.plan"),
        ("space", "show what fills the database, and when its quota is reached", "agent.cli.space.command"),
        ("runbook", "print what an alert or a message means, and what to do", "agent.cli.runbook.command"),
    ),
    "Maintain": (
        ("hold", "pause or resume changes to the cluster; etcd keeps serving", "agent.cli.hold"),
        ("switchover", "transfer etcd's leadership to another voter", "agent.cli.switchover.command"),
        ("replace", "retire one member gracefully, and wait for its successor", "agent.cli.replace.command"),
        ("restart", "restart etcd on one member at a time, the leader last", "agent.cli.restart.command"),
        ("upgrade", "plan an etcd upgrade, or downgrade by one minor version", "agent.cli.upgrade.command"),
        ("etcdctl", "run etcdctl on this cluster as its administrator", "agent.cli.etcdctl.command"),
        ("quarantine", "list or delete quarantined data directories", "agent.cli.quarantine"),
        ("volumes", "list or delete the data volumes that outlive their instances", "agent.cli.volumes.command"),
    ),
    "Back up and restore": (
        ("snapshot", "take, save, list, verify, prune, test or read snapshots", "agent.cli.snapshot.command"),
        ("give-back", "write deleted keys, or a Kubernetes namespace, back", "agent.cli.give_back.command"),
        ("recover", "recover manually: exclude lost instances, or restore a backup", "agent.cli.recover.command"),
    ),
    "Move in or out": (
        ("adopt", "move a running cluster into this group, without downtime", "agent.cli.adopt.command"),
        ("release", "move the cluster to members without an agent", "agent.cli.adopt.release"),
    ),
    "Secure": (
        ("tls", "show or rotate the CA, or issue client certificates", "agent.cli.tls.command"),
        ("auth", "show etcd's authentication, or switch it on or off", "agent.cli.auth.command"),
        ("iam-policy", "print the IAM policy of an instance, a viewer or an operator", "agent.cli.iam_policy"),
    ),
    "Set up and try": (
        ("config", "check or show the settings, or print an example file", "agent.cli.config"),
        ("doctor", "check this machine for problems that would affect the agent", "agent.cli.doctor.command"),
        ("completion", "print a completion script for bash or zsh", "agent.cli.completion"),
        ("lab", "run a whole cluster on this computer, on an emulated AWS", "agent.cli.lab"),
    ),
}
"""The name, one-line help and module of each operator's command, under the heading of its group in `--help`."""

FOR_UNITS = (
    ("run", "run the agent, which manages this instance's etcd member", "agent.cli.run"),
    (
        "new-volume",
        "check whether EC2 created a volume for this launch of the instance",
        "agent.cli.volumes.new_volume",
    ),
)
"""The commands that only systemd's units call. `--help` leaves them out."""

COMMANDS = (*chain.from_iterable(TASKS.values()), *FOR_UNITS)

NAME_A_CLUSTER = (
    "Add --cluster NAME to say which cluster you mean. `etcd-asg-agent clusters` lists the names.",
    "Or give these settings in a file, as on an instance:",
)
"""Printed before the settings' problems if no cluster is named. Those problems are the list of "these settings"."""

SHARED_OPTIONS = ("--cluster", "--profile", "--region", "--config", "--set")
"""The options with a value that may also stand before the command's name."""

NO_ROOM = (errno.ENOSPC, errno.EDQUOT, errno.EFBIG)
"""The errors of a write that finds no room.

If one reaches `_run`, it comes from standard output. The code that writes other files turns them into a CallError.
"""


def main(argv: Sequence[str] | None = None) -> int:
    """Run one command and return its exit code. `argv` is given if another program, such as a test, calls this."""
    words = sys.argv[1:] if argv is None else argv

    # `escaping` filters the output, so that a quoted argument cannot control the terminal. `console.running` does the
    # same for the command. `recording` collects the command's changes, and uploads them for `history` at the end.
    with hiding_passwords(words):  # a command can raise a usage error too
        with escaping():
            args = parse(words, owns_process=argv is None)
        with console.running(args), using(_options_to_repeat(args)), recording():
            return _run(args)


def parse(argv: Sequence[str], *, owns_process: bool) -> argparse.Namespace:
    """Return the parsed arguments. If they are invalid, print the usage with the error, and exit.

    `owns_process` is false if the command runs inside another program's process.
    """
    # The first word that is no option names the command. Only that command's module is imported.
    ordered = _command_first(argv)
    plain_words = [word for word in ordered if not word.startswith("-")]
    parser = parser_for(plain_words[:1])
    if not argv:
        # A script that has lost its command must still fail.
        console.note(*parser.format_help().splitlines())
        raise SystemExit(EXIT_USAGE)

    args = parser.parse_args(ordered)

    # A command may run as root, while the data root belongs to another user, who could put links there. Root must not
    # follow those. Only the settings say where the data root is, so `load_settings` calls `args.on_data_root` later.
    # That function puts the whole process into a mount namespace of its own. This must not happen to another program's
    # process, nor to a command whose parser sets `for_units`: systemd's units act on the machine's own mounts.
    if owns_process and not getattr(args, "for_units", False):
        args.on_data_root = _distrust_links
    return args


@cache  # a command may load its settings twice
def _distrust_links(data_root: Path) -> None:
    """Make this process follow no symbolic link in the data root, except to the certificates."""
    distrust_links(data_root)


def _command_first(argv: Sequence[str]) -> list[str]:
    """Return the arguments with the shared options moved behind the command and its verb, where argparse needs them.

    So `--cluster prod status` works, as operators expect from the AWS CLI. The moved options stay in front of all
    other options, so that the last of two values still counts.
    """
    words: list[str] = []  # the command, its verb and any operands
    options: list[str] = []
    rest = list(argv)
    while rest and words not in (["lab"], ["etcdctl"]):  # these pass their arguments on, so those must not move
        word = rest[0]
        value_follows = word in SHARED_OPTIONS and len(rest) > 1 and not rest[1].startswith("-")  # --cluster prod
        value_is_attached = word not in SHARED_OPTIONS and word.partition("=")[0] in SHARED_OPTIONS  # --cluster=prod
        if value_follows:
            options.append(f"{word}={rest[1]}")
            del rest[:2]
        elif word == "--json" or value_is_attached:
            options.append(rest.pop(0))
        elif word.startswith("-"):
            break  # only the command's own parser knows whether this option takes a value
        else:
            words.append(rest.pop(0))

    return [*words, *options, *rest]


def _options_to_repeat(args: argparse.Namespace) -> Options:
    """Return the options that advised commands get."""
    # `--config` or `--set` alone adds nothing, so that advice on an instance stays short.
    if not any(getattr(args, name, None) for name in ("cluster", "profile", "region")):
        return Options()

    return same_cluster(args)


def _run(args: argparse.Namespace) -> int:
    """Run the command, and turn each expected exception into a message and an exit code."""
    try:
        code: int = args.command(args)
        console.flush()  # the lab prints without `console`, and a failure of its last write must be caught here too
    except SettingsError as error:
        lacks_name = any(problem.is_missing and problem.key == "cluster.name" for problem in error.problems)
        if "cluster" in args and lacks_name:  # suggest `--cluster` only if this command has that option
            console.note(*NAME_A_CLUSTER)
        return _print_problems(error, as_json=getattr(args, "json", False))
    except CallError as trouble:
        console.note(f"etcd-asg-agent: {trouble}")
        return EXIT_FAILED
    except KeyboardInterrupt:
        return EXIT_INTERRUPTED
    except OSError as error:
        if error.errno in NO_ROOM:
            console.note(f"etcd-asg-agent: the output is incomplete: {error.strerror}")
        elif not isinstance(error, BrokenPipeError):  # a closed pipe, as after `| head`, needs no message
            raise
        console.discard_output()
        return EXIT_FAILED

    return code


def _print_problems(error: SettingsError, *, as_json: bool) -> int:
    """Print the problems as lines on standard error, or as JSON on standard output. Return the exit code."""
    if as_json:
        problems = [
            {"key": problem.key, "source": problem.source, "got": problem.got, "expected": problem.expected}
            for problem in error.problems
        ]
        console.result({"ok": False, "problems": problems})
    else:
        console.note(*map(str, error.problems))
    return EXIT_USAGE


def parser_for(chosen: Collection[str]) -> argparse.ArgumentParser:
    """Return a parser that lists all commands, but knows the arguments of only the chosen ones."""
    parser = SuggestingParser("etcd-asg-agent", description=DESCRIPTION, epilog=EPILOG)
    parser.add_argument("--version", action="version", version=f"%(prog)s {__version__}")

    # argparse would list the commands that have a `help`, without headings. So only the chosen ones get theirs, which
    # the completion and the man page need. No command is chosen when the main `--help` is printed.
    commands = parser.add_subparsers(
        title="commands",
        description=_commands_by_task(),
        metavar="COMMAND",
        help="one of the commands above",
        required=True,
    )
    for name, text, module in COMMANDS:
        if name not in chosen:
            commands.add_parser(name)
        else:
            _import(module).add_arguments(commands.add_parser(name, help=text))

    return parser


def _commands_by_task() -> str:
    """Return the list of the operators' commands for the main `--help`, below the headings of `TASKS`."""
    groups = []
    for task, commands in TASKS.items():
        lines = (f"  {name:<12}{text}" for name, text, _ in commands)
        groups.append("\n".join((task, *lines)))
    return "\n\n".join(groups)


def _import(module: str) -> ModuleType:
    """Import a module and keep the garbage collector away from it. Modules are never garbage, and scanning is slow."""
    if module not in sys.modules:
        gc.disable()
        try:
            import_module(module)
            gc.freeze()
        finally:
            gc.enable()
    return sys.modules[module]
