"""The building blocks of handover tests: starting states, faults at a chosen step, and the checks of the outcome."""

from collections.abc import Callable, Mapping

from agent.model.bucket.handover import Phase
from agent.model.decision.advice import exclusion
from tests.simulation.simulator.agents import Agent
from tests.simulation.simulator.fakes.fake_services import LATEST, Faults
from tests.simulation.simulator.machines import Broken, Machine
from tests.simulation.simulator.operators.commands import PROGRAM, run_command, type_command
from tests.simulation.simulator.operators.operators import Operator
from tests.simulation.simulator.unmanaged import MixedSim

FINISH: Mapping[str, str] = {"adopt": "adopt --finish", "release": "release --finish"}
BACK: Mapping[str, str] = {"adopt": "adopt --back", "release": "release --back"}
ENDS: Mapping[str, Phase] = {
    "adopt --finish": Phase.TAKEN_OVER,
    "adopt --back": Phase.HANDED_OVER,
    "release --finish": Phase.HANDED_OVER,
    "release --back": Phase.TAKEN_OVER,
}

PROOF = 75
"""Seconds in which agents that wrongly prove a loss write the next generation."""

WITHIN = 600
"""Seconds for a command after one fault: its duration, a learner's timeout, and the steps."""


def direction_of(command: str) -> str:
    return command.partition(" ")[0]


def ready_for(sim: MixedSim, command: str, newcomers: int = 3) -> Operator:
    """Bring a new simulator to where this command is the next one, and return its operator."""
    operator, first = Operator(sim), direction_of(command)
    if first == "release":
        sim.run_until(sim.whole, within=120)
        for _ in range(newcomers):
            sim.add_unmanaged()
    sim.run(6)  # etcd changes no member list in the first seconds of a connection
    if command != first:
        operator.finishes(first)
        sim.run(6)
    return operator


def has_ended(sim: MixedSim) -> bool:
    """Return whether the cluster serves, and has only the kind of member that the last entry says."""
    if sim.phase is Phase.TAKEN_OVER:
        return sim.whole()
    runs = any(sim.machines[each].running for each in sim.live())
    serves = sim.leader(sim.current()) is not None
    return sim.phase is Phase.HANDED_OVER and serves and not runs and not sim.listed(unmanaged=False)


def check_outcome(sim: MixedSim, within: float = WITHIN) -> None:
    """Check that the handover ends for good, in the first generation and with every acknowledged write."""
    sim.run_until(lambda: has_ended(sim), within)
    sim.run(LATEST)
    sim.run_until(lambda: has_ended(sim), within)
    if len(sim.lineages) != 1 or sim.acknowledged() - sim.kept():
        raise Broken("a quorum of the disks survived, and the cluster was replaced")


def excludes_all_but_the_longest_log(sim: MixedSim) -> None:
    """Take the runbook's step if `recover` rightly names members that "may still be elected".

    After a handover those are removed members whose agents never saw the removal, and so kept their data.
    """
    disks = sim.promises.disks(sim.newest())
    shorter = sorted(disks, key=lambda each: each.data.position)[:-1]
    if not shorter or "may still be elected" not in run_command(sim, (PROGRAM, "recover", "--dry-run")).text:
        return
    sim.promises.waits_rightly(shorter[0].id)
    names = [name for each in shorter for name in (each.id, each.volume) if name]
    if type_command(sim, exclusion(names).command) != 0:
        raise Broken("`recover` refuses the runbook's exclusion")


# ---- faults. Each gets the agent or operator whose step it is.

Fault = Callable[[MixedSim, Operator, Agent], None]


def _for_a_while(sim: MixedSim, end: Callable[[], None]) -> None:
    sim.after(sim.random.choice((3, 15, 80)), end)


def _one_of(sim: MixedSim, machines: list[Machine], by: Agent) -> Machine:
    """Choose among the machines: the one whose step it is, the leader, or any that runs etcd."""
    running = [each for each in machines if each.running] or machines
    likely = [each for each in machines if each is by.machine or (each.data is not None and each.data.leads)]
    return sim.random.choice(running + likely * len(running))


def _an_instance(sim: MixedSim, by: Agent) -> Machine:
    return _one_of(sim, [sim.machines[each] for each in sim.live()], by)


def an_agent_is_killed(sim: MixedSim, operator: Operator, by: Agent) -> None:
    sim.kill_agent(_an_instance(sim, by).id, after=sim.random.choice((1, 15)))


def an_instance_is_terminated(sim: MixedSim, operator: Operator, by: Agent) -> None:
    sim.terminate(_an_instance(sim, by).id)
    sim.launch(after=sim.random.uniform(0, 30))


def an_instance_is_replaced_with_a_hook(sim: MixedSim, operator: Operator, by: Agent) -> None:
    name = _an_instance(sim, by).id
    sim.terminate_with_hook(name)
    sim.time_out(name, 120)
    sim.launch(after=sim.random.uniform(0, 30))


def an_unmanaged_member_is_killed(sim: MixedSim, operator: Operator, by: Agent) -> None:
    machine = _one_of(sim, sim.unmanaged, by)
    if machine.running:
        sim.kill_etcd(machine.id)
        _for_a_while(sim, lambda: sim.start_unmanaged(machine))


