"""Recovery when S3 has archived the snapshot to restore.

An archived snapshot is intact, but S3 must first make it readable, which takes minutes to hours. S3 calls that a
restore too; it is not etcd's. Recovery waits for it, and shows the command that starts it. Only an operator can choose
an older snapshot instead and accept the lost writes (`recover --from MANIFEST`).

A snapshot has two objects, its data and its manifest. `ListedSnapshot.archived` lists those that cannot be read yet.

The rules call `find`, and then `await_s3_restore`. The other functions give the texts that the rules share with the
commands `recover` and `snapshot`.
"""

from collections.abc import Iterable
from dataclasses import replace

from agent.decide.situation import do, wait
from agent.model.aws.archived_objects import restore_commands
from agent.model.bucket.snapshot import ListedSnapshot, SnapshotName
from agent.model.decision.actions import AlertOperator, Decision
from agent.model.decision.advice import Do, Step
from agent.model.decision.reasons import Blocker, Reason


def find(name: SnapshotName | None, listed: Iterable[ListedSnapshot]) -> ListedSnapshot | None:
    """Return the snapshot with this name if S3 has archived it and not restored it yet, and else None."""
    return next((snapshot for snapshot in listed if snapshot.name == name and snapshot.archived), None)


def await_s3_restore(snapshot: ListedSnapshot) -> Decision:
    """Alert the operator until a restore is requested for all of the snapshot's objects, then wait for S3."""
    unrequested = (archived for archived in snapshot.archived if not archived.restoring)
    commands = [archived.restore_words(archived.key) for archived in unrequested]
    if not commands:
        why = f"{snapshot.name} is in an archive, and S3 is restoring it: recovery then continues automatically"
        return wait(Blocker.RESTORE, why)

    # There is one command for each object. Only the last step says what follows, because recovery needs all of them.
    steps = [Step(Do.RUN, command=command) for command in commands]
    steps[-1] = replace(steps[-1], what="the recovery continues once S3 has restored the snapshot")
    return do(AlertOperator.advising(Reason.ARCHIVED_SNAPSHOT, *steps), because(snapshot))


def because(snapshot: ListedSnapshot) -> str:
    """Return the sentence that recovery needs this archived snapshot, and cannot read it."""
    return f"{snapshot.name} is the snapshot to restore, and cannot be read: {state_of(snapshot)}"


def state_of(snapshot: ListedSnapshot) -> str:
    """Describe the snapshot's archive state, or return "" if it is readable."""
    tiers = ", ".join(sorted({archived.tier for archived in snapshot.archived}))
    restoring = ", and is restoring it" if all(archived.restoring for archived in snapshot.archived) else ""
    return f"S3 has archived it ({tiers}){restoring}" if tiers else ""


def what_to_do(snapshot: ListedSnapshot) -> str:
    """Return advice for a snapshot that `find` has returned: how to request S3's restore, or to wait for it."""
    commands = restore_commands(snapshot.archived)
    return f"order its restore: {commands}" if commands else "S3 is restoring it: wait"
