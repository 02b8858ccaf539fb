"""Whose users and roles the next generation gets."""

from dataclasses import replace

import pytest

from agent.cli.recover.plan.accounts import cannot_keep, plan_accounts
from agent.cli.recover.plan.keep_choice import KeepChoice
from agent.cli.recover.plan.result import Refusal
from agent.cli.recover.plan.source import EMPTY
from agent.cli.recover.plan.undo import Undo
from agent.model.etcd.accounts import Account, Accounts
from tests.cli.recover.plan.outcomes import LATEST
from tests.kit.examples.cluster import NOW, TIMEOUT
from tests.kit.examples.locks import LOST
from tests.kit.examples.points import living, seeing_too

KEEP, GO_BACK, DEFAULT = KeepChoice
OFF = Accounts()
THEN = Accounts(True, {"root": Account(b"1"), "leaked": Account(b"2")}, revision=5)
PRESENT = Accounts(True, {"root": Account(b"1"), "app": Account(b"3")}, revision=7)


def chosen(facts, then, now, choice=DEFAULT, *, source=LATEST, as_of=False):
    plan = plan_accounts(facts, source, then, now, choice, as_of=as_of)
    return "refused" if isinstance(plan, Refusal) else "kept" if plan.are_kept else "the backup's"


@pytest.mark.parametrize(
    ("then", "now", "choice", "serving", "lost", "as_of"),
    [
        (THEN, PRESENT, DEFAULT, "kept", "kept", "refused"),
        (OFF, PRESENT, DEFAULT, "kept", "kept", "refused"),
        (TIMEOUT, PRESENT, DEFAULT, "kept", "kept", "refused"),
        (PRESENT, PRESENT, DEFAULT, "kept", "the backup's", "the backup's"),
        (THEN, OFF, DEFAULT, "the backup's", "the backup's", "refused"),
        (replace(THEN, enabled=False), OFF, DEFAULT, "the backup's", "the backup's", "the backup's"),
        (THEN, OFF, KEEP, "kept", "kept", "kept"),
        (THEN, PRESENT, GO_BACK, "the backup's", "the backup's", "the backup's"),
    ],
)
def test_whose_accounts_apply(then, now, choice, serving, lost, as_of):
    assert chosen(living(), then, now, choice) == serving
    assert chosen(LOST, then, now, choice) == lost
    assert chosen(living(), then, now, choice, as_of=True) == as_of


def test_a_dead_clusters_stored_accounts_do_not_replace_its_own_later_ones():
    assert chosen(LOST, PRESENT, THEN) == "the backup's"
    assert chosen(LOST, PRESENT, THEN, source=EMPTY) == "kept", "another history's count says nothing"


def test_the_plan_names_the_users_that_either_choice_drops():
    said = "\n".join(plan_accounts(living(), LATEST, THEN, PRESENT, DEFAULT, as_of=False).outcome)
    assert "users of the backup are dropped: 'leaked'" in said
    assert "--no-keep-accounts takes the backup's instead, and would drop these users: 'app'" in said

    why = plan_accounts(living(), LATEST, THEN, PRESENT, DEFAULT, as_of=True).why
    assert "users that vanish: 'app'; users that return or are new: 'leaked'" in why


def test_only_a_cluster_that_may_be_down_goes_without_its_accounts():
    hidden = replace(seeing_too(living(), membership=TIMEOUT), answers={}, unreachable="there is no route")
    for facts, last_known, choice in ((living(), TIMEOUT, DEFAULT), (hidden, PRESENT, DEFAULT), (LOST, OFF, KEEP)):
        assert "no room. To take the backup's" in cannot_keep(facts, "no room", last_known, choice).why
    for facts, last_known in ((LOST, PRESENT), (hidden, TIMEOUT)):
        assert "THE BACKUP'S USERS, ROLES AND" in cannot_keep(facts, "no room", last_known, DEFAULT).warnings[0]
    assert cannot_keep(living(), "no room", TIMEOUT, GO_BACK).differ, "so its undo gets the flag"


@pytest.mark.parametrize("undo", [Undo(NOW), Undo(way="on i-a, use the quarantine")])
def test_each_undo_gets_the_flag(undo):
    assert "--no-keep-accounts" in undo.with_flag("--no-keep-accounts").notes(NOW)[0]
