"""Puts a summary into words. The terminal and the status page only lay these texts out, so both say the same.

The parts follow the screen from the top: the verdict, the table of instances, and the labelled lines below it.
The functions only word what the summary says: they find no problems. `values.py` explains the summary's fields.

A row may warn of something that is no problem, or not yet. The second line then comes from that row, so that the two
cannot disagree (`without_problems`).
"""

from collections.abc import Iterator, Sequence
from datetime import datetime, timedelta
from enum import StrEnum
from typing import NamedTuple

from agent.model.aws.standing import Grade
from agent.model.bucket.log_archive import ShippingState
from agent.model.commands import advised
from agent.model.etcd.cluster import quorum_of
from agent.model.etcd.refusals import Flaw
from agent.model.units import all_of, counted, duration, one_of, size, timestamp
from agent.summary import values
from agent.summary.problem_kinds import Kind

LABELS = {
    values.Health.HEALTHY: "Healthy",
    values.Health.DEGRADED: "Degraded",
    values.Health.NO_QUORUM: "No quorum",
    values.Health.UNKNOWN: "Unknown",
}
COLUMNS = ("instance", "zone", "EC2", "role", "behind", "database", "etcd", "agent")

MOST_NAMED = 3
"""The most instances that a headline names."""

MOST_CLIENTS = 5
"""The most client certificates, or refused clients, that get a line of their own."""

OLD_AFTER = timedelta(seconds=15)
"""A fact that is older than this is shown with its age."""


class Tone(StrEnum):
    """How a text is coloured. The text itself always says the same as its colour."""

    PLAIN = "plain"
    GOOD = "good"
    WARNING = "warning"
    BAD = "bad"


class Text(NamedTuple):
    """A text for the screen, with its colour."""

    text: str
    tone: Tone = Tone.PLAIN
    is_script: bool = False  # it is to be pasted, so it is not wrapped
    wraps: bool = True  # False: it stays in one piece however narrow the terminal is, as a row of a table must
    indent: int = 0  # the column in which it goes on after a wrap, if that is not below its first word
    todo: str = ""  # of a row that warns: the second line of a summary without problems; "": it points to the row
    is_lasting: bool = False  # it warns of the cluster's setup, so any other warning is more urgent

    @property
    def warns(self) -> bool:
        return self.tone in (Tone.WARNING, Tone.BAD)


UNKNOWN = Text("?")

# ---- The verdict


def label(summary: values.Summary) -> str:
    """Return the verdict in a word or two. A fleet that is meant to have no member gets no label of health."""
    if summary.stands_aside:
        return "Handed over" if summary.phase is values.HandoverPhase.HANDED_OVER else "Waiting"
    return LABELS[summary.health]


def tone_of(summary: values.Summary) -> Tone:
    return tone_for(summary.health, has_problems=bool(summary.problems))


def tone_for(health: values.Health, *, has_problems: bool) -> Tone:
    if health is values.Health.HEALTHY:
        return Tone.WARNING if has_problems else Tone.GOOD
    return Tone.BAD if health is values.Health.NO_QUORUM else Tone.WARNING


def since(moment: datetime | None, now: datetime) -> str:
    """Return the end of a sentence, such as " since 14:02:00 UTC (5 min)", or "" without a moment."""
    return "" if moment is None else f" since {timestamp(moment, now)} ({duration(now - moment)})"


def listed(instances: Sequence[str]) -> str:
    """Return the names of a few instances, or else their number. `Kind.problem` puts the names into the detail."""
    return all_of(instances) if len(instances) <= MOST_NAMED else counted(len(instances), "instance")


def without_problems(summary: values.Summary, *, has_hazards: bool = False) -> str:
    """Return the second line of a summary that has no problem: what its most urgent warning means.

    `has_hazards` says that the screen also shows mild hazards, which are no problems.
    """
    rows = [(f"the line `{label}`", line) for label, line in facts(summary)]
    rows += [(f"the row of {row.instance}", cell) for row in summary.members for cell in cells(row, summary)]
    warnings = [(text, text.todo or f"Nothing is urgent, but see {where}.") for where, text in rows if text.warns]

    # What happens right now comes before what is wrong with the setup.
    todos = [todo for text, todo in warnings if not text.is_lasting]
    if summary.retried:
        todos.append(f"Wait: a read of {all_of(summary.retried)} has failed, and the agent retries.")
    if has_hazards:
        todos.append("Nothing is urgent. To prevent an outage, apply the fix of each hazard.")
    todos += [todo for text, todo in warnings if text.is_lasting]

    return todos[0] if todos else "Nothing to do."


