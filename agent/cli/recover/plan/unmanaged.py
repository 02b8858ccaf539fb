"""Says whether members without an agent may still run, and so rule out a recovery.

They read no record, so nothing fences them. Every plan needs the operator to stop them, and to say so with
`--exclude unmanaged`. That one name, `UNMANAGED`, stands for all of them.
"""

from agent.cli.recover.plan import imports
from agent.cli.recover.plan.report import RecoveryReport
from agent.cli.recover.plan.source import Source
from agent.model.bucket.handover import UNMANAGED, named_members
from agent.model.ids import ClientUrl, InstanceId
from agent.model.known import known_or


def advice_in_handover(facts: RecoveryReport) -> str:
    """Return how to keep the writes of the members without an agent, or "" if there are no such members."""
    if not facts.has_unmanaged_members:
        return ""
    return f"FIRST save the writes that only the members without an agent may have: {imports.how_to_save_first(facts)}"


def why_unmanaged_members_forbid_it(
    facts: RecoveryReport, source: Source, exclude: frozenset[InstanceId]
) -> str | None:
    """Return why members without an agent rule out a new generation, or None.

    No record stops such a member, so the next generation would be a second cluster beside it. They must be excluded,
    and none may be seen to run.
    """
    # Such members can exist in two ways: this cluster is in a handover, or the source was imported from a cluster that
    # has them.
    imported = source.imported
    in_handover = facts.has_unmanaged_members
    if not in_handover and (imported is None or not imported.unmanaged):
        return None

    answering = answering_unmanaged(facts, source)
    are_excluded = UNMANAGED in exclude | facts.excluded_ids
    if are_excluded and (unseen := unmanaged_unseen(facts, source)):
        return unseen
    if answering or not are_excluded:
        state = f"answer at {answering}" if answering else "may still serve"
        fix = f"{'finish the handover, or ' if in_handover else ''}stop them for good and add --exclude {UNMANAGED}"
        if imported is None:
            fix += f". {advice_in_handover(facts)}"
        elif not in_handover:
            fix += ". To copy a cluster that is to go on, name a file from `etcdctl snapshot save`"
        return f"members without an agent {state}, and no record can stop them: {fix}"

    return None


def unmanaged_to_check(facts: RecoveryReport, source: Source | None) -> dict[str, ClientUrl | None]:
    """Return the members without an agent, of a handover and of the source, each with its client URL if it is known.

    The key is the name for a message: that URL, or else the member's name.
    """
    named = named_members(facts.head, known_or(facts.observed.handover, None)) if facts.has_unmanaged_members else ()
    urls = () if source is None or source.imported is None else source.imported.unmanaged
    return {member.client_url or member.name: member.client_url for member in named} | {url: url for url in urls}


def unmanaged_unseen(facts: RecoveryReport, source: Source | None) -> str:
    """Return why this machine cannot tell whether members without an agent still run, or "" if it can.

    Their security group may admit only the fleet. So outside the fleet, silence proves nothing: only a refused
    connection shows that no etcd runs. If one of them answers, the result is "" too, and the caller refuses for that.
    """
    why = facts.unreachable  # not "" if this machine cannot ask the members at all
    elsewhere = facts.elsewhere  # not None if this machine is outside the fleet
    if not why and elsewhere is not None:
        unheard = sorted(
            name for name, url in unmanaged_to_check(facts, source).items() if url not in elsewhere.refusing
        )
        why = f"{', '.join(unheard)} may be closed to this machine. {elsewhere.way}" if unheard else ""
    if not why or answering_unmanaged(facts, source):
        return ""
    return f"members without an agent may still serve, and that cannot be checked: {why}"


def answering_unmanaged(facts: RecoveryReport, source: Source | None = None) -> str:
    """Return the URLs at which members without an agent run, as one text, or "".

    An open port counts too, because an etcd that has started without a quorum only accepts connections.
    """
    # A member that answers, but is no instance of the fleet, has no agent. Its key in `answers` is its client URL.
    urls: set[str] = {name for name in facts.answers if not facts.fleet.mentions(name)}
    urls.update(facts.unmanaged_up, () if source is None else source.still_running)
    return ", ".join(sorted(urls))
