"""Whether `recover` stops the writes of a cluster whose quorum answers. Pure.

A stop before the new record has two uses. The log archive gets the cluster's last write, so that an undo loses nothing.
And kept keys, such as locks, are copied when they can no longer change. If neither applies, nothing is stopped:

    the log archive    keys are kept    writes are stopped    the undo uses
    works              either way       yes                   the log archive
    is not trusted     either way       yes                   quarantine/
    does not work      yes              yes                   quarantine/
    does not work      no               no                    quarantine/

The stop's alarm needs etcd's role root, and so does a member's snapshot. If etcd refuses that login, nothing is
stopped, and a plan is refused if it is for `--at`, or keeps anything. With `--as-of`, nothing is stopped either while
the agents have yet to notice a later record, and a plan that keeps keys is refused.

The caller finds the cluster with `cluster_to_stop`, and asks `points.why_not_archived`. If that finds no reason, it
tries the log archive itself. It then passes the result to `with_stop`.

A log archive that does not work refuses only `--at`, which advises `--from` instead (`points.why_refused`).
"""

from dataclasses import replace

from agent.cli.recover.plan.locks import KeptKeys
from agent.cli.recover.plan.points import deletes_go_on
from agent.cli.recover.plan.report import RecoveryReport, living_cluster, present_generation
from agent.cli.recover.plan.result import RecoveryPlan, Refusal
from agent.model.etcd.cluster import Membership

WITHOUT_KEPT_KEYS = "pass --no-keep-locks and no other --keep flag"


def cluster_to_stop(plan: RecoveryPlan, facts: RecoveryReport) -> Membership | None:
    """Return the live cluster that the plan would replace. None: no quorum answers, or the plan replaces nothing.

    A planned move stops only the old site. That site is fenced before the record is written, so a stop that failed
    here would leave the moved cluster down.
    """
    replaces_a_cluster = bool(plan.initial_members) and plan.undo is not None
    return living_cluster(facts) if replaces_a_cluster and not plan.terms.old_site.is_move else None


def with_stop(
    plan: RecoveryPlan,
    facts: RecoveryReport,
    no_archive: str | None,
    keep: KeptKeys,
    no_login: str | None = None,
    *,
    keeps_accounts: bool = False,
) -> RecoveryPlan | Refusal:
    """Return the plan with the stop of the table above.

    `no_archive` is why the log archive does not work, and `no_login` why etcd refuses the login. Either may be None.
    """
    members = cluster_to_stop(plan, facts)
    if members is None:
        return plan

    # The stop's alarm makes the agents read the records. For a later one, which may be forged, they would fence their
    # members at once. The stop would then fail, and no member would be left to read the locks and accounts from.
    if facts.live is not None and facts.live.followed_generation > (present_generation(facts) or 0):
        why = f"the agents would at once follow the untrusted record of generation {facts.live.followed_generation}"
        if keep:  # a lock could change hands after it was read
            way = f"To restore without a stop, stop the clients, and {WITHOUT_KEPT_KEYS}"
            return Refusal(f"kept keys need a stop of the writes, but {why}. {way}")
        warning = f"the writes cannot be stopped first: {why}"
        return replace(plan, warnings=(*plan.warnings, warning))

    # An attacker may have changed root's password. That must not block the restore that undoes the change.
    if no_login is not None:
        if way := _way_without_a_login(plan, keep, keeps_accounts=keeps_accounts):
            return Refusal(f"{needs_root(no_login)}. To restore without a stop, stop the clients, and {way}")
        warnings = (*plan.warnings, f"the writes cannot be stopped first: {no_login}")
        return replace(plan, undo=plan.undo and plan.undo.without_archive(), warnings=warnings)

    # Without the log archive, the undo must go through quarantine/. If the archive is broken, so may be what the stop
    # needs, and only kept keys are worth that risk.
    if no_archive is not None:
        warning = f"the log archive cannot keep the cluster's last writes for an undo, because {no_archive}"
        faults = (warning,) if facts.policy.archive_interval else ()  # an archive that is switched off is no fault
        plan = replace(plan, undo=plan.undo and plan.undo.without_archive(), warnings=(*plan.warnings, *faults))
        is_broken_or_off = facts.is_trusted or not facts.policy.archive_interval
        if is_broken_or_off and not keep:
            return plan

    # The stop's alarm refuses only puts, so `deletes_go_on` warns if deletes may continue. With `archives`, the stop
    # also waits until the log archive has the last write.
    warnings = (*plan.warnings, *deletes_go_on(facts, members))
    return replace(plan, stops=members, archives=no_archive is None, warnings=warnings)


def needs_root(no_login: str) -> str:
    """Return why the writes cannot be stopped, and how to get the login for that."""
    fix = "Give this command such a login"
    return f"the stop of the writes needs an etcd user with the role root ({no_login}). {fix}"


def _way_without_a_login(plan: RecoveryPlan, keep: KeptKeys, *, keeps_accounts: bool) -> str:
    """Return what the operator must change for a restore without a stop, or "" if this plan needs none."""
    assert plan.source is not None  # it replaces a cluster
    steps = []
    if plan.source.needs_archive:
        steps.append(f"name the result of `snapshot take {plan.source.option}` with --from")
    if keep:
        steps.append(WITHOUT_KEPT_KEYS)
    if keeps_accounts:
        steps.append("pass --no-keep-accounts, which may give revoked rights back")
    return ", and ".join(steps)
