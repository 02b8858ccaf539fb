"""A `recover` that stops the cluster stalls before each of its requests, and a colleague changes the hold."""

from argparse import Namespace
from dataclasses import replace
from datetime import timedelta
from itertools import count
from unittest.mock import DEFAULT

import pytest

from agent.cli.hold import hold_with
from agent.model.faults import CallError, Refused
from agent.model.hold import Hold
from tests.kit.examples.cluster import NOW, A
from tests.kit.recover.write_stop import World, assert_undone, recover_living, release_by_hand
from tests.simulation.simulator.operators.shell import Shell


def outcome(run, *arguments):
    """Return the exit code, or the error's text."""
    try:
        return run(*arguments)
    except CallError as trouble:
        return str(trouble)


def hold(world, state, bucket=None):
    tools = Shell(world.aws.sim).tools
    args = Namespace(state=state, why="a look", json=False)
    return outcome(hold_with, args, lambda: bucket or tools.bucket, "bob", tools.clock)


class Stalling:
    """A bucket that lets `meanwhile` happen before one of its calls."""

    def __init__(self, bucket, calls, meanwhile):
        self._bucket, self.calls_left, self._meanwhile = bucket, calls, meanwhile

    def __getattr__(self, name):
        self.calls_left -= 1
        if self.calls_left == -1:
            self._meanwhile()
        return getattr(self._bucket, name)


class StalledWorld(World):
    def __init__(self, calls, colleague):
        super().__init__()
        self.bucket, self.colleague = Stalling(self.aws.bucket, calls, self._stall), colleague
        self.has_resumed = False

    def stopper(self, who):
        return replace(super().stopper(who), holds=self.bucket)

    def _stall(self):
        was_stopped = self.stopping
        self.answer = self.colleague(self)
        self.has_resumed = was_stopped and not self.stopping and not self.written


def at_each_request(colleague):
    for calls in count():
        world = StalledWorld(calls, colleague)
        ended = outcome(recover_living, world)
        if world.bucket.calls_left >= 0:
            return
        yield world, ended


@pytest.mark.parametrize("state", ["off", "on"])
def test_either_the_colleague_or_the_command_wins_and_the_other_is_told(state, capsys):
    winners = set()
    for world, ended in at_each_request(lambda world: hold(world, state)):
        told = capsys.readouterr().err + str(world.answer)
        assert bool(world.written) == (ended == 0)
        if world.has_resumed:
            assert (world.written, world.alarmed) == ([], False)
            assert "cancelled" in ended
            assert "cancelled" in told
            winners.add("colleague")
        elif "decided" in told:
            assert ended == 0
            winners.add("command")
        assert (world.held is not None) == (state == "on" and world.answer == 0)
    assert winners == {"colleague", "command"}


def test_an_overwritten_hold_is_noticed_and_the_later_writes_are_named():
    resumed = [(world, ended) for world, ended in at_each_request(release_by_hand) if world.has_resumed]
    assert 0 not in [ended for _, ended in resumed]
    ((world, ended),) = [(world, ended) for world, ended in resumed if world.written]
    assert "MAY HAVE LATER WRITES" in ended
    assert "quarantine/" in ended
    assert world.steps[-1] == "alarm"


def test_a_hold_off_that_stalls_ends_no_stop_that_is_decided_meanwhile():
    for calls in range(4):
        world = World(record_fails=True)
        bucket = Stalling(Shell(world.aws.sim).tools.bucket, calls, lambda world=world: outcome(recover_living, world))
        hold(world, "off", bucket)
        assert "decide" in world.steps
        assert world.stopping != bool(world.written)


def test_a_record_that_s3_refuses_brings_the_cluster_back():
    world = World()
    world.aws.bucket.create_generation.side_effect = Refused("AccessDenied")
    assert outcome(recover_living, world) == "AccessDenied"
    assert_undone(world)


def test_a_refused_record_is_not_withdrawn_while_a_colleague_may_write_it():
    world = World(record_fails=True)

    def refuse_beside_a_colleague(record):
        world.aws.bucket.create_generation.side_effect = world._at_record
        assert hold(world, "off", world.aws.bucket) == "S3 does not answer"
        raise Refused("AccessDenied")

    world.aws.bucket.create_generation.side_effect = refuse_beside_a_colleague
    assert outcome(recover_living, world) == "AccessDenied"
    assert (world.stopping, world.alarmed) == (True, True)


@pytest.mark.parametrize("voters", [{}, {"voters": (A,)}], ids=["a voter returns", "the alarm is disarmed"])
def test_a_cluster_that_goes_on_under_the_hold_is_noticed(voters):
    world = World(**voters)

    def go_on(record):
        world.committed, world.alarmed = world.committed + 1, False
        return world._at_record(record)

    world.aws.bucket.create_generation.side_effect = go_on
    assert "MAY HAVE LATER WRITES" in outcome(recover_living, world)
    assert world.held is None


def test_puts_that_resume_during_the_wait_for_the_fencing_are_noticed():
    def disarm_and_fence_later(world):
        if world.is_replaced:
            world.fences, world.alarmed = not world.alarmed, False

    world = World(obeying=(), fences=False, meanwhile=disarm_and_fence_later)
    assert "MAY HAVE LATER WRITES" in str(outcome(recover_living, world))


def test_an_undo_that_fails_ends_with_the_command_that_brings_the_cluster_back():
    world = World()

    def expire():
        if world.stopping:
            raise Refused("the credentials have expired")
        return DEFAULT

    world.aws.bucket.stored_hold.side_effect = expire
    assert outcome(recover_living, world) == "the credentials have expired"
    assert "it was stopped" in world.said[-1]
    assert "`etcd-asg-agent hold off` brings it back" in world.said[-1]
    assert (hold(world, "off"), world.stopping, world.written) == (0, False, [])


def test_a_stored_stop_without_a_writer_blocks_another_stop_until_hold_off(capsys):
    world = World()
    why = "`recover --at` stops the cluster. If that command no longer runs, `hold off` brings the cluster back"
    world.aws.put(Hold("alice", why, NOW - timedelta(hours=1)))
    assert "another `recover` runs, or was killed" in outcome(recover_living, world)
    assert (hold(world, "off"), world.held) == (0, None)
    assert "cancelled" not in capsys.readouterr().err, "its command may have written a record"


def test_a_hold_that_cannot_be_read_is_overwritten_with_a_warning(capsys):
    world = World()
    world.aws.put(Hold("alice", "under a lost key", NOW))
    world.aws.bucket.stored_hold.side_effect = Refused("KMS.DisabledException")
    assert (hold(world, "off", world.aws.bucket), world.held) == (0, None)
    assert "could not be read" in capsys.readouterr().err
