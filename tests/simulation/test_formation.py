"""Agents form exactly one first cluster, in any start order and despite crashes."""

from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime

import pytest

from agent.bucket.client import S3Bucket
from agent.loop.observe import observe
from agent.model.aws.fleet import InstanceState
from agent.model.bucket.generation import GenerationRecord
from agent.model.decision.actions import AlertOperator, Launch
from agent.model.decision.reasons import Reason
from agent.model.faults import Refused
from agent.model.ids import ClientUrl, InstanceId
from agent.model.known import NOT_ASKED, UnknownReason
from agent.model.policy import Policy
from tests.kit.selection import crash_points, only
from tests.simulation.scenes.scenarios import (
    DEATHS,
    Begin,
    Death,
    alert_of,
    backed_up,
    calls_during,
    decision_of,
    lose,
    replace_the_lost,
    seeds,
    set_faults,
    will_die,
)
from tests.simulation.simulator.agents import Agent
from tests.simulation.simulator.fakes.fake_bucket import PROBE, S3Session, SimObjects
from tests.simulation.simulator.fakes.fake_etcd import SimEtcd
from tests.simulation.simulator.fakes.fake_host import SimHost
from tests.simulation.simulator.fakes.fake_services import LATEST, Faults
from tests.simulation.simulator.sim import Sim

A_MINUTE = 60


def staggered(begin: Begin, seed: int, instances: int, **choices: object) -> Sim:
    """Launch instances whose agents start at random times within a minute."""
    sim = begin(seed, 0, desired=choices.pop("desired", instances), **choices)
    for _ in range(instances):
        sim.launch(after=sim.random.uniform(0, A_MINUTE))
    return sim


def the_record(sim: Sim) -> GenerationRecord:
    records = [text for key, (text, _) in sim.objects.items() if key.startswith("generations/") and key.count("/") == 1]
    assert len(records) == 1, "one generation, and one record of it"
    return GenerationRecord.from_json(records[0])


@pytest.mark.parametrize("seed", only(range(100), *range(5)))
def test_three_agents_started_in_any_order_form_one_cluster(begin: Begin, seed: int) -> None:
    sim = staggered(begin, seed, 3)
    sim.run_until(sim.whole, within=A_MINUTE + 10)
    assert sim.voters() == ["i-0001", "i-0002", "i-0003"]
    assert len(the_record(sim).founders) == 3
    assert len(sim.lineages) == 1


@pytest.mark.parametrize("seed", only(range(100, 120), 100))
def test_five_agents_started_in_any_order_form_one_cluster(begin: Begin, seed: int) -> None:
    sim = staggered(begin, seed, 5)
    sim.run_until(sim.whole, within=A_MINUTE + 10)
    assert len(sim.voters()) == len(the_record(sim).founders) == 5
    assert len(sim.lineages) == 1


@pytest.mark.parametrize("seed", only(range(120, 130), 120))
def test_a_majority_forms_after_the_grace_and_the_late_instance_joins(begin: Begin, seed: int) -> None:
    sim = begin(seed, 2, desired=3)
    sim.run(sim.agents[sim.live()[0]].policy.founding_grace.total_seconds() - 1)
    assert not sim.lineages, "a majority alone does not found before the grace"
    sim.run_until(lambda: sim.formed() and sim.writes() > 0, within=10)
    assert sim.voters() == ["i-0001", "i-0002"]
    sim.launch()
    sim.run_until(sim.whole, within=30)
    assert sim.voters() == ["i-0001", "i-0002", "i-0003"]


@pytest.mark.parametrize("flaky", [0.1, 0.4])
@pytest.mark.parametrize("seed", only(range(130, 135), 130))
def test_the_grace_passes_although_reads_are_flaky(begin: Begin, seed: int, flaky: float) -> None:
    sim = begin(seed, 2, desired=3)
    set_faults(sim, flaky=flaky)
    sim.run_until(lambda: bool(sim.lineages), within=240)


@pytest.mark.parametrize("seed", only(range(135, 140), 135))
def test_one_of_three_never_founds_alone(begin: Begin, seed: int) -> None:
    sim = begin(seed, 1, desired=3)
    sim.run(1800)
    assert not sim.lineages
    assert sim.agents[sim.live()[0]].rule == "found"


@pytest.mark.parametrize("seed", only(range(140, 150), 140))
def test_four_instances_have_three_initial_members_and_a_standby_that_takes_over(begin: Begin, seed: int) -> None:
    sim = staggered(begin, seed, 4)
    sim.run_until(sim.whole, within=A_MINUTE + 30)
    assert (len(sim.voters()), len(the_record(sim).founders)) == (3, 3)
    sim.run_until(lambda: any(sim.learners()), within=30)
    standby, doomed = sim.learners(), InstanceId(sim.voters()[0])
    sim.run(60)
    sim.terminate(doomed)
    sim.run_until(lambda: sim.voters() == sorted({*sim.live()}) and not sim.learners(), within=30)
    assert standby[0] in sim.voters()


