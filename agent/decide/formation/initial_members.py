"""Which of the reporting instances can form a cluster together.

An initial member that never starts is a permanently missing vote. So an instance is left out if it cannot start etcd,
or has settings that do not fit the others'. A smaller cluster that serves can grow later.

The settings that must fit are the TLS modes and the client port (`SharedSettings`).

Throughout, `present` has the candidates with their reports, and `before` is the record of the generation that is being
replaced, or None for the first cluster.
"""

from collections.abc import Collection, Mapping

from agent.model.aws.fleet import Instance
from agent.model.bucket.generation import GenerationRecord, Report, ReportedData
from agent.model.ids import InstanceId
from agent.model.settings.shared_settings import SharedSettings, tls_modes_of


def able_to_start(present: Mapping[Instance, Report], before: GenerationRecord | None) -> dict[Instance, Report]:
    """Return the instances that may be chosen for the generation after `before`."""
    unable = left_out(present.values(), before)
    return {instance: report for instance, report in present.items() if instance.id not in unable}


def why_left_out(present: Mapping[Instance, Report], before: GenerationRecord | None) -> str:
    """Return a message suffix that names the instances left out, or "" if there are none."""
    return "".join(f"; {name} is left out: {why}" for name, why in sorted(left_out(present.values(), before).items()))


def left_out(reports: Collection[Report], before: GenerationRecord | None) -> dict[InstanceId, str]:
    """Return the instances that must not be chosen, each with the reason.

    An instance is left out if it cannot start etcd, or if its settings conflict with those of a preferred instance.
    A field that a report lacks matches any value.
    """
    reasons = {report.instance: report.cannot_start for report in reports if report.cannot_start}
    candidates = [report for report in reports if not report.cannot_start]

    # Go from the most preferred instance down. Accept each whose settings fit those of all instances accepted so far.
    accepted: dict[SharedSettings, InstanceId] = {}  # the first instance with these settings, to name in a message
    for report in _by_preference(candidates, before):
        settings = _settings(report)
        conflicts = [
            f"its {key} is {value}, and {other_value} on {other}"
            for other_settings, other in accepted.items()
            for key, value, other_value in settings.differences(other_settings)
        ]
        if conflicts:
            reasons[report.instance] = conflicts[0]
        else:
            accepted.setdefault(settings, report.instance)
    return reasons


def _by_preference(reports: Collection[Report], before: GenerationRecord | None) -> list[Report]:
    """Sort the reports so that the settings that clients most likely use come first.

    Preferred are, in this order: the previous cluster's TLS mode, instances with data, and settings with few conflicts.
    The instance ID breaks a tie, so that all agents get the same order.
    """
    # The members' peer URLs show the previous TLS mode. Those in the record count only if no report has a member list,
    # because the mode may have changed since the record was written.
    member_urls = [url for report in reports for member in report.members for url in member.peer_urls]
    initial_urls = () if before is None else before.founders.values()
    previous_tls_modes = {tls_modes_of(url) for url in member_urls or initial_urls}

    # For each distinct set of settings, count the instances that it conflicts with.
    settings = {report.instance: _settings(report) for report in reports}
    conflict_count = {
        own: sum(bool(own.differences(other)) for other in settings.values()) for own in set(settings.values())
    }

    def rank(report: Report) -> tuple[bool, bool, int, str]:
        # False sorts first. For the first cluster there is usually no previous mode, so this is True for all alike.
        changes_tls_mode = tls_modes_of(report.peer_url) not in previous_tls_modes
        has_no_data = report.data is ReportedData.NONE
        return changes_tls_mode, has_no_data, conflict_count[settings[report.instance]], report.instance

    return sorted(reports, key=rank)


def _settings(report: Report) -> SharedSettings:
    """Return the settings that must fit those of the other members, as far as the report shows them."""
    # If the report has no TLS mode, its peer URL narrows it down: `https` can be "files" or "ca".
    modes = (report.tls_mode,) if report.tls_mode else tls_modes_of(report.peer_url)
    return SharedSettings(modes, report.client_port, tls_also=report.tls_also)
