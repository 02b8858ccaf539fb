"""Whether `recover --from` stops the writes of a cluster whose quorum answers. Pure.

    the log archive    keys are kept    writes are stopped    the undo uses
    works              either way       yes                   the log archive
    does not work      yes              yes                   quarantine/
    does not work      no               no                    quarantine/

`--at` is refused without the log archive, and names `--from` as the way to go on. So `--from` must never need it.
"""

from __future__ import annotations

from dataclasses import replace

from agent.cli.recover.plan.choice import RecoveryPlan
from agent.cli.recover.plan.points import deletes_go_on, living_cluster, why_the_end_is_not_kept
from agent.cli.recover.plan.report import RecoveryReport
from agent.model.etcd.cluster import Membership


def cluster_to_stop(plan: RecoveryPlan, facts: RecoveryReport) -> Membership | None:
    """Return the live cluster that a plan with `--from` would replace, or None.

    None also for other plans: `--at` has its stop already, and `--as-of` and `--from-copy` stop no cluster here.
    """
    is_from_other_backups = facts.live is not None or facts.copy is not None
    if is_from_other_backups or not plan.initial_members or plan.stops is not None:
        return None
    return living_cluster(facts)


def why_not_archived(facts: RecoveryReport) -> str | None:
    """Return why the log archive could not bring back the cluster's last write, as far as the report shows, or None.

    In these texts, "it" is the log archive: `with_stop` puts them into a sentence.
    """
    if facts.invalid:
        return f"record {max(facts.invalid)} is invalid"
    if not facts.policy.archive_interval:
        return "it is off"
    if facts.last_chunk is None:
        return "it is empty or unreadable"
    if why_the_end_is_not_kept(facts, revision=0):  # the revision only fills in a message
        return "it does not continue the newest snapshot: run `snapshot take` first"
    return None


def with_stop(plan: RecoveryPlan, facts: RecoveryReport, no_archive: str | None, *, keeps_keys: bool) -> RecoveryPlan:
    """Return the plan with the stop of the table above. `no_archive` is why the log archive does not work, or None."""
    members = cluster_to_stop(plan, facts)
    if members is None:
        return plan
    if no_archive is not None:
        warning = f"the log archive cannot keep the cluster's last writes for an undo, because {no_archive}"
        faults = (warning,) if facts.policy.archive_interval else ()  # an archive that is switched off is no fault
        plan = replace(plan, undo=plan.undo and plan.undo.without_archive(), warnings=(*plan.warnings, *faults))
        if not keeps_keys:
            return plan

    warnings = (*plan.warnings, *deletes_go_on(facts, members))
    return replace(plan, stops=members, archives=no_archive is None, warnings=warnings)