@pytest.mark.parametrize("seed", range(165, 170))
def test_an_instance_that_is_being_terminated_founds_nothing(begin: Begin, seed: int) -> None:
    """A scale-in hits the first boot. The replacement is already up, and both answer."""
    sim = begin(seed, 4, desired=3)
    doomed = sim.machines[sim.live()[seed % 4]]
    doomed.lifecycle, doomed.other_hook = "Terminating:Wait", A_MINUTE
    sim.run_until(sim.formed, within=60)
    assert doomed.id not in the_record(sim).founders
    assert doomed.state is InstanceState.RUNNING


@pytest.mark.parametrize("seed", only(range(170, 175), 170))
def test_groups_that_are_not_listed_are_no_desired_capacity(begin: Begin, seed: int) -> None:
    """Auto Scaling knows no group of the fleet, because a tag is missing. That is not a capacity of zero."""
    sim = begin(seed, 3)
    for agent in sim.agents.values():
        agent.cloud.groups_unseen = True
    sim.run(600)
    assert not sim.lineages
    for agent in sim.agents.values():
        agent.cloud.groups_unseen = False
    sim.run_until(sim.whole, within=60)
    assert len(sim.voters()) == 3


@pytest.mark.parametrize("seed", range(175, 180))
def test_a_bucket_that_ignores_preconditions_founds_nothing(begin: Begin, seed: int) -> None:
    sim = begin(seed, 3)
    sim.honours_preconditions = False
    sim.run(600)
    assert list(sim.objects) == [PROBE]
    assert not sim.lineages
    assert {agent.rule for agent in sim.agents.values()} == {"unsound-bucket"}
    sim.honours_preconditions = True
    sim.run_until(sim.whole, within=180)  # with no restart of the agents


# ---- races, crashes and leftovers of another cluster


EFFECTS = range(8)
"""The effects of the record's author: report, record, identity, claim, start, member ID, formed.json."""


@pytest.mark.parametrize("seed", only(range(40), *range(10)))
def test_racing_agents_write_one_record_despite_failed_writes(begin: Begin, seed: int) -> None:
    sim = begin(seed, 3, interleave=0.4)
    for agent in sim.agents.values():
        agent.faults = Faults(lost_replies=sim.random.choice((0, 0.3, 0.6)), storms=sim.random.choice((0, 0.3, 0.6)))
    sim.run_until(sim.whole, within=120)
    assert len(sim.lineages) == 1
    assert len(sim.born) == 3, "no identity started twice, and none in vain"


def test_a_record_that_lands_late_overwrites_nothing(begin: Begin) -> None:
    """Every write times out, and lands seconds later. So the agents send one record after another."""
    sim = begin(0, 3)
    set_faults(sim, late=1.0)
    sim.run_until(lambda: bool(sim.records), within=120)
    set_faults(sim, late=0.0)
    sim.run(LATEST)
    sim.run_until(sim.whole, within=60)
    assert sum("CreateGeneration" in line for line in sim.story) > 1


def test_an_agent_that_stalls_before_its_write_learns_that_it_has_lost(begin: Begin) -> None:
    sim = begin(0, 3, interleave=0)
    stalled: list[GenerationRecord] = []

    class Stalling(S3Bucket):
        def create_generation(self, record: GenerationRecord) -> bool:
            stalled.append(record)
            if len(stalled) == 1:
                sim.run_until(lambda: bool(sim.records), within=A_MINUTE)
            return super().create_generation(record)

    for agent in sim.agents.values():
        agent.clients = replace(agent.clients, bucket=Stalling(SimObjects(S3Session(agent))))
    sim.run_until(sim.whole, within=2 * A_MINUTE)
    assert the_record(sim) == stalled[1]


@pytest.mark.parametrize("seed", range(5))
def test_when_every_reply_is_lost_the_bucket_says_who_won(begin: Begin, seed: int) -> None:
    sim = begin(seed, 3, interleave=0.4)
    set_faults(sim, lost_replies=1.0)
    sim.run_until(sim.whole, within=60)
    assert len(sim.lineages) == 1


@pytest.mark.parametrize(("effect", "moment", "death"), crash_points(EFFECTS, DEATHS))
def test_an_initial_member_that_dies_at_any_step_resumes_or_rejoins(
    begin: Begin, effect: int, moment: str, death: Death
) -> None:
    for seed in range(3):
        sim = begin(seed, 3, interleave=0.2)
        will_die(sim.agents[sim.live()[seed]], moment, effect, death)
        sim.run_until(sim.whole, within=120)
        assert sim.voters() == sim.live()
        assert len(sim.lineages) == 1