def an_unmanaged_member_is_terminated(sim: MixedSim, operator: Operator, by: Agent) -> None:
    sim.terminate(_one_of(sim, sim.unmanaged, by).id)


def a_disk_hangs(sim: MixedSim, operator: Operator, by: Agent) -> None:
    """Hang a disk on either side, perhaps in an idle cluster, where only a probe shows it."""
    machine = _one_of(sim, [each for each in sim.machines.values() if each.up], by)
    raft_log, database = sim.random.choice(((True, False), (True, False), (True, True), (False, True)))
    sim.raft.idle = sim.random.random() < 0.5
    sim.hang_disk(machine.id, raft_log=raft_log, database=database)

    def mend() -> None:
        sim.mend_disk(machine.id)
        sim.raft.idle = False

    _for_a_while(sim, mend)


def _cut(sim: MixedSim, *machines: Machine) -> None:
    sim.isolate(*(each.id for each in machines))

    def reconnect() -> None:
        for each in machines:
            sim.heal(each.id)

    _for_a_while(sim, reconnect)


def the_two_sides_are_cut_apart(sim: MixedSim, operator: Operator, by: Agent) -> None:
    _cut(sim, *sim.random.choice((sim.unmanaged, [sim.machines[each] for each in sim.live()])))


def one_member_is_cut_off(sim: MixedSim, operator: Operator, by: Agent) -> None:
    _cut(sim, _one_of(sim, [each for each in sim.machines.values() if each.up], by))


def _weather(sim: MixedSim, agents: list[Agent], **faults: object) -> None:
    for each in agents:
        for name, value in faults.items():
            setattr(each.faults, name, value)

    def clear_up() -> None:
        for each in agents:
            each.faults = Faults()

    _for_a_while(sim, clear_up)


def s3_is_down(sim: MixedSim, operator: Operator, by: Agent) -> None:
    _weather(sim, [operator, *sim.agents.values()], down={"s3"})


def ec2_is_down(sim: MixedSim, operator: Operator, by: Agent) -> None:
    _weather(sim, [operator, *sim.agents.values()], down={"ec2"})


def replies_are_lost(sim: MixedSim, operator: Operator, by: Agent) -> None:
    _weather(sim, [by], lost_replies=1.0)


def writes_land_late(sim: MixedSim, operator: Operator, by: Agent) -> None:
    _weather(sim, [by], late=1.0)


def the_command_is_killed(sim: MixedSim, operator: Operator, by: Agent) -> None:
    setattr(operator.faults, sim.random.choice(("crash_before", "crash_after")), 0)


def the_process_is_suspended(sim: MixedSim, operator: Operator, by: Agent) -> None:
    by.faults.pause_after, by.faults.pause = sim.random.randrange(16), sim.random.choice((4, 40))


def the_operator_goes_back(sim: MixedSim, operator: Operator, by: Agent) -> None:
    if sim.phase is Phase.SHARED and operator.plan:
        operator.begin(BACK[direction_of(operator.plan[0])])


FAULTS: tuple[Fault, ...] = (
    an_agent_is_killed,
    an_instance_is_terminated,
    an_unmanaged_member_is_killed,
    an_unmanaged_member_is_terminated,
    the_command_is_killed,
    the_two_sides_are_cut_apart,
    one_member_is_cut_off,
    s3_is_down,
    ec2_is_down,
    replies_are_lost,
    writes_land_late,
    the_process_is_suspended,
    an_instance_is_replaced_with_a_hook,
    the_operator_goes_back,
    a_disk_hangs,
)


def with_a_fault(sim: MixedSim, command: str, step: int, fault: Fault, *, in_flight: bool) -> bool:
    """Run the command with a fault at its nth step, and end the handover. Return False if it has fewer steps.

    A step is a write of the command, or one of an agent to its disk or to etcd. The fault happens right after it, or
    `in_flight`: after the step was chosen, and before it takes effect.
    """
    operator, direction, steps = ready_for(sim, command), direction_of(command), []

    def at_step(by: Agent, service: str) -> None:
        if by is operator or service in ("etcd", "host"):
            steps.append(by)
            if len(steps) == step + 1:
                sim.tell(f"step {step}, by {by.name}: {fault.__name__}")
                fault(sim, operator, by) if in_flight else sim.after(0, lambda: fault(sim, operator, by))

    sim.before_effect = at_step
    operator.begin(command)
    may_stall = fault is an_unmanaged_member_is_terminated and command == direction
    sim.run(60 if may_stall else WITHIN, until=lambda: not operator.plan)
    sim.before_effect = lambda by, service: None
    if len(steps) <= step:
        assert not operator.plan, "the command fails without a fault"
        return False
    if fault is the_operator_goes_back and operator.plan == [BACK[direction]] and command == FINISH[direction]:
        operator.finishes(command, within=WITHIN)  # its entry landed first, so `--back` was refused
    if operator.plan and not may_stall:
        raise Broken(f"`{operator.plan[0]}` does not end: {operator.said}")
    if sim.phase not in ENDS.values():
        # etcd may add no member while one is down. The operator then goes back.
        command = (BACK if operator.plan else FINISH)[direction]
        operator.finishes(command, within=WITHIN)
    check_outcome(sim)
    if fault is not the_operator_goes_back and sim.phase is not ENDS[command]:
        raise Broken(f"`{command}` ends {sim.phase}")
    return True