def answering(summary: values.Summary) -> str:
    """Return a phrase such as "2 of 3 voters answer"."""
    if summary.voters is None:
        return "no member list is known"
    verb = "answers" if summary.voters.answering == 1 else "answer"
    return f"{summary.voters.answering} of {counted(summary.voters.present, 'voter')} {verb}"


def impact(summary: values.Summary) -> str:
    """Return what the verdict means for clients. The gravest case that applies decides."""
    if summary.stands_aside:
        return "This group has no member, and serves no clients."
    if summary.health is values.Health.NO_QUORUM:
        return "Writes and linearizable reads fail."
    if summary.replaced:
        successor = "the next generation" if summary.moved_to is None else "the new site"
        return f"Clients may still write, but {successor} will not have those writes."

    # New connections fail, although the quorum may work.
    new_connections_fail = any(
        Kind.CLIENT_TLS_FAILS.matches(problem) or Kind.NEW_CLIENTS_FAIL.matches(problem) for problem in summary.problems
    )
    if new_connections_fail:
        return "Clients that are connected may still be served, but new connections fail."
    if any(map(Kind.AGENT_TLS_FAILS.matches, summary.problems)):
        return "Clients with their own certificates may be served, unless their load balancer checks the agent."
    if any(map(Kind.PEER_TLS_FAILS.matches, summary.problems)):
        return "Clients are served, but the quorum depends on connections that cannot be made again."

    # The health is not "no quorum", and yet no quorum was reached. So the members may have one that is out of reach.
    # `instance` is empty if a command has made the summary from EC2 and the bucket.
    if summary.no_quorum_since is not None or summary.voters is None:
        return (
            f"Clients of {summary.instance} may not be served."
            if summary.instance
            else "Clients may or may not be served."
        )

    return _impact_with_quorum(summary, summary.voters)


def _impact_with_quorum(summary: values.Summary, voters: values.Voters) -> str:
    if any(row.alarms for row in summary.members):
        return "A quorum answers, but etcd's alarm refuses writes."
    if any(map(Kind.TARGET_GROUP_DETACHED.matches, summary.problems)):
        return "A quorum answers, but clients of the load balancer may not reach it."
    if summary.only_terminating_voters_work:
        return "A quorum answers, but only on terminating instances, so clients of a load balancer may not be served."

    clients = "Only clients with a valid certificate" if _has_refused_client(summary) else "Clients"
    if summary.backups.protected is False and summary.problems and _is_of_backups(summary.problems[0]):
        return f"{clients} are served, but new writes are only on the members' disks."
    if voters.may_fail == 0:
        return f"{clients} are served, but one more failed voter costs the quorum."

    return f"{clients} are served, and the cluster tolerates the loss of {counted(voters.may_fail, 'voter')}."


def _is_of_backups(problem: values.Problem) -> bool:
    kinds = (Kind.BACKUPS_DENIED, Kind.ARCHIVE_BEHIND, Kind.NO_SNAPSHOT, Kind.SNAPSHOT_OLD)
    return any(kind.matches(problem) for kind in kinds)


def _has_refused_client(summary: values.Summary) -> bool:
    """Return whether etcd has just refused a client, or a recorded certificate has expired or is no longer trusted."""
    listed = () if summary.client_certificates is None else summary.client_certificates.listed
    ends = (certificate.ends_at(summary.at) for certificate in listed)
    return bool(summary.refused.listed) or any(end is not None and end <= summary.at for end in ends)


# ---- The table of instances


