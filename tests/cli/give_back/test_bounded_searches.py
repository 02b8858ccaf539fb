"""The bounded searches find what a full scan finds, or else name the time and a command that finds it."""

import argparse
import io
import json
import shlex
from collections.abc import Callable
from contextlib import redirect_stderr, redirect_stdout, suppress
from dataclasses import replace
from datetime import datetime
from typing import NoReturn

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.cli.give_back.candidates import Allowance
from agent.cli.give_back.kubernetes import ROOT, Namespace
from agent.cli.give_back.listing import MAY_LACK_A_PART, SHOWN, list_deletions
from agent.cli.give_back.search import Wanted, last_deleted
from agent.cli.give_back.unsearched import Period
from agent.cli.main import parser_for
from agent.cli.shared import console
from agent.model.bucket.snapshot import SnapshotName
from agent.model.faults import NothingChanged, Refused, Unavailable
from agent.model.known import UnknownReason
from tests.cli.give_back.small_past import PREFIX, Searched, SmallPast
from tests.kit.examples.shop import ACTIVE, NAMESPACE

PARSER = parser_for(["give-back"])
SMALL = Allowance(chunks=8, states=5)


def run(work: Callable[[Period | None], None], options: str) -> dict:
    """Return the JSON result of a search with these options, and its text."""

    def command(args: argparse.Namespace) -> int:
        work(args.since and Period(args.since, args.until))
        return 0

    parser = argparse.ArgumentParser()
    parser.set_defaults(command=command)
    console.add_recorded_json(parser)
    with redirect_stdout(io.StringIO()) as out, redirect_stderr(io.StringIO()) as err:
        args = PARSER.parse_args(["give-back", "--json", *shlex.split(options)])
        with console.running(args), suppress(NothingChanged):
            parser.get_default("command")(args)
    return json.loads(out.getvalue()) | {"text": err.getvalue()}


def listing(world: SmallPast, options: str = "", allowance: Allowance = SMALL) -> dict:
    return run(lambda period: list_deletions(Searched(world), [PREFIX], str, period, replace(allowance)), options)


def listed(result: dict) -> set[tuple[int, int]]:
    """Return the generation and the revision of each deletion."""
    names = (SnapshotName.parse(each["command"].split()[1].partition("@")[0]) for each in result["deletions"])
    return {(name.generation, each["revision"]) for name, each in zip(names, result["deletions"], strict=True)}


def search(world: SmallPast, options: str = "", allowance: Allowance = SMALL) -> dict:
    """Return the result, in which `found` is the generation and the revision of the state to give back."""

    def work(period: Period | None) -> None:
        console.record(found=None)
        with last_deleted(Searched(world), Wanted(Namespace(b"shop", ROOT), str, period, allowance), None) as found:
            console.record(found=[found.copy.generation, found.revision], is_sure=found.skipped is None)

    return run(work, options)


def left(result: dict) -> list[dict]:
    """Return the periods that the search has left to another."""
    return [each for each in result["not_searched"] if each["why"] in {"limit", "skipped"}]


def is_in(periods: list[dict], world: SmallPast, generation: int, time: datetime) -> bool:
    """A time before the generation's oldest snapshot counts as that snapshot's: only its history has it."""
    names = [name for name in Searched(world).stretches.names if name not in world.invalid]
    time = max(time, min(name.taken_at for name in names if name.generation == generation)).isoformat()
    return any(each["since"][:19] <= time[:19] <= (each["until"] or "9")[:19] for each in periods)


def an_hour_passes(world: SmallPast) -> None:
    world.write_elsewhere(1)
    world.compact()
    world.wait_for_hours()
    world.snapshot()


def namespace_comes_and_goes(world: SmallPast) -> None:
    for _ in range(3):
        world.change_namespace()


USUAL = (SmallPast.ship, SmallPast.compact, SmallPast.snapshot, SmallPast.write_elsewhere, an_hour_passes)
MISHAPS = (
    SmallPast.stop_shipping,
    SmallPast.lose_a_chunk,
    SmallPast.spoil_a_manifest,
    SmallPast.roll_back,
    SmallPast.recover,
    SmallPast.recover_to_a_snapshot,
    SmallPast.set_the_clock_back,
)
ALLOWANCES = st.builds(Allowance, st.integers(1, 12), st.integers(1, 5))


@st.composite
def pasts(draw: st.DrawFn, *wanted: Callable, most: int) -> list[Callable]:
    """Return some events, of which at most `most` are wanted ones."""
    usual = draw(st.lists(st.sampled_from(USUAL + (an_hour_passes,) * 2), min_size=8, max_size=30))
    special = draw(st.lists(st.sampled_from(wanted), min_size=1, max_size=most))
    return draw(st.permutations(usual + special + draw(st.lists(st.sampled_from(MISHAPS), max_size=4))))


def after(*events: Callable) -> SmallPast:
    world = SmallPast()
    for event in events:
        event(world)
    world.ship()
    return world


