"""When the plan of `recover --from` stops a living cluster."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.cli.recover.plan.locks import KeptKeys
from agent.cli.recover.plan.other_backups import LiveBucket
from agent.cli.recover.plan.points import why_not_archived
from agent.cli.recover.plan.report import RecoveryReport
from agent.cli.recover.plan.source import Source
from agent.cli.recover.plan.stop import with_stop
from tests.cli.recover.plan.outcomes import LATEST, planned, text_of
from tests.kit.examples.cluster import SILENT, TIMEOUT
from tests.kit.examples.points import LAST, POINT, SERIES, living, seeing_too, with_archive


@pytest.mark.parametrize(
    ("no_archive", "keeps_keys", "stops", "undo"),
    [
        (None, False, True, "TO UNDO: run the `recover --at` command"),
        (None, True, True, "TO UNDO: run the `recover --at` command"),
        ("it is off", True, True, "run `quarantine list`"),
        ("it is off", False, False, "run `quarantine list`"),
    ],
)
def test_the_stop_and_the_undo(no_archive: str | None, keeps_keys: bool, stops: bool, undo: str) -> None:
    plan = with_stop(planned(living()), living(), no_archive, KeptKeys(keeps_keys))
    assert (plan.stops is not None) is stops
    assert undo in text_of(plan)


def test_an_untrusted_log_archive_is_no_reason_to_leave_the_writes_running() -> None:
    facts = replace(living(), live=LiveBucket("the bucket as of noon", newest_record=1))
    plan = with_stop(planned(living()), facts, why_not_archived(facts), KeptKeys())
    assert (plan.stops is not None, plan.archives) == (True, False)

    off = replace(facts, policy=replace(facts.policy, archive_interval=timedelta(0)))
    assert with_stop(planned(living()), off, why_not_archived(off), KeptKeys()).stops is None, (
        "a failed stop advises that"
    )


@pytest.mark.parametrize("no_archive", [None, "it is off"])
def test_without_a_login_nothing_is_stopped(no_archive: str | None) -> None:
    of_a_snapshot = replace(planned(living()), source=LATEST)
    plan = with_stop(of_a_snapshot, living(), no_archive, KeptKeys(), "a wrong password")
    assert (plan.stops, plan.archives) == (None, False)
    assert "the writes cannot be stopped first: a wrong password" in plan.warnings
    assert "run `quarantine list`" in text_of(plan)


@pytest.mark.parametrize(
    ("source", "keep", "keeps_accounts", "way"),
    [
        (Source.of_point(POINT), KeptKeys(), False, "`snapshot take --at 820`"),
        (LATEST, KeptKeys(prefixes=(b"/app",)), False, "--no-keep-locks and no other --keep flag"),
        (LATEST, KeptKeys(), True, "--no-keep-accounts"),
    ],
)
def test_without_a_login_a_plan_that_needs_the_stop_is_refused(
    source: Source, keep: KeptKeys, keeps_accounts: bool, way: str
) -> None:
    refusal = with_stop(
        replace(planned(living()), source=source),
        living(),
        None,
        keep,
        "a wrong password",
        keeps_accounts=keeps_accounts,
    )
    assert "role root (a wrong password)" in refusal.why
    assert way in refusal.why


def test_other_plans_stay_as_they_are() -> None:
    plan = planned(living())
    cases = {
        "no quorum": (plan, seeing_too(living(), membership=SILENT)),
        "it only saves": (replace(plan, initial_members={}), living()),
    }
    for name, (other, facts) in cases.items():
        assert with_stop(other, facts, None, KeptKeys()) is other, name


@pytest.mark.parametrize(
    ("facts", "why"),
    [
        (replace(living(), live=LiveBucket("the bucket as of noon", newest_record=1)), "not trusted"),
        (replace(living(), invalid={2: TIMEOUT}), "record 2 is invalid"),
        (replace(living(), policy=replace(living().policy, archive_interval=timedelta(0))), "it is off"),
        (seeing_too(living(), log_archive=TIMEOUT), "unreadable"),
        (with_archive(living(), replace(LAST, series=replace(SERIES, first_index=10**6))), "`snapshot take`"),
    ],
)
def test_what_rules_the_log_archive_out(facts: RecoveryReport, why: str) -> None:
    assert why_not_archived(living()) is None
    assert why in why_not_archived(facts)
