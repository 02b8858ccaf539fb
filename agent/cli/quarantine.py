"""`etcd-asg-agent quarantine list | delete NAME…`: shows or deletes the quarantined data on this machine's disk.

An *entry* is one item directly in `quarantine/`, normally a folder with a fenced member's data. The command works
without an agent, etcd or AWS. `delete` tries AWS only to name the account, and to record the deletion for `history`.
"""

import argparse
import shutil
import textwrap
from collections.abc import Sequence
from functools import partial
from pathlib import Path

from agent.cli.shared import console
from agent.cli.shared.confirming import NOT_DELETED, confirmed, name_subject, require_word
from agent.cli.shared.on_an_instance import refuse_by_name
from agent.cli.shared.recording import changed
from agent.cli.shared.settings_arguments import add_settings_arguments, load_settings
from agent.host import quarantine
from agent.host.quarantine import Entry
from agent.model import units
from agent.model.faults import Refused
from agent.settings.schema import Settings
from agent.system import durable_files

DESCRIPTION = """\
The agent moves data that must not serve again to quarantine/ below
etcd.data_root. The name of each folder gives the time of the move, the
generation and the reason. The agent deletes only older folders on a kept volume
that snapshots provably contain (volumes.expire_quarantine)."""

WARNING = "Data of an older generation may be the last source of writes that a recovery did not restore."


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.description = DESCRIPTION
    verbs = parser.add_subparsers(metavar="VERB", required=True)
    listing = verbs.add_parser("list", help="show each folder with its size", description=DESCRIPTION)
    deleting = verbs.add_parser("delete", help="delete folders permanently", description=textwrap.fill(WARNING, 80))
    deleting.add_argument("names", nargs="+", metavar="NAME", help="a name from `quarantine list`")
    deleting.add_argument("--yes", action="store_true", help="do not ask for confirmation")
    for verb, command in ((listing, _list), (deleting, _delete)):
        add_settings_arguments(verb)
        verb.set_defaults(command=command)
    listing.add_argument("--json", action="store_true", help="print JSON")
    console.add_recorded_json(deleting)


def _settings(args: argparse.Namespace) -> Settings:
    """Return the settings. Refuse `--cluster`, because a cluster's name does not say which instance's disk is meant."""
    settings = load_settings(args)
    refuse_by_name(settings, "`quarantine` reads one instance's disk, so it")
    return settings


def _list(args: argparse.Namespace) -> int:
    root = _settings(args).etcd.data_root
    entries = quarantine.entries(root)
    with durable_files.refusing(f"measuring the disk of {root}"):
        size, _, free = shutil.disk_usage(root)
    if args.json:
        console.result({"entries": _as_json(entries), "disk_size_bytes": size, "disk_free_bytes": free})
        return 0

    for entry in entries:
        console.say(_line(entry))

    content = f"takes {units.size(sum(entry.size_bytes for entry in entries))}" if entries else "is empty"
    console.say(f"{root / quarantine.NAME} {content}; {units.size(free)} of {units.size(size)} are free.")
    return 0


def _delete(args: argparse.Namespace) -> int:
    """Delete the named entries after confirmation. A symbolic link is removed, not followed."""
    console.record(deleted=[])
    settings = _settings(args)
    selected = _select(settings.etcd.data_root, args.names)

    # Say which cluster this is, and ask. The prompt may stay open for long, so the entries are checked again after it.
    name_subject(settings)
    selected = confirmed(
        selected,
        ask=partial(
            require_word, "delete", yes=args.yes, warning=[*map(_line, selected), WARNING], refusal=NOT_DELETED
        ),
        plan_again=lambda _: _select(settings.etcd.data_root, args.names),
    )

    # Record and print each deletion at once, so that a later failure does not hide it.
    for count, entry in enumerate(selected, start=1):
        with durable_files.refusing(f"deleting {entry.path}"):
            if not entry.path.is_symlink() and entry.path.is_dir():
                shutil.rmtree(entry.path)
            else:
                entry.path.unlink()
        console.record(deleted=_as_json(selected[:count]))
        changed("quarantine", f"`quarantine delete` deleted {entry.path.name}")
        console.say(f"deleted {_line(entry)}")

    return 0


def _select(root: Path, names: Sequence[str]) -> list[Entry]:
    """Return the entries with these names. Raise Refused unless all of them can be deleted.

    A name is only looked up among the entries, and never joined to a path. So `../data` cannot reach the live data.
    """
    by_name = {entry.path.name: entry for entry in quarantine.entries(root)}
    wanted = dict.fromkeys(name.rstrip("/") for name in names)  # in order, each only once; a shell may append the "/"
    for name in wanted:
        if name not in by_name:
            raise Refused(f"{name} is not in the quarantine, so nothing was deleted: see `quarantine list`")
        # data/ may be a link or a bind mount that leads into the entry. The entry is then etcd's live data.
        if quarantine.is_in_use(root, by_name[name].path):
            raise Refused(f"{name} holds etcd's current data or a mounted filesystem, so nothing was deleted")
    return [by_name[name] for name in wanted]


def _as_json(entries: Sequence[Entry]) -> list[dict[str, object]]:
    return [{"name": entry.path.name, "size_bytes": entry.size_bytes} for entry in entries]


def _line(entry: Entry) -> str:
    return f"{units.size(entry.size_bytes):>11}  {entry.path.name}"
