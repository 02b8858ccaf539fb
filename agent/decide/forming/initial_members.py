"""Which of the reporting instances can form a cluster together.

An initial member that never starts is a permanently missing vote. A smaller cluster that serves can grow later.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from agent.model.fleet import Instance
from agent.model.generation import GenerationRecord, Report, ReportedData
from agent.model.ids import InstanceId
from agent.model.shared_settings import SharedSettings, tls_modes_of


def able_to_start(present: Mapping[Instance, Report], before: GenerationRecord | None) -> dict[Instance, Report]:
    """Return the instances that may be chosen for the generation after `before`."""
    unable = left_out(present.values(), before)
    return {instance: report for instance, report in present.items() if instance.id not in unable}


def why_left_out(present: Mapping[Instance, Report], before: GenerationRecord | None) -> str:
    """Return a message suffix that names the instances left out, or "" if there are none."""
    return "".join(f"; {name} is left out: {why}" for name, why in sorted(left_out(present.values(), before).items()))


def left_out(reports: Collection[Report], before: GenerationRecord | None) -> dict[InstanceId, str]:
    """Return the instances that must not be chosen, each with the reason.

    If settings differ, those that clients most likely use win: the previous generation's TLS mode, then the settings of
    an instance with data, then the most common ones. A field that an older agent does not report matches any value.
    """
    reasons = {each.instance: each.cannot_start for each in reports if each.cannot_start}
    able = [each for each in reports if not each.cannot_start]
    known = {tls_modes_of(url) for url in before.founders.values()} if before is not None else set()
    settings = {each.instance: _settings(each) for each in able}
    clashes = {one: sum(bool(one.differences(other)) for other in settings.values()) for one in set(settings.values())}

    def rank(report: Report) -> tuple[bool, bool, int, str]:
        changed = tls_modes_of(report.peer_url) not in known
        return changed, report.data is ReportedData.NONE, clashes[settings[report.instance]], report.instance

    chosen: dict[SharedSettings, InstanceId] = {}
    for name in (each.instance for each in sorted(able, key=rank)):
        found = [
            f"its {key} is {value}, and {other_value} on {other}"
            for each, other in chosen.items()
            for key, value, other_value in settings[name].differences(each)
        ]
        if found:
            reasons[name] = found[0]
        else:
            chosen.setdefault(settings[name], name)
    return reasons


def _settings(report: Report) -> SharedSettings:
    return SharedSettings((report.tls_mode,) if report.tls_mode else tls_modes_of(report.peer_url), report.client_port)
