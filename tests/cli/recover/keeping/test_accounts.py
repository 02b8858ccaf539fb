"""`recover` and etcd's users and roles: when they are read, and what a failure does."""

import re
from dataclasses import replace

import pytest

from agent.cli.recover.plan.keep_choice import KeepChoice
from agent.cli.recover.plan.locks import KeptKeys
from agent.cli.recover.plan.source_checks import Access
from agent.cli.recover.request import Operator
from agent.model.bucket.snapshot import BackupInspection
from agent.model.etcd.accounts import Account, Accounts
from agent.model.etcd.credentials import Credentials
from agent.model.faults import Refused
from agent.model.known import UnknownReason
from tests.kit.examples.cluster import TIMEOUT, A, manifest, membership, snapshot_name, status, voter
from tests.kit.examples.locks import LOST, UNSEEN, compared
from tests.kit.examples.points import living, of_another_cluster, seeing_too, with_archive
from tests.kit.recover.desk import CERTAIN, OLDER, SURE
from tests.kit.recover.lock_databases import MERGED, FakeLockDatabases
from tests.kit.recover.write_stop import World, assert_undone, steps

ROOT = Accounts(True, {"root": Account(b"1", frozenset({"root"}))})
REVOKED = replace(ROOT, users={**ROOT.users, "app": Account(b"2")})
NO_KEY = KeptKeys()
LIVE = replace(living(), answers={A: status(A, A)})


def without_locks(**fields) -> FakeLockDatabases:
    return FakeLockDatabases(found=compared({}, {}), accounts_now=ROOT, **fields)


def restore(files, report=LIVE, *, user="root", operator=CERTAIN, **request):
    """Restore a snapshot from before `auth enable`."""
    return files.from_snapshot(report, operator, **{"access": lambda: Access(True, "", Credentials(user)), **request})


@pytest.mark.parametrize("locks", [KeepChoice.DEFAULT, KeepChoice.GO_BACK])
def test_they_are_kept_as_of_the_last_entry(locks, capsys):
    files = without_locks()
    assert restore(files, locks=locks) == 0
    assert steps(files.world)[:4] == ["hold", "alarm", "stop followers", "merge"]
    assert files.merged == [(NO_KEY, files.world.committed)]
    assert files.took_accounts
    assert (files.record.seed.manifest, files.record.provenance.kept_accounts) == (MERGED.name.manifest_key, True)
    said = capsys.readouterr().out
    assert "Authentication stays on" in said
    assert "GOES OFF" not in said


def test_the_flag_takes_the_backups_and_so_does_the_undo(capsys):
    files = without_locks()
    assert restore(files, accounts=KeepChoice.GO_BACK) == 0
    assert files.merged == []
    said = capsys.readouterr().out
    assert "AUTHENTICATION GOES OFF" in said
    assert " --no-keep-accounts` once `status` says Healthy" in said


@pytest.mark.parametrize("report", [LIVE, LOST], ids=["serving", "lost"])
@pytest.mark.parametrize("accounts", [KeepChoice.KEEP, KeepChoice.GO_BACK])
@pytest.mark.parametrize("locks", [KeepChoice.KEEP, KeepChoice.GO_BACK])
def test_each_part_is_kept_only_by_its_own_choice(locks, accounts, report):
    files = FakeLockDatabases(accounts_now=ROOT)
    assert restore(files, report, locks=locks, accounts=accounts) == 0
    assert any(keep for keep, _ in files.merged) == (locks is KeepChoice.KEEP)
    assert files.took_accounts == (accounts is KeepChoice.KEEP)
    assert bool(files.record.provenance.kept_locks) == (locks is KeepChoice.KEEP)
    assert bool(files.record.provenance.kept_accounts) == (accounts is KeepChoice.KEEP)


def test_the_agents_login_is_checked_against_the_kept_accounts():
    with pytest.raises(Refused, match="no role root for the agents' user 'app'"):
        restore(without_locks(), user="app")


@pytest.mark.parametrize("changes", [False, True])
def test_equal_accounts_are_merged_only_if_they_change_before_the_stop(changes):
    files = without_locks()
    files.world.aws.store.inspect.side_effect = lambda *_: BackupInspection(users=("root",), accounts=ROOT)
    files.world.meanwhile = lambda world: changes and world.alarmed and setattr(files, "accounts_now", REVOKED)
    assert restore(files) == 0
    assert files.record.seed.manifest == (MERGED.name if changes else OLDER).manifest_key


