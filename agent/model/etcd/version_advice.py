"""Says why the operator should install another version of etcd, and which."""

from dataclasses import dataclass

from agent.model.etcd.known_bugs import fixed_release
from agent.model.etcd.versions import (
    LINES,
    UPGRADE_THE_AGENT,
    WHAT_IS_UNTESTED,
    dotted,
    fatal_bug,
    is_below_minimum,
    is_untested,
    may_have_lost_promotions,
    number_of,
    too_new_for_the_agent,
)

ADVICE = ("never-use", "end-of-life", "lost-promotions", "below-minimum", "untested", "unknown")
"""The values of `Advice.kind`. A metric label, so the set is fixed."""


@dataclass(frozen=True, slots=True)
class Advice:
    """Why the operator should install another version of etcd."""

    kind: str  # one of ADVICE
    why: str


def what_to_install(version: str) -> str:
    """Return which version to install. The advice stays within the current line unless that is at its end of life."""
    number = number_of(version)
    if number is None:
        return "install a supported release of etcd (docs/tasks/upgrade.md)"
    minor = max(number[:2], LINES[0].minor)
    return f"install the newest etcd {dotted(minor)}, at least {dotted(fixed_release(minor))}"


def advice_on(version: str) -> Advice | None:
    """Return why the operator should install another version, or None if no reason is known.

    The bugs are tested before the minimum patch. A version with one of them is below its line's minimum too, and the
    bug is the more specific reason.
    """
    number = number_of(version)
    fix = what_to_install(version)
    if number is None:
        return Advice("unknown", f"{version!r} is not a known version of etcd")
    if number[:2] < LINES[0].minor:
        return Advice("end-of-life", f"etcd {version} gets no fixes any more: {fix}")
    if is_untested(version):
        return Advice("untested", f"{too_new_for_the_agent(version)}, so {WHAT_IS_UNTESTED}: {UPGRADE_THE_AGENT}")
    if fault := fatal_bug(version):
        return Advice("never-use", f"etcd {version} {fault}: {fix}")
    if may_have_lost_promotions(version):
        return Advice("lost-promotions", f"etcd {version} may forget that a learner was promoted: {fix}")
    if is_below_minimum(version):
        return Advice("below-minimum", f"etcd {version} cannot be upgraded to the next minor version: {fix}")

    return None