def cells(row: values.Row, summary: values.Summary) -> tuple[Text, ...]:
    """Return the texts under `COLUMNS`."""
    # EC2 says "running" also for an instance that is about to stop, so the cell says more where more is known.
    ec2 = "terminating" if row.terminating and row.ec2 == "running" else row.ec2
    # `Grade.GOES` means "about to stop". Without a termination, the cause is a reboot that replaces the root volume.
    if ec2 == "running" and row.standing.grade is Grade.GOES:
        ec2 = "rebooting"

    if ec2 is None:
        in_ec2 = Text("-") if row.unmanaged else UNKNOWN  # an unmanaged member has no instance in the fleet
    elif ec2 in ("running", "pending"):
        in_ec2 = Text(ec2)
    else:
        in_ec2 = Text(ec2, Tone.BAD, todo=f"Nothing is urgent, but {row.instance} is {ec2}.")
    if row.is_in_standby:
        in_ec2 = in_ec2._replace(text=f"{in_ec2.text}, Standby")

    if row.role is values.Role.NONE:
        of_member = (Text("-"), Text("-"), Text("-"))
    else:
        of_member = (_behind(row), _database(row), _etcd(row, summary.at))

    return (
        Text(row.instance),
        Text(row.zone or "?"),
        in_ec2,
        Text(f"{row.role.value}, moving", Tone.WARNING) if row.moving else Text(row.role.value),
        *of_member,
        _agent(row),
    )


def _behind(row: values.Row) -> Text:
    if row.role is values.Role.LEADER:
        return Text("-")
    if row.behind is None:
        return UNKNOWN

    # A restore raises the raft index to the time in microseconds, about 10**15. A member that is so far behind has yet
    # to get the restored data, and the number would mean nothing.
    lacks_the_restore = row.behind >= 10**14
    return Text("all" if lacks_the_restore else f"{row.behind:,}")


def _database(row: values.Row) -> Text:
    if row.db_bytes is None:
        return UNKNOWN
    text = size(row.db_bytes) + (f" of {size(row.quota_bytes)}" if row.quota_bytes else "")
    return Text(", ".join((text, *row.alarms)), Tone.BAD if row.alarms else Tone.PLAIN)


def _etcd(row: values.Row, now: datetime) -> Text:
    """Return the cell `etcd`: the member's gravest fault, and its version if the member answers and is not stalled."""
    if row.stalled_since is not None:
        return Text(f"stalled {duration(now - row.stalled_since)}", Tone.BAD)
    if row.silent_since is not None:
        return Text(f"silent {duration(now - row.silent_since)}" if row.started else "not started", Tone.BAD)
    if row.differs_since is not None:
        return Text(f"{row.etcd_version or '?'}, differs", Tone.BAD)
    if row.etcd is values.EtcdState.LEADERLESS:
        return Text(f"{row.etcd_version or '?'}, no leader", Tone.WARNING)
    return Text(row.etcd_version or "?")


def _agent(row: values.Row) -> Text:
    """Return the cell `agent`: the version of an agent that runs normally, and else its state."""
    if row.unmanaged:
        return Text("unmanaged")
    if row.agent is values.AgentState.RUNNING:
        alerts = row.activity is not None and row.activity.hint is not None
        return Text(f"{row.agent_version}, alerts", Tone.BAD) if alerts else Text(row.agent_version or "?")
    if row.agent is values.AgentState.UNKNOWN:
        return UNKNOWN
    is_at_fault = row.agent in (values.AgentState.DOWN, values.AgentState.STUCK, values.AgentState.OLDER)
    return Text(row.agent.value, Tone.BAD if is_at_fault else Tone.PLAIN)


def table_note(summary: values.Summary) -> str:
    """Return how old the table's facts are, or "" if they are current."""
    confirmed = summary.members_confirmed_at
    notes = []
    if summary.voters is not None and confirmed is None:
        notes.append("Last known members; no quorum has confirmed them.")
    elif confirmed is not None and (summary.health is values.Health.NO_QUORUM or summary.at - confirmed > OLD_AFTER):
        notes.append(f"Last known members, confirmed {duration(summary.at - confirmed)} ago.")
    if summary.ec2_read_at is not None and summary.at - summary.ec2_read_at > OLD_AFTER:
        notes.append(f"EC2 was read {duration(summary.at - summary.ec2_read_at)} ago.")
    return " ".join(notes)


# ---- The labelled lines


LOG_ARCHIVE = "log archive"  # the label of its lines in `facts`


