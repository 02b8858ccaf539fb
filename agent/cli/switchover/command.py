"""`etcd-asg-agent switchover [--to ID]`: transfers raft leadership to another voter, and confirms the result.

1. Read what could make a voter unfit to lead: its status, its instance's state in EC2, and any spot notice.
2. Choose the new leader (`plan.py`). Then probe the members, and choose again.
3. Ask the old leader once to hand over, and poll the members until the new one leads.
"""

import argparse
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from datetime import timedelta
from functools import partial

from agent.cli.shared import console, member_names
from agent.cli.shared.cluster import client_urls, read_differing, read_newest_or_warn, read_statuses, serving_cluster
from agent.cli.shared.holds import cluster_holds
from agent.cli.shared.reachability import require_members
from agent.cli.shared.recording import changed
from agent.cli.shared.settings_arguments import add_settings_arguments, load_settings
from agent.cli.shared.spot_notices import notices_of
from agent.cli.switchover.plan import NoTransfer, Transfer, choose
from agent.decide.shared.fitness import Fitness
from agent.interfaces import Etcd
from agent.model.aws.fleet import FleetDescription
from agent.model.aws.partial_listing import described
from agent.model.bucket.newest_generation import NewestGeneration
from agent.model.etcd.cluster import Member, Membership, MemberStatus
from agent.model.faults import NothingChanged, Refused, Unavailable, try_read
from agent.model.hold import Hold
from agent.model.ids import ClientUrl, MemberId
from agent.model.known import Unknown, UnknownReason
from agent.telemetry.json_values import plain
from agent.wiring.clients import Wiring

CHECKS = 20
CHECK_PAUSE = timedelta(milliseconds=250)
"""The result is checked up to `CHECKS` times, with this pause in between.

That takes about 5 s, which is longer than the election that follows a transfer that failed halfway.
"""

DESCRIPTION = """\
Transfers etcd's leadership to another voter, and waits until that voter leads.
Writes pause briefly, and clients may have to retry one. The new leader must
apply what is committed, and have the majority's data. Its instance must not be
terminating, about to reboot, or under a spot interruption notice. Without --to,
the voter that has applied the most is chosen.

A hold pauses only the agents: this command works during one, and leaves it on.
The agents move the leadership away only from a slow or hung disk, or from wrong
data. Exit code 0 if the chosen voter leads, also if it did so already;
otherwise 1."""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.description = DESCRIPTION
    parser.add_argument("--to", metavar="ID", help=member_names.HELP)
    add_settings_arguments(parser)
    parser.add_argument("--json", action="store_true", help="print JSON")
    parser.set_defaults(command=_switchover)


def _switchover(args: argparse.Namespace) -> int:
    settings = load_settings(args)
    clients = Wiring(settings).require_discovery()
    require_members(clients, "`switchover`")
    return switchover_with(
        args, clients, read_newest_or_warn(clients.bucket, console.note), partial(_with_spot_notice, clients)
    )


def _with_spot_notice(clients: Wiring, voters: Sequence[Member]) -> frozenset[MemberId]:
    """Return the voters whose instances have a spot interruption notice. Warn of each agent that cannot tell."""
    notices = notices_of(clients, voters)
    for doubt in notices.doubts:
        _warn(doubt)
    return notices.members(voters)


def switchover_with(
    args: argparse.Namespace,
    clients: Wiring,
    newest: NewestGeneration | None,
    with_spot_notice: Callable[[Sequence[Member]], frozenset[MemberId]],
) -> int:
    """Transfer the leadership, print the result and return 0. A failure raises a CallError.

    `with_spot_notice` returns those of the given voters whose instances have a spot interruption notice. A hold is
    reported, but does not prevent the transfer.
    """
    switchover = Switchover(clients.etcd, partial(clients.clock.sleep, CHECK_PAUSE), clients.policy.preferred)

    fleet = _read_fleet(clients)
    # This machine's own address is added, so that on an instance the command works while EC2 does not answer.
    addresses = [clients.me.private_ip, *(instance.private_ip for instance in (fleet.up if fleet else ()))]
    membership = serving_cluster(clients.etcd, client_urls(clients.policy, addresses), newest)
    transfer = switchover.run(membership, fleet, with_spot_notice(membership.voters), args.to)

    # The hold is read last, so that neither the transfer nor its message waits for it in an S3 outage.
    if args.json:
        console.result(_as_json(transfer, _read_hold(clients, fleet)))
        return 0

    console.say(_result(transfer))
    if isinstance(hold := _read_hold(clients, fleet), Hold):
        console.say(f"The hold stays on, and does not apply to this command: {hold}")

    return 0


