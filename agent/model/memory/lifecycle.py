"""What an agent remembers of its own instance's lifecycle.

There are two sources. The group's listing has the present lifecycle state, such as `Terminating:Wait`; its *phase* is
the kind of that state. IMDS has the *target*, the state that the group is moving the instance to, and the spot notice.

IMDS may say `Terminated` during and after a replacement of the root volume, although the instance lives on. So the loop
corrects `observed.lifecycle_target` by the listing before this memory sees it (`agent.decide.lifecycle.state`).
"""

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
    """This instance's lifecycle. A failed read keeps the last answer."""

    # Its state in the group
    state: str | None = None  # the last lifecycle state in its group; a listing that omits the instance keeps it
    launching_since: datetime | None = None  # since when its group has listed it as launching

    # Its termination
    group_terminates_since: datetime | None = None
    """Since when Auto Scaling has been terminating this instance, or returning it to the warm pool with its data."""
    termination_confirmed: bool = False
    """Whether the group has listed this instance as terminating, so that the termination does not rest on IMDS alone.
    A later listing that says otherwise is then taken to be stale."""
    termination_outdated: bool = False
    """Whether `Terminated` in IMDS is left over from a replacement of this instance's root volume. This class only
    stores it. The loop sets it before each update, from `end_is_outdated` in `agent.decide.lifecycle.state`."""
    in_warm_pool: bool = False  # in a warm pool or entering one, by IMDS
    lacks_target: bool = False  # IMDS's last answer had no target, as after a stop and a start, or outside any group

    # Its spot notice and its protection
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

    @property
    def depends_on_listing(self) -> bool:
        """Whether this instance is in a group, and only the group's listing would show its termination."""
        return self.lacks_target and self.state is not None

    def after(self, observed: Observation, previous_listing: FleetDescription | None) -> LifecycleMemory:
        """Return the memory after this round. `previous_listing` is what was known of the fleet before the round."""
        listing = described(observed.fleet)
        phase = _own_phase(listing, observed)
        since = self._termination_start(observed, _own_phase(previous_listing, observed), phase)
        confirmed = self.termination_confirmed or phase is LifecyclePhase.TERMINATING
        has_imds_answered = not isinstance(observed.lifecycle_target, Unknown)
        updated = replace(
            self if listing is None else self._after_listing(listing, observed),
            group_terminates_since=since,
            termination_confirmed=confirmed and since is not None,
            in_warm_pool=observed.in_warm_pool if has_imds_answered else self.in_warm_pool,
            lacks_target=observed.lifecycle_target is None if has_imds_answered else self.lacks_target,
        )

        # A failed read of the spot notice keeps the last notice, and only stores the reason.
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

        # The protection is part of `here`, which needs EC2's description. The phase needs only Auto Scaling's, so it is
        # also known of an instance that the listing merely `mentions`.
        if here is not None or complete:
            updated = replace(updated, protected=None if here is None else here.protected)
        if listing.mentions(observed.me.instance) or complete:
            launching = _own_phase(listing, observed) is LifecyclePhase.LAUNCHING
            updated = replace(updated, launching_since=(self.launching_since or observed.now) if launching else None)
        return updated

    def _termination_start(
        self, observed: Observation, earlier_phase: LifecyclePhase | None, phase: LifecyclePhase | None
    ) -> datetime | None:
        """Return `group_terminates_since` after this round. `phase` is None unless this round has read it."""
        # If a root volume replacement fails, the instance is terminated. The terminating hook then waits a second time,
        # so the time restarts.
        if (earlier_phase, phase) == (LifecyclePhase.REPLACING, LifecyclePhase.TERMINATING):
            return observed.now

        # The target is unknown if IMDS does not answer, or if the group contradicts IMDS. The remembered time then
        # stays, with one exception: only IMDS had reported the termination, and the group now lists the instance as
        # launching or in service. That exception does not apply to a return to the warm pool.
        if isinstance(observed.lifecycle_target, Unknown):
            refuted = phase in LAUNCHING_OR_IN_SERVICE and not self.termination_confirmed and not self.in_warm_pool
            return None if refuted else self.group_terminates_since

        # A known target has already been checked against the listing (`agent.decide.lifecycle.state`).
        return (self.group_terminates_since or observed.now) if observed.group_terminates else None


def _own_phase(listing: FleetDescription | None, observed: Observation) -> LifecyclePhase | None:
    return None if listing is None else phase_of(listing.lifecycle_of(observed.me.instance))
