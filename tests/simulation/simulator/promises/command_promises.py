"""What an operator's commands may do beyond `promises`, and what they guarantee. It shares no code with them.

An operator may give up writes, by naming the source of the next generation. With `--replace-living-cluster`, the
replaced cluster may also take writes until its agents fence it, unless the plan has said that it stops them.

1. Without that flag, no record is written while the cluster has a leader, and no old member takes a write afterwards.
2. The next generation has exactly the named source. `--at REVISION` gives the state that the cluster had then.
3. If the plan stops a cluster and offers `--at` as its undo, the archive has that cluster's last write.
4. No revision is served twice, and no record is written beside a running member without an agent.
5. A dry run changes nothing, and neither does a command that says so. A `recover` that fails either leaves the hold as
   it was, or tells the operator to run `hold off`.
6. `restart` stops only the etcd process that a recent request names, and never a leader or one of two voters.
7. `replace` ends no disk that the quorum needs.

A colleague's `hold on` or `hold off` excuses nothing. If they cannot read the hold, they overwrite it unconditionally,
as `Sim.hold` and `Sim.release` do. A stopped cluster may then take writes, but the command must not exit with 0.
"""

from argparse import Namespace
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import TYPE_CHECKING

from agent.model.bucket.generation import REWRITTEN, GenerationRecord
from agent.model.bucket.log_archive import AtRevision
from agent.model.ids import GenerationNumber, InstanceId, Nonce
from tests.simulation.simulator.logs import Entry, Lineage, acknowledged, keeps_a_quorum
from tests.simulation.simulator.machines import START, Broken, Machine
lazy from tests.simulation.simulator.agents import Agent
lazy from tests.simulation.simulator.sim import Sim

if TYPE_CHECKING:  # not `lazy`: a dataclass would load the types of its fields at once
    from tests.simulation.simulator.operators.shell import Shell


UNMANAGED = InstanceId("unmanaged")
STOPS = '"writer"'  # in hold.json
WILL_STOP = "WRITES STOP once you confirm"
WILL_ARCHIVE = "TO UNDO: run the `recover --at` command"
STILL_HELD = ("THE CLUSTER IS STILL ON HOLD", "THE CLUSTER MAY STILL REFUSE WRITES", "THE CLUSTER MAY STILL BE ON HOLD")


@dataclass(slots=True)
class Order:
    """The request behind a record that `recover` writes."""

    args: Namespace
    stopped: Lineage | None  # the cluster that it has promised to stop
    shell: Shell
    has_succeeded: bool = False


