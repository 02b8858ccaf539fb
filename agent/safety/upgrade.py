"""Safety checks for changes of etcd's version."""

from __future__ import annotations

from agent.model.etcd.cluster import Member
from agent.model.etcd.versions import number_of
from agent.model.observation import Observation
from agent.safety.shared import seen
from agent.safety.truth import UNKNOWN, Truth, every, exists, failing, given, truth


def check_end_downgrade(o: Observation) -> tuple[str, ...]:
    """Require an unstarted member. Without one of unknown version, etcd raises the cluster version again at once."""
    is_unstarted = seen.some_member(o, lambda each: o.me.peer_url in each.peer_urls and not each.name)
    return failing(this_member_is_unstarted=is_unstarted)


def all_voters_are_newer(o: Observation) -> Truth:
    """Return whether every voter stores its data in the format of a newer minor version than the installed one."""

    def is_newer(voter: Member) -> Truth:
        return seen.status(voter.id, o, lambda status: _is_newer(status.storage_version or status.version, o))

    return seen.voters(o, lambda voters: bool(voters) & every(map(is_newer, voters)))


def may_open_the_data(o: Observation) -> Truth:
    """Return whether nothing shows that the data is from a newer minor version. etcd would write to it and then exit.

    A terminating instance may try anyway, because its data is about to be lost.
    """
    is_too_new = exists(o.data_version, lambda version: _is_newer(version, o))
    return seen.is_terminating(o) | (not is_too_new.proven)


def _is_newer(version: str, o: Observation) -> Truth:
    """Return whether this is a newer minor version than the installed one."""

    def is_newer_than(installed: str) -> Truth:
        theirs, ours = number_of(version), number_of(installed)
        return UNKNOWN if theirs is None or ours is None else truth(theirs[:2] > ours[:2])

    return given(o.etcd_version, is_newer_than)
