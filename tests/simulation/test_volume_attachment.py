"""Instances race for kept volumes, on an EC2 that lags, loses replies and gets stuck, and are killed at any point."""

from contextlib import suppress
from dataclasses import replace
from datetime import timedelta
from functools import partial
from itertools import pairwise

import pytest

from agent.cli.volumes.attach import Attaching
from agent.cli.volumes.detach import hand_over
from agent.cli.volumes.plan.freshness import why_kept_is_not_new
from agent.model.aws.ebs import RETIRED_TAG, Attachment, EbsVolume, OverQuota, Owner, VolumeState
from agent.model.aws.spot import SpotAction, SpotNotice
from agent.model.faults import CallError, Refused, Unavailable
from agent.model.ids import InstanceId, VolumeId
from agent.model.known import UnknownReason
from tests.simulation.simulator.fakes.fake_ebs import OWNER, SIZE, START, Faults, Killed, Machine, Zone

DOWN, DENIED = Unavailable(UnknownReason.TIMEOUT, "no answer"), Refused("it was denied")
MINUTE = timedelta(minutes=1)


class Story(Zone):
    """A zone whose instances boot as the image does. It checks the promises at each attachment and each mount."""

    def __init__(self, seed: int = 0, faults: Faults | None = None) -> None:
        super().__init__(seed, faults or Faults())
        self.mounted: dict[InstanceId, VolumeId] = {}
        self.mounted_at: dict[InstanceId, float] = {}
        self.failures: list[tuple[float, str]] = []
        self.with_data: set[VolumeId] = set()
        self.untouchable: set[VolumeId] = set()
        self.on_attach = self._check_attachment

    def add_decoys(self) -> None:
        """Add free volumes that no instance may take."""
        instance, retired = self.add_member()
        self.terminate(instance)
        self.retire(retired)
        failed = self.add_volume()
        self.change(failed, VolumeState.ERROR)
        foreign = (self.add_volume(Owner("prod", "acme")), self.add_volume(Owner("test", OWNER.bucket)))
        half_formatted, shared = self.add_volume(created_for=instance), self.add_volume(multi_attach=True)
        self.untouchable |= {retired, failed, *foreign, half_formatted, shared}

    def launch(self, after: float = 0, lifecycle: str = "Pending:Wait", restarts: int = 1000) -> InstanceId:
        instance = self.add_instance(lifecycle)
        self.boot(instance, after, restarts)
        return instance

    def boot(self, instance: InstanceId, after: float = 0, restarts: int = 0, note: VolumeId | None = None) -> None:
        self.time.start(after, partial(self._boot, Machine(self, instance), restarts, note))

    def _boot(self, machine: Machine, restarts: int, note: VolumeId | None) -> None:
        for _ in range(1 + restarts):
            if not self.instances[machine.instance].live:
                return
            try:
                attaching = Attaching(machine.me, SIZE, machine.clients, note)
                volume = attaching.run()
                attaching.correct_tags()
                self._mount(machine, volume)
            except Killed:
                self.time.sleep(self.random.uniform(0, 3))
            except Refused as refusal:
                self.failures.append((self.time.now, str(refusal)))
                self.time.sleep(10)
            else:
                return

    def _mount(self, machine: Machine, volume: VolumeId) -> None:
        """Format the volume if `new-volume` allows it. All data reads as random bytes, so nothing else protects it."""
        instance = machine.instance
        while True:
            with suppress(Unavailable):
                listed = next((each for each in machine.attached_to(instance) if each.id == volume), None)
                if listed is not None:
                    if not self.faults.always and why_kept_is_not_new(listed, OWNER, machine.volumes()) is None:
                        assert volume not in self.with_data, f"{instance} formats {volume}, which holds data"
                    break
            if self.faults.always:
                break
            self.time.sleep(1)
        assert [each.instance for each in self.volumes[volume].attachments] == [instance]
        assert all(one != volume or not self.instances[other].live for other, one in self.mounted.items())
        self.mounted[instance], self.mounted_at[instance] = volume, self.time.now
        self.record_use(volume, instance)
        self.with_data.add(volume)

    def _check_attachment(self, volume: EbsVolume, instance: InstanceId) -> None:
        assert volume.id not in self.untouchable, f"{instance} attaches {volume}"

    def put(self, volume: EbsVolume) -> None:
        super().put(volume)
        for each in volume.attachments:
            assert sum(map(OWNER.owns, self.attached_to(each.instance))) <= 1, f"{each.instance} has two volumes"

    def lost_member(self, released_after: float = 0) -> VolumeId:
        instance, volume = self.add_member()
        self.with_data.add(volume)
        self.terminate(instance, released_after)
        return volume

    def hand_over(self, machine: Machine, volume: VolumeId | None) -> None:
        def work() -> None:
            try:
                hand_over(machine.instance, machine.clients, lambda: volume, MINUTE)
            except Refused as refusal:
                self.failures.append((self.time.now, str(refusal)))

        self.time.start(0, work)