class CommandPromises:
    def __init__(self, sim: Sim) -> None:
        self.sim = sim
        self.orders: dict[Nonce, Order] = {}  # by the record's nonce
        self._replaced_alive: dict[Lineage, Order] = {}
        self.stopping: set[GenerationNumber | None] = set()  # that a hold of `recover --at` has named
        self._replaced: list[Lineage] = []  # all that began before the last ordered generation
        self._source: Entry | None = None  # of that generation
        self._overwritten_at: datetime | None = None  # the hold, without a compare-and-swap

    def given_up(self) -> set[Entry]:
        """Return the acknowledged writes that the last source which an operator named does not have."""
        return {each for one in self._replaced for each in acknowledged(one.committed)} - acknowledged(self._source)

    def since_the_last_order(self) -> list[Lineage]:
        return [each for each in self.sim.lineages.values() if each not in self._replaced]

    def may_write(self, lineage: Lineage) -> bool:
        """Return whether an operator has replaced this living cluster, and nothing has to stop its writes at once."""
        order = self._replaced_alive.get(lineage)
        return order is not None and (order.stopped is not lineage or self._may_fail_to_stop(order))

    def at_unconditional_write(self) -> None:
        self._overwritten_at = self.sim.now

    def _may_fail_to_stop(self, order: Order) -> bool:
        is_overwritten = self._overwritten_at is not None and self._overwritten_at >= order.shell.round_began
        return is_overwritten and not order.has_succeeded

    def at_ending(self, machine: Machine) -> None:
        """Check an instance whose hook `replace` completes."""
        lineage = machine.data and machine.data.lineage
        if lineage and lineage.superseded_at is None and machine.volume is None:
            others = [each.data for each in self.sim.machines.values() if each.exists and each is not machine]
            if keeps_a_quorum(lineage, [machine.data, *others]) and not keeps_a_quorum(lineage, others):
                raise Broken(f"`replace` ends {machine.id}, whose disk the quorum needs")

    def is_stopping(self) -> bool:
        """Return whether the hold is that with which `recover` stops the cluster."""
        hold, _ = self.sim.objects.get("hold.json", ("", START))
        return STOPS in hold

    def may_stop(self, agent: Agent) -> bool:
        """Return whether `recover` has stopped this agent's generation, and the agent has not read the end."""
        identity = agent.machine.identity
        if identity is None or identity.generation not in self.stopping:
            return False
        hold, written_at = self.sim.objects.get("hold.json", ("", START))
        return STOPS in hold or written_at >= agent.round_began or agent.memory.bucket.stopped is not None

    def may_restart(self, machine: Machine) -> bool:
        """Return whether `restart` has recently asked for the end of this very process."""
        request, written_at = self.sim.objects.get("assembly/restart.json", ("", START))
        if f'"{machine.id}/{machine.boot}/{machine.starts}"' not in request:
            return False
        # A lapsed request stays in the bucket, and says nothing about a later stop, such as a leader's reload.
        if self.sim.agents[machine.id].round_began - written_at > timedelta(seconds=30):
            return False
        lineage = machine.data.lineage
        if self.sim.leader(lineage) == machine.data.member or len(lineage.voters) < 3:
            raise Broken(f"{machine.id} restarts an etcd that the cluster cannot spare")
        return True

    def at_exclusion(self, generation: GenerationNumber, name: InstanceId) -> None:
        """Take the operator's word that this instance, volume or member will never return."""
        sim = self.sim
        holders = [each.id for each in sim.machines.values() if each.data is not None and str(each.data.member) == name]
        holders += [each.id for each in sim.unmanaged] if name == UNMANAGED else []
        sim.promises.excluded_ids.update((generation, each) for each in (name, *holders))
        sim.tell(f"{name} is excluded")

    def at_order(self, shell: Shell, record: GenerationRecord) -> None:
        """Note a record that a command is about to write. One that is only written anew has no exception."""
        if record.cause.kind == "operator" and not record.filed_as and REWRITTEN not in record.cause.evidence:
            stopped = self.sim.lineage_of(self.sim.newest()) if WILL_STOP in shell.screen.getvalue() else None
            self.orders.setdefault(record.nonce, Order(shell.args, stopped, shell))

    def at_creation(self, record: GenerationRecord) -> None:
        sim, order = self.sim, self.orders[record.nonce]
        source = None if record.seed is None else sim.contents[record.seed.sha256]
        alive = [each for each in sim.lineages.values() if each.superseded_at is None]
        if order.args.replace_living_cluster:
            self._replaced_alive |= dict.fromkeys(alive, order)
        elif any(map(sim.leader, alive)):
            raise Broken(f"generation {record.generation} replaces a living cluster without a warning")
        if order.stopped is not None and not self._may_fail_to_stop(order):
            self._can_return(order)
        self._has_the_named_source(order, record, source)
        self._stands_alone(record, alive)
        served = max((each.committed.revision for each in sim.lineages.values()), default=0)
        if source is not None and record.seed.bump_revision and source.revision + record.seed.bump_revision <= served:
            raise Broken(f"generation {record.generation} repeats revisions: {served} was served")
        self._replaced, self._source = list(sim.lineages.values()), source

    def _can_return(self, order: Order) -> None:
        sim, lineage = self.sim, order.stopped
        if WILL_ARCHIVE not in order.shell.screen.getvalue():
            return
        generation = sim.record_of(lineage).generation
        saved = sim.archive_promises.restorable(generation)
        saved |= {each for _, content in sim.sound_snapshots() for each in acknowledged(content)}
        if (missing := acknowledged(lineage.committed) - saved) and generation not in sim.archive.harmed:
            raise Broken(f"`recover` undoes {len(missing)} writes of generation {generation} beyond return")

    def _has_the_named_source(self, order: Order, record: GenerationRecord, source: Entry | None) -> None:
        args = order.args
        if args.source == "empty":
            is_right = source is None or source.before is None
        elif isinstance(args.at, AtRevision):
            is_right = source is not None and source.revision == args.at.revision
            is_right = is_right and not self._is_outdated(source)
        elif (args.source or "").startswith("snapshots/"):
            is_right = record.seed is not None and record.seed.manifest.startswith(args.source)
        else:
            is_right = source is not None
        if not is_right:
            raise Broken(f"generation {record.generation} does not begin with {args.source or args.at}")

    def _is_outdated(self, source: Entry) -> bool:
        """Return whether a rollback has undone it, and the archive has that revision of the history since."""
        since = self.sim.archive_promises.restorable(max(self.sim.records)) if source.undone else ()
        return any(each.revision == source.revision for each in since)

    def _stands_alone(self, record: GenerationRecord, alive: list[Lineage]) -> None:
        for each in self.sim.unmanaged:
            data = each.data
            is_member = data is not None and data.lineage in alive and data.member in data.lineage.members
            if is_member and each.running and not each.side:
                raise Broken(f"generation {record.generation} is written beside the unmanaged {each.id}")

    def at_exit(self, shell: Shell, command: str, args: Namespace, code: int, text: str) -> None:
        for order in (each for each in self.orders.values() if each.shell is shell and each.stopped and code == 0):
            if self._may_fail_to_stop(order):
                self._can_return(order)
            if order.stopped.writes != order.stopped.superseded_at:
                raise Broken("`recover` exits with 0, and the cluster that it stopped took writes after the record")
            order.has_succeeded = True
        says_so = any(each in text.lower() for each in ("nothing was changed", "nothing was done", "nothing to do"))
        if shell.changes and (says_so or getattr(args, "dry_run", False)):
            raise Broken(f"`{command}` has changed something, and says that it has not")
        hold = self.sim.objects.get("hold.json", ("",))[0]
        is_stopping = hold in shell.holds and STOPS in hold
        if is_stopping and shell.alive and not any(each in text for each in STILL_HELD):
            raise Broken("`recover --at` leaves the cluster on hold, and does not say so")