def facts(summary: values.Summary) -> Iterator[tuple[str, Text]]:
    """Yield the labelled lines on a handover, voters, volumes, backups, maintenance, clients, image and hold."""
    if summary.handover is not None:
        by = f", by {summary.handover.by}" if summary.handover.by else ""
        yield "handover", Text(f"{summary.handover.direction.value}: {summary.handover.phase.replace('-', ' ')}{by}")
    if summary.voters is not None:
        yield "voters", _voters(summary.voters, summary)
        # Without a quorum, it would mean nothing to say which zones may fail.
        if summary.no_quorum_since is None:
            yield "zones", _zones(summary.voters)
    if summary.volumes is not None:
        yield from (("volumes", line) for line in volume_lines(summary.volumes, summary.at))
    # A fleet that does not have the cluster, before or after a handover or after a move, has no writes to back up.
    if not summary.stands_aside and summary.moved_to is None:
        yield from _backups(summary)
    if summary.defragmentation is not None:
        yield from (("maintenance", line) for line in _defragmentation(summary.defragmentation, summary.at))
    if summary.access is not None and not summary.stands_aside and summary.moved_to is None:
        yield "endpoint", _access(summary.access, summary.at)
    if summary.client_certificates is not None:
        yield from (("clients", line) for line in _clients(summary.client_certificates, summary))
    yield from (("refused", line) for line in _refused(summary.refused, summary.at))
    if summary.image is not None:
        yield from (("image", line) for line in _image(summary.image, summary.at))

    for hold in summary.holds or ():
        yield (
            "hold",
            Text(f"by {hold.who}{since(hold.since, summary.at)}: {hold.why or 'no reason given'}", Tone.WARNING),
        )
    if not summary.holds:
        yield "hold", Text("unknown" if summary.holds is None else f"none{_age(summary.hold_read_at, summary.at)}")


def _voters(voters: values.Voters, summary: values.Summary) -> Text:
    present = f"{voters.present - voters.unmanaged} present"
    if in_standby := sum(row.votes and row.is_in_standby for row in summary.members):
        present += f" ({in_standby} in Standby)"
    if voters.unmanaged:
        present += f" and {voters.unmanaged} unmanaged"

    generation = summary.generation
    counts = f"{'?' if voters.wanted is None else voters.wanted} wanted, {present}, {voters.answering} answering"
    return Text(f"{counts}, {quorum_of(voters.present)} needed" + (f" (generation {generation})" if generation else ""))


def _zones(voters: values.Voters) -> Text:
    if voters.zones_that_may_fail is None:
        return Text("unknown")
    if not voters.zones_that_must_not_fail:
        return Text("tolerates the loss of any one zone")
    spare = f"tolerates the loss of {one_of(voters.zones_that_may_fail)}; " if voters.zones_that_may_fail else ""
    text = f"{spare}losing {one_of(voters.zones_that_must_not_fail)} costs the quorum"
    todo = "Nothing is urgent. To tolerate the loss of any zone, run voters in three zones."
    return Text(text, Tone.WARNING, todo=todo, is_lasting=True)


def volume_lines(volumes: values.Volumes, now: datetime) -> Iterator[Text]:
    """Yield a line for each kept volume, and one for all that are retired."""
    for volume in volumes.listed:
        tone = Tone.WARNING if volume.state is values.VolumeState.MOVING else Tone.PLAIN
        yield Text(f"{volume.volume} in {volume.zone}: {place(volume)}", tone)
    if volumes.retired:
        yield Text(f"{volumes.retired} retired; {advised('volumes', 'list')} shows those that still cost money")
    if age := _age(volumes.read_at, now):
        yield Text(age.strip())


def place(volume: values.Volume) -> str:
    """Return where the volume is, and what it waits for."""
    if volume.state is values.VolumeState.IN_USE:
        return f"on {volume.instance}"
    # The volume is retiring. `Volumes.listed` has no retired ones.
    if volume.state is not values.VolumeState.MOVING:
        return f"has no voter's data since {volume.last_instance} was terminated, and will be retired"
    if volume.instance is None:
        return f"moving from {volume.last_instance}; no instance has it"
    return f"moving from {volume.last_instance}; on {volume.instance}, whose etcd starts once a quorum answers"


