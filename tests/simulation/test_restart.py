"""`restart`, typed on the operator's own machine. `working_quorum` and `command_promises` judge every stop."""

import json
import re
from dataclasses import replace

import pytest

from agent.bucket.client import RESTART
from agent.loop.facts import Reads
from agent.loop.planning import plan
from agent.loop.rounds import with_due
from agent.model.bucket.restart_request import RestartRequest
from agent.model.decision.actions import PromoteMember
from agent.model.host.disk import StartFailure, StartFailureKind
from tests.kit.selection import only
from tests.simulation.scenes.handovers import ready_for
from tests.simulation.scenes.scenarios import a_follower, seeds, set_faults, the_leader
from tests.simulation.simulator.fakes.fake_tls import SimAgents
from tests.simulation.simulator.kept import KeptSim
from tests.simulation.simulator.machines import Broken
from tests.simulation.simulator.operators.commands import run_command
from tests.simulation.simulator.operators.shell import CommandFaults
from tests.simulation.simulator.sim import Sim
from tests.simulation.simulator.unmanaged import MixedSim


def serving(seed=1, instances=3, kind=Sim, **choices):
    sim = kind(seed, instances, has_status=True, **choices)
    sim.run_until(sim.whole, within=300)
    sim.run(30)
    return sim


def restart(sim, *words, **faults):
    return run_command(sim, ("etcd-asg-agent", "restart", *words), None, CommandFaults(**faults))


def stopped(sim):
    """Return the instances whose etcd was stopped on request, in order."""
    return [line.split()[1] for line in sim.story if " restart-on-request: StopEtcd" in line]


def once(sim, condition, happen):
    sim.after(0.2, lambda: happen() if condition() else once(sim, condition, happen))


CLUSTERS = {
    "a standby learner": {"instances": 4},
    "five voters": {"instances": 5},
    "kept volumes": {"kind": KeptSim},
    "TLS": {"operators_files": True},
    "passwords": {"by_password": True},
}


@pytest.mark.parametrize("cluster", only(CLUSTERS, "a standby learner", "TLS"))
def test_each_member_restarts_once_and_the_leader_last(cluster):
    sim = serving(**CLUSTERS[cluster])
    leader, learners = the_leader(sim), sim.learners()
    ended = restart(sim, "--json")
    result = json.loads(ended.text[ended.text.index("{") :])
    assert ended.code == 0
    assert result["restarted"] == [each["instance"] for each in result["plan"]] == stopped(sim)
    assert sorted(stopped(sim)) == sim.live()
    assert (stopped(sim)[: len(learners)], stopped(sim)[-1]) == (learners, leader)
    assert sim.whole()
    assert RestartRequest.in_force(sim.objects[RESTART][0], 0) is None


def test_a_dry_run_shows_the_order_and_one_instance_restarts_alone():
    sim = serving()
    leader = the_leader(sim)
    assert f"3. {leader}: the leader" in restart(sim, "--dry-run").text
    assert RESTART not in sim.objects
    assert restart(sim, leader).code == 0
    assert stopped(sim) == [leader]


@pytest.mark.tier("night")
def test_members_without_an_agent_are_left_out():
    sim = MixedSim(1, old=3, has_status=True)
    ready_for(sim, "adopt").finishes("adopt")
    sim.run(60)
    ended = restart(sim)
    assert (ended.code, ended.text.count("has no agent, and is left out")) == (0, 3)
    assert len(stopped(sim)) == len(sim.agents)


def a_disk_hangs_in_an_idle_cluster(sim, name):
    """Only the agent's probe shows this."""
    sim.raft.idle = True
    sim.hang_disk(name)
    return lambda: sim.mend_disk(name)


def an_instance_stops(sim, name):
    sim.stop(name)
    return lambda: sim.reboot(name)


def a_member_is_cut_off(sim, name):
    sim.isolate(name)
    return lambda: sim.heal(name)


def a_hold_is_set(sim, _name):
    sim.hold()
    return sim.release


def s3_is_down(sim, _name):
    set_faults(sim, down={"s3"})
    return lambda: set_faults(sim, down=set())


FAULTS = (a_disk_hangs_in_an_idle_cluster, an_instance_stops, a_member_is_cut_off, a_hold_is_set, s3_is_down)


@pytest.mark.parametrize("seed", seeds(4))
@pytest.mark.parametrize("fault", only(FAULTS, a_disk_hangs_in_an_idle_cluster))
def test_a_fault_in_the_middle_pauses_the_restarts_until_it_ends(fault, seed):
    sim = serving(seed)
    meanwhile = []

    def begin():
        end = fault(sim, stopped(sim)[0])
        sim.after(60, lambda: (meanwhile.extend(stopped(sim)), end()))

    once(sim, lambda: any("| [2/3]" in line for line in sim.story[-40:]), begin)
    assert restart(sim).code == 0
    assert len(meanwhile) == 1
    assert sorted(stopped(sim)) == sim.live()
    assert sim.kept() == sim.acknowledged()


def test_a_member_that_does_not_return_is_the_last_to_stop():
    sim = serving()
    once(sim, lambda: stopped(sim), lambda: sim.keep_crashing(stopped(sim)[0]))
    ended = restart(sim, "--timeout", "1m")
    assert (ended.code, len(stopped(sim))) == (1, 1)
    assert f"waiting until etcd on {stopped(sim)[0]} serves again" in ended.text.splitlines()[-1]