def walk(seed: int) -> Story:
    """Let up to five instances race for up to four volumes. Some are terminated, and the group replaces them."""
    story = Story(seed)
    pick = story.random
    story.faults = Faults(
        lag=pick.choice((0, 3, 30)),
        steady=pick.choice((False, True)),
        failed=pick.choice((0, 0.05)),
        lost_reply=pick.choice((0, 0.1)),
        killed=pick.choice((0, 0.02)),
        stuck=pick.choice((0, 0, 0.2)),
    )
    story.add_decoys()
    for _ in range(pick.randint(0, 4)):
        story.lost_member(pick.choice((0, 0, 5, 40)))
    for _ in range(pick.randint(1, 5)):
        story.launch(pick.uniform(0, 0.3))

    def replace_one(victim: InstanceId) -> None:
        story.terminate(victim, pick.choice((0, 5, 40)))
        story.launch(pick.uniform(0, 10))

    def live() -> list[InstanceId]:
        return [each.id for each in story.instances.values() if each.live]

    def replace_the_stuck() -> None:
        story.faults.stuck = 0
        for each in live():
            if each not in story.mounted and story.attached_to(each):
                replace_one(each)

    for _ in range(pick.randint(0, 3)):
        story.time.later(pick.uniform(0, 30), lambda: replace_one(pick.choice(live())))
    story.time.later(90, replace_the_stuck)
    story.time.run(1500)
    assert set(live()) <= set(story.mounted), story.said[-20:]
    assert story.failures == []
    return story


@pytest.mark.parametrize(
    "first", [0, *(pytest.param(each, marks=pytest.mark.tier("night")) for each in range(25, 2000, 25))]
)
def test_the_promises_hold_and_every_instance_gets_a_volume(first: int) -> None:
    for seed in range(first, first + 25):
        try:
            walk(seed)
        except AssertionError as broken:
            raise AssertionError(f"seed {seed}") from broken


def test_a_seed_repeats_exactly() -> None:
    assert walk(7).calls == walk(7).calls


@pytest.mark.parametrize("lag", [0, 30])
def test_the_loser_of_a_race_goes_on_at_once(lag: float) -> None:
    story = Story(1, Faults(lag=lag, steady=True))
    volume, both = story.lost_member(), (story.launch(), story.launch())
    story.time.run(200)
    (loser,) = (each for each in both if story.mounted[each] != volume)
    assert story.times_of(loser, "create")[0] - story.times_of(loser, f"attach {volume}")[0] < 1.5


@pytest.mark.parametrize("seed", range(6))
def test_with_enough_newcomers_no_member_is_left_behind(seed: int) -> None:
    story = Story(seed, Faults(lag=10, lost_reply=0.05))
    volumes = {story.lost_member(released_after) for released_after in (0, 0, 45)}
    for _ in range(3):
        story.launch(story.random.uniform(0, 0.2))
    story.time.run(400)
    assert set(story.mounted.values()) == volumes == set(story.volumes)


@pytest.mark.parametrize("seed", range(5))
def test_a_rerun_that_does_not_see_its_attachment_adds_no_second_volume(seed: int) -> None:
    story = Story(seed, Faults(lag=200, steady=True))
    first, second = sorted((story.lost_member(), story.lost_member()))
    instance = story.launch(1)
    story.time.later(0.5, lambda: story.change(first, VolumeState.IN_USE, Attachment(instance, "/dev/sdf")))
    story.time.run(300)
    assert (story.mounted[instance], story.volumes[second].attachments) == (first, ())