def _backups(summary: values.Summary) -> Iterator[tuple[str, Text]]:
    """Yield the labelled lines about snapshots, the log archive, the writes at risk and the last restore test."""
    snapshots = summary.backups.snapshots
    test = summary.backups.restore_test
    if snapshots is None:
        yield "snapshots", Text("unknown")
    elif snapshots.newest is None:
        kept = f"; {snapshots.kept} older kept" if snapshots.kept else ""
        text = f"none of this generation{kept}{_age(snapshots.read_at, summary.at)}"
        todo = "Wait before you store data that you cannot lose: the first backup is under way."
        # The log archive may have the writes without a snapshot.
        has_backup = summary.backups.protected or summary.backups.saved_by_archive_alone
        yield "snapshots", Text(text) if has_backup else Text(text, Tone.WARNING, todo=todo)
    else:
        newest = (
            f"newest {duration(summary.at - snapshots.newest.stored_at)} ago, {size(snapshots.newest.stored_bytes)}"
        )
        yield "snapshots", Text(f"{newest}; {snapshots.kept} kept{_age(snapshots.read_at, summary.at)}")

    yield from ((LOG_ARCHIVE, line) for line in _log_archive(summary))
    yield "at risk", _at_risk(summary)
    if summary.backups.protected is False:
        yield "at risk", Text("new writes are not protected: see `snapshots` and `log archive`", Tone.WARNING)
    if summary.backups.copy is not None:
        yield "copy", _copy(summary.backups.copy, summary)

    if test is None or test.at is None:
        yield "restore test", Text("unknown" if test is None else f"none yet{_age(test.read_at, summary.at)}")
    else:
        tone = {"passed": Tone.PLAIN, "failed": Tone.BAD}.get(test.result or "", Tone.WARNING)
        yield "restore test", Text(f"{test.result} {duration(summary.at - test.at)} ago{_finding(test)}", tone)

    yield from (("at the quota", Text(lack, Tone.WARNING, is_lasting=True)) for lack in summary.backups.lacks_at_quota)


def _finding(test: values.LastRestoreTest) -> str:
    """Return the words that follow a restore test's result."""
    if test.result == "passed":
        return "; it compared no keys" if test.compared_keys is False else ""
    return f": {test.reason}" if test.reason else f"; {advised('history')} says why"


def _copy(copy: values.Copy, summary: values.Summary) -> Text:
    """Return which writes a restore from the bucket copy would lack."""
    age = _age(copy.read_at, summary.at)
    if copy.is_empty:
        return Text(f"none of the bucket's snapshots has arrived{age}", Tone.WARNING)
    if copy.lag_seconds is None:
        return Text(f"unknown{_because(copy.why_unknown, summary)}{age}", Tone.WARNING)

    # Without a quorum, name a time, as the line `at risk` does. The bucket has the writes until `saved_until`, which is
    # `unsaved_seconds` ago. The copy's lag includes those seconds, so only the rest of the lag is subtracted.
    if summary.saved_until is not None:
        until = summary.saved_until - timedelta(seconds=copy.lag_seconds - (summary.backups.unsaved_seconds or 0))
        return Text(f"a restore from it would lack any writes after {timestamp(until, summary.at)}{age}")

    lacks = f"the writes of the last {duration(timedelta(seconds=copy.lag_seconds))}"
    return Text(f"a restore from it would lack {lacks if copy.lag_seconds else 'no write'}{age}")


def _log_archive(summary: values.Summary) -> Iterator[Text]:
    """Yield the log archive's state in words, followed by any IAM statements that the instance role lacks."""
    archive = summary.backups.log_archive
    if archive is None:
        yield Text("unknown")
    elif archive.missing_statements:
        yield Text("off: the instance role may not write it. It needs these statements, and no policy may deny them:")
        yield from map(Text, archive.missing_statements)
    else:
        by = f" on {archive.instance}" if archive.instance else ""
        text = {
            ShippingState.OFF: "off: snapshots.archive_interval is 0",
            ShippingState.UNSUPPORTED: "off while a member runs etcd 3.4, whose raft log has passwords in plain text",
            ShippingState.DENIED: f"off: {archive.why}",
            ShippingState.WAITING: f"waiting: {archive.why or 'no agent has begun to ship it'}",
            ShippingState.FAILING: f"failing{by}{_because(archive.why, summary)}",
        }.get(archive.state, f"on, shipped by {archive.instance}" if by else "on")
        if archive.state is ShippingState.FAILING:
            yield Text(text, Tone.WARNING, todo="Wait: a backup has failed, and the agent retries.")
        elif archive.behind_since is not None:
            yield Text(text, Tone.WARNING, todo="Wait: the log archive is behind, and the agents catch up.")
        else:
            yield Text(text)


