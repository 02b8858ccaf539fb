"""`recover` and locks: what the plan says, what a prompt and the flags choose, and when the kept keys are read."""

import json
import re
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest

from agent.cli import main as cli
from agent.cli.recover.command import request_of
from agent.cli.recover.keeping.locks import QUESTION_IN_DOUBT
from agent.cli.recover.plan.keep_choice import KeepChoice
from agent.cli.recover.plan.locks import KeptKeys
from agent.cli.recover.plan.report import RecoveryReport
from agent.cli.recover.request import Operator
from agent.model.arrivals import STOP_REASON
from agent.model.bucket.generation import Cause, SourceSnapshot
from agent.model.faults import Refused, Unavailable
from agent.model.ids import GenerationNumber
from tests.kit.examples.cluster import A, a_snapshot, membership, snapshot_name, status, voter
from tests.kit.examples.locks import LOST, SWITCHOVER, UNSEEN, compared, key
from tests.kit.examples.points import OF_THE_POINT, living, seeing_too, with_archive
from tests.kit.recover.desk import CERTAIN, OLDER, SURE
from tests.kit.recover.lock_databases import MERGED, FakeLockDatabases
from tests.kit.recover.write_stop import World, assert_undone, release_by_hand, steps

LOCKS = KeptKeys(locks=True)
LEADER = "/service/db/leader changes its holder (now two, then one)"
Capture = pytest.CaptureFixture[str]


def answering(*words: str) -> Operator:
    left = iter(words)
    return Operator("alice@desk", lambda _: next(left))


def test_at_a_prompt_the_locks_are_kept_as_they_are_at_the_last_entry(capsys: Capture) -> None:
    files = FakeLockDatabases()
    assert files.at(operator=answering("", "prod")) == 0
    assert steps(files.world)[-6:] == ["stop followers", "merge", "decide", "all archived", "record", "release"]
    assert files.merged == [(LOCKS, files.world.committed)]
    assert files.world.committed > 1000, "the cluster went on after the plan"
    seed = files.record.seed
    assert (seed.manifest, seed.revision, seed.sha256) == (MERGED.name.manifest_key, 901, MERGED.sha256)
    assert files.record.cause.evidence["kept"] == {"locks": True, "prefixes": [], "in": OF_THE_POINT.name.manifest_key}
    out = capsys.readouterr().out
    assert "all keys with a lease, and all keys below /service/db/" in out
    assert (LEADER in out, "LOCKS GO BACK" in out) == (True, False)


LARGE = replace(living(), answers={A: replace(status(A), db_size_bytes=10**9)})


@pytest.mark.parametrize("report", [living(), LARGE, LOST], ids=["living", "large", "lost"])
def test_yes_keeps_the_locks_as_a_prompt_would(report: RecoveryReport) -> None:
    files = FakeLockDatabases()
    assert files.at(report, operator=CERTAIN) == 0
    assert [keep for keep, _ in files.merged] == [LOCKS]
    assert files.record.seed.manifest == MERGED.name.manifest_key


def test_yes_keeps_the_locks_beside_a_named_prefix() -> None:
    files = FakeLockDatabases()
    assert files.at(operator=CERTAIN, keep=KeptKeys(prefixes=(b"/app/",))) == 0
    assert [keep for keep, _ in files.merged] == [KeptKeys(locks=True, prefixes=(b"/app/",))]


def test_a_dry_run_shows_the_plan_of_the_prompt(capsys: Capture) -> None:
    assert FakeLockDatabases().at(operator=answering(), dry_run=True) == 0
    plan, _, _ = capsys.readouterr().out.rpartition("\nNothing was done")
    assert "KEPT with their leases" in plan
    assert re.search(rf"keeping them prevents \d+ changes? that the restore would make:\n.*{re.escape(LEADER)}", plan)
    assert FakeLockDatabases().at(operator=answering("", "prod")) == 0
    assert capsys.readouterr().out.startswith(plan)


@pytest.mark.parametrize("dry_run", [False, True])
@pytest.mark.parametrize("fails", ["room", "bucket, member"])
def test_yes_refuses_a_living_cluster_whose_locks_cannot_be_kept(fails: str, dry_run: bool) -> None:
    files = FakeLockDatabases(fails=fails)
    with pytest.raises(Refused, match=r"the locks cannot be kept: no .*pass --no-keep-locks"):
        files.at(operator=CERTAIN, dry_run=dry_run)
    assert files.world.steps == []
    assert files.at(operator=CERTAIN, locks=KeepChoice.GO_BACK) == 0


