"""When the account is read, what is remembered, and what is logged."""

from datetime import timedelta
from unittest.mock import Mock

import pytest

from agent.daemon.account_check import AccountCheck, look_out
from agent.model.aws.fleet import Group
from agent.model.aws.hazards import AwsSettings, GroupSettings
from agent.model.aws.healing import findings
from agent.model.aws.prerequisites import Prerequisites
from agent.model.known import Unknown, UnknownReason
from agent.telemetry.metrics import Metrics
from agent.telemetry.reporter import Reporter
from tests.kit.examples.cluster import NOW
from tests.kit.examples.prerequisites import SUSPENDED, WELL, with_group
from tests.kit.examples.rounds import POLICY

DENIED = Unknown(UnknownReason.DENIED, "no")
JUDGED_BY_ELB = AwsSettings((GroupSettings("prod", 3, health_checks=frozenset({"ELB"})),))


class Account:
    """An account that an agent checks, on a manual clock."""

    def __init__(self, jitter=0):
        self.state = WELL
        self.minute = 0
        self.read_at = []
        groups = [Group("prod", 3), Group("web", 9, agentless=True)]
        self.settings = AwsSettings((GroupSettings("prod", 3),))  # a mild hazard: it has no deletion protection
        self.looked_at = []
        report = Reporter(POLICY, Metrics(version="0", rules=[], blockers=[])).report_account
        self.check = AccountCheck(lambda: groups, self._read, report, self._now, look=self._look, jitter=jitter)

    def _now(self):
        return NOW + timedelta(minutes=self.minute)

    def _look(self, groups):
        assert [group.name for group in groups] == ["prod", "web"]
        self.looked_at.append(self.minute)
        return self.settings

    def _read(self, groups):
        assert groups == ["prod"]
        self.read_at.append(self.minute)
        return self.state

    def stays(self, state, minutes):
        self.state = state
        for _ in range(minutes):
            self.check.read_if_due()
            self.minute += 1


def test_it_reads_hourly_and_sooner_only_for_a_while_after_a_change():
    account = Account()
    account.stays(WELL, 100)
    account.stays(SUSPENDED, 230)
    assert account.read_at == [0, 60, 120, 125, 130, 140, 160, 200, 260, 320]


def test_operators_who_look_share_one_new_read():
    account = Account()
    account.stays(WELL, 1)
    account.check.read_if_due(watched=True)
    account.check.read_if_due(watched=True)
    assert account.read_at == [0, 1]


def test_lost_hooks_are_remembered_through_failed_reads_until_they_are_back():
    account = Account()
    without = with_group(hooks=())
    counts = []
    for state in (WELL, Prerequisites(DENIED), with_group(hooks=DENIED), without, without, WELL):
        account.stays(state, 60)
        counts.append(len(findings(account.check.seen)))
    assert counts == [0, 0, 0, 2, 2, 0]


def test_a_finding_is_logged_once_and_a_denied_read_never(caplog):
    account = Account()
    account.stays(with_group(templates=DENIED), 60)
    account.stays(SUSPENDED, 120)
    assert caplog.messages == ["a setting in AWS endangers the quorum", "a replacement or a recovery could fail"]


def test_jitter_keeps_the_agents_hourly_reads_apart():
    account = Account(jitter=0.5)
    account.stays(WELL, 130)
    assert account.read_at == account.looked_at == [0, 63, 126]


def test_the_repair_of_an_old_severe_hazard_is_seen_within_five_minutes():
    account = Account()
    safe, account.settings = account.settings, JUDGED_BY_ELB
    account.stays(WELL, 600)
    assert findings(account.check.seen)
    account.settings = safe
    account.stays(WELL, 5)
    assert not findings(account.check.seen)


@pytest.mark.parametrize(("is_severe", "looked_at"), [(False, [0, 1]), (True, [0, 0.25, 0.5, 0.75, 1])])
def test_a_watched_status_reads_the_settings_once_a_minute_unless_it_awaits_a_fix(is_severe, looked_at):
    account = Account()
    if is_severe:
        account.settings = JUDGED_BY_ELB
    for _ in range(5):
        account.check.read_if_due(watched=True)
        assert account.check.seen.settings == account.settings
        account.minute += 0.25
    assert account.looked_at == looked_at


def test_a_bug_in_one_check_stops_neither_the_thread_nor_the_next_check():
    calls = []
    stop = Mock(wait=Mock(side_effect=[False, False, True]))
    look_out([lambda: 1 / 0, lambda: calls.append("next")], stop, lambda *_: calls.append("bug"))
    assert calls == ["bug", "next"] * 2


@pytest.mark.parametrize(("why", "minutes"), [(UnknownReason.THROTTLED, 120), (UnknownReason.DENIED, 5)])
@pytest.mark.parametrize(("part", "harmful"), [("settings", JUDGED_BY_ELB), ("state", SUSPENDED)])
def test_a_failed_read_ends_no_finding_unless_the_failure_lasts(part, harmful, why, minutes):
    account = Account()
    setattr(account, part, harmful)
    account.stays(account.state, 1)
    setattr(account, part, Unknown(why) if part == "settings" else Prerequisites(Unknown(why)))
    account.stays(account.state, minutes - 1)
    assert findings(account.check.seen)
    account.stays(account.state, 60)
    assert not findings(account.check.seen)
    assert account.check.seen.all_unread


def test_a_read_that_always_fails_hides_no_repair():
    account = Account()
    safe, account.settings = account.settings, JUDGED_BY_ELB
    without_subnets = with_group(subnets=Unknown(UnknownReason.TIMEOUT))
    account.stays(without_subnets, 1)
    account.settings = safe
    account.stays(without_subnets, 5)
    assert not findings(account.check.seen)