def test_a_single_voter_is_merged_again_if_an_account_changes_meanwhile():
    def revoke(world):
        world.committed += 50
        files.accounts_now = REVOKED

    files = without_locks(world=World(voters=(A,)), while_merging=revoke)
    assert restore(files, seeing_too(LIVE, membership=membership(voter(A)))) == 0
    assert len(files.merged) == 2


def test_a_machine_without_etcd_reads_them_from_the_leader_and_keeps_the_undo(capsys):
    files = without_locks(fails="bucket", fails_as=UnknownReason.OURS)
    assert restore(files) == 0
    assert (files.read[-1], "all archived" in files.world.steps) == ("member", True)
    assert "etcd-asg-agent recover --at" in capsys.readouterr().out


def test_without_a_log_archive_they_come_from_the_leader_and_cause_no_stop():
    files = without_locks()
    assert restore(files, with_archive(LIVE, None)) == 0
    assert (files.read[-1], steps(files.world)[0]) == ("member", "merge")
    assert "alarm" not in files.world.steps


@pytest.mark.parametrize("fails", ["room", "bucket, member"])
def test_a_serving_cluster_is_not_stopped_if_they_cannot_be_kept(fails):
    files = without_locks(fails=fails)
    with pytest.raises(Refused, match=r"cannot be kept: no .*pass --no-keep-accounts"):
        restore(files, locks=KeepChoice.GO_BACK)
    assert files.world.steps == []
    files.accounts_now = Accounts()
    assert restore(files, locks=KeepChoice.GO_BACK) == 0, "authentication is off"


def fail(_):
    raise Refused("no room")


def test_a_merge_that_fails_never_gives_them_up():
    files = without_locks(while_merging=fail)
    with pytest.raises(Refused, match="no room"):
        restore(files)
    assert_undone(files.world)
    with pytest.raises(Refused, match="no room"):
        restore(FakeLockDatabases(accounts_now=ROOT, while_merging=fail), LOST)


@pytest.mark.parametrize(
    "fault",
    [{}, {"fails": "gap"}, {"present_revision": OLDER.revision}],
    ids=["the archive's end", "as far as it can be replayed", "no key was written since"],
)
def test_a_dead_cluster_keeps_its_last_stored_accounts(fault):
    files = without_locks(**fault)
    assert restore(files, LOST) == 0
    assert [keep for keep, _ in files.merged] == [NO_KEY]
    assert files.took_accounts


def test_without_stored_accounts_the_plan_says_that_the_backups_apply(capsys):
    files = without_locks(fails="bucket")
    report = seeing_too(LOST, manifest=None)
    assert restore(files, report) == 0
    assert "THE BACKUP'S USERS, ROLES AND PASSWORDS APPLY" in capsys.readouterr().out


def test_without_room_for_a_merge_the_plan_of_a_lost_cluster_says_that_the_backups_apply(capsys):
    assert restore(without_locks(fails="room"), LOST) == 0
    assert "THE BACKUP'S USERS, ROLES AND PASSWORDS APPLY" in capsys.readouterr().out


NEWEST = manifest(snapshot_name(900, minutes_ago=50))


@pytest.mark.parametrize("newest", [None, NEWEST])
def test_a_snapshot_does_not_show_that_a_serving_cluster_has_authentication_off(newest):
    files = FakeLockDatabases(accounts_now=ROOT, fails="bucket, member")
    with pytest.raises(Refused, match="pass --no-keep-accounts"):
        restore(files, seeing_too(LIVE, manifest=newest), locks=KeepChoice.GO_BACK)
    assert files.world.steps == []


@pytest.mark.parametrize("stored", [ROOT, Accounts()], ids=["on", "off"])
@pytest.mark.parametrize(
    ("fails", "warnings"), [("", []), ("bucket", [("no bucket", "50 min")]), ("gap", [("a gap", "20 min")])]
)
def test_the_plan_says_why_the_stored_accounts_may_be_stale_and_how_old_they_are(stored, fails, warnings, capsys):
    files = FakeLockDatabases(found=compared({}, {}), accounts_now=stored, fails=fails)
    assert restore(files, seeing_too(LOST, manifest=NEWEST), dry_run=True) == 0
    assert re.findall(r"USERS AND ROLES ARE UNKNOWN \((.*)\)\. .* are (.*) old", capsys.readouterr().out) == warnings