@pytest.mark.parametrize(("effect", "moment", "death"), crash_points(EFFECTS, DEATHS[:2]))
def test_all_initial_members_may_die_at_the_same_step(begin: Begin, effect: int, moment: str, death: Death) -> None:
    sim = begin(effect, 3)
    for agent in list(sim.agents.values()):
        will_die(agent, moment, effect, death)
    sim.run_until(sim.whole, within=120)
    assert sim.voters() == sim.live()
    assert len(sim.born) == 3


@pytest.mark.parametrize("moment", ["before", "after"])
@pytest.mark.parametrize("seed", range(8))
def test_an_initial_member_may_die_repeatedly(begin: Begin, seed: int, moment: str) -> None:
    """Each of its six reboots comes within its first two effects."""
    sim = begin(seed, 3)
    name = sim.live()[0]

    def die_again(deaths: int) -> None:
        if deaths < 6:
            sim.reboot(name)
            agent = sim.agents[name]
            setattr(agent.faults, f"crash_{moment}", deaths % 2)
            agent.at_crash = lambda: die_again(deaths + 1)

    die_again(0)
    sim.run_until(sim.whole, within=180)
    assert len(sim.born) == 3


@pytest.mark.parametrize("seed", seeds(5))
def test_a_late_initial_member_with_another_address_joins_and_never_uses_its_slot_again(
    begin: Begin, seed: int
) -> None:
    """It joined at a new address without a claim. Wiped and back at the old address, it must not start as `new`."""
    sim = begin(seed, 3)
    late = sim.live()[seed % 3]
    home = sim.machines[late].ip
    sim.run_until(lambda: 1 in sim.records, within=30)
    sim.reboot(late, ip="10.0.9.9", wipe=True)
    sim.run_until(sim.whole, within=60)
    sim.reboot(late, ip=home, wipe=True)
    sim.run(10)
    sim.run_until(sim.whole, within=60)
    assert sim.voters() == sim.live()


@pytest.mark.parametrize("restarted", only([False, True], True))
@pytest.mark.parametrize("seed", seeds(2))
def test_old_data_on_one_disk_keeps_the_others_from_forming(begin: Begin, seed: int, restarted: bool) -> None:
    """The bucket is emptied and two of three are replaced. The surviving member reports its data and alerts."""
    sim = begin(seed, 3)
    sim.run_until(sim.whole, within=30)
    survivor, *lost = sim.live()
    sim.objects.clear()
    sim.promises.written_once.clear()
    for name in lost:
        sim.terminate(name)
        sim.launch()
    if restarted:
        sim.reboot(survivor)
    sim.run(1800)
    assert len(sim.lineages) == 1, "the empty pair would have a quorum and hide the old data"
    assert sim.agents[survivor].rule == "bucket-behind-disk"
    assert sim.machines[survivor].data is not None


def newcomers(sim: Sim, desired: int) -> list[InstanceId]:
    """Grow the group, and return the new instances."""
    sim.desired = desired
    return [sim.launch() for _ in range(desired - len(sim.live()))]


@pytest.mark.parametrize("seed", seeds(5))
def test_newcomers_with_another_prefix_found_nothing_beside_a_living_cluster(begin: Begin, seed: int) -> None:
    """Two of three are a majority, see an empty bucket, and find an etcd that serves."""
    sim = begin(seed, 1)
    sim.run_until(sim.whole, within=60)
    new, elsewhere = newcomers(sim, 3), dict[str, tuple[str, datetime]]()
    for name in new:
        sim.agents[name].objects = elsewhere
        sim.agents[name].faults.flaky = 0.2 * (seed % 2)
    sim.run(1800)
    assert len(sim.lineages) == 1
    assert not any(key.startswith("generations/") for key in elsewhere)
    for name in new:
        sim.run_until(lambda: alert_of(sim.agents[name]) is Reason.CLUSTER_ELSEWHERE, within=120)  # noqa: B023


def waiting_for_the_others(begin: Begin) -> tuple[Sim, Agent]:
    sim = begin(0, 1, desired=3)
    sim.run(5)
    (agent,) = sim.agents.values()
    return sim, agent


def test_no_client_port_is_tried_once_there_is_a_record(begin: Begin) -> None:
    """An etcd that waits for its quorum accepts connections and does not answer, which costs the whole timeout."""
    sim, agent = waiting_for_the_others(begin)
    record = sim.proclaim({agent.name: agent.clients.metadata.me().peer_url})
    observed = observe(agent.clients, agent.clients.metadata.me(), agent.memory, agent.policy)
    assert (observed.head, observed.listening) == (record, NOT_ASKED)