def test_yes_needs_no_room_for_a_merge_without_locks() -> None:
    files = FakeLockDatabases(found=compared({}, {}), fails="room")
    assert (files.at(operator=CERTAIN), files.merged) == (0, [])


def fail(_: World) -> None:
    raise Refused("no room")


def test_a_merge_that_fails_during_the_stop_names_the_flag() -> None:
    with pytest.raises(Refused, match=r"no room.*pass --no-keep-locks"):
        FakeLockDatabases(while_merging=fail).at(operator=CERTAIN)


@pytest.mark.parametrize(
    ("fault", "warning"),
    [
        ({"fails": "bucket"}, "WHICH LOCKS GO BACK IS UNKNOWN (no bucket)"),
        ({"fails": "room"}, "they cannot be kept (no room)"),
        ({"while_merging": fail}, "they cannot be kept (no room)"),
    ],
    ids=["the comparison", "the trial", "the merge"],
)
def test_yes_recovers_a_lost_cluster_whatever_fails(fault: dict[str, Any], warning: str, capsys: Capture) -> None:
    files = FakeLockDatabases(**fault)
    assert files.at(LOST, operator=SURE) == 0
    assert files.record.seed.manifest == OF_THE_POINT.name.manifest_key
    assert "kept" not in files.record.cause.evidence
    assert warning in capsys.readouterr().out


def test_the_locks_are_not_given_up_if_the_lost_cluster_has_come_back() -> None:
    files = FakeLockDatabases(while_merging=fail)
    with pytest.raises(Refused, match="things changed meanwhile"):
        files.at(LOST, living(), operator=CERTAIN)
    assert files.world.written == []


def test_keys_that_the_flags_name_are_not_given_up_even_in_a_lost_cluster() -> None:
    files = FakeLockDatabases(while_merging=fail)
    with pytest.raises(Refused, match="no room"):
        files.at(LOST, operator=SURE, keep=LOCKS)
    assert files.world.written == []


@pytest.mark.parametrize("report", [living(), LARGE], ids=["small", "large"])
@pytest.mark.parametrize("fails", ["", "room", "bucket, member"])
def test_yes_does_not_choose_for_a_backup_that_may_be_another_clusters(report: RecoveryReport, fails: str) -> None:
    files, unknown = FakeLockDatabases(fails=fails), snapshot_name(generation=0)
    with pytest.raises(Refused, match="pass --no-keep-locks"):
        files.from_snapshot(report, CERTAIN, of=unknown)
    assert files.world.steps == []
    assert files.from_snapshot(report, CERTAIN, of=unknown, locks=KeepChoice.GO_BACK) == 0
    assert files.merged == []


def test_no_choice_is_needed_if_no_lock_changes_hands_or_the_cluster_is_lost() -> None:
    unknown = snapshot_name(generation=0)
    assert FakeLockDatabases(found=compared(SWITCHOVER.then, {})).from_snapshot(living(), CERTAIN, of=unknown) == 0
    assert FakeLockDatabases().from_snapshot(LOST, answering("yes"), of=unknown) == 0


def test_without_a_route_yes_still_gives_no_lock_to_another_holder() -> None:
    with pytest.raises(Refused, match="would change hands"):
        FakeLockDatabases().from_snapshot(UNSEEN, CERTAIN, of=snapshot_name(generation=0))


def test_without_a_route_yes_keeps_the_locks_of_the_log_archive(capsys: Capture) -> None:
    files = FakeLockDatabases()
    assert files.from_snapshot(UNSEEN, CERTAIN) == 0
    assert [keep for keep, _ in files.merged] == [LOCKS]
    assert "newer holders are UNKNOWN" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("report", "fails"), [(UNSEEN, "bucket"), (with_archive(UNSEEN, None), "")], ids=["no replay", "no archive"]
)
@pytest.mark.parametrize("operator", [CERTAIN, Operator("alice@desk", lambda _: "prod")], ids=["--yes", "a prompt"])
def test_without_a_route_silence_does_not_pass_for_a_lost_cluster(
    report: RecoveryReport, fails: str, operator: Operator
) -> None:
    with pytest.raises(Refused, match="pass --no-keep-locks"):
        FakeLockDatabases(fails=fails).from_snapshot(report, operator)
    assert FakeLockDatabases(fails=fails).from_snapshot(report, operator, locks=KeepChoice.GO_BACK) == 0


