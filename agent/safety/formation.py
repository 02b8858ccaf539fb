"""The safety check for the first generation: nothing shows that a cluster exists or has existed.

A bucket without a record does not prove a first start. It may have been emptied, or the settings may name the wrong
one. A new, empty cluster would then hide the real data. So this check looks for every other sign of a cluster.
"""

from agent.model.aws.fleet import Fleet, InstanceState
from agent.model.aws.partial_listing import Unlisted
from agent.model.bucket.generation import FiledReport, ReportedData
from agent.model.decision.actions import CreateGeneration
from agent.model.known import known_or
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.safety.shared import seen
from agent.safety.shared.instances import missing_from_listing
from agent.safety.truth import failing, given

SIGN_OF_LIFE_SECONDS = 60
"""A report shows for this long that its instance exists, even if EC2 does not list that."""


def check_first(
    action: CreateGeneration, reports: tuple[FiledReport, ...], observed: Observation, memory: Memory
) -> tuple[str, ...]:
    """Require that no snapshot, report, disk or running etcd shows a cluster, and that none could be overlooked.

    Also require TLS, unless the operator has chosen plain text. The caller, `check_create_generation`, has read in this
    round that the bucket has no record, and itself checks that the initial members have reported.
    """
    record = action.record
    tls_modes = {filed.report.tls_mode for filed in reports if filed.report.instance in record.founders}

    # `fleet` is None if EC2 has never answered. Two conditions below then pass, and every report with data counts.
    # Only the rule refuses to form a cluster without any listing.
    fleet = known_or(observed.fleet, memory.ec2.fleet)
    rules = known_or(observed.bucket_rules, memory.bucket.rules)
    return failing(
        # The new record must be a first one: it has the number 1, and names no source snapshot.
        there_is_no_generation=record.generation == 1 and record.seed is None,
        there_are_no_snapshots=observed.snapshots == (),  # an unknown listing is not equal to (), so it fails too
        # If a lifecycle rule of the bucket expires records, an empty bucket does not show that there was no cluster.
        # `known.records` is that rule, or None.
        no_rule_expires_the_records=given(rules, lambda known: known.records is None),
        # A group is `uncounted` if its desired capacity is no number of instances, but of vCPUs, for example. The agent
        # then cannot know how many instances must report.
        the_desired_capacity_is_known=fleet is None or not any(group.uncounted for group in fleet.agent_groups),
        # While a zone is impaired, EC2 gives only a partial answer. `described` is set if its last answer was one.
        ec2_lists_the_whole_fleet=not isinstance(observed.fleet, Unlisted) and memory.ec2.described is None,
        # Even a full listing may omit an instance that its group lists, or that was seen before.
        the_listing_is_complete=fleet is None or not missing_from_listing(fleet, observed, memory),
        no_instance_reports_data=not any(_holds_data(filed, fleet) for filed in reports),
        # `listening` has the instances that accept a connection on etcd's client port. An unknown set fails too.
        no_etcd_runs_in_the_fleet=observed.listening == frozenset(),
        this_disk_has_no_data=~seen.has_data(observed),
        the_cluster_has_tls_or_the_settings_turn_it_off="off" not in tls_modes or action.plain_text_chosen,
    )


def _holds_data(filed: FiledReport, fleet: Fleet | None) -> bool:
    """Return whether the report shows data on an instance that can come back."""
    if filed.report.data is ReportedData.NONE:
        return False

    states = {instance.id: instance.state for instance in fleet.instances} if fleet is not None else {}
    state = states.get(filed.report.instance)
    if state is None:
        # EC2 does not list the instance, but may only lag. So it counts while it keeps reporting, or while its group
        # lists it. `undescribed` has a pair of ID and lifecycle state for each instance that only a group lists.
        return (
            fleet is None
            or filed.age_seconds < SIGN_OF_LIFE_SECONDS
            or filed.report.instance in dict(fleet.undescribed)
        )
    return state not in (InstanceState.SHUTTING_DOWN, InstanceState.TERMINATED)