@given(pasts(SmallPast.lose_keys, most=SHOWN), ALLOWANCES)
def test_the_list_and_its_commands_have_the_deletions_of_a_full_scan(events: list, allowance: Allowance) -> None:
    world = after(*events)
    expected = {
        (generation, write.revision): write.at
        for generation, last, state in world.all_states()
        for write in state.writes
        if write.value is None and state.compacted < write.revision <= last
    }

    result = listing(world, allowance=allowance)
    if SmallPast.set_the_clock_back not in events:
        for generation, revision in expected.keys() - listed(result):
            assert is_in(left(result), world, generation, expected[generation, revision])
    assert listed(result).union(*(listed(listing(world, each["command"])) for each in left(result))) == expected.keys()


@given(pasts(SmallPast.lose_keys, most=SHOWN), ALLOWANCES)
def test_a_deletion_is_listed_or_its_time_is_named_even_if_no_backup_has_it(events: list, allowance: Allowance) -> None:
    world = after(*(event for event in events if event is not SmallPast.set_the_clock_back), SmallPast.snapshot)
    result = listing(world, allowance=allowance)
    revisions = {revision for _, revision in listed(result)}
    oldest = min((name.taken_at for name in world.stored if name not in world.invalid), default=world.now)
    for write in world.state.writes:
        if write.value is None and write.at > oldest and write.revision not in revisions:
            at = write.at.isoformat()[:19]
            assert any(each["since"][:19] <= at <= (each["until"] or "9")[:19] for each in result["not_searched"])


@given(pasts(SmallPast.lose_keys, most=SHOWN), st.data())
def test_a_named_period_and_those_around_it_have_no_hole_between_them(events: list, data: st.DataObject) -> None:
    world = after(*events)
    times = st.sampled_from(
        [name.taken_at for name in world.stored] + [state.writes[-1].at for state in (world.state,) if state.writes]
    )
    result = listing(world, Period.around([data.draw(times), data.draw(times)]).options)
    around = (listed(listing(world, each["command"])) for each in left(result))
    assert listed(result).union(*around) == listed(listing(world, "--since 2001-01-01T00:00Z"))


@given(pasts(SmallPast.change_namespace, namespace_comes_and_goes, most=7), ALLOWANCES)
def test_a_namespace_is_that_of_a_full_scan_unless_its_time_is_named_as_not_searched(
    events: list, allowance: Allowance
) -> None:
    world = after(*events)
    active = {}  # the time of the Namespace's creation, by generation and revision
    for generation, last, state in world.all_states():
        writes = [write for write in state.writes if write.key == NAMESPACE and write.revision <= last]
        for write, end in zip(writes, [*(each.revision - 1 for each in writes[1:]), last], strict=False):
            if write.value == ACTIVE and end >= state.compacted:
                active[generation, end] = write.at
    expected = list(max(active, default=())) or None

    result = search(world, allowance=allowance)
    if result["found"] != expected:
        (period,) = left(result)
        assert not result.get("is_sure")
        assert SmallPast.set_the_clock_back in events or is_in([period], world, expected[0], active[max(active)])
    for period in left(result):
        again = search(world, period["command"])
        assert (again["found"], left(again)) == (expected, [])


def quiet_hours(world: SmallPast, count: int) -> None:
    for _ in range(count):
        for _ in range(3):
            world.write_elsewhere(1)
            world.ship()
        an_hour_passes(world)


def test_the_list_ends_with_the_first_state_that_has_deletions() -> None:
    once = (SmallPast.write_elsewhere, SmallPast.lose_keys, an_hour_passes)
    result = listing(after(an_hour_passes, *once, *once), allowance=Allowance())
    (period,) = left(result)
    assert len(result["deletions"]) == 1
    assert "Not searched: 2026-01-01 12:00:01 UTC to 2026-01-01 16:" in result["text"]
    assert f"\n  {period['command']}\n" in result["text"]


def test_a_deletion_that_a_compaction_divides_is_listed_whole_or_with_a_warning() -> None:
    world = after(an_hour_passes, SmallPast.write_elsewhere)
    for key in b"abcd":
        world.put(PREFIX + bytes([key]))
    for key in b"abcd":
        world.delete(PREFIX + bytes([key]))
        if key == ord("b"):
            world.compact()
    world.ship()

    whole = listing(world)
    assert [each["keys"] for each in whole["deletions"]] == [2, 2]
    assert MAY_LACK_A_PART not in whole["text"]
    assert MAY_LACK_A_PART in listing(world, allowance=Allowance(states=1))["text"]


def test_a_gap_a_rollback_and_undone_writes_are_named_even_by_an_empty_list() -> None:
    mishaps = (SmallPast.roll_back, SmallPast.recover_to_a_snapshot, SmallPast.stop_shipping)
    result = listing(after(*(event for mishap in mishaps for event in (an_hour_passes, mishap)), an_hour_passes))
    assert [(each["why"], each["since"][11:13], each["until"][11:13]) for each in result["not_searched"]] == [
        ("gap", "18", "20"),
        ("undone", "16", "16"),
        ("rollback", "12", "14"),
    ]
    assert result["text"].count("Not searched: ") == 3