def test_one_newcomer_waits_for_one_volume_with_heartbeats() -> None:
    story = Story()
    volume, older, younger = story.lost_member(100), story.launch(), story.launch()
    story.time.run(200)
    assert story.mounted_at[older] < 20
    assert story.mounted[younger] == volume
    heartbeats = story.times_of(younger, "heartbeat_hook LAUNCHING")
    assert max(later - earlier for earlier, later in pairwise([0, *heartbeats, 100])) < 15


def test_the_wait_ends_after_volume_wait_or_with_a_retirement() -> None:
    for retired_at, created_at in ((30, 30), (5000, 600)):
        story = Story()
        volume, instance = story.lost_member(9000), story.launch()
        story.time.later(retired_at, partial(story.retire, volume))
        story.time.run(700)
        assert created_at <= story.times_of(instance, "create")[0] < created_at + 5


def test_a_waiting_instance_that_is_terminated_completes_its_hook() -> None:
    story = Story()
    story.lost_member(9000)
    instance = story.launch(restarts=0)
    story.time.later(20, partial(story.set_lifecycle, instance, "Terminating:Wait"))
    story.time.run(60)
    assert len(story.times_of(instance, "complete_hook TERMINATING")) == 1
    assert "is terminating" in story.failures[0][1]


@pytest.mark.parametrize("call", ["listed", "volumes", "head", "target_lifecycle_state"])
def test_an_outage_is_outlasted_and_creates_nothing(call: str) -> None:
    story = Story(0, Faults(always={call: DOWN}))
    volume, instance = story.lost_member(), story.launch(restarts=0)
    story.time.later(700, story.faults.always.clear)
    story.time.run(800)
    assert (story.mounted[instance], list(story.volumes)) == (volume, [volume])


@pytest.mark.parametrize("down", [("volumes", "head", "fleet"), ("volumes", "head", "fleet", "listed")])
def test_a_reboot_needs_neither_s3_nor_with_a_note_ec2(down: tuple[str, ...]) -> None:
    story = Story(0, Faults(always=dict.fromkeys(down, DOWN)))
    instance, volume = story.add_member()
    story.boot(instance, note=volume if "listed" in down else None)
    story.time.run(2)
    assert (story.mounted[instance], story.calls) == (volume, [])


def test_a_taken_device_name_leads_to_the_next() -> None:
    story = Story(0, Faults(hidden_devices=("/dev/sdg",)))
    volume, instance = story.lost_member(), story.launch()
    story.change(story.add_volume(Owner("", "")), VolumeState.IN_USE, Attachment(instance, "/dev/xvdf"))
    story.time.run(400)
    assert [what for _, _, what in story.calls if what.startswith("attach")] == [
        f"attach {volume} /dev/sdg",
        f"attach {volume} /dev/sdh",
    ]


@pytest.mark.parametrize(
    ("faults", "message", "within"),
    [
        (Faults(stuck=1), "is stuck in the state attaching", 320),
        (Faults(new_volumes_become=VolumeState.ERROR), "check that the KMS key", 15),
        (Faults(new_volumes_become=VolumeState.DELETED), "check that the KMS key", 15),
        (Faults(always={"create": OverQuota("VolumeLimitExceeded")}), "Raise the limit", 2),
        (Faults(always={"create": Refused("InvalidParameterValue", UnknownReason.OURS)}), "Check [volumes]", 2),
        (Faults(always={"attach": DENIED}), "EC2 refuses AttachVolume", 320),
        (Faults(always={"volumes": DENIED}), "cannot read the bucket: it was denied", 320),
    ],
)
def test_what_needs_an_operator_ends_with_a_message(faults: Faults, message: str, within: float) -> None:
    story = Story(0, faults)
    story.launch(restarts=0)
    story.time.run(within)
    assert message in story.failures[0][1]


def test_restarts_leave_few_broken_volumes_and_succeed_once_the_key_works() -> None:
    story = Story(0, Faults(new_volumes_become=VolumeState.ERROR))
    story.launch()
    story.time.run(200)
    assert len(story.volumes) == 3
    story = Story(0, Faults(new_volumes_become=VolumeState.DELETED))
    instance = story.launch()
    story.time.later(100, partial(setattr, story.faults, "new_volumes_become", VolumeState.AVAILABLE))
    story.time.run(200)
    assert instance in story.mounted


