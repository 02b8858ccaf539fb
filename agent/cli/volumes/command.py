"""`etcd-asg-agent volumes attach | detach | list | delete`: the data volumes that outlive their instances.

`attach` and `detach` run as root, from systemd's units:

- `attach` runs at each boot, before the volume is mounted. It leaves the volume's ID in two files. The *ID file*
  (`volumes.id_file`) tells the agent and `detach` which volume this boot uses. The *note* outlasts a reboot, and lets
  the next `attach` go on while EC2 does not answer.
- `detach` runs twice when the instance terminates, from `packer/image/volume_handover.py`. The first run has
  `--dry-run`, and confirms the termination before the script stops etcd. The second follows the unmount, and has
  `--hook-only` if the volume may still be in use.

`list` and `delete` are for operators. Both use the inventory, which joins EC2's volumes with the bucket's ledger.

Each verb imports its clients when it runs, so that `--help` starts quickly.
"""

import argparse
import json
import os
from collections.abc import Iterator, Sequence
from datetime import timedelta
from functools import partial
from pathlib import Path

from agent.cli.shared import console
from agent.cli.shared.confirming import NOT_DELETED, Concern, confirmed, name_subject, require_word
from agent.cli.shared.operator_input import wait_in_seconds
from agent.cli.shared.recording import changed
from agent.cli.shared.settings_arguments import add_settings_arguments, load_settings
from agent.cli.volumes.new_volume import volume_id
from agent.model.commands import advised
from agent.model.faults import Refused
from agent.model.ids import VolumeId
from agent.model.known import UnknownReason
from agent.system import durable_files
from agent.system.layout import table
lazy from agent.cli.shared.volume_inventory import PRICE_BASIS, Item, Use
lazy from agent.cli.shared.volume_listing import read_inventory
lazy from agent.cli.volumes.attach import Attaching
lazy from agent.cli.volumes.detach import confirm_termination, hand_over
lazy from agent.cli.volumes.note import Note
lazy from agent.cli.volumes.plan.attachment import Newcomer
lazy from agent.cli.volumes.wiring import new_volume_size, volume_clients
lazy from agent.host.kept_volume import attached
lazy from agent.wiring.clients import Wiring

DESCRIPTION = """\
With volumes.kept, a member's data volume outlives its instance and moves to the
next one in its zone. systemd runs `attach` and `detach` as root. `list` and
`delete` are for operators."""

ATTACH = """\
Attaches a free volume of this cluster in this zone, waits for one that is about
to be free, or creates one. Then it writes the volume's ID to volumes.id_file.
It is safe to run again. Without volumes.kept it does nothing."""

DETACH = """\
Detaches the unmounted volume from this instance, never by force, and completes
the terminating hook. It refuses unless this instance is terminating. The hook
is completed even if the volume is stuck."""

LIST = """\
Shows each volume that has the cluster's tags or a ledger in the bucket: where
EC2 has it, what the ledger says, and an estimate of its cost."""

DELETE = """\
Deletes volumes that are retired or were never used, and are not attached. It
needs an operator's credentials: the instance role does not allow
ec2:DeleteVolume."""

WARNING = "A retired volume may be the last source of writes that a recovery did not restore."


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.description = DESCRIPTION
    verbs = parser.add_subparsers(metavar="VERB", required=True)
    attach = verbs.add_parser("attach", help="give this instance a volume of the cluster", description=ATTACH)
    detach = verbs.add_parser("detach", help="release the volume of this terminating instance", description=DETACH)
    detach.add_argument(
        "--wait",
        type=wait_in_seconds,
        default=60,
        metavar="SECONDS",
        help="how long to wait for EC2 (default: %(default)s)",
    )
    detach.add_argument("--hook-only", action="store_true", help="the volume may be in use: only complete the hook")
    detach.add_argument("--dry-run", action="store_true", help="only check that this instance is terminating")
    listing = verbs.add_parser("list", help="show each volume with its use and cost", description=LIST)
    listing.add_argument("--json", action="store_true", help="print JSON")
    delete = verbs.add_parser("delete", help="delete retired or unused volumes permanently", description=DELETE)
    delete.add_argument("volumes", nargs="+", type=volume_id, metavar="VOLUME", help="an ID from `volumes list`")
    delete.add_argument("--yes", action="store_true", help="do not ask for confirmation")
    for verb, command in ((attach, _attach), (detach, _detach), (listing, _list), (delete, _delete)):
        add_settings_arguments(verb, for_units=verb in (attach, detach))
        verb.set_defaults(command=command)

    console.add_recorded_json(delete)