@pytest.mark.parametrize("operator", [SURE, Operator("alice@desk", lambda _: "yes")], ids=["--yes", "a prompt"])
def test_without_a_route_or_an_archive_a_lost_cluster_gets_only_a_warning(operator: Operator, capsys: Capture) -> None:
    report = replace(with_archive(LOST, None), unreachable="there is no route")
    assert FakeLockDatabases(fails="bucket").from_snapshot(report, operator) == 0
    assert "WHICH LOCKS GO BACK IS UNKNOWN" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("operator", "flag"),
    [(lambda: CERTAIN, True), (lambda: answering("prod"), True), (lambda: answering("No", "prod"), False)],
    ids=["the flag with --yes", "the flag at a prompt", "declined"],
)
def test_otherwise_they_go_back_with_a_warning(operator: Callable[[], Operator], flag: bool, capsys: Capture) -> None:
    files = FakeLockDatabases()
    assert files.at(operator=operator(), locks=KeepChoice.GO_BACK if flag else KeepChoice.DEFAULT) == 0
    assert (files.merged, files.record.seed.manifest) == ([], OF_THE_POINT.name.manifest_key)
    warnings = "\n".join(each for each in capsys.readouterr().out.splitlines() if each.startswith("  !"))
    assert [each for each in ("LOCKS GO BACK, in 2 of", LEADER, "--keep-locks keeps") if each not in warnings] == []


def test_without_locks_a_prompt_adds_no_merge_and_no_warning(capsys: Capture) -> None:
    files = FakeLockDatabases(found=compared({}, {}))
    assert (files.at(operator=answering("prod")), files.merged) == (0, [])
    assert "lock" not in capsys.readouterr().out


def test_a_lock_that_does_not_differ_yet_gets_a_warning(capsys: Capture) -> None:
    held = FakeLockDatabases().found.now
    assert FakeLockDatabases(found=compared(held, held)).at(operator=CERTAIN, locks=KeepChoice.GO_BACK) == 0
    assert "a lock that changes from now on goes back" in capsys.readouterr().out


def test_a_merge_without_room_is_known_before_the_stop(capsys: Capture) -> None:
    files = FakeLockDatabases(fails="room")
    with pytest.raises(Refused, match="no key can be kept as it is now: no room"):
        files.at(keep=LOCKS)
    assert files.world.steps == []
    with pytest.raises(Refused, match="the locks cannot be kept: no room"):
        files.at(operator=answering("prod"))
    assert (files.at(operator=answering("prod"), locks=KeepChoice.GO_BACK), files.merged) == (0, [])
    assert "they cannot be kept (no room)" in capsys.readouterr().out


def delete(world: World) -> None:
    world.committed += 50


ALONE = seeing_too(living(), membership=membership(voter(A)))


@pytest.mark.parametrize("releases", [0, 2])
def test_a_single_voter_is_merged_again_only_if_a_kept_key_was_deleted(releases: int, capsys: Capture) -> None:
    files = FakeLockDatabases(World(voters=(A,)), while_merging=delete, releases=releases)
    assert files.from_snapshot(ALONE, CERTAIN, LOCKS) == 0
    assert len({index for _, index in files.merged}) == len(files.merged) == releases + 1
    out = capsys.readouterr().out
    assert ("! a single voter refuses puts, but takes deletes" in out, "after the last check" in out) == (True, True)


def test_a_cluster_that_goes_on_releasing_locks_is_brought_back() -> None:
    files = FakeLockDatabases(World(obeying=()), while_merging=delete, releases=3)
    with pytest.raises(Unavailable, match="deleted during each of 3 tries"):
        files.at(keep=LOCKS)
    assert_undone(files.world)


def test_the_hold_names_its_command_and_begins_like_every_stop() -> None:
    seen = list[str]()
    files = FakeLockDatabases(while_merging=lambda world: seen.append(world.held.why if world.held else ""))
    assert files.from_snapshot(living(), CERTAIN, LOCKS) == 0
    assert [(each.startswith(STOP_REASON), "`recover --from`" in each) for each in seen] == [(True, True)]


