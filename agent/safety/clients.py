"""Safety checks for what leads clients to members: DNS records and target groups.

The leader's agent publishes the voters' addresses in Route 53. Each agent adds its own instance to the target groups of
the load balancers, and takes it out again. A mistake here loses no data, but can leave the clients without a member.
"""

from agent.model.addresses import url_host
from agent.model.aws.dns import RecordSet, RecordType
from agent.model.decision.actions import DeregisterTarget, RegisterTarget
from agent.model.etcd.cluster import Membership
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.safety.shared import seen
from agent.safety.truth import Truth, every, failing, given

ADDRESS_RECORD_TYPES = (RecordType.A, RecordType.AAAA)


def check_publish_records(records: frozenset[RecordSet], observed: Observation) -> tuple[str, ...]:
    """Require that no DNS record is empty, and that every address belongs to a voter that a quorum lists."""
    # SRV records have names and no addresses, so only the first condition applies to them.
    addresses = {
        value for record_set in records if record_set.type in ADDRESS_RECORD_TYPES for value in record_set.values
    }
    return failing(
        every_record_has_a_value=bool(records) and all(record_set.values for record_set in records),
        every_address_belongs_to_a_voter=every(_belongs_to_a_voter(address, observed) for address in addresses),
    )


def _belongs_to_a_voter(address: str, observed: Observation) -> Truth:
    """Return whether a voter's client URL has this address. With `//` and `:`, 10.0.0.1 does not match 10.0.0.11."""
    host = f"//{url_host(address)}:"
    return seen.voters(observed, lambda voters: any(host in url for voter in voters for url in voter.client_urls))


def check_target_change(
    action: RegisterTarget | DeregisterTarget, observed: Observation, memory: Memory
) -> tuple[str, ...]:
    """Register only a voter that is not terminating. Deregister only an instance that is terminating or no voter.

    To deregister, another target must also be healthy. Otherwise instances that terminate at once would all deregister,
    and the clients would have no target although those members still serve.
    """
    if not isinstance(observed.membership, Membership):
        return ("changing a target group needs a member list from a quorum",)

    me = observed.me.instance
    voters = [member for member in observed.membership.members if not member.is_learner]
    is_listed_as_voter = given(observed.local, lambda local: local.member_id in {voter.id for voter in voters})
    terminating = memory.lifecycle.terminating_since is not None

    # To register, the quorum's list and the local etcd must agree that this member is a voter.
    if isinstance(action, RegisterTarget):
        return failing(
            the_local_member_is_a_voter=is_listed_as_voter & given(observed.local, lambda local: not local.is_learner),
            this_instance_is_not_terminating=not terminating,
        )

    # To deregister, this instance must be terminating or have no voter. A local etcd that gives no member ID must not
    # make it look like a non-voter, so a voter with this instance's name counts too.
    is_voter = is_listed_as_voter.proven or any(voter.name == me for voter in voters)

    # The targets' health is that of the last read. If there was none, no target counts, and the check objects.
    target_groups = (group for group in memory.routing.targets or () if group.arn == action.group)
    other_healthy_targets = {target for group in target_groups for target in group.healthy} - {me}
    return failing(
        this_instance_is_terminating_or_not_a_voter=terminating or not is_voter,
        another_target_is_healthy=bool(other_healthy_targets),
    )