# ---- on an instance --------------------------------------------------------------------------------------------------


def _note(me: Newcomer) -> Note | None:
    """Return the file that remembers this instance's volume for the next boot. None without a `StateDirectory=`."""
    # systemd separates the paths with colons if a unit has several state directories.
    folder = os.environ.get("STATE_DIRECTORY", "").partition(":")[0]
    return Note(Path(folder) / "volume", me.instance, me.owner) if folder else None


def _attach(args: argparse.Namespace) -> int:
    """Attach a kept volume and write its ID to `volumes.id_file`. Do nothing unless `volumes.kept` is set."""
    settings = load_settings(args)
    if not settings.volumes.kept:
        return 0

    id_file = settings.volumes.id_file
    with durable_files.refusing(f"creating {id_file.parent}"):
        id_file.parent.mkdir(mode=0o755, parents=True, exist_ok=True)

    me, clients = volume_clients(settings, console.say)
    note = _note(me)
    attaching = Attaching(me, new_volume_size(settings), clients, None if note is None else note.volume())
    volume = attaching.run()
    durable_files.write(id_file, f"{volume}\n")
    console.say(f"{volume} is attached to {me.instance}")

    # The note lets the next boot go on if EC2 does not answer. This boot does not need it, so a failure is only shown.
    try:
        if note is not None:
            note.write(volume)
    except Refused as refusal:
        console.say(f"the next boot will need an answer from EC2: {refusal}")

    # The tags come last: etcd does not need them, and a failure to set them is only printed.
    attaching.correct_tags()
    attaching.add_user_tags(volume)
    return 0


def _detach(args: argparse.Namespace) -> int:
    """Detach this terminating instance's volume, unless `--hook-only` is given, and complete the hook."""
    settings = load_settings(args)
    if not settings.volumes.kept:
        raise Refused("nothing was detached: volumes.kept is not set", UnknownReason.OURS)

    me, clients = volume_clients(settings, console.say)
    wait = timedelta(seconds=args.wait)
    if args.dry_run:
        confirm_termination(me.instance, clients, wait)
        console.say(f"{me.instance} is terminating")
        return 0

    def volume_to_detach() -> VolumeId | None:
        """Return the volume that the ID file names, or None with `--hook-only`. Raise Refused while it is mounted."""
        if args.hook_only:
            return None
        if os.path.ismount(settings.etcd.data_root):
            raise Refused(f"{settings.etcd.data_root} is still mounted", UnknownReason.OURS)
        # The volume is about to leave this instance, so a later `attach` must not fall back on it.
        if (note := _note(me)) is not None:
            note.delete()
        return attached(settings.volumes.id_file)

    hand_over(me.instance, clients, volume_to_detach, wait)
    return 0


# ---- for operators ---------------------------------------------------------------------------------------------------


def _list(args: argparse.Namespace) -> int:
    items = read_inventory(Wiring(load_settings(args))).items()
    total_cost = _cost(items)
    retired_cost = _cost([item for item in items if item.use is Use.RETIRED])
    if args.json:
        costs = {"usd_per_month": total_cost, "retired_usd_per_month": retired_cost, "price_basis": PRICE_BASIS}
        console.result({"volumes": [_as_json(item) for item in items], **costs})
    elif not items:
        console.say("The cluster has no kept volumes.")
    else:
        console.say(*_table(items))
        console.say(
            f"About {total_cost:.2f} USD a month, {retired_cost:.2f} of it for retired volumes ({PRICE_BASIS})."
        )

    return 0