def test_patronis_deleted_settings_return_and_the_rest_stays_deleted_with_a_warning(capsys: Capture) -> None:
    files = FakeLockDatabases(found=compared({**SWITCHOVER.then, b"/service/db/config": key(b"{}")}, {}))
    assert files.found.kept(LOCKS) == {b"/service/db/leader", b"/service/db/sync", b"/service/db/initialize"}
    assert files.at(operator=answering("", "prod")) == 0
    out = capsys.readouterr().out
    assert "the deleted /service/db/config, which go back" in out
    assert "STAY DELETED: /service/db/initialize, /service/db/sync." in out
    assert ("start it first" in out, "give-back --at 820 --prefix KEY" in out) == (True, True)


def test_a_snapshots_locks_are_offered_with_its_age(capsys: Capture) -> None:
    asked, words = list[str](), iter(("", "yes"))
    operator = Operator("alice@desk", lambda question: (asked.append(question.strip()), next(words))[1])
    report = replace(with_archive(LOST, None), listed=(a_snapshot(snapshot_name(900, minutes_ago=50)),))
    assert FakeLockDatabases().from_snapshot(LOST, SURE) == 0
    assert "STALE" not in capsys.readouterr().out
    assert FakeLockDatabases().from_snapshot(report, operator) == 0
    assert "THE LOCKS MAY BE STALE: the newest snapshot is 50 min old" in capsys.readouterr().out
    assert asked[0] == QUESTION_IN_DOUBT.strip()


def test_a_generation_without_a_snapshot_has_the_locks_that_were_kept_for_it() -> None:
    assert LOST.head is not None
    seed = SourceSnapshot(MERGED.name.manifest_key, 901, MERGED.sha256, "operator")
    head = replace(LOST.head, seed=seed, cause=Cause("operator", {"kept": {"locks": True}}))
    report = replace(with_archive(LOST, None), head=head, listed=(a_snapshot(MERGED.name),))
    files = FakeLockDatabases(fails="bucket")
    assert files.from_snapshot(report, SURE, LOCKS, of=snapshot_name(generation=0)) == 0
    assert files.merged == [(LOCKS, 901)]


def test_a_merged_snapshot_is_this_clusters_past() -> None:
    files = FakeLockDatabases()
    files.world.aws.put(replace(MERGED, kept_from=GenerationNumber(1)))
    assert files.from_snapshot(living(), answering("", "prod"), of=MERGED.name) == 0
    assert len(files.merged) == 1


@pytest.mark.parametrize(("report", "why"), [(LOST, "no quorum answers"), (LARGE, "the database is large")])
def test_yes_does_not_wait_for_a_list_in_an_outage_or_for_minutes(
    report: RecoveryReport, why: str, capsys: Capture
) -> None:
    files = FakeLockDatabases()
    assert (files.at(report, locks=KeepChoice.GO_BACK), files.read) == (0, [])
    assert f"GO BACK IS UNKNOWN (--yes does not wait for the list, as {why}" in capsys.readouterr().out
    assert FakeLockDatabases().at(locks=KeepChoice.GO_BACK) == 0
    assert "LOCKS GO BACK, in 2 of" in capsys.readouterr().out


def test_a_named_prefix_leaves_a_warning_of_the_other_locks_and_of_a_typing_error(capsys: Capture) -> None:
    files, keep = FakeLockDatabases(), KeptKeys(prefixes=(b"/service/db/leader", b"/servcie/"))
    assert files.at(keep=keep, locks=KeepChoice.GO_BACK, as_json=True) == 0
    plan = json.loads(capsys.readouterr().out)["plan"]
    assert files.merged[0][0] == keep
    assert "  /service/db/sync gets its old value" in plan["warnings"]
    assert "no key begins with /servcie/ now, so none will: check --keep" in plan["warnings"]
    assert (plan["locks"]["differ"], plan["locks"]["go_back"]) == (2, 1)
    first = plan["locks"]["keys"][0]
    assert (first["effect"], first["kept"], first["lease_now"]) == ("changes_holder", True, "0000000000000002")