def _defragmentation(waiting: values.WaitingDefragmentation, now: datetime) -> Iterator[Text]:
    """Yield when the defragmentations that wait for the maintenance window are due."""
    members = counted(len(waiting.instances), "member")
    due = f"{timestamp(waiting.due_at, now)}, in {duration(waiting.due_at - now)}"
    yield Text(f"defragmenting {members} is due at {due} (window {waiting.window})")
    if waiting.has_missed_a_window:
        text = "a window was missed: see `etcd-asg-agent runbook EtcdDatabaseFragmented`"
        yield Text(text, Tone.WARNING, is_lasting=True)


def _access(access: values.Access, now: datetime) -> Text:
    """Return the line `endpoint`, with the state of TLS and authentication."""
    modes = {"off": "no TLS", "ca": "TLS with the cluster's CA", "files": "TLS with your own CA"}
    tls = "the TLS mode is changing" if access.tls_mode is None else modes.get(access.tls_mode, "TLS")
    if access.tls_mode == "ca" and access.other_names:
        tls += f", also for {all_of(access.other_names)}"

    known = access.authentication
    state = "unknown" if known is None else f"{'on' if known.is_on else 'off'}{_age(known.read_at, now)}"
    return Text(f"{', '.join(access.endpoints)}; {tls}; authentication {state}")


def _clients(certificates: values.ClientCertificates, summary: values.Summary) -> Iterator[Text]:
    """Yield a line for each certificate that is due or unreadable. If none is, one line names the first to expire."""
    now = summary.at
    if certificates.why_unknown:
        text = f"certificates unknown{_because(certificates.why_unknown, summary, certificates.is_denied)}"
        yield Text(text, Tone.WARNING, todo="Wait: a read of the clients' records has failed, and the agent retries.")

    age = _age(certificates.read_at, now)
    troubled = [*certificates.due, *certificates.unread]
    for certificate in troubled[:MOST_CLIENTS]:
        yield Text(f"the certificate of {certificate.name} {expiry(certificate, now)}{age}", Tone.WARNING)
    if len(troubled) > MOST_CLIENTS:
        at_least = "at least " if certificates.left_out and len(troubled) == len(certificates.listed) else ""
        more = f"{at_least}{len(troubled) - MOST_CLIENTS:,} more"
        yield Text(f"and {more}: {advised('tls', 'status')} lists all", Tone.WARNING)
    if certificates.listed and not troubled:
        first = certificates.listed[0]
        recorded = counted(len(certificates.listed) + certificates.left_out, "certificate")
        yield Text(f"{recorded} recorded; {first.name} {expiry(first, now)}{age}")
    if not certificates.listed and not certificates.why_unknown:
        yield Text(f"no certificate recorded{age}")


def _refused(refused: values.RefusedClients, now: datetime) -> Iterator[Text]:
    """Yield a line for each client that etcd has refused, and one for the instances on which that is unknown."""
    flaws = {
        Flaw.EXPIRED: "its certificate has expired, or is not valid yet",
        Flaw.UNTRUSTED: "its certificate is not trusted",
        Flaw.MISSING: "it keeps sending no certificate, so it may have none from a trusted CA",
    }
    for refusal in refused.listed[:MOST_CLIENTS]:
        text = f"{refusal.address}, last at {timestamp(refusal.last_at, now)}: {flaws[refusal.flaw]}"
        todo = f"If {refusal.address} is your client, etcd refuses it: see `etcd-asg-agent runbook refused-clients`."
        yield Text(text, Tone.WARNING, todo=todo)
    if further := refused.listed[MOST_CLIENTS:]:
        yield Text(f"and at least {len(further)} more: `journalctl -u etcd` on the members has all", Tone.WARNING)
    if refused.unknown_on:
        yield Text(f"unknown on {listed(refused.unknown_on)}, where the agent does not read etcd's log")


