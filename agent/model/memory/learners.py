"""When each learner last failed to answer, so that one which keeps crashing is not promoted between two crashes.

The agents keep this in their memory. `adopt` and `release` keep it too, for the learners that they promote.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta

from agent.model.etcd.cluster import Answers, Membership
from agent.model.ids import MemberId


@dataclass(frozen=True, slots=True)
class Track:
    """How one learner has answered Status. The track begins when the learner first answers or crashes.

    Before that, silence is normal: a new learner does not answer while it receives the database.
    """

    read_at: datetime  # when this track was last updated
    failed_at: datetime | None = None  # when the learner was last asked, and was silent
    answers_since: datetime | None = None
    """Since when the learner has answered at every update. Unlike `failed_at`, this is also reset by an update in which
    the learner was not asked."""

    @property
    def since_failure(self) -> timedelta | None:
        """How long before the last update it was last silent. None: it never was."""
        return None if self.failed_at is None else self.read_at - self.failed_at


Tracks = Mapping[MemberId, Track]


def tracks_after(
    before: Tracks, membership: Membership, answers: Answers, now: datetime, crashed: MemberId | None = None
) -> Tracks:
    """Return the learners' tracks after these answers. A member that was promoted or removed loses its track.

    `crashed` is a member whose etcd is known to have crashed. Its silence is a failure even if it never answered.
    """
    tracks = {}
    for member in (learner.id for learner in membership.learners):
        has_answered = answers.answered(member)
        if member in before or member == crashed or has_answered:
            is_silent = member in answers.of and not has_answered  # one that was not asked is not silent
            last = before.get(member, Track(now))
            tracks[member] = Track(
                read_at=now,
                failed_at=now if is_silent else last.failed_at,
                answers_since=(last.answers_since or now) if has_answered else None,
            )
    return tracks
