"""What an agent remembers of the etcd on its own instance: how long it has run, and how often it has crashed.

The rules recognise a crash loop by a series of *quick exits*: exits without a stable run in between. The first exit
after a long run counts too, as number 1. The count begins again whenever the earlier exits no longer predict another:

- etcd stays up;
- the disk has data, and the earlier exits happened without any, as in a join that failed at first;
- the agent stops a running etcd on purpose;
- the data goes to the quarantine, or the disk is prepared for a new member.
"""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime, timedelta

from agent.model.copying import replace
from agent.model.decision.actions import Action, Quarantine, ReloadEtcd, StampIdentity, StartEtcd, StopEtcd, StopReason
from agent.model.etcd.cluster import Membership, MemberStatus
from agent.model.etcd.members import Damaged
from agent.model.host.certificates import IssuedCertificates
from agent.model.host.disk import Data, Disk, EtcdRunning, EtcdStopped, Stage, StartFailure
from agent.model.host.tls import LocalTls
from agent.model.known import NOT_ASKED, Unknown, known_or
from agent.model.memory.attempts import Attempt
from agent.model.observation import Observation, is_settled

STABLE_AFTER = timedelta(seconds=30)
"""An etcd that has run for this long, and answers, ends a series of quick exits."""

STABLE_UNANSWERED_AFTER = timedelta(minutes=10)
"""An etcd that does not answer must run for this long to end the series. It answers nothing without a quorum, so an
answer cannot be required. But it may also load a large database for minutes, and then crash."""

CRASH_LOOP_EXITS = 2
"""After this many quick exits of etcd in a row, the agent looks for the cause."""

LEARNER_EXITS = 3
"""After this many, with no cause on the host, a learner is removed."""


@dataclass(frozen=True, slots=True)
class FailedJoin:
    """The last crash of a learner that kept crashing."""

    at: datetime  # when its data was last seen in place
    exit: EtcdStopped


@dataclass(frozen=True)
class LocalEtcdMemory:
    """The local etcd process and its member."""

    version: str = ""  # of the installed binary
    db_size_bytes: int = 0  # when it last answered
    running_since: datetime | None = None  # since this agent started it, or first saw it running

    # Its exits
    exited_at: datetime | None = None  # when it was last found to have exited by itself
    quick_exits: int = 0  # how many times in a row it exited soon after its start, on this data
    unexplained_exits: int = 0
    """How many of those exits came after the last start failure or change of version, so that a fix gets a new try."""
    exited_without_data: bool = False  # at its last exit the disk had no data, so it had not become a member yet
    stable_at: datetime | None = None  # when it last answered after a run of `STABLE_AFTER`, by the wall clock
    failed_join: FailedJoin | None = None
    """Set once a learner has crashed `LEARNER_EXITS` times. It outlasts that learner's data, to delay the next join."""
    damage: str = ""  # what is known to be damaged in the data on which it keeps exiting

    # Its service
    must_reload: bool = False  # it trusts other CAs than those in its files
    serving_since: datetime | None = None  # since when it has been a working voter (`is_settled`)
    unsettled_since: datetime | None = None
    """Since when it has not been a working voter. Each action that may change a member restarts this time."""

    def after(self, observed: Observation) -> LocalEtcdMemory:
        """Return the memory after this round: etcd's version, its quick exits, and since when it serves or does not."""
        # Exits without data say nothing about an etcd that has got its data. Forget them, and then update as usual.
        if self.exited_without_data and _has_data(observed):
            return _without_exits(self).after(observed)

        updated = self._after_process(observed)
        version = known_or(observed.etcd_version, self.version)
        settled = is_settled(observed)
        db_size_bytes = observed.local.db_size_bytes if isinstance(observed.local, MemberStatus) else self.db_size_bytes

        # The unexplained exits are the latest of the quick ones. So they grow with each new exit, and fall to 0 when
        # the series ends. A cause on the host explains all exits so far, and another version may have fixed them.
        new_exits = updated.quick_exits - self.quick_exits  # negative if the series has ended
        unexplained = max(0, min(updated.quick_exits, self.unexplained_exits + new_exits))
        explained = isinstance(observed.obstacle, StartFailure) or version != self.version

        # A failed join is remembered until its cause may be fixed, or etcd runs without a series of exits.
        runs_without_exits = isinstance(observed.process, EtcdRunning) and not updated.quick_exits
        new_failed_join = _failed_join(observed) if unexplained >= LEARNER_EXITS else None
        last_failed_join = new_failed_join or self.failed_join

        return replace(
            updated,
            version=version,
            db_size_bytes=db_size_bytes,
            unexplained_exits=0 if explained else unexplained,
            failed_join=None if explained or runs_without_exits else last_failed_join,
            damage=updated.damage_after(observed),
            must_reload=self._must_reload(observed),
            serving_since=(self.serving_since or observed.now) if settled else None,
            unsettled_since=None if settled else self.unsettled_since or observed.now,
        )

    def after_attempt(self, attempt: Attempt) -> LocalEtcdMemory:
        """Return the memory after an action, so that a stop on purpose does not count as an exit."""
        if not attempt.may_have_changed_member:
            return self

        updated = replace(self, unsettled_since=None if self.unsettled_since is None else attempt.at)
        if isinstance(attempt.action, StartEtcd):
            return replace(updated, running_since=attempt.at)  # it may exit before the next round sees it running
        if attempt.action == StopEtcd(StopReason.FENCED):
            return replace(updated, running_since=None)  # the exits still decide how the quarantine keeps the data
        if isinstance(attempt.action, StopEtcd | ReloadEtcd):
            return replace(_without_exits(updated), running_since=None)
        if attempt.done and _begins_anew(attempt.action):
            return _without_exits(updated)

        return updated

    def _after_process(self, observed: Observation) -> LocalEtcdMemory:
        """Count an exit, or end the series once etcd has run for long enough."""
        match observed.process:
            case EtcdRunning():
                since = self.running_since or observed.now
                answers = isinstance(observed.local, MemberStatus)
                if observed.now - since < (STABLE_AFTER if answers else STABLE_UNANSWERED_AFTER):
                    return replace(self, running_since=since)
                stable_at = observed.wall if answers else self.stable_at
                return replace(self, running_since=since, quick_exits=0, stable_at=stable_at)
            case EtcdStopped() if self.running_since is not None:
                exited = replace(self, running_since=None, exited_at=observed.now, quick_exits=self.quick_exits + 1)
                return replace(exited, exited_without_data=isinstance(observed.disk, Disk) and not _has_data(observed))
            case _:
                return self

    def damage_after(self, observed: Observation) -> str:
        """Return the damage that is known. It outlasts the moments in which etcd runs before it exits again."""
        running_for = observed.now - (self.running_since or observed.now)
        if self.quick_exits < CRASH_LOOP_EXITS or running_for >= STABLE_AFTER:
            return ""

        for inspection in (observed.survey, observed.pages):
            if isinstance(inspection, Damaged):
                return inspection.why
        if isinstance(observed.process, EtcdStopped) and observed.process.found_damage:
            return f"etcd: {observed.process.message}"

        # Earlier damage is refuted if a search of all pages has found none, or if etcd answers.
        is_refuted = observed.pages is None or isinstance(observed.local, MemberStatus)
        return "" if is_refuted else self.damage

    def _must_reload(self, observed: Observation) -> bool:
        """Return `must_reload` after this round. It keeps its value while the round cannot tell.

        So it stays set during the restart, until etcd answers again. The next member's agent waits for that.
        """
        outdated = trusts_outdated_authorities(observed)
        return self.must_reload if outdated is None else outdated