def _delete(args: argparse.Namespace) -> int:
    """Delete the named volumes after a confirmation. Raise Refused at the first one that must be kept."""
    clients = Wiring(load_settings(args))
    volume_ids = list(dict.fromkeys(args.volumes))
    selected = _deletable(read_inventory(clients).items(), volume_ids, "nothing was deleted")

    # Ask the operator, and then read the inventory again, because the prompt may have been open for long. Refuse if a
    # volume may no longer be deleted, or if its use is no longer the one that was shown.
    name_subject(clients.settings)
    confirmed(
        selected,
        ask=partial(require_word, "delete", yes=args.yes, warning=[*_table(selected), WARNING], refusal=NOT_DELETED),
        plan_again=lambda _: _deletable(read_inventory(clients).items(), volume_ids, "nothing was deleted"),
        concerns=lambda items: (Concern((item.id, item.use), f"the ledger of {item.id} has changed") for item in items),
    )

    for position, next_id in enumerate(volume_ids, start=1):
        # `confirmed` has just checked the first volume. An instance may have taken a later one in the meantime.
        if position > 1:
            _deletable(read_inventory(clients).items(), [next_id], "it was not deleted")
        clients.ebs.delete(next_id)
        changed("volumes", f"`volumes delete` deleted {next_id}")
        console.record(deleted=volume_ids[:position])  # for `--json`: those so far, in case a later deletion fails
        console.say(f"deleted {next_id}")

    return 0


def _deletable(items: Sequence[Item], volume_ids: Sequence[VolumeId], consequence: str) -> list[Item]:
    """Return the volumes with these IDs. Raise Refused unless all of them may be deleted.

    An item's `keep_because` says why it may not be deleted, and is None if it may. `consequence` ends the message.
    """
    by_id = {item.id: item for item in items}
    for name in volume_ids:
        why = by_id[name].keep_because if name in by_id else "it is not a volume of this cluster"
        if why is not None:
            raise Refused(f"{name} cannot be deleted: {why}; {consequence}. See {advised('volumes', 'list')}")
    return [by_id[name] for name in volume_ids]


def _cost(items: Sequence[Item]) -> float:
    """Return the volumes' cost in US dollars a month. A volume without a known price counts as 0."""
    return round(sum(item.dollars_a_month or 0.0 for item in items), 2)


def _table(items: Sequence[Item]) -> Iterator[str]:
    header = ("volume", "zone", "size", "USD/month", "in EC2", "instance", "ledger")
    return table([header, *map(_row, items)])


def _row(item: Item) -> tuple[object, ...]:
    volume = item.volume
    ledger = f"{item.use}: {item.detail}"
    if volume is None:
        return item.id, item.zone, None, None, "not listed", None, ledger
    cost = None if item.dollars_a_month is None else f"{item.dollars_a_month:.2f}"
    state = volume.attachments[0].state if volume.attachments else volume.state
    instances = ",".join(attachment.instance for attachment in volume.attachments) or None
    return item.id, item.zone, f"{volume.size.gib} GiB {volume.size.type}", cost, state, instances, ledger


def _as_json(item: Item) -> dict[str, object]:
    """Return the volume's object. `ec2` is null if EC2 does not list it, and `ledger` if it has no entry."""
    volume = item.volume
    entry = item.entry
    ec2 = None
    if volume is not None:
        ec2 = {
            "state": volume.state,
            "type": volume.size.type,
            "size_gib": volume.size.gib,
            "created_at": volume.created_at.isoformat(),
            "attachments": [{"instance": link.instance, "state": link.state} for link in volume.attachments],
        }
    return {
        "volume": item.id,
        "zone": item.zone,
        "use": item.use,
        "detail": item.detail,
        "deletable": item.keep_because is None,
        "usd_per_month": item.dollars_a_month,
        "ec2": ec2,
        "ledger": None if entry is None else json.loads(entry.to_json()),
    }