def test_thousands_of_keys_take_a_few_lines_and_show_no_value(capsys: Capture) -> None:
    many = {b"%s%d" % (p, n): key(b"secret", 7) for n in range(3000) for p in (b"/registry/events/", b"/\x1b[2J")}
    assert FakeLockDatabases(found=compared({**SWITCHOVER.then, **many}, SWITCHOVER.now)).at(dry_run=True) == 0
    out = capsys.readouterr().out
    assert (len(out.splitlines()) < 50, "secret" in out, "\x1b" in out) == (True, False, False)
    for said in (LEADER, "and 2,992 more (returns: 2,991,", "3,000 of Kubernetes' events differ and go back"):
        assert said in out


def test_what_cannot_be_read_is_unknown_and_is_not_kept(capsys: Capture) -> None:
    files = FakeLockDatabases(fails="bucket, member")
    with pytest.raises(Refused, match="no key can be kept as it is now: no bucket"):
        files.at(keep=LOCKS)
    assert files.world.steps == []
    assert files.at(operator=answering("prod"), locks=KeepChoice.GO_BACK) == 0
    assert "WHICH LOCKS GO BACK IS UNKNOWN (no bucket. Fix that" in capsys.readouterr().out


def test_a_prompt_does_not_give_up_the_unread_locks_of_a_serving_cluster() -> None:
    files = FakeLockDatabases(fails="bucket, member")
    with pytest.raises(Refused, match=r"the locks cannot be kept: no member.*pass --no-keep-locks"):
        files.from_snapshot(living(), answering("prod"))
    assert files.world.steps == []
    assert files.from_snapshot(LOST, answering("yes")) == 0


@pytest.mark.parametrize("forged", [{b"/service/db/config": key(b"forged")}, {b"/app/url": key(b"forged", 7)}])
def test_as_of_keeps_no_changed_lock_without_a_flag(forged: dict) -> None:
    then = {**SWITCHOVER.then, **dict.fromkeys(forged, key(b"good"))}

    def kept(now: dict, **flags: Any) -> list[KeptKeys]:
        files = FakeLockDatabases(found=compared(then, now))
        assert files.from_snapshot(living(), CERTAIN, as_of=True, **flags) == 0
        return [keep for keep, _ in files.merged]

    with pytest.raises(Refused, match=rf"may be an attacker's: {next(iter(forged)).decode()}\..*--no-keep-locks"):
        kept(then | forged)
    assert kept(then | forged, locks=KeepChoice.GO_BACK) == []
    assert kept(then | forged, keep=LOCKS) == kept(then) == [LOCKS]


def interrupt(_: World) -> None:
    raise KeyboardInterrupt


@pytest.mark.parametrize(
    ("event", "error"), [(fail, Refused), (interrupt, KeyboardInterrupt), (release_by_hand, Refused)]
)
def test_a_merge_that_fails_or_is_outdated_brings_the_cluster_back(event: Any, error: type[BaseException]) -> None:
    files = FakeLockDatabases(while_merging=event)
    with pytest.raises(error):
        files.at(keep=LOCKS)
    assert_undone(files.world)


def test_from_a_snapshot_a_living_cluster_is_merged_only_to_keep_keys(capsys: Capture) -> None:
    files = FakeLockDatabases()
    assert files.from_snapshot(living(), CERTAIN, locks=KeepChoice.GO_BACK) == 0
    assert ("merge" in files.world.steps, LEADER in capsys.readouterr().out) == (False, True)
    files = FakeLockDatabases(present_revision=890)
    assert files.from_snapshot(living(), answering("y", "prod")) == 0
    assert steps(files.world) == [
        "hold",
        "alarm",
        "stop followers",
        "merge",
        "decide",
        "all archived",
        "record",
        "release",
    ]
    assert "UNKNOWN" not in capsys.readouterr().out, "a member stands in for an archive that is a moment behind"


@pytest.mark.parametrize(
    ("report", "fails"),
    [(with_archive(living(), None), ""), (living(), "bucket"), (living(), "")],
    ids=["off", "fails", "stalls"],
)
def test_without_the_log_archive_a_member_gives_the_last_state(
    report: RecoveryReport, fails: str, capsys: Capture
) -> None:
    files = FakeLockDatabases(World(ships=lambda _: False), fails=fails)
    assert files.from_snapshot(report, CERTAIN, LOCKS) == 0
    assert steps(files.world) == ["hold", "alarm", "stop followers", "merge", "decide", "record", "release"]
    assert files.merged == [(LOCKS, files.world.committed)]
    out = capsys.readouterr().out
    assert ("failed: no bucket" in out) == bool(fails)
    assert "etcd-asg-agent recover --at" not in out
    assert f"TO UNDO: on {A}, run `quarantine list`" in out
    assert f"to undo this, on {A}, run `quarantine list`" in out


