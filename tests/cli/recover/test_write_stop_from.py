"""`recover --from` over a living cluster: it stops the writes if the log archive works, and does what it has shown."""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from datetime import timedelta

import pytest

from agent.cli.recover.plan.keep_choice import KeepChoice
from agent.cli.recover.request import Operator
from agent.model.faults import CallError, Refused, Unavailable
from agent.model.known import UnknownReason
from agent.model.settings.lockout import LoginRefused
from tests.kit.examples.cluster import A
from tests.kit.examples.locks import compared
from tests.kit.examples.points import living, with_archive
from tests.kit.recover.desk import CERTAIN, OLDER, typing
from tests.kit.recover.lock_databases import FakeLockDatabases
from tests.kit.recover.write_stop import World, release_by_hand, steps

Capture = pytest.CaptureFixture[str]
STOP = ["hold", "alarm", "stop followers", "decide", "all archived", "record", "release"]


def restore(world: World, at_the_prompt: Callable[[World], object] = lambda _: None) -> int:
    def confirm(_: str) -> str:
        at_the_prompt(world)
        return "prod"

    return FakeLockDatabases(world, compared({}, {})).from_snapshot(living(), Operator("alice@desk", confirm))


def test_the_writes_stop_before_the_record_and_the_undo_is_one_command(capsys: Capture) -> None:
    world = World()
    assert restore(world) == 0
    assert steps(world) == STOP
    out = capsys.readouterr().out
    assert "WRITES STOP once you confirm" in out
    assert "to undo this, run `etcd-asg-agent recover --at 2026-01-01T11:59:40.000000Z`" in out


def test_a_plan_without_a_stop_says_why_and_gets_none_later(capsys: Capture) -> None:
    def ship(world: World) -> None:
        world.ships = lambda _: True

    world = World(ships=lambda _: False)
    assert restore(world, ship) == 0
    assert steps(world) == ["record"]
    out = capsys.readouterr().out
    assert "the log archive does not reach the cluster's last entry (1000)" in out
    assert "so stop the clients first" in out
    assert f"to undo this, on {A}, run `quarantine list`" in out


@pytest.mark.parametrize(("cause", "stops"), [(UnknownReason.OURS, True), (UnknownReason.MALFORMED, False)])
def test_a_failed_replay_rules_the_stop_out_unless_this_machine_is_at_fault(cause: UnknownReason, stops: bool) -> None:
    files = FakeLockDatabases(fails="bucket", fails_as=cause)
    assert files.from_snapshot(living(), CERTAIN, locks=KeepChoice.GO_BACK) == 0
    assert ("hold" in files.world.steps) is stops


def test_a_check_of_the_login_that_gets_no_answer_does_not_rule_the_stop_out() -> None:
    world = World(login_error=Unavailable(UnknownReason.TIMEOUT, "no answer"))
    assert restore(world) == 0
    assert steps(world) == STOP


def stall_now(world: World) -> None:
    world.ships = lambda _: False


def stall_in_the_stop(world: World) -> None:
    world.ships = lambda _: not world.stopping


def hold_off(world: World) -> None:
    world.meanwhile = release_by_hand


def ctrl_c(world: World) -> None:
    def interrupt(_: World) -> None:
        if world.stopping:
            raise KeyboardInterrupt

    world.meanwhile = interrupt


@pytest.mark.parametrize("mishap", [stall_now, stall_in_the_stop, hold_off, ctrl_c])
def test_a_confirmed_stop_that_fails_writes_no_record_and_names_a_way(mishap: Callable[[World], None]) -> None:
    world = World()
    with pytest.raises((CallError, KeyboardInterrupt)):
        restore(world, mishap)
    assert (world.written, world.held, world.alarmed) == ([], None, False)
    assert any("`--set snapshots.archive_interval=0s` and `--no-keep-locks`" in line for line in world.said)
    assert any("`--no-keep-accounts`, which may give revoked rights back" in line for line in world.said)

    as_advised = replace(living(), policy=replace(living().policy, archive_interval=timedelta(0)))
    assert FakeLockDatabases(world).from_snapshot(as_advised, CERTAIN, locks=KeepChoice.GO_BACK) == 0
    assert world.is_replaced


def test_another_runs_stop_is_named_before_the_confirmation() -> None:
    world, operator = World(record_fails=True), typing("prod")
    with suppress(CallError):
        restore(world)
    with pytest.raises(Refused, match=r"another `recover` runs, or was killed.*`hold off`"):
        FakeLockDatabases(world).from_snapshot(living(), operator)
    assert operator.prompt.asked == []


def test_a_source_that_expires_after_the_last_check_is_named() -> None:
    def expire(world: World) -> None:
        if world.is_replaced:
            world.aws.sim.objects.pop(OLDER.manifest_key, None)

    with pytest.raises(Refused, match="generation 2 is written, but CANNOT START"):
        restore(World(obeying=(), meanwhile=expire))


NO_ROOT = LoginRefused("permission denied")


@pytest.mark.parametrize("dry_run", [False, True])
@pytest.mark.parametrize("report", [living(), with_archive(living(), None)], ids=["an archive", "none"])
def test_without_the_role_root_a_plan_that_keeps_locks_is_refused(report, dry_run: bool) -> None:
    files = FakeLockDatabases(World(login_error=NO_ROOT))
    with pytest.raises(Refused, match=r"permission denied.*--no-keep-locks"):
        files.from_snapshot(report, CERTAIN, dry_run=dry_run)
    assert steps(files.world) == []

    assert files.from_snapshot(report, CERTAIN, locks=KeepChoice.GO_BACK) == 0
    assert steps(files.world) == ["record"]


def test_without_the_role_root_a_point_is_refused_before_its_upload() -> None:
    files = FakeLockDatabases(World(login_error=NO_ROOT))
    with pytest.raises(Refused, match=r"permission denied.*`snapshot take --at 820`"):
        files.at(locks=KeepChoice.GO_BACK)
    assert steps(files.world) == []


def lose_the_role(world: World) -> None:
    world.login_error = NO_ROOT


def lose_the_bucket(world: World) -> None:
    def fail(*_: object) -> None:
        world.aws.bucket.stored_hold.side_effect = Refused("expired")
        raise Refused("expired")

    world.aws.bucket.swap_hold.side_effect = fail


@pytest.mark.parametrize("mishap", [lose_the_role, lose_the_bucket])
def test_a_cluster_that_never_got_the_alarm_is_not_said_to_refuse_writes(mishap: Callable[[World], None]) -> None:
    world = World()
    with pytest.raises(CallError):
        restore(world, mishap)
    assert "alarm" not in world.steps
    assert "REFUSE WRITES" not in "".join(world.said)


@pytest.mark.parametrize("agents_disarm", [False, True])
def test_an_undo_without_a_login_says_whether_the_agents_have_disarmed_the_alarm(agents_disarm: bool) -> None:
    def fail_in_the_stop(world: World) -> None:
        if world.stopping:
            lose_the_role(world)
            raise KeyboardInterrupt
        if agents_disarm and world.held is None:
            world.alarmed = False

    world = World(meanwhile=fail_in_the_stop)
    with pytest.raises(KeyboardInterrupt):
        restore(world)
    assert world.alarmed is not agents_disarm
    assert ("REFUSE WRITES" in "".join(world.said)) is world.alarmed
