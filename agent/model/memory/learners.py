"""When each learner last failed. An agent and a handover both remember that, before they promote one."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta

from agent.model.etcd.cluster import Answers, Membership
from agent.model.ids import MemberId


@dataclass(frozen=True, slots=True)
class Track:
    """A learner that has answered or crashed, so that a silence is no longer that of its first start."""

    read_at: datetime
    failed_at: datetime | None = None  # when it was last silent
    answers_since: datetime | None = None  # since when it was asked, and has answered, at every read

    @property
    def since_failure(self) -> timedelta | None:
        return None if self.failed_at is None else self.read_at - self.failed_at


Tracks = Mapping[MemberId, Track]


def tracks_after(
    before: Tracks, membership: Membership, answers: Answers, now: datetime, crashed: MemberId | None = None
) -> Tracks:
    """Return the learners' tracks after these answers. `crashed`: a member whose etcd is known to have crashed."""
    tracks = {}
    for member in (learner.id for learner in membership.learners):
        if member in before or member == crashed or answers.answered(member):
            is_silent = member in answers.of and not answers.answered(member)
            last = before.get(member, Track(now))
            answers_since = (last.answers_since or now) if answers.answered(member) else None
            tracks[member] = Track(now, now if is_silent else last.failed_at, answers_since)
    return tracks