def test_a_lost_clusters_locks_are_those_of_the_archives_end() -> None:
    files = FakeLockDatabases()
    assert files.at(LOST, keep=LOCKS, operator=SURE) == 0
    assert (steps(files.world)[:2], files.merged) == (["snapshot", "merge"], [(LOCKS, 1000)])
    assert files.record.seed.manifest == MERGED.name.manifest_key


def test_a_source_that_has_the_last_known_state_keeps_its_own_locks(capsys: Capture) -> None:
    files = FakeLockDatabases(present_revision=OLDER.revision)
    assert files.from_snapshot(LOST, SURE, LOCKS) == 0
    assert files.merged == []
    assert "no key is kept" in capsys.readouterr().out


def test_another_clusters_locks_are_not_replaced_by_default() -> None:
    """That would delete the keys of a Patroni cluster that moves in."""
    files = FakeLockDatabases()
    with pytest.raises(Refused, match=r"such as /service/db/leader.*of this cluster, pass --keep-locks"):
        files.from_snapshot(living(), answering("prod"), of=snapshot_name(generation=0))
    assert files.world.steps == []
    assert files.from_snapshot(living(), answering("prod"), LOCKS, of=snapshot_name(generation=0)) == 0
    assert len(files.merged) == 1


@pytest.mark.parametrize("words", [(), ("--records",), ("--from", "survivor"), ("--from", "empty")])
def test_the_flags_need_older_data(words: tuple[str, ...]) -> None:
    with pytest.raises(Refused, match="need older data"):
        request_of(cli.parser_for(["recover"]).parse_args(["recover", "--keep-locks", *words]), "alice", None)


def test_the_two_flags_exclude_each_other(capsys: Capture) -> None:
    with pytest.raises(SystemExit):
        cli.parser_for(["recover"]).parse_args(["recover", "--at", "5", "--keep-locks", "--no-keep-locks"])
    assert "not allowed with" in capsys.readouterr().err


def test_an_empty_prefix_is_a_usage_error(capsys: Capture) -> None:
    with pytest.raises(SystemExit):
        cli.parser_for(["recover"]).parse_args(["recover", "--at", "5", "--keep", ""])
    assert "would keep every key" in capsys.readouterr().err


# ---- the leases without keys


def test_the_commands_own_copy_loses_its_leases_without_keys_before_the_upload() -> None:
    files = FakeLockDatabases()
    assert (
        files.at(locks=KeepChoice.GO_BACK, drop_keyless_leases=lambda path: files.world.steps.append(f"drop {path}"))
        == 0
    )
    assert files.world.steps[:2] == ["drop then", "snapshot"]


@pytest.mark.parametrize(
    ("report", "flags", "drops"),
    [
        (living(), {}, False),
        (LOST, {}, True),
        (living(), {"locks": KeepChoice.GO_BACK, "keep": KeptKeys(prefixes=(b"/a",))}, True),
    ],
    ids=["the locks of a stopped cluster", "the last known locks", "only other keys"],
)
def test_a_merge_keeps_them_only_if_it_has_every_lock(report: RecoveryReport, flags: dict, drops: bool) -> None:
    files = FakeLockDatabases()
    assert files.at(report, operator=CERTAIN, **flags) == 0
    assert (len(files.merged), files.drops_leases) == (1, drops)


def test_a_stored_snapshot_is_copied_without_them() -> None:
    files = FakeLockDatabases(has_keyless_leases=True)
    assert files.from_snapshot(LOST, SURE, locks=KeepChoice.GO_BACK) == 0
    assert (files.record.seed.manifest, files.record.seed.sha256) == (MERGED.name.manifest_key, MERGED.sha256)
    assert files.record.cause.evidence["kept"] == {"locks": False, "prefixes": [], "in": OLDER.manifest_key}


def test_a_copy_that_fails_blocks_no_restore(capsys: Capture) -> None:
    files = FakeLockDatabases(has_keyless_leases=True, fails="copy")
    assert files.from_snapshot(LOST, SURE, locks=KeepChoice.GO_BACK) == 0
    assert files.record.seed.manifest == OLDER.manifest_key
    assert "the leases without keys stay" in capsys.readouterr().err