def change_at_the_prompt(files, accounts):
    def confirm(_):
        files.accounts_now = accounts
        return "prod"

    return Operator("alice@desk", confirm)


@pytest.mark.parametrize("report", [LIVE, with_archive(LIVE, None), UNSEEN], ids=["a stop", "no stop", "no route"])
def test_auth_enable_during_the_prompt_is_not_undone(report):
    files = FakeLockDatabases(found=compared({}, {}))
    with pytest.raises(Refused, match="users, roles or authentication have changed"):
        restore(files, report, operator=change_at_the_prompt(files, ROOT))
    assert (files.world.written, files.world.held, files.world.alarmed) == ([], None, False)


@pytest.mark.parametrize("has_locks", [False, True])
def test_auth_enable_during_the_stop_is_not_undone(has_locks):
    files = FakeLockDatabases() if has_locks else FakeLockDatabases(found=compared({}, {}))
    files.world.meanwhile = lambda world: world.stopping and setattr(files, "accounts_now", ROOT)
    with pytest.raises(Refused, match="users, roles or authentication have changed"):
        restore(files)
    assert_undone(files.world)


def test_auth_enable_during_the_merge_of_a_single_voter_is_not_undone():
    def enable(world):
        world.committed += 50
        files.accounts_now = ROOT

    files = FakeLockDatabases(World(voters=(A,)), while_merging=enable)
    with pytest.raises(Refused, match="users, roles or authentication have changed"):
        restore(files, seeing_too(LIVE, membership=membership(voter(A))))
    assert_undone(files.world)


def test_as_of_chooses_no_accounts_that_have_come_to_differ_during_the_prompt():
    files = without_locks()
    files.world.aws.store.inspect.side_effect = lambda *_: BackupInspection(users=("root",), accounts=ROOT)
    with pytest.raises(Refused, match="users, roles or authentication have changed"):
        restore(files, as_of=True, operator=change_at_the_prompt(files, REVOKED))
    assert_undone(files.world)


def test_without_a_route_a_role_that_is_revoked_during_the_prompt_stays_revoked():
    files = without_locks()
    files.world.aws.store.inspect.side_effect = lambda *_: BackupInspection(users=("root",), accounts=ROOT)
    with pytest.raises(Refused, match="users, roles or authentication have changed"):
        restore(files, UNSEEN, operator=change_at_the_prompt(files, REVOKED))
    assert files.world.written == []


@pytest.mark.parametrize("locks", [KeepChoice.DEFAULT, KeepChoice.GO_BACK])
@pytest.mark.parametrize("fails", ["", "gap", "bucket"])
def test_a_lost_clusters_log_archive_is_replayed_once(locks, fails):
    files = FakeLockDatabases(accounts_now=ROOT, fails=fails)
    assert restore(files, seeing_too(LOST, manifest=NEWEST), locks=locks) == 0
    assert files.read.count("bucket") == 1
    assert len(files.merged) == 1
    assert files.took_accounts


def test_nothing_is_replayed_for_the_accounts_of_a_lost_cluster_whose_agents_have_no_login():
    files = FakeLockDatabases()
    assert restore(files, LOST, access=Access, locks=KeepChoice.GO_BACK) == 0
    assert files.read == []


def test_no_database_is_read_to_see_that_authentication_is_still_off():
    files = FakeLockDatabases()
    large = replace(LIVE, answers={A: replace(status(A, A), db_size_bytes=10**9)})
    assert restore(files, large, locks=KeepChoice.GO_BACK) == 0
    assert files.read == []


def test_another_cluster_does_not_show_that_authentication_is_off():
    files = without_locks()
    files.checks_logins = lambda _: False
    assert restore(files, of_another_cluster()) == 0
    assert files.record.provenance.kept_accounts


def test_without_a_log_archive_the_plan_says_how_old_a_lost_clusters_accounts_are(capsys):
    assert restore(without_locks(), seeing_too(with_archive(LOST, None), manifest=NEWEST), dry_run=True) == 0
    assert "The latest that can be read are 50 min old" in capsys.readouterr().out


def test_a_log_archive_that_cannot_be_listed_after_the_prompt_lets_no_snapshot_pass_for_the_last_state():
    files = without_locks()
    login = {"access": lambda: Access(True, "", Credentials("root"))}
    assert files.at(LOST, seeing_too(LOST, log_archive=TIMEOUT), operator=SURE, **login) == 0
    assert files.merged == [(NO_KEY, LOST.last_chunk.end.index)]
    assert files.took_accounts