def _read_fleet(clients: Wiring) -> FleetDescription | None:
    """Return the instances that EC2 describes, or None if it does not answer. Warn unless the listing is complete."""
    listing = try_read(lambda: clients.cloud.fleet(read_groups_again=True))
    if isinstance(listing, Unknown):
        _warn(f"EC2 did not list the instances, so a terminating one may be chosen: {listing.detail}")
    return described(listing)


@dataclass(frozen=True, slots=True)
class Switchover:
    """The steps that talk to etcd. The request is sent once: after a lost reply, the members show what happened."""

    etcd: Etcd
    pause: Callable[[], object]  # sleeps between two checks of the result
    preferred: Callable[[Sequence[ClientUrl]], ClientUrl] = min  # picks one of a member's URLs; tests use the default

    def run(
        self,
        membership: Membership,
        fleet: FleetDescription | None,
        spot_interrupted: frozenset[MemberId],
        wanted: str | None,
    ) -> Transfer:
        """Choose the new leader, and return the transfer once that member leads. Raise a CallError otherwise.

        `wanted` is the value of `--to`. If it names the present leader, nothing is sent, and the result has that member
        as both the old and the new leader.
        """
        # `Fitness` has all that is known about the members' health. A member that differs has the wrong data.
        statuses = self._statuses(membership)
        differing = read_differing(self.etcd, membership, self.preferred, statuses)
        candidates = Fitness(membership, statuses, fleet, spot_interrupted, differing)
        choice = choose(candidates, wanted)

        # An idle cluster shows no hung disk. So before a transfer, probe the members and choose again. A probe writes
        # to the raft log, so it is left out if the first choice already shows that there will be no transfer.
        if isinstance(choice, Transfer) and choice.new_leader != choice.old_leader:
            choice = choose(replace(candidates, statuses=self._statuses(membership, probe=True)), wanted)
        if isinstance(choice, NoTransfer):
            raise NothingChanged(choice.why)
        if choice.new_leader == choice.old_leader:
            return choice

        # Whatever the reply is, only the members show who leads. After a refusal, or a fault of this machine's own
        # credentials, no transfer is under way, so one look is enough.
        try:
            self.etcd.move_leader(self.preferred(choice.old_leader.client_urls), choice.new_leader.id)
        except (Refused, Unavailable) as error:
            definite = isinstance(error, Refused) or error.unknown.why is UnknownReason.OURS
            self._confirm(membership, choice.new_leader, str(error), checks=1 if definite else CHECKS)
        else:
            self._confirm(membership, choice.new_leader, "etcd accepted the transfer", checks=CHECKS)

        changed("switchover", f"`switchover` moved the leadership from {choice.old_leader} to {choice.new_leader}")
        return choice

    def _confirm(self, membership: Membership, to: Member, reply: str, checks: int) -> None:
        """Return once `to` leads, after at most `checks` looks. Otherwise raise Unavailable, quoting etcd's `reply`."""
        leader = None
        for number in range(checks):
            if number:
                self.pause()
            leader = Fitness(membership, self._statuses(membership), fleet=None).leader
            if leader == to:
                return

        who_leads = "no member that answers leads" if leader is None else f"{leader} leads"
        raise Unavailable(UnknownReason.FAILED, f"{to} has not taken over, and {who_leads} ({reply}); check `members`")

    def _statuses(self, membership: Membership, *, probe: bool = False) -> dict[MemberId, MemberStatus]:
        return read_statuses(self.etcd, membership, self.preferred, probe=probe)


def _read_hold(clients: Wiring, fleet: FleetDescription | None) -> Hold | Unknown | None:
    """Return the hold in a group's tag, or else the one in the bucket. It is only shown, and decides nothing."""
    # A quorum has answered, so a generation exists. A tag with the value `adopt` is no hold from then on.
    tagged = cluster_holds(fleet, has_generation=True)
    return tagged[0] if tagged else try_read(clients.bucket.hold)


def _result(transfer: Transfer) -> str:
    if transfer.new_leader == transfer.old_leader:
        return f"{transfer.new_leader} is already the leader. Nothing was changed."
    return f"{transfer.new_leader} is now the leader, in place of {transfer.old_leader}."


def _as_json(transfer: Transfer, hold: Hold | Unknown | None) -> dict[str, object]:
    return {
        "changed": transfer.new_leader != transfer.old_leader,
        "leader": _named(transfer.new_leader),
        "previous_leader": _named(transfer.old_leader),
        "hold": {"unknown": plain(hold)} if isinstance(hold, Unknown) else plain(hold),
    }


def _named(member: Member) -> dict[str, str]:
    return {"instance": member.name, "member": str(member.id)}


def _warn(text: str) -> None:
    console.note(f"etcd-asg-agent: {text}")
