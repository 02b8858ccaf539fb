"""Reads what a new instance would need, for `AccountCheck`, `doctor` and `replace`. No round makes these reads.

A running cluster does not notice if its launch settings, its newest record or its CA have become unusable. That would
show only when an instance must be replaced. This module only reads; `agent.model.aws.healing` judges the result.

A *fault* is a sentence that says what a new instance would fail on, or "" if nothing was found. If a read shows
neither, its function raises, and `read_prerequisites` makes that part Unknown.
"""

from collections.abc import Collection

from agent.aws.errors import KeyRefused
from agent.aws.launches import launches_of
from agent.interfaces import Bucket
from agent.model.aws.prerequisites import Prerequisites
from agent.model.faults import Refused, Unavailable, try_read
from agent.model.host.certificates import Authorities
from agent.model.known import Unknown, UnknownReason
from agent.wiring.clients import Wiring

# Only TLS needs the library cryptography, which costs memory.
lazy from agent.tls.authorities import AuthorityStore, InvalidAuthority
lazy from agent.tls.certificates import read_issued


def read_prerequisites(clients: Wiring, groups: Collection[str]) -> Prerequisites:
    """Return the prerequisites of these groups' next instances. A part that cannot be read is Unknown."""
    settings = clients.settings
    launches = try_read(lambda: launches_of(clients.aws, groups, settings.autoscaling.hooks))
    return Prerequisites(
        groups=launches,
        # `launches_of` leaves out the groups whose desired capacity is 0.
        has_idle_groups=not isinstance(launches, Unknown) and len(launches) < len(groups),
        rules=try_read(clients.bucket.rules),  # the bucket's lifecycle rules that would harm the cluster's objects
        record_fault=try_read(lambda: record_fault(clients.bucket)),
        authority_fault=try_read(lambda: _fault_of_own_authority(clients)),
        discovery_tags=frozenset(settings.discovery.tags),
        named_hooks=settings.autoscaling.hooks,
        own_target_groups=settings.load_balancer.target_groups,
    )


def record_fault(bucket: Bucket) -> str:
    """Return why the newest record is refused or invalid, or "". A running agent has it in memory, and reads on."""
    try:
        bucket.head()
    except (Refused, Unavailable) as error:
        # A new agent would meet two faults too: a garbled record, and one of the object or the settings (OURS), such as
        # a disabled KMS key. Any other error only makes the answer unknown.
        is_refused_to_all = isinstance(error, Refused) and error.unknown.why is UnknownReason.OURS
        if not is_refused_to_all and error.unknown.why is not UnknownReason.MALFORMED:
            raise
        return str(error)
    return ""


def _fault_of_own_authority(clients: Wiring) -> str:
    """Return `authority_fault` for the CAs that this machine's certificates are from, or "" if it has none."""
    if not clients.settings.tls.uses("ca") or clients.data_root is None:
        return ""
    # Only issued certificates prove that there was a CA: a new cluster has none yet.
    issued = read_issued(clients.data_root)
    if issued is None:
        return ""
    return authority_fault(clients.authorities, issued.authorities, by_a_person=clients.aws.by_a_person)


def authority_fault(store: AuthorityStore, in_use: Authorities, *, by_a_person: bool) -> str:
    """Return why a new instance could not issue certificates that the members accept, or ""."""
    try:
        stored = store.authorities()
        # A rotation only raises the number of the issuing CA. So a higher number than `in_use` has is no fault.
        if stored is None or stored.issuer < in_use.issuer:
            return f"CA {in_use.issuer} is gone from Parameter Store"
        store.keys(stored.trusted)  # only to find out whether they can be read
    except InvalidAuthority as error:
        return f"Parameter Store has no usable CA ({error})"
    except KeyRefused as refusal:
        if by_a_person:  # KMS may refuse an operator's credentials, and still accept the instance role's
            raise
        return f"the CA cannot be decrypted ({refusal})"

    return ""
