"""What the search for a namespace tells the operator: notes on the state that it has found, and its refusals."""

from collections.abc import Callable, Iterator

from agent.cli.give_back.kubernetes import Namespace
from agent.cli.give_back.moment import BeforeDeletion, Encrypted, Moment
from agent.cli.give_back.scope import Scope
from agent.cli.give_back.source import Past, Place
from agent.cli.give_back.unsearched import Period, Unsearched, Why
from agent.cli.past.states import Copy
from agent.model.faults import CallError, NothingChanged, Refused
from agent.model.units import timestamp
from agent.system.quoting import abridged

TAKE = "if it was deleted in the last five minutes, run `snapshot take` at once, and then this command again"
"""Kubernetes' API server compacts every five minutes. Until then, a new snapshot's history has the deletion."""

MAY_BE_TERMINATING = "warning: the Namespace is encrypted. If it was Terminating by then, Kubernetes deletes it again."
CHECK_THE_NAME = "Otherwise check the name, and pass the API server's --etcd-prefix as --prefix"


def describe(namespace: Namespace, moment: Moment) -> str:
    if isinstance(moment, BeforeDeletion):
        when = "" if moment.deleted_at is None else f", at {timestamp(moment.deleted_at)}"
        return f"The deletion of {namespace} began with revision {moment.revision + 1}{when}."
    lacks = "The bucket does not show its deletion, so later changes are missing"
    return f"warning: this is the last known state of {namespace}. {lacks}: {TAKE}."


def earlier_namespace(
    past: Past, scope: Scope, copy: Copy, moment: Moment, command: Callable[[str], str]
) -> Iterator[Unsearched]:
    """Yield the time before this state, if the bucket has a state that may have an earlier namespace of that name."""
    if option := _option_before_creation(past, scope, copy, moment):
        oldest = (name.taken_at for name in past.stretches.names[:1])
        period = Period.around([*oldest, copy.replayed_until or copy.base.name.taken_at])
        yield Unsearched(period, Why.EARLIER, command(option))


def _option_before_creation(past: Past, scope: Scope, copy: Copy, moment: Moment) -> str | None:
    """Return the option for a state from before this Namespace was created, or None if no option can name one."""
    if copy.is_before_rollback:
        return None  # a revision would mean the present history's

    before_creation = moment.create_revision - 1
    if moment.has_creation:
        return copy.option(before_creation)

    # Otherwise use the newest snapshot from before then: replayed if the log archive continues it, or as it is.
    # The replay stays within the scope, because a `recover` may have undone the revisions after that.
    for position, name in reversed(list(enumerate(past.stretches.names))):
        last = min(before_creation, scope.revisions(name.generation))
        is_earlier = name.generation <= copy.generation and name.revision <= last
        if is_earlier and (stretch := past.stretches.at(position)) is not None:
            return f"--from {name}" if stretch.end is None else f"--at {last}"
    return None


def cannot_open(namespace: Namespace, place: Place, trouble: CallError) -> Refused:
    needs_etcd = f"a replay needs etcd on this machine, as on an instance; or, {TAKE}"
    todo = "name another state with --from" if place.entry is None else needs_etcd
    return Refused(f"the search for {namespace} stops: {trouble}; {todo}")


def deletion_is_hidden(namespace: Namespace, encrypted: Encrypted) -> Refused:
    why = f"{namespace} is encrypted, so its versions do not show when the deletion began"
    written = f"It was last written at revision {', '.join(map(str, encrypted.written_at))}"
    return NothingChanged(f"{why}. {written}. Name a state from before the deletion with --at or --from")


def no_earlier_one(namespace: Namespace) -> Refused:
    todo = "to give back objects that were deleted from it, name an earlier state with --at or --from"
    return NothingChanged(f"{namespace} exists, and the search found no earlier one that was deleted: {todo}")


def none_up_to_named(namespace: Namespace) -> Refused:
    what = f"the search found no active {abridged(namespace.key)} up to that point"
    return NothingChanged(f"{what}: leave out --from or --at. {CHECK_THE_NAME}")


def none_found(namespace: Namespace) -> Refused:
    return NothingChanged(f"the search found no active {abridged(namespace.key)}: {TAKE}. {CHECK_THE_NAME}")
