"""Finds the data at this site that is better than the bucket copy that `recover --from-copy` would restore. Pure.

An operator may turn to the copy because this site's bucket is lost. But a lost bucket stops no member, so a quorum or a
disk here may still have every write. `recover --records` then writes the lost records again, and loses nothing.

Only data of the copy's cluster counts, or of a *descendant*: a later generation that was recovered from that cluster.
Another cluster's data does not: that of a rehearsal, or the empty one that new instances form on an emptied bucket.

`source` is the manifest of the state to restore. `facts.head` is this site's newest record, not the copy's.
"""

from collections.abc import Iterator

from agent.cli.recover.plan import suggestions
from agent.cli.recover.plan.copies import Copy, OldSiteIs
from agent.cli.recover.plan.report import RecoveryReport, without_fresh_report
from agent.model.bucket.generation import Report
from agent.model.bucket.snapshot import Manifest
from agent.model.commands import advised


def why_refused(facts: RecoveryReport, copy: Copy, source: Manifest, exclude: frozenset[str]) -> str | None:
    """Return why the copy must not replace this site's data, or None."""
    # An operator who has chosen a state gets only the warnings: the later writes may be the damage to undo.
    better = None if copy.is_chosen else next(better_than_copy(facts, copy, source, exclude), None)
    if better is None:
        return None

    anyway = f"Only to go back to the copy, and lose all later writes, add --from {source.name.revision}"
    return f"nothing was changed, because {better}. {anyway}"


def better_than_copy(facts: RecoveryReport, copy: Copy, source: Manifest, exclude: frozenset[str]) -> Iterator[str]:
    """Yield what has later writes than the source, or may have, each with the way to keep them.

    `exclude` has the instances and volumes that the operator gives up with this command.
    """
    # A serving cluster has every write, so its disks need no mention.
    if serving := _serving_members(facts, copy, source):
        yield serves(serving, lacks_records=facts.head is None or facts.head.generation < _generation(source))
        return

    given_up = exclude | facts.excluded_ids
    for disk in facts.with_data:
        if given_up.isdisjoint((disk.instance, disk.volume)) and _may_have_more(facts, copy, source, disk):
            yield f"the disk of {disk.instance} may have later writes than the copy: {_way_to_keep(facts, disk)}"
    # If the copy is of this very cluster, an instance that cannot be asked may be one of its members.
    if copy.way is OldSiteIs.THIS_ONE and (unread := ", ".join(sorted(_unread(facts) - given_up))):
        way = facts.unreachable or "Start what is stopped, and follow `status` there"
        records = advised("recover", "--records")
        yield f"{unread} may have every write, and cannot be asked: then {records} loses nothing. {way}"


def serves(members: str, *, lacks_records: bool) -> str:
    """Return the advice for a cluster that serves on `members` while its backups are lost. Other plans use it too."""
    way = f"{advised('recover', '--records')} loses nothing, and " if lacks_records else "it needs no restore: "
    return f"the cluster still serves on {members}, with every write. If its data is right, {way}the agents back it up"


def _generation(source: Manifest) -> int:
    """Return the generation that the state to restore is of."""
    assert source.replayed is not None  # `BackupStates` always sets it; its `base` is the snapshot in the copy
    return source.replayed.base.generation


def _may_descend(facts: RecoveryReport, copy: Copy) -> bool:
    """Return whether a later generation here may come from the copy's cluster, although it has another cluster ID.

    Each recovery changes that ID, so the ID cannot rule a descendant out. The cluster here counts as unrelated only if
    the copy is of another site, and this site has its original record. A record that is lost, or that
    `recover --records` wrote again, does not say where the cluster came from.
    """
    return copy.way is OldSiteIs.THIS_ONE or facts.head is None or facts.head.provenance.rewritten is not None


def _serving_members(facts: RecoveryReport, copy: Copy, source: Manifest) -> str:
    """Return the members here that serve the copy's cluster, or a descendant with later revisions, as one text."""
    # One generation has one cluster ID. So if this site's generation has the source's number, a member with another
    # ID is of an unrelated cluster.
    may_be_descendant = _may_descend(facts, copy) and (
        facts.head is None or facts.head.generation != _generation(source)
    )
    return ", ".join(
        name
        for name, status in sorted(facts.answers.items())
        if status.sees_a_leader
        if status.cluster_id == source.cluster_id or (may_be_descendant and status.revision > source.name.revision)
    )


def _may_have_more(facts: RecoveryReport, copy: Copy, source: Manifest, disk: Report) -> bool:
    """Return whether this disk may have later writes than the state to restore."""
    # Without the same cluster ID, raft positions cannot be compared, so the generations decide. A disk that names no ID
    # may be of the source's own generation. A disk with another ID is not, so it counts only if it is of a later one.
    if disk.cluster_id is None:
        return _may_descend(facts, copy) and (disk.generation or 0) >= _generation(source)
    if disk.cluster_id != source.cluster_id:
        return _may_descend(facts, copy) and (disk.generation or 0) > _generation(source)

    # The disk is of the copy's cluster, so raft positions can be compared. The state ends where the log archive does
    # if it is a replay (`chunk` is not 0) that neither an error nor the operator's choice has cut short. A disk that
    # reports no position may have anything.
    assert source.replayed is not None
    has_whole_archive = source.replayed.chunk and not source.replayed.stopped and not copy.is_chosen
    end = copy.log_end if has_whole_archive and copy.log_end is not None else source.end
    return disk.position is None or disk.position.end > end


def _way_to_keep(facts: RecoveryReport, disk: Report) -> str:
    """Return the advice that keeps this disk's writes."""
    if disk.trouble:  # what is wrong with its data, or why its agent cannot rescue it
        return f"{disk.trouble}, so try `recover --from PATH` there"
    option, condition = suggestions.how_to_keep(facts, disk)
    return f"{suggestions.recover_with(option)} keeps them{condition}"


def _unread(facts: RecoveryReport) -> set[str]:
    """Return the instances that are stopped, or whose etcd may serve although it has not answered.

    A missing report proves nothing, because the agents of a serving cluster write none. So a silent instance counts if
    its client port is known to be open, or if this machine has no route to check that.
    """
    silent = set(without_fresh_report(facts)) - set(facts.answers)
    return {*suggestions.stopped_instances(facts), *(silent if facts.unreachable else silent & facts.listening)}
