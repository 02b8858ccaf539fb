"""The newest snapshot was archived by S3: what recovery waits for, and what an older snapshot would lose.

An archived snapshot is whole, and S3 gives it out after a restore that takes minutes to hours. So recovery waits for
it and names the command. What was written since an older one is given up only on an operator's order
(`recover --from MANIFEST`).
"""

from __future__ import annotations

from collections.abc import Iterable
from datetime import timedelta

from agent.decide.recovery.source import in_history, is_of_its_past
from agent.decide.situation import do, wait
from agent.model.actions import AlertOperator, Blocker, Decision, Reason
from agent.model.archived import restore_commands
from agent.model.generation import GenerationRecord
from agent.model.rollback import standing
from agent.model.snapshot import Listed, SnapshotName


def find(name: SnapshotName | None, listed: Iterable[Listed]) -> Listed | None:
    """The snapshot of this name, if S3 has archived it and not restored it."""
    return next((each for each in listed if each.name == name and each.archived), None)


def await_its_restore(archived: Listed) -> Decision:
    """Alert the operator until a restore of all its objects is ordered, then wait for S3."""
    commands = restore_commands(archived.archived)
    if not commands:
        said = f"{archived.name} is in an archive, and S3 is restoring it: recovery goes on by itself after that"
        return wait(Blocker.RESTORE, said)
    hint = f"order its restore, and recovery goes on by itself: {commands}"
    return do(AlertOperator(hint, Reason.ARCHIVED_SNAPSHOT), because(archived))


def because(archived: Listed) -> str:
    """What happened, and what it means."""
    return f"{archived.name} is the snapshot to restore, and cannot be read: {state_of(archived)}"


def state_of(listed: Listed) -> str:
    """Where S3 keeps a snapshot that it does not give out; "" where it does."""
    tiers = ", ".join(sorted({each.tier for each in listed.archived}))
    ordered = ", and is restoring it" if all(each.restoring for each in listed.archived) else ""
    return f"S3 has archived it ({tiers}){ordered}" if tiers else ""


def what_to_do(archived: Listed) -> str:
    """For an operator's command: how its restore is ordered, or that it is."""
    commands = restore_commands(archived.archived)
    return f"order its restore: {commands}" if commands else "S3 is restoring it: wait"


def newest_readable(record: GenerationRecord, listed: Iterable[Listed]) -> Listed | None:
    """The newest snapshot that this generation can be restored from without waiting for S3."""
    able = (each for each in standing(listed) if not each.archived and is_of_its_past(each.name, record))
    return max(able, key=in_history, default=None)


def lost_by(older: SnapshotName, newest: SnapshotName) -> str:
    """What a recovery from the older snapshot gives up."""
    between = max(timedelta(0), newest.taken_at - older.taken_at)
    revisions = newest.revision - older.revision
    if newest.generation == older.generation and revisions == 0:
        return f"no key was written between {older} and {newest}"
    count = f", {revisions} revisions" if newest.generation == older.generation and revisions > 0 else ""
    return f"what was written in the {between} between {older} and {newest} is lost{count}"
