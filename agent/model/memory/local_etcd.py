"""What an agent remembers of the etcd on its own instance: how long it has run, and how often it has crashed.

The rules recognise a crash loop by a series of *quick exits*: exits without a stable run in between. The first exit
after a long run counts too, as number 1. The count begins again whenever the earlier exits no longer predict another:

- etcd stays up;
- the disk has data, and the earlier exits happened without any, as in a join that failed at first;
- the agent stops a running etcd on purpose;
- the data goes to the quarantine, or the disk is prepared for a new member.
"""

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
"""After this many quick exits that no fault of the host explains, a learner is removed."""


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
    quick_exits: int = 0  # the length of the present series of exits
    unexplained_exits: int = 0
    """How many of the quick exits came after the host last had a fault that prevents a start (`StartFailure`), and
    after etcd's version last changed. So etcd gets new tries after a repair or an upgrade."""
    exited_without_data: bool = False  # at its last exit the disk had no data, so it had not become a member yet
    stable_at: datetime | None = None
    """When it last answered after a run of `STABLE_AFTER`. This is a wall time, because it is compared with the times
    of the quarantine's folders."""
    failed_join: FailedJoin | None = None
    """Set once a learner has crashed `LEARNER_EXITS` times. It outlasts that learner's data, to delay the next join."""
    damage: str = ""  # what is damaged in the data on which it keeps exiting; "": no damage is known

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
        # the series ends. A fault of the host (`obstacle`) explains all exits so far, and a new version may end them.
        new_exits = updated.quick_exits - self.quick_exits  # negative if the series has ended
        unexplained = max(0, min(updated.quick_exits, self.unexplained_exits + new_exits))
        explained = isinstance(observed.obstacle, StartFailure) or version != self.version

        # A failed join is forgotten once its exits are explained, or once etcd runs and has no series of exits.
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

        # An etcd that is no working voter gets its time anew after each action that may have changed a member.
        updated = replace(self, unsettled_since=None if self.unsettled_since is None else attempt.at)
        if isinstance(attempt.action, StartEtcd):
            return replace(updated, running_since=attempt.at)  # it may exit before the next round sees it running

        # After a stop on purpose, `running_since` is None, so the next round counts no exit. A stop for fencing keeps
        # the earlier exits: the quarantine that follows marks the data as broken if etcd kept crashing on it.
        if attempt.action == StopEtcd(StopReason.FENCED):
            return replace(updated, running_since=None)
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
            case EtcdStopped() if self.running_since is not None:  # it ran, and the agent has not stopped it
                exited = replace(self, running_since=None, exited_at=observed.now, quick_exits=self.quick_exits + 1)
                return replace(exited, exited_without_data=isinstance(observed.disk, Disk) and not _has_data(observed))
            case _:
                return self

    def damage_after(self, observed: Observation) -> str:
        """Return what is damaged in the data of an etcd that keeps exiting, or "" if no damage is known.

        The result outlasts the moments in which etcd runs before it exits again.
        """
        running_for = observed.now - (self.running_since or observed.now)
        if self.quick_exits < CRASH_LOOP_EXITS or running_for >= STABLE_AFTER:
            return ""

        # `survey` is a read of etcd's files, and `pages` is a search of all pages of its database.
        for inspection in (observed.survey, observed.pages):
            if isinstance(inspection, Damaged):
                return inspection.why
        if isinstance(observed.process, EtcdStopped) and observed.process.found_damage:
            return f"etcd: {observed.process.message}"

        # This round has found no damage. Earlier damage stays, unless the search of all pages has run and found none
        # (`pages` is None), or etcd answers.
        is_refuted = observed.pages is None or isinstance(observed.local, MemberStatus)
        return "" if is_refuted else self.damage

    def _must_reload(self, observed: Observation) -> bool:
        """Return `must_reload` after this round. It keeps its value while the round cannot tell.

        So it stays set during the restart that loads the CAs, until etcd answers again. The members restart one at a
        time, and the next member's agent waits for this one.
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
    # 1. The operator's CA bundles: have their files changed since etcd loaded them? `changed` is Unknown if the TLS
    #    files were not read, or if no bundles are in use.
    changed = observed.tls.bundles_changed if isinstance(observed.tls, LocalTls) else observed.tls
    if changed is True:
        return True
    if not isinstance(observed.local, MemberStatus):
        return None
    if observed.issued == NOT_ASKED:  # the agent issues no certificates, so only the bundles count
        return known_or(changed, None)

    # 2. The agents' own CAs. `trusting` has the CAs that each running etcd shows in its handshake, and `issued` has
    #    those in this instance's files.
    trusted = None if isinstance(observed.trusting, Unknown) else observed.trusting.get(observed.local.member_id)
    if trusted is None or isinstance(trusted, Unknown) or not isinstance(observed.issued, IssuedCertificates):
        return None

    return trusted != frozenset(observed.issued.authorities.trusted)


def _failed_join(observed: Observation) -> FailedJoin | None:
    """Return the crash if the stopped etcd has the data of a learner, or of a joining member that has never answered.

    Return None otherwise, and also if etcd has ended on purpose.
    """
    disk = observed.disk
    identity = disk.identity if isinstance(disk, Disk) and disk.data is Data.PRESENT else None
    if identity is None or not isinstance(observed.process, EtcdStopped) or observed.process.ended_on_purpose:
        return None

    entry = observed.membership.find(identity.member_id) if isinstance(observed.membership, Membership) else None
    is_learner = identity.stage is Stage.JOINING or (entry is not None and entry.is_learner)
    return FailedJoin(observed.now, observed.process) if is_learner else None
