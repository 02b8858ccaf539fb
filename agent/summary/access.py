"""Finds how clients reach the cluster, for the row `endpoint` of `status`."""

from agent.summary.evidence import Evidence
from agent.summary.values import Access


def access(evidence: Evidence) -> Access | None:
    """Return the endpoints, the TLS mode and the state of authentication. None: no member is known."""
    policy = evidence.policy
    endpoints = tuple(sorted(str(member.client_url) for member in evidence.roster.members if not member.is_learner))
    if not endpoints:
        return None

    # The agents do not know a load balancer's name, except as one of the names in the members' certificates.
    other_names = tuple(name for name in policy.certificate_names if not name.startswith("*"))
    if policy.dns is not None:
        published = policy.dns.name.removesuffix(".")
        endpoints = (str(policy.client_url(published)),)
        other_names = tuple(name for name in other_names if name != published)

    # At the first step from plain text, an instance that has not been replaced yet has no `tls.also`.
    is_changing = bool(policy.tls_also) or (policy.tls_mode == "off" and bool(evidence.tls))
    return Access(endpoints, None if is_changing else policy.tls_mode, other_names, evidence.authentication)