def expiry(certificate: values.ClientCertificate, now: datetime) -> str:
    """Return the end of a sentence that says when the certificate expires, or why it does not work."""
    at = certificate.expires_at
    if at is None:
        return f"has a record that cannot be read: {certificate.why_unknown}"
    if certificate.is_shut_out:
        return "is shut out, because its CA is no longer trusted"
    return (
        f"expires in {duration(at - now)}, at {timestamp(at, now)}" if at > now else f"expired at {timestamp(at, now)}"
    )


def _image(oldest: values.OldestImage, now: datetime) -> Iterator[Text]:
    """Yield the note on an image that is old, or whose age is unknown. A younger one needs no line."""
    image = oldest.image
    which = f"{image.id} on {listed(oldest.instances)}"
    if image.created_at is None:
        yield Text(f"the age of {which} is unknown: {image.why_unknown}")
    elif image.is_old(now):
        age = f"{(now - image.created_at).days} days old"
        todo = f"Nothing is urgent. To get security updates, replace the image, which is {age}."
        yield Text(f"{which} is {age}, and gets no security updates", Tone.WARNING, todo=todo, is_lasting=True)
        yield Text(_way_to_a_new_image(oldest))
        yield Text("see `etcd-asg-agent runbook EtcdImageOld`")


def _way_to_a_new_image(oldest: values.OldestImage) -> str:
    if oldest.successor is not None:
        return f"the group launches {oldest.successor} already: let its instance refresh finish, or start one"
    if not oldest.image.is_of_this_project:
        return "build your image again with the OS's updates, and replace the instances"
    build = f"deploy/image {oldest.region or 'REGION'} --into TERRAFORM_FOLDER"
    return f"run `{build}` in your clone of this project, then `terraform apply` in that folder"


def keeps_all_voters(summary: values.Summary) -> bool:
    """Return whether every voter's data is on a kept volume, so that terminating the instances loses no write."""
    kept = {volume.member for volume in summary.volumes.listed} if summary.volumes else set()
    voters = [row for row in summary.members if row.votes]
    return bool(voters) and all(voter.member in kept for voter in voters)


def _at_risk(summary: values.Summary) -> Text:
    """Return the line `at risk`: which writes the backups lack."""
    seconds = summary.backups.unsaved_seconds
    if seconds is None:
        return Text("unknown")
    lost = _unsaved_writes(summary, seconds)
    if seconds and keeps_all_voters(summary):
        return Text(f"{lost} would be lost if all volumes were lost now; nothing if only the instances were")
    return Text(f"{lost} would be lost if all disks were lost now")


def _unsaved_writes(summary: values.Summary, seconds: int) -> str:
    """Return the words before "would be lost" in the line `at risk`. `seconds` is `Backups.unsaved_seconds`."""
    # `saved_until` is None while there is a quorum.
    if summary.saved_until is None:
        return f"the writes of the last {duration(timedelta(seconds=seconds))}" if seconds else "nothing"

    # Without a quorum nothing is written, so a growing number of seconds would overstate the loss.
    backups = summary.backups
    if backups.snapshots is not None and backups.snapshots.newest is None and not backups.saved_by_archive_alone:
        return "all writes of this generation"
    return f"writes until {timestamp(summary.saved_until, summary.at)} are backed up; any later ones"


def _because(why: str, summary: values.Summary, is_denied_by_s3: bool = False) -> str:
    """Return the end of a row that gives this reason, or that points to a problem above the rows that states it."""
    return ": see the error above" if is_stated(why, summary, is_denied_by_s3) else f": {why}"


def is_stated(why: str, summary: values.Summary, is_denied_by_s3: bool) -> bool:
    """Return whether a problem has this text, in its headline or in its detail.

    One policy denies many requests to the bucket, each with an error of its own. So any of those errors stands for all.
    """
    if is_denied_by_s3 and any(map(Kind.BACKUPS_DENIED.matches, summary.problems)):
        return True
    return bool(why) and any(why in problem.what for problem in summary.problems)


def _age(read_at: datetime | None, now: datetime) -> str:
    """Return the remark " (read 2 min ago)", or "" for a fact that is recent."""
    return "" if read_at is None or now - read_at <= OLD_AFTER else f" (read {duration(now - read_at)} ago)"