def test_a_member_that_is_replaced_meanwhile_is_skipped():
    sim = serving()
    leader = the_leader(sim)
    once(sim, lambda: stopped(sim), lambda: (sim.terminate_with_hook(leader), sim.launch()))
    ended = restart(sim)
    assert (ended.code, len(stopped(sim))) == (0, 2)
    assert f"{leader} has left the cluster" in ended.text


def test_a_spot_notice_in_the_middle_pauses_the_restarts():
    sim = serving()
    leader = the_leader(sim)
    once(sim, lambda: stopped(sim), lambda: sim.interrupt(leader, 120))
    assert restart(sim, "--timeout", "40s").code == 1
    assert len(stopped(sim)) == 1


@pytest.mark.parametrize("kind", [StartFailureKind.FULL, StartFailureKind.PORT])
def test_an_etcd_without_disk_space_or_its_new_port_keeps_running(kind):
    sim = serving()
    name = a_follower(sim)
    sim.machines[name].start_failure = StartFailure(kind, "a test")
    assert "might not start again: a test" in restart(sim, name).text
    assert stopped(sim) == []


class Requests:
    """A bucket client that gives these requests in turn."""

    def __init__(self, bucket, *requests):
        self.bucket, self.restart_request = bucket, iter(requests).__next__

    def __getattr__(self, name):
        return getattr(self.bucket, name)


@pytest.mark.parametrize("is_overwritten", [False, True])
def test_an_agent_keeps_its_etcd_if_another_command_has_overwritten_the_request_during_the_round(is_overwritten):
    sim = serving()
    agent = sim.agents[a_follower(sim)]
    observed = agent.last.observation
    first = RestartRequest(observed.process_name, "ada@home", "one")
    later = RestartRequest("elsewhere", "bert@home", "two") if is_overwritten else first
    clients = replace(agent.clients, bucket=Requests(agent.clients.bucket, first, later))
    played = plan(clients, observed.me, with_due(agent.memory, [Reads.RESTART]), agent.policy, to_act=True)
    assert (played.decision.rule == "restart-on-request") is not is_overwritten


def test_a_promotion_that_is_chosen_in_place_of_a_restart_first_asks_which_members_differ():
    sim = serving(instances=4)
    agent = sim.agents[sim.learners()[0]]
    sim.desired = 5
    observed = agent.last.observation
    first = RestartRequest(observed.process_name, "ada@home", "one")
    later = RestartRequest("elsewhere", "bert@home", "two")
    requests = Requests(agent.clients.bucket, first, later)
    clients = replace(agent.clients, bucket=requests, agents=SimAgents(sim, agent.name))
    played = plan(clients, observed.me, with_due(agent.memory, [Reads.RESTART]), agent.policy, to_act=True)
    assert isinstance(played.decision.action, PromoteMember)
    assert played.observation.said_to_differ == frozenset()


def test_an_etcd_that_would_refuse_its_flags_keeps_running_and_the_printed_command_goes_on():
    sim = serving()
    leader = the_leader(sim)
    sim.machines[leader].start_failure = StartFailure(StartFailureKind.FLAGS, "the settings do not fit")
    ended = restart(sim)
    assert (ended.code, len(stopped(sim))) == (1, 2)
    assert f"etcd on {leader} might not start again: the settings do not fit" in ended.text
    sim.machines[leader].start_failure = None
    sim.kill_agent(leader)
    sim.run(10)
    assert restart(sim, *re.search("run `etcd-asg-agent restart ([^`]+)`", ended.text)[1].split()).code == 0
    assert sorted(stopped(sim)) == sim.live()


@pytest.mark.parametrize("is_killed", [False, True], ids=["Ctrl-C", "SIGKILL"])
def test_the_request_of_a_command_that_has_ended_restarts_nothing_later(is_killed):
    sim = serving()
    assert restart(sim, changes_left=0, is_killed=is_killed).code == 130
    assert ("runs `restart` too" in restart(sim, "--dry-run").text) is is_killed
    sim.run(31 if is_killed else 0)
    for agent in sim.agents.values():
        agent.status.summariser.expect_restart()
    sim.run(10)
    assert stopped(sim) == []
    assert restart(sim, "--dry-run").code == 0


def test_a_lapsed_request_neither_excuses_a_stop_of_the_leader_nor_forbids_its_reload():
    sim = serving(operators_files=True)
    leader = sim.machines[the_leader(sim)]
    starts = leader.starts
    request = RestartRequest(f"{leader.id}/{leader.boot}/{starts}", "ada@home", "killed")
    sim.objects[RESTART] = (request.to_json(), sim.now)
    with pytest.raises(Broken, match="cannot spare"):
        sim.promises.at_stop(leader)

    sim.run(35)
    with pytest.raises(Broken):
        sim.promises.at_stop(leader)

    sim.tls.trust({*sim.tls.for_all.bundle, 1 + max(sim.tls.for_all.bundle)})
    sim.run_until(lambda: leader.starts > starts, within=120)


def test_a_command_gives_way_to_another():
    sim = serving()
    other = RestartRequest("elsewhere", "ada@home", "other").to_json()
    once(sim, lambda: stopped(sim), lambda: sim.objects.update({RESTART: (other, sim.now)}))
    ended = restart(sim)
    assert (ended.code, len(stopped(sim)), sim.objects[RESTART][0]) == (1, 1, other)
    assert "ada@home runs `restart` too" in ended.text


def test_an_agent_reads_the_request_once_for_each_prompt_and_never_else():
    sim = serving()
    agent, reads = sim.agents[a_follower(sim)], set()
    sim.after(30, agent.status.summariser.expect_restart)
    sim.run(60, until=lambda: agent.last.observation.restart is None and reads.add(agent.last.observation.now))
    assert len(reads) == 1
