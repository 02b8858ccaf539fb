"""What an agent remembers of its own instance's lifecycle, from Auto Scaling and from IMDS."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime

from agent.model.aws.fleet import Fleet, FleetDescription
from agent.model.aws.lifecycle import LAUNCHING_OR_IN_SERVICE, LifecyclePhase, phase_of
from agent.model.aws.partial_listing import described
from agent.model.aws.spot import SpotNotice
from agent.model.copying import replace
from agent.model.decision.actions import ProtectFromScaleIn
from agent.model.known import NOT_ASKED, Unknown
from agent.model.memory.attempts import Attempt
from agent.model.observation import Observation


@dataclass(frozen=True)
class LifecycleMemory:
    """This instance's lifecycle. A failed read changes nothing here but `spot_unread`."""

    state: str | None = None  # the last lifecycle state in its group; a listing that omits the instance keeps it
    launching_since: datetime | None = None  # since when its group has listed it as launching
    group_terminates_since: datetime | None = None
    """Since when Auto Scaling has been terminating this instance, or returning it to the warm pool with its data."""
    termination_confirmed: bool = False
    """Whether the group has listed this instance as terminating. A later listing that says otherwise is stale."""
    termination_outdated: bool = False
    """Whether `Terminated` in IMDS is left over from a replacement of this instance's root volume. The loop sets it
    before each update, from `agent.decide.lifecycle.state`."""
    in_warm_pool: bool = False  # in a warm pool or entering one, by IMDS
    spot: SpotNotice | None = None  # the spot interruption notice, by the last answer of IMDS
    spot_since: datetime | None = None  # since when IMDS has had a spot interruption notice
    spot_unread: Unknown | None = None  # why the last read of that notice failed
    protected: bool | None = None  # from scale-in, as last read or set; None: unknown

    @property
    def terminating_since(self) -> datetime | None:
        """The earlier of `group_terminates_since` and a spot notice of termination."""
        interrupted = self.spot is not None and self.spot.is_termination
        times = (self.group_terminates_since, self.spot_since if interrupted else None)
        return min((since for since in times if since is not None), default=None)

    def after(self, observed: Observation, previous_listing: FleetDescription | None) -> LifecycleMemory:
        listing = described(observed.fleet)
        phase = _own_phase(listing, observed)
        since = self._termination_start(observed, _own_phase(previous_listing, observed), phase)
        confirmed = self.termination_confirmed or phase is LifecyclePhase.TERMINATING
        updated = replace(
            self if listing is None else self._after_listing(listing, observed),
            group_terminates_since=since,
            termination_confirmed=confirmed and since is not None,
            in_warm_pool=self.in_warm_pool if isinstance(observed.lifecycle_target, Unknown) else observed.in_warm_pool,
        )

        if isinstance(observed.spot, Unknown):
            return updated if observed.spot == NOT_ASKED else replace(updated, spot_unread=observed.spot)
        spot_since = None if observed.spot is None else self.spot_since or observed.now
        return replace(updated, spot=observed.spot, spot_since=spot_since, spot_unread=None)

    def after_attempt(self, attempt: Attempt) -> LifecycleMemory:
        if isinstance(attempt.action, ProtectFromScaleIn) and attempt.done:
            return replace(self, protected=attempt.action.protected)
        return self

    def _after_listing(self, listing: FleetDescription, observed: Observation) -> LifecycleMemory:
        """Update what the listing shows. Only a complete listing says anything by omitting this instance."""
        here = listing.find(observed.me.instance)
        complete = isinstance(listing, Fleet)
        updated = replace(self, state=listing.lifecycle_of(observed.me.instance) or self.state)
        if here is not None or complete:
            updated = replace(updated, protected=None if here is None else here.protected)
        if listing.mentions(observed.me.instance) or complete:
            launching = _own_phase(listing, observed) is LifecyclePhase.LAUNCHING
            updated = replace(updated, launching_since=(self.launching_since or observed.now) if launching else None)
        return updated

    def _termination_start(
        self, observed: Observation, earlier_phase: LifecyclePhase | None, phase: LifecyclePhase | None
    ) -> datetime | None:
        """Return since when this instance has been heading for the terminating hook, or None if it is not."""
        # If a root volume replacement fails, the instance is terminated. The hook waits again, so the time restarts.
        if (earlier_phase, phase) == (LifecyclePhase.REPLACING, LifecyclePhase.TERMINATING):
            return observed.now

        # The target is unknown if IMDS does not answer, or if the group contradicts it. The last answer then stays,
        # unless the group refutes it: only IMDS had reported the termination, and the group lists the instance as
        # launching or in service. A return to the warm pool is never refuted in this way.
        if isinstance(observed.lifecycle_target, Unknown):
            refuted = phase in LAUNCHING_OR_IN_SERVICE and not self.termination_confirmed and not self.in_warm_pool
            return None if refuted else self.group_terminates_since

        # A known target has already been checked against the listing (`agent.decide.lifecycle.state`).
        return (self.group_terminates_since or observed.now) if observed.group_terminates else None


def _own_phase(listing: FleetDescription | None, observed: Observation) -> LifecyclePhase | None:
    return None if listing is None else phase_of(listing.lifecycle_of(observed.me.instance))
