"""Safety checks for changes of etcd's version.

An etcd must not run on data of a newer minor version. The checks of a join and of a restart ask this module whether
that would happen. Only minor versions are compared, such as 3.5 and 3.6, and never patch releases.
"""

from agent.model.etcd.cluster import Member
from agent.model.etcd.versions import number_of
from agent.model.observation import Observation
from agent.safety.shared import seen
from agent.safety.truth import UNKNOWN, Truth, every, exists, failing, given, truth


def check_end_downgrade(observed: Observation) -> tuple[str, ...]:
    """Require that this instance's learner is already in the member list, and has not started.

    No member can join during a downgrade, so a joining agent cancels the downgrade. etcd would then raise the cluster's
    version again at once, before this instance's older etcd has joined. An unstarted member in the list prevents that,
    because its version is unknown. Such a member has no name yet.
    """
    is_unstarted = seen.some_member(observed, lambda entry: observed.me.peer_url in entry.peer_urls and not entry.name)
    return failing(this_member_is_unstarted=is_unstarted)


def all_voters_are_newer(observed: Observation) -> Truth:
    """Return whether every voter stores its data in the format of a newer minor version than the installed one."""

    def is_newer(voter: Member) -> Truth:
        # etcd reports a `storage_version` only from 3.6 on. For an older etcd, the version of its binary stands in.
        return seen.status(
            voter.id, observed, lambda status: _is_newer(status.storage_version or status.version, observed)
        )

    return seen.voters(observed, lambda voters: bool(voters) & every(map(is_newer, voters)))


def may_open_the_data(observed: Observation) -> Truth:
    """Return whether nothing shows that the data is from a newer minor version than the installed etcd.

    An older etcd may write to such data before it exits. If a version is unknown, this check passes, and only the rule
    can refuse the start.

    A terminating instance may try anyway, because its data is about to be lost.
    """
    is_too_new = exists(observed.data_version, lambda version: _is_newer(version, observed))
    return seen.is_terminating(observed) | (not is_too_new.proven)


def _is_newer(version: str, observed: Observation) -> Truth:
    """Return whether this is a newer minor version than the installed one."""

    def is_newer_than(installed: str) -> Truth:
        theirs = number_of(version)
        ours = number_of(installed)
        return UNKNOWN if theirs is None or ours is None else truth(theirs[:2] > ours[:2])

    return given(observed.etcd_version, is_newer_than)
