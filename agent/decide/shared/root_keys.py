"""Makes an instance prove that it can get new certificates before its root volume is replaced.

With `tls.mode = "ca"`, the private keys are on the root volume, and the replacement deletes them. etcd then starts
again only if the agent can read the CA and issue new certificates. So the agent tries that first, while it still has
the old keys. If the attempt fails, the replacement waits, and the voter keeps serving.

Two rules ask `must_issue_before_replacement`: one issues the certificates, and the other delays the replacement.
`observed.issued` describes the certificates that this instance has now.
"""

from datetime import timedelta

from agent.model.aws.lifecycle import LifecyclePhase, phase_of
from agent.model.host.disk import EtcdStopped
from agent.model.known import Unknown
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.model.policy import Policy

RECENT = timedelta(minutes=5)
"""How long new certificates count as proof. Voters reboot one at a time, so a voter that waits longer for its turn
issues certificates again."""

UNREADABLE_FOR = timedelta(minutes=5)
"""Certificates that cannot be read for this long are lost already, and the new root volume may be the repair."""


def must_issue_before_replacement(observed: Observation, memory: Memory, policy: Policy) -> bool:
    """Return whether the root volume is to be replaced, and this instance has yet to prove that the CA works."""
    if not policy.issues_certificates or phase_of(memory.lifecycle.state) is not LifecyclePhase.REPLACING:
        return False

    # One failed read of the certificates must not skip the proof. It is skipped only after `UNREADABLE_FOR`.
    if isinstance(observed.issued, Unknown):
        failed_reads = memory.failed_reads.certificates
        return failed_reads is None or failed_reads.last_at - failed_reads.first_at < UNREADABLE_FOR

    # None does not always mean that there are no keys: it is also read after the operator's CA bundles have changed.
    # A running etcd still uses the old keys then, so only a stopped one has nothing to lose.
    if observed.issued is None:
        return not isinstance(observed.process, EtcdStopped)

    # The proof is a certificate that was issued after the replacement was announced, and within `RECENT`. The memory
    # records a replacement as a termination. That time is on the monotonic clock, and the certificate's date is on
    # the wall clock, so the two ages are compared instead of the two times.
    announced_at = memory.lifecycle.group_terminates_since
    waited = RECENT if announced_at is None else observed.now - announced_at
    certificate_age = observed.wall - observed.issued.issued_at
    return certificate_age >= min(waited, RECENT)