def _without_exits(memory: LocalEtcdMemory) -> LocalEtcdMemory:
    return replace(memory, quick_exits=0, unexplained_exits=0, exited_without_data=False)


def _has_data(observed: Observation) -> bool:
    return isinstance(observed.disk, Disk) and observed.disk.data is Data.PRESENT


def _begins_anew(action: Action) -> bool:
    """Return whether the action sets the data aside, or prepares an empty disk for a new member."""
    return isinstance(action, Quarantine) or (isinstance(action, StampIdentity) and action.prepare)


def trusts_outdated_authorities(observed: Observation) -> bool | None:
    """Return whether the local etcd must restart to load the CAs. None: this round cannot tell."""
    # 1. The operator's CA bundles. This is unknown if the TLS files are, or if no bundles are in use.
    changed = observed.tls.bundles_changed if isinstance(observed.tls, LocalTls) else observed.tls
    if changed is True:
        return True
    if not isinstance(observed.local, MemberStatus):
        return None
    if observed.issued == NOT_ASKED:  # the agent issues no certificates, so only the bundles count
        return known_or(changed, None)

    # 2. The agents' own CAs: compare what etcd's handshake shows with what its files have.
    trusted = None if isinstance(observed.trusting, Unknown) else observed.trusting.get(observed.local.member_id)
    if trusted is None or isinstance(trusted, Unknown) or not isinstance(observed.issued, IssuedCertificates):
        return None

    return trusted != frozenset(observed.issued.authorities.trusted)


def _failed_join(observed: Observation) -> FailedJoin | None:
    """Return the crash if the stopped etcd has the data of a learner, or of a member that has never answered."""
    disk = observed.disk
    identity = disk.identity if isinstance(disk, Disk) and disk.data is Data.PRESENT else None
    if identity is None or not isinstance(observed.process, EtcdStopped) or observed.process.ended_on_purpose:
        return None

    entry = observed.membership.find(identity.member_id) if isinstance(observed.membership, Membership) else None
    is_learner = identity.stage is Stage.JOINING or (entry is not None and entry.is_learner)
    return FailedJoin(observed.now, observed.process) if is_learner else None