def test_what_the_archive_lacks_after_the_newest_snapshot_is_named() -> None:
    world = after(SmallPast.wait_for_hours, SmallPast.compact, SmallPast.lose_a_chunk, SmallPast.compact)
    assert [(each["why"], each["until"][11:13]) for each in listing(world)["not_searched"]] == [("gap", "14")]
    world.archive[1].clear()
    assert [(each["why"], each["until"]) for each in listing(world)["not_searched"]] == [("gap", None)]


def reasons(result: dict) -> list[tuple[str, str, str | None]]:
    """Return each reason, with the hours at which its period begins and ends."""
    return [
        (each["why"], each["since"][11:13], each["until"] and each["until"][11:13]) for each in result["not_searched"]
    ]


def test_a_gap_is_named_although_the_next_snapshot_has_shown_its_last_part() -> None:
    unshipped = (SmallPast.stop_shipping, SmallPast.lose_keys, SmallPast.wait_for_hours, SmallPast.compact)
    result = listing(after(*unshipped, SmallPast.write_elsewhere, SmallPast.snapshot))
    assert (result["deletions"], reasons(result)) == ([], [("gap", "12", "14")])


def test_the_time_behind_a_lost_chunk_is_named_up_to_the_deletion_that_it_hides() -> None:
    lost = (SmallPast.write_elsewhere, SmallPast.lose_a_chunk, SmallPast.write_elsewhere, SmallPast.wait_for_hours)
    result = listing(after(*lost, SmallPast.lose_keys))
    assert (result["deletions"], reasons(result)) == ([], [("gap", "12", "14")])


def test_a_deletion_is_listed_although_the_clock_has_put_two_snapshots_in_the_wrong_order() -> None:
    world = after(SmallPast.set_the_clock_back, SmallPast.stop_shipping, SmallPast.snapshot, SmallPast.lose_keys)
    assert listed(listing(world)) == {(1, world.state.revision)}


def test_the_time_of_a_generation_without_a_snapshot_is_named() -> None:
    world = after(SmallPast.wait_for_hours, SmallPast.write_elsewhere, SmallPast.recover, SmallPast.lose_keys)
    world.stored.popitem()
    assert reasons(listing(world)) == [("recovery", "14", None)]


def test_an_archive_that_cannot_be_read_is_no_gap_and_leaves_a_doubt() -> None:
    class Failing(SmallPast):
        def listed(self, *_: object, **__: object) -> NoReturn:
            raise Unavailable(UnknownReason.TIMEOUT, "S3 does not answer")

    world = Failing()
    world.change_namespace()
    world.snapshot()
    result = search(world)
    assert (reasons(result)[0], result["is_sure"]) == (("unread", "12", None), False)
    with pytest.raises(Refused, match="the list may be incomplete: S3 does not answer"):
        listing(world)


def test_a_namespace_that_came_and_went_between_later_snapshots_is_not_ruled_out() -> None:
    world = after(SmallPast.change_namespace, an_hour_passes, SmallPast.change_namespace, SmallPast.change_namespace)
    first = world.state.revision - 2
    quiet_hours(world, 3)
    namespace_comes_and_goes(world)
    second = world.state.revision - 2
    quiet_hours(world, 5)

    result = search(world)
    assert (result["found"], result["is_sure"]) == ([1, first], False)
    assert search(world, left(result)[0]["command"])["found"] == [1, second]


def test_no_stretch_is_skipped_on_the_way_to_a_near_one() -> None:
    world = after(
        SmallPast.change_namespace, SmallPast.snapshot, SmallPast.change_namespace, SmallPast.change_namespace
    )
    for _ in range(6):
        world.compact()
        world.ship()
        world.snapshot()
    assert search(world)["is_sure"]


@pytest.mark.parametrize("find", [listing, search])
def test_a_longer_retention_costs_no_more_chunks_and_few_more_manifests(find: Callable) -> None:
    def reads(hours: int) -> dict:
        world = SmallPast()
        quiet_hours(world, hours)
        world.stored = {
            name: (replace(base, size_bytes=1 << 30), state) for name, (base, state) in world.stored.items()
        }
        assert left(find(world))
        return world.reads

    short, long = reads(20), reads(200)
    assert long["chunks"] == short["chunks"] <= SMALL.chunks
    assert long["snapshots"] <= short["snapshots"] + 3
    assert long["manifests"] <= 100


@pytest.mark.parametrize(
    ("options", "said"),
    [
        ("--prefix /p/ --until 1h", "needs --since"),
        ("--prefix /p/ --since 1h --until 2h", "with an earlier time"),
        ("--prefix /p/ --since 812", "got a revision"),
        ("--prefix /p/ --since 2h --from latest", "leave one of them out"),
        ("--namespace shop --since 2h --until 1h", "pass --at"),
    ],
)
def test_a_period_that_makes_no_sense_is_refused(options: str, said: str, capsys: pytest.CaptureFixture[str]) -> None:
    def give_back() -> None:
        args = PARSER.parse_args(["give-back", *options.split()])
        args.command(args)

    with pytest.raises(SystemExit):
        give_back()
    assert said in capsys.readouterr().err