def test_an_etcd_that_starts_during_the_round_is_not_taken_for_another_cluster(begin: Begin) -> None:
    sim, agent = waiting_for_the_others(begin)
    me = agent.clients.metadata.me()

    class StartsMeanwhile(SimEtcd):
        def listening(self, endpoints: Sequence[ClientUrl]) -> frozenset[ClientUrl]:
            sim.proclaim({agent.name: me.peer_url})
            return frozenset(endpoints)

    observed = observe(replace(agent.clients, etcd=StartsMeanwhile(agent)), me, agent.memory, agent.policy)
    assert (observed.head, observed.listening) == (sim.newest(), frozenset({agent.name}))


@pytest.mark.parametrize("seed", seeds(5))
def test_no_second_cluster_forms_in_a_bucket_that_was_just_emptied(begin: Begin, seed: int) -> None:
    """The serving member's agent cannot reach the bucket to report its data."""
    sim = begin(seed, 1)
    sim.run_until(sim.whole, within=60)
    sim.agents[sim.live()[0]].faults.down.add("s3")
    sim.objects.clear()
    sim.promises.written_once.clear()
    newcomers(sim, 3)
    sim.run(1800)
    assert len(sim.lineages) == 1


@pytest.mark.parametrize("seed", seeds(2))
def test_snapshots_without_a_record_alert_and_no_cluster_forms(begin: Begin, seed: int) -> None:
    """All instances are new, and the records were deleted."""
    sim = backed_up(begin, seed)
    lose(sim, *sim.live())
    for key in [key for key in sim.objects if not key.startswith("snapshots/")]:
        del sim.objects[key]
    sim.promises.written_once.clear()
    sim.records.clear()
    new = replace_the_lost(sim)
    sim.run(600)
    assert not sim.records
    for name in new:
        assert isinstance(decision_of(sim.agents[name]).action, AlertOperator) or sim.agents[name].rule == "file-report"


@pytest.mark.parametrize("seed", seeds(2))
def test_a_store_that_answers_no_write_is_not_hammered(begin: Begin, seed: int) -> None:
    """Every claim fails with an ambiguous error. The agents must pause between attempts."""
    sim = begin(seed, 3)
    sim.run_until(lambda: 1 in sim.records, within=30)
    set_faults(sim, storms=1.0)
    assert max(calls_during(sim, 30, "s3")) < 1260
    assert sum("WriteClaim" in line for line in sim.story) <= 3 * 60, "two a second for each agent"
    set_faults(sim, storms=0.0)
    sim.run_until(sim.whole, within=60)


class Unstartable(SimHost):
    """A host without the etcd binary."""

    def start(self, launch: Launch) -> None:
        raise Refused("no such file or directory", UnknownReason.OURS)


@pytest.mark.parametrize("seed", seeds(2))
def test_initial_members_that_have_not_started_yet_are_waited_for(begin: Begin, seed: int) -> None:
    """One of three runs without a quorum. The others report and hold their claims, but cannot start etcd."""
    sim = begin(seed, 3)
    late = [sim.agents[name] for name in sim.random.sample(sim.live(), 2)]
    for agent in late:
        agent.clients = replace(agent.clients, host=Unstartable(agent))
    sim.run(400)
    assert max(sim.records) == 1
    for agent in late:
        agent.clients = replace(agent.clients, host=SimHost(agent))
    sim.run_until(sim.whole, within=60)
    assert len(sim.born) == 3


@pytest.mark.parametrize("seed", seeds(2))
def test_a_single_initial_member_whose_volume_moves_before_forming_forms_elsewhere(begin: Begin, seed: int) -> None:
    """No other agent could write `formed.json`, and no instance joins without it."""
    sim = begin(seed, 1)
    (old,) = sim.live()
    sim.run_until(lambda: sim.machines[old].running, within=30)
    assert not sim.formed()
    sim.move_volume(old, sim.launch())
    sim.run_until(lambda: sim.formed() and sim.whole(), within=240)


def without_a_tls_mode(policy: Policy) -> Policy:
    return replace(policy, plain_text_chosen=False)


def test_no_first_cluster_forms_until_the_tls_mode_is_set(begin: Begin) -> None:
    sim = begin(0, 3, tune=without_a_tls_mode)
    sim.run(300)
    assert not sim.lineages
    sim.run_until(lambda: Reason.NO_TLS_MODE in map(alert_of, sim.agents.values()), within=30)

    sim.tune = lambda policy: policy
    lose(sim, *sim.live())
    replace_the_lost(sim)
    sim.run_until(sim.whole, within=300)


def test_a_cluster_without_a_tls_mode_still_recovers(begin: Begin) -> None:
    sim = backed_up(begin, 0)
    sim.tune = without_a_tls_mode
    lose(sim, *sim.live())
    replace_the_lost(sim)
    sim.run_until(sim.whole, within=600)
    assert "generations/000002.json" in sim.objects