def test_a_stuck_attachment_lets_the_launching_hook_time_out() -> None:
    story = Story(0, Faults(stuck=1))
    instance = story.launch()
    story.time.run(500)
    assert story.times_of(instance, "heartbeat_hook")[-1] < story.failures[0][0]


def test_an_instance_that_gets_no_volume_lets_its_launching_hook_time_out_in_the_end() -> None:
    story = Story(0, Faults(always={"volumes": DOWN}))
    instance = story.launch()
    story.time.run(4500)
    assert 4100 < story.times_of(instance, "heartbeat_hook")[-1] < 4300


def test_the_retired_tags_follow_the_ledger() -> None:
    story = Story()
    retired, wrong = story.lost_member(), story.lost_member()
    story.retire(retired)
    story.put(replace(story.volumes[wrong], tags={**OWNER.tags, RETIRED_TAG: "true"}))
    instance = story.launch()
    story.time.run(30)
    assert story.mounted[instance] == wrong
    assert [each.id for each in story.volumes.values() if each.shown_retired] == [retired]


def test_beside_an_emptied_bucket_the_retired_tag_stays_and_another_volume_goes_first() -> None:
    story = Story()
    retired, needed = story.lost_member(), story.lost_member()
    story.put(replace(story.volumes[retired], tags={**story.volumes[retired].tags, RETIRED_TAG: "true"}))
    story.ledger.clear()
    story.with_data.clear()  # without a ledger, only its filesystem keeps a volume from being formatted
    story.generation = None
    instance = story.launch()
    story.time.run(30)
    assert (story.mounted[instance], story.volumes[retired].shown_retired) == (needed, True)


# ---- detaching -------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("seed", range(5))
def test_a_handover_moves_the_volume_to_the_newcomer(seed: int) -> None:
    story = Story(seed, Faults(lag=5, failed=0.1, lost_reply=0.1))
    old, volume = story.add_member()
    story.set_lifecycle(old, "Terminating:Wait")
    story.hand_over(Machine(story, old), volume)
    story.time.later(30, partial(story.terminate, old))
    new = story.launch(30)
    story.time.run(200)
    assert story.times_of(old, "detach")[0] < story.times_of(old, "complete_hook TERMINATING")[0] < 30
    assert (story.mounted[new], story.failures) == (volume, [])


@pytest.mark.parametrize(
    ("faults", "message"),
    [
        (Faults(stuck=1), "is still detaching"),
        (Faults(always={"detach": DOWN}), "no answer"),
        (Faults(always={"detach": DENIED}), "it was denied"),
    ],
)
def test_the_hook_is_completed_even_if_the_volume_stays(faults: Faults, message: str) -> None:
    story = Story(0, faults)
    instance, volume = story.add_member()
    story.set_lifecycle(instance, "Terminating:Wait")
    story.hand_over(Machine(story, instance), volume)
    story.time.run(70)
    assert len(story.times_of(instance, "complete_hook TERMINATING")) == 1
    assert message in story.failures[0][1]


@pytest.mark.parametrize(
    ("state", "spot", "down", "detaches"),
    [
        ("InService", None, (), False),
        ("ReplacingRootVolume:Wait", None, (), False),
        ("InService", SpotAction.STOP, (), False),
        ("InService", SpotAction.TERMINATE, (), True),
        ("Terminating:Wait", None, ("fleet",), True),
        ("Terminating:Wait", None, ("fleet", "target_lifecycle_state"), False),
    ],
)
def test_only_a_terminating_instance_detaches(
    state: str, spot: SpotAction | None, down: tuple[str, ...], detaches: bool
) -> None:
    story = Story(0, Faults(always=dict[str, CallError].fromkeys(down, DOWN)))
    instance, volume = story.add_member()
    story.set_lifecycle(instance, state)
    machine = Machine(story, instance)
    machine.spot = None if spot is None else SpotNotice(spot, START)
    story.hand_over(machine, volume)
    story.time.run(30)
    assert (bool(story.calls), not story.failures) == (detaches, detaches)
