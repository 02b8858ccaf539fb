"""What must change for the declared clients: in etcd's accounts, and in their files."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.declared_clients import plan
from agent.declared_clients.declarations import Declaration
from agent.model.bucket.client_record import ClientPlace, ClientRecord
from agent.model.etcd.accounts import Account, Accounts, KeyAccess, KeyRange
from tests.kit.examples.cluster import NOW

APP = Declaration("app", "1", prefixes=(b"/app/",))
USER = APP.user
BELOW_APP = KeyRange(b"/app/", b"/app0")
ROOT = Account(b"", frozenset({"root"}))
SERVED = Accounts(
    enabled=True,
    users={"root": ROOT, "app": Account(b"", frozenset({"app"})), USER: Account(b"", frozenset({USER}))},
    roles={"app": {}, USER: {BELOW_APP: KeyAccess.READ_WRITE}},
    revision=10,
)
CREATION = [
    plan.AddRole(USER),
    plan.AddUser(USER),
    plan.GrantRole(USER, USER),
    plan.Permit(USER, BELOW_APP, KeyAccess.READ_WRITE),
]
FIRST = [plan.AddUser("root"), plan.GrantRole("root", "root"), plan.EnableAuthentication()]


def steps(accounts: Accounts, *declared: Declaration, is_new: bool = False) -> list[plan.Step]:
    return plan.account_steps(declared, accounts, is_new=is_new)


def test_a_served_client_needs_no_step() -> None:
    assert steps(SERVED, APP) == []


def test_only_the_agents_own_users_and_roles_are_deleted() -> None:
    assert steps(SERVED) == [plan.DeleteUser(USER), plan.DeleteRole(USER)]
    assert plan.has_declared_users(SERVED)
    assert not plan.has_declared_users(Accounts(users={"app": ROOT}))


def test_a_new_id_is_another_user() -> None:
    found = steps(SERVED, replace(APP, id="2"))
    assert found[0] == plan.DeleteUser(USER)
    assert plan.AddUser("declared~app~2") in found


def test_rights_are_granted_before_any_is_taken() -> None:
    assert steps(SERVED, Declaration("app", "1", prefixes=(b"/app/x",), read_prefixes=(b"/app/",))) == [
        plan.Permit(USER, KeyRange(b"/app/x", b"/app/y"), KeyAccess.READ_WRITE),
        plan.Permit(USER, BELOW_APP, KeyAccess.READ),
    ]
    assert steps(SERVED, Declaration("app", "1", admin=True)) == [
        plan.GrantRole(USER, "root"),
        plan.Forbid(USER, BELOW_APP),
    ]
    as_admin = replace(SERVED, users={USER: Account(b"", frozenset({USER, "root"}))}, roles={USER: {}})
    assert steps(as_admin, APP) == [plan.Permit(USER, BELOW_APP, KeyAccess.READ_WRITE), plan.RevokeRole(USER, "root")]


def test_a_prefix_in_both_lists_may_be_written() -> None:
    assert steps(SERVED, replace(APP, read_prefixes=APP.prefixes)) == []


@pytest.mark.parametrize(
    ("accounts", "first"),
    [
        (Accounts(revision=1), FIRST),
        (Accounts(users={"root": Account(b"")}, revision=2), FIRST[1:]),
        (Accounts(users={"root": ROOT}, revision=3), FIRST[2:]),
        (Accounts(enabled=True, users={"root": ROOT}, revision=3), []),
        (Accounts(users={"root": ROOT}, revision=4), []),
        (Accounts(users={"app": Account(b"")}, revision=2), []),
    ],
    ids=["new", "has the user", "has the role", "on", "after auth disable", "another user"],
)
def test_a_new_cluster_gets_authentication_first(accounts: Accounts, first: list[plan.Step]) -> None:
    assert steps(accounts, APP, is_new=True) == [*first, *CREATION]


def test_no_other_cluster_gets_authentication() -> None:
    assert steps(Accounts(revision=1), APP, is_new=False) == CREATION
    assert steps(Accounts(revision=1), is_new=True) == []


# ---- the files

TRUST = plan.Trust("CA 1", b"CA 1", 1)
FILES = plan.Files(USER, "CA 1", b"CA 1", NOW, NOW + plan.LIFE)


@pytest.mark.parametrize(
    ("client", "trust", "age", "said"),
    [
        (APP, TRUST, timedelta(days=30), ""),
        (APP, TRUST, timedelta(minutes=-1), ""),
        (replace(APP, admin=True), TRUST, timedelta(0), ""),
        (APP, TRUST, timedelta(days=31), "its certificate is due for renewal"),
        (APP, TRUST, timedelta(hours=-1), "its certificate is due for renewal"),
        (replace(APP, id="2"), TRUST, timedelta(0), "its declaration has changed"),
        (replace(APP, gateway=True), TRUST, timedelta(0), "its declaration has changed"),
        (APP, replace(TRUST, bundle="CA 1, CA 2"), timedelta(0), "the CAs have changed"),
        (APP, replace(TRUST, issuer=b"CA 2"), timedelta(0), "the CAs have changed"),
    ],
)
def test_when_files_are_outdated(client: Declaration, trust: plan.Trust, age: timedelta, said: str) -> None:
    assert plan.why_outdated(client, FILES, trust, NOW + age, plan.LIFE) == said


def test_only_a_tests_tls_life_shortens_the_year() -> None:
    assert plan.certificate_life(timedelta(minutes=5)) == timedelta(days=365)
    assert plan.certificate_life(timedelta(minutes=1)) == timedelta(minutes=12)


def test_a_password_lasts_as_long_as_its_id() -> None:
    files = replace(FILES, password="secret")
    patroni = replace(APP, gateway=True)
    assert plan.kept_password(patroni, files) == "secret"
    assert plan.kept_password(replace(patroni, id="2"), files) is None
    assert plan.kept_password(patroni, None) is None
    assert plan.kept_password(APP, files) is None
    assert "secret" not in repr(files)


def test_only_what_the_agents_wrote_for_a_removed_client_is_deleted() -> None:
    assert plan.removed_files([APP], {"app": FILES, "gone": FILES, "by-hand": None}) == ["gone"]
    places = (ClientPlace.of_declared("app"), ClientPlace.of_declared("gone"), ClientPlace("gone", "web-1"))
    assert plan.removed_records([APP], dict.fromkeys(places, ClientRecord(NOW, NOW, "a test"))) == [places[1]]
