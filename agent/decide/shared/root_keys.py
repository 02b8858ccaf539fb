"""The keys of `tls.mode = "ca"` are lost with the root volume. So before its replacement, new ones are issued."""

from __future__ import annotations

from datetime import timedelta

from agent.model.aws.lifecycle import LifecyclePhase, phase_of
from agent.model.host.disk import EtcdStopped
from agent.model.known import Unknown
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.model.policy import Policy

RECENT = timedelta(minutes=5)
"""A voter that waits longer for its turn tries the CA again."""

UNREADABLE_FOR = timedelta(minutes=5)
"""Certificates that cannot be read for this long are lost already, and the new root volume may be the repair."""


def must_issue_before_replacement(observed: Observation, memory: Memory, policy: Policy) -> bool:
    """Return whether the root volume is to be replaced, and this instance has not used the CA since.

    A running etcd may have keys to lose although none count as issued: the operator's bundles may have changed.
    """
    if not policy.issues_certificates or phase_of(memory.lifecycle.state) is not LifecyclePhase.REPLACING:
        return False
    if isinstance(observed.issued, Unknown):
        failed = memory.outages.certificates
        return failed is None or failed.last_at - failed.first_at < UNREADABLE_FOR
    if observed.issued is None:
        return not isinstance(observed.process, EtcdStopped)
    waited = observed.now - (memory.lifecycle.group_terminates_since or observed.now - RECENT)
    return observed.wall - observed.issued.issued_at >= min(waited, RECENT)
