"""Detects agents that use this cluster's bucket and prefix from another account or region, as with copied settings.

A *location* is an account and a region. `s.observed.location` is the one that the bucket names for the newest
generation, and `s.me.location` is this instance's. An agent is *foreign* if both are known and they differ.

EC2 in a foreign location has never known the cluster's instances, so there they would all look terminated. A foreign
agent therefore starts nothing, and alerts the operator (`alert_on_foreign_bucket`). It also files a report in the
bucket, so that the real cluster alerts too (`alert_on_shared_bucket`).

`recover --from-copy` uses the same mechanism to fence the old site. It writes a last record with another location into
that site's bucket, which makes the site's own agents foreign.
"""

from datetime import timedelta

from agent.decide.recovery.source import from_snapshot
from agent.decide.situation import Situation, do
from agent.model.aws.fleet import FleetDescription
from agent.model.bucket.generation import FOREIGN, Report, ReportedData
from agent.model.decision.actions import AlertOperator, Decision, FileReport, Outcome, WriteLocation
from agent.model.decision.advice import AS_ADMINISTRATOR, Advice, repair, run
from agent.model.decision.reasons import Reason
from agent.model.etcd.cluster import Membership
from agent.model.memory import Memory
from agent.model.observation import is_settled
from agent.model.policy import Policy

REPORT_EVERY = timedelta(minutes=1)
RECENT_REPORT_SECONDS = 5 * REPORT_EVERY.total_seconds()
"""An older foreign report is ignored, so that the real cluster's alert ends once the copy has stopped reporting."""


def alert_on_foreign_bucket(s: Situation) -> Decision | None:
    """In the wrong account or region: file a report and alert, because the newest generation belongs to another."""
    # A terminating instance without data is left to the later rules, so that it can complete its hook. An instance with
    # data is not: those rules could start a second cluster from copied disks.
    if not s.observed.is_foreign or (s.terminating and not s.holds_data):
        return None

    # `move` marks the record that fences an old site. The cluster has left this bucket, so no report is needed.
    if s.record is not None and (move := s.record.move) is not None:
        alert = AlertOperator.advising(Reason.FOREIGN_BUCKET, *after_a_move(s.policy))
        return do(alert, f"the cluster has moved to {move.to}")

    why = f"the cluster in this bucket belongs to {s.observed.location}, and the instance runs in {s.me.location}"

    # One round in each minute files the report, and the other rounds alert. The round after a failed write alerts too,
    # so that a bucket that refuses the report cannot hide the alert. `FOREIGN` is a generation number that no proof of
    # loss reads, so the report cannot affect a recovery.
    last = s.memory.attempts.last_at(FileReport, Outcome.DONE)
    if not s.memory.attempts.just_failed(FileReport) and (last is None or s.observed.now - last >= REPORT_EVERY):
        report = Report(s.me.instance, s.me.peer_url, s.me.boot_id, ReportedData.NONE, location=s.me.location)
        return do(FileReport(FOREIGN, report), why)

    separate = repair("give this group its own storage.prefix: it then forms a new, empty cluster")
    take_over = from_snapshot(only_if=f"that cluster is gone, and should move to {s.me.location}")
    return do(AlertOperator.advising(Reason.FOREIGN_BUCKET, separate, take_over), why)


def after_a_move(policy: Policy) -> Advice:
    """Return the steps at the old site after the cluster has moved.

    The agents there only alert from then on. So the operator has to remove any scale-in protection that they have set.
    """
    unprotect = ", and remove any scale-in protection of their instances" if policy.protect_voters else ""
    shows_data = "it shows an instance's last data, which you must save before it terminates"
    return (
        repair("check `status` at the new site. Until that site serves, keep this site's instances and its bucket"),
        repair(
            f"point the clients at it. Then, {AS_ADMINISTRATOR}, scale this site's groups to zero{unprotect}",
            only_if="the new site serves",
        ),
        run("etcd-asg-agent quarantine list", effect=shows_data, only_if="the new site lacks writes that you need"),
    )


def ec2_knows_a_member(fleet: FleetDescription | None, membership: Membership) -> bool:
    """Return whether this location's EC2 knows the instance of any member. False if there is no `fleet`.

    If it does, the cluster runs here. Other rules use this as evidence of the location besides what the bucket names.
    """
    return fleet is not None and any(fleet.mentions(member.name) for member in membership.members)


def write_location(s: Situation) -> Decision | None:
    """Record the account and region of this member's generation when the bucket does not name them.

    Without them, agents with a copy of the settings in another region could take the cluster for lost, and replace it.
    """
    # The location is written only if the bucket was read and names none: an Unknown is not None. And only the agent of
    # a working voter (`is_settled`) knows for sure that the generation serves here.
    if s.observed.location is not None or s.me.location is None or s.identity is None or not is_settled(s.observed):
        return None
    return do(WriteLocation(s.identity.generation, s.me.location), f"this generation serves in {s.me.location}")


def alert_on_shared_bucket(s: Situation) -> Decision | None:
    """In the real cluster: alert when agents in another account or region have reported recently.

    This rule is near the end of the table, so that repairs go on.
    """
    recent = foreign_agents(s.memory)
    foreign = [f"{report.instance} ({report.location})" for report in recent if report.location != s.me.location]
    if not foreign:
        return None
    hint = f"give that group its own storage.prefix, and take the shared one out of its IAM policy, {AS_ADMINISTRATOR}"
    why = f"instances of another account or region use this cluster's settings: {', '.join(foreign[:3])}"
    return do(AlertOperator(hint, Reason.SHARED_BUCKET), why)


def foreign_agents(memory: Memory) -> list[Report]:
    """Return the reports from other locations that were recent when they were last read."""
    return [filed.report for filed in memory.bucket.foreign_reports if filed.age_seconds <= RECENT_REPORT_SECONDS]
