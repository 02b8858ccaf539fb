"""What an operator may order where no proof holds: instances written off, or the next generation from a given source.

House rules. Pure: what was read comes in as a `RecoveryReport`, and a `RecoveryPlan` of what would be done goes out, or
a `Refusal`.
Nobody's word replaces a look: a cluster that answers, or that may serve where nobody here can see it, is `grave`, and
whoever carries a grave draft out has to be told so in capitals first.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from datetime import timedelta
from typing import assert_never

from agent.decide.forming.first_generation import seat_at
from agent.decide.forming.initial_members import left_out
from agent.decide.recovery import archiving
from agent.decide.recovery.loss import NotProven, lists_of
from agent.decide.recovery.report import Life, RecoveryReport, life_of, silent
from agent.decide.recovery.source import best_snapshot, best_survivor, bumps_between, holds_all_of, is_of_its_past
from agent.model.cluster import quorum_of
from agent.model.generation import Exclusion
from agent.model.ids import GenerationNumber, InstanceId, PeerUrl
from agent.model.policy import Policy
from agent.model.rollback import revisions_undone
from agent.model.snapshot import ELSEWHERE, Listed, Manifest
from agent.model.versions import can_bump_revisions

# ---- orders and drafts ----------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class FromSurvivor:
    """The agents recover, from the best survivor that is left; the operator only writes instances off."""


@dataclass(frozen=True, slots=True)
class FromSnapshot:
    """The next generation is restored from this snapshot in the bucket."""

    manifest: Manifest
    marked_bad: bool = False


@dataclass(frozen=True, slots=True)
class FromUrl:
    """The next generation is restored from what plain etcd saved elsewhere, once it was taken into the bucket."""

    url: str


@dataclass(frozen=True, slots=True)
class FromNothing:
    """The next generation begins empty."""


Source = FromSurvivor | FromSnapshot | FromUrl | FromNothing


@dataclass(frozen=True, slots=True)
class Refusal:
    """What was ordered cannot be done, or makes no sense; in a line, with what to do instead."""

    why: str


@dataclass(frozen=True, slots=True)
class RecoveryPlan:
    """What would be done, and what follows from it, in lines for people."""

    generation: GenerationNumber  # the record to be written; of a writing off, the generation that it is about
    founders: Mapping[InstanceId, PeerUrl] = field(default_factory=dict)
    exclusions: tuple[Exclusion, ...] = ()  # to be written
    bump_revision: int = 0
    consequences: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()
    grave: str = ""  # why it may be done to a cluster that lives; "" where that is out of the question
    serves: bool = False  # not only may it live: somebody sees a leader

    @property
    def idle(self) -> bool:
        """There is nothing to write: the agents do it by themselves."""
        return not self.founders and not self.exclusions


def draft(
    case: RecoveryReport, source: Source, exclude: tuple[Exclusion, ...], tool_bumps: bool | None
) -> RecoveryPlan | Refusal:
    """`tool_bumps`: whether the founders' restore tool can raise revisions; None: it cannot be looked at from here."""
    strangers = [each.instance for each in exclude if not _is_known(case, each.instance)]
    if strangers:
        return Refusal(
            f"nobody knows {', '.join(strangers)}: it is not in the fleet, in a report or among the founders"
        )
    if isinstance(source, FromSurvivor):
        return _writing_off(case, exclude)
    return _replacing(case, source, frozenset(each.instance for each in exclude), tool_bumps)


def _is_known(case: RecoveryReport, name: InstanceId) -> bool:
    """An instance, or the ID of a member that was never started and has no name yet."""
    founders = case.head.founders if case.head is not None else {}
    entries = [entry for each in case.filed for members in lists_of(each.report) for entry in members]
    entries += case.o.manifest.members if isinstance(case.o.manifest, Manifest) else ()
    told = {entry.name for entry in entries} | {str(entry.id) for entry in entries}
    reporters = {each.report.instance for each in case.filed}
    return name in {*founders, *told, *reporters, *case.unlisted} or case.fleet.find(name) is not None


# ---- writing off ----------------------------------------------------------------------------------------------------


def _writing_off(case: RecoveryReport, exclude: tuple[Exclusion, ...]) -> RecoveryPlan | Refusal:
    life, why = life_of(case)
    if case.head is None:
        return Refusal("there is no generation to recover: name a source with --from")
    if life is Life.SERVES:
        return Refusal(f"generation {case.head.generation} lives ({why}): there is nothing to recover")
    if life is Life.LOST:
        return RecoveryPlan(case.head.generation, consequences=(why, *outlook(case)))
    new = tuple(each for each in exclude if each.instance not in case.written_off)
    if not new:
        return Refusal(
            "the agents wait for what is named above; --exclude INSTANCE writes one off that will never come back"
        )
    after = case.writing_off(new)
    if not after.written_off.issuperset(each.instance for each in new):
        return Refusal("somebody has told of a longer log since: run this again and look at what it says")
    names = ", ".join(each.instance for each in new)
    return RecoveryPlan(
        case.head.generation,
        exclusions=new,
        consequences=(
            f"written off for generation {case.head.generation}: {names}; what only their disks hold is lost",
            *outlook(after),
            "the agents act by themselves, each within a few rounds; nothing is deleted",
        ),
        warnings=tuple(_about_the_excluded(case, new)),
        grave=_may_serve(case, new),
    )


def outlook(case: RecoveryReport) -> tuple[str, ...]:
    """What the agents do next and, where they wait for an archived snapshot, the operator's alternative."""
    return what_agents_do(case), *_instead_of_waiting(case)


def what_agents_do(case: RecoveryReport) -> str:
    """What follows from the reports and the exclusions as they are."""
    verdict = case.verdict
    if isinstance(verdict, NotProven):
        return f"the agents still wait for {verdict}"
    survivor = best_survivor(verdict.holders)
    newest = case.o.manifest
    archived = _awaited(case)
    if archived is not None:
        return f"the agents wait: {archiving.because(archived)}; {archiving.what_to_do(archived)}"
    if survivor is not None and isinstance(newest, Manifest) and holds_all_of(newest, survivor):
        return f"the agents begin the next generation from {newest.name}, which has all that {survivor.instance} has"
    if survivor is not None and survivor.position is not None:
        at = survivor.position
        log = f"its log, to term {at.last_term}, index {at.last_index}"
        return f"the agents begin the next generation from {survivor.instance}: nothing is lost that reached {log}"
    name = None if case.head is None else best_snapshot(case.head, case.listed)
    if name is None:
        return "nobody has data that can be used, and there is no sound snapshot: the agents call a human"
    age = next(each.age_seconds for each in case.listed if each.name == name)
    return f"the agents begin the next generation from {name}, {age:.0f} s old: what was written since is lost"


def _awaited(case: RecoveryReport) -> Listed | None:
    """The archived snapshot that the agents need, to restore it or to compare it with a survivor's log."""
    if case.head is None or isinstance(case.verdict, NotProven):
        return None
    archived = archiving.find(best_snapshot(case.head, case.listed), case.listed)
    survivor, newest = best_survivor(case.verdict.holders), case.o.manifest
    if archived is None or survivor is None or archived.manifest_archived:
        return archived
    return archived if isinstance(newest, Manifest) and holds_all_of(newest, survivor) else None


def _instead_of_waiting(case: RecoveryReport) -> Iterator[str]:
    """The newest snapshot that can be read now, and what it costs to take that one."""
    archived = _awaited(case)
    older = None if archived is None or case.head is None else archiving.newest_readable(case.head, case.listed)
    if archived is not None and older is not None:
        yield f"`recover --from {older.name}` does not wait: {archiving.lost_by(older.name, archived.name)}"


def _about_the_excluded(case: RecoveryReport, exclude: tuple[Exclusion, ...]) -> Iterator[str]:
    for each in exclude:
        held = next((report for report in case.holders if report.instance == each.instance), None)
        if held is not None:
            to = "" if held.position is None else f" to index {held.position.last_index}"
            yield f"{each.instance} is here and reports {held.data.value} data{to}: it will be left out"


def _may_serve(case: RecoveryReport, exclude: tuple[Exclusion, ...]) -> str:
    """An instance that EC2 calls up, and that nobody heard, may be serving somebody."""
    up = sorted(silent(case) & {each.instance for each in exclude})
    if not up:
        return ""
    return f"not heard, and possibly running: {', '.join(up)}; if they serve, what is written there is lost"


# ---- replacing ------------------------------------------------------------------------------------------------------


def next_number(case: RecoveryReport) -> GenerationNumber:
    """One more than any generation that there is a trace of: records may have been lost, and disks remember."""
    known = [each.name.generation for each in case.listed]
    known += [each.report.generation for each in case.filed if each.report.generation is not None]
    if case.head is not None:
        return GenerationNumber(case.head.generation + 1)
    return GenerationNumber(max(known, default=0) + 1)


def _replacing(
    case: RecoveryReport,
    source: FromSnapshot | FromUrl | FromNothing,
    exclude: frozenset[InstanceId],
    tool_bumps: bool | None,
) -> RecoveryPlan | Refusal:
    if isinstance(source, FromSnapshot) and source.manifest.name not in {each.name for each in case.listed}:
        return Refusal(f"{source.manifest.name} is not in the bucket any more: see `etcd-asg-agent snapshot list`")
    founders = _founders(case, exclude | case.written_off)
    if isinstance(founders, Refusal):
        return founders
    life, why = life_of(case)
    number = next_number(case)
    bump = 0 if isinstance(source, FromNothing) else bump_for(case.policy, source, tool_bumps)
    bump *= bumps_between(source.manifest.name.generation if isinstance(source, FromSnapshot) else ELSEWHERE, number)
    if bump and isinstance(source, FromSnapshot):
        bump += revisions_undone(case.listed, source.manifest.name)
    return RecoveryPlan(
        number,
        founders=founders,
        bump_revision=bump,
        consequences=(*_loss(case, source, number), *_what_follows(case, number, founders, bump, source)),
        warnings=tuple(_doubts(case, source, founders)),
        grave=why if life in (Life.SERVES, Life.UNTOLD) else "",
        serves=life is Life.SERVES,
    )


def _founders(case: RecoveryReport, without: frozenset[InstanceId]) -> dict[InstanceId, PeerUrl] | Refusal:
    """Everybody who is up and has come to stay; if there are more than seats, those who spoke lately."""
    reported = {each.instance: each.peer_url for each in case.fresh}
    urls = {
        each: url
        for each in case.fleet.up
        if not each.leaving and each.id not in without
        if (url := reported.get(each.id) or case.peer_urls.get(each.id)) is not None
    }
    if not urls:
        return Refusal("no instance is up that could found the next generation: start some first")
    candidates = {each.id for each in urls}
    unable = left_out([each for each in case.fresh if each.instance in candidates], case.head)
    urls = {each: url for each, url in urls.items() if each.id not in unable}
    if not urls:
        return Refusal(f"no instance can start etcd: {'; '.join(f'{name}: {why}' for name, why in unable.items())}")
    speaking = {each: url for each, url in urls.items() if each.id in reported}
    enough = len(speaking) >= max(1, min(len(urls), case.fleet.desired_capacity))
    founders = seat_at(case.fleet, speaking if enough else urls)
    return founders or Refusal("two instances have the same peer URL: --exclude one of them")


def bump_for(policy: Policy, source: FromSnapshot | FromUrl, tool_bumps: bool | None) -> int:
    """As the policy says, if the restore tool can; by the version in the manifest where nobody can ask the tool.

    A version that is not known (a file made elsewhere) is taken for a current one.
    """
    if tool_bumps is not None:
        return policy.bump_revision if tool_bumps else 0
    version = source.manifest.etcd_version if isinstance(source, FromSnapshot) else ""
    return policy.bump_revision if can_bump_revisions(version) else 0


def _loss(
    case: RecoveryReport, source: FromSnapshot | FromUrl | FromNothing, number: GenerationNumber
) -> Iterator[str]:
    match source:
        case FromNothing():
            yield f"generation {number} begins EMPTY: every key is lost"
        case FromUrl(url=url):
            yield f"generation {number} begins with what is in {url}: every later write is lost"
        case FromSnapshot(manifest=manifest):
            name = manifest.name
            age = timedelta(seconds=round(max(0.0, (case.o.now - name.taken_at).total_seconds())))
            yield f"generation {number} begins with {name}, taken {age} ago by {manifest.instance}"
            more = _beyond(case, name.revision, name.generation)
            yield f"what was written after revision {name.revision} is lost{more}"
            newest = None if case.head is None else archiving.find(best_snapshot(case.head, case.listed), case.listed)
            if newest is not None and newest.name > name:
                yield f"{archiving.lost_by(name, newest.name)}; to keep it, {archiving.what_to_do(newest)}"
        case _:
            assert_never(source)


def _beyond(case: RecoveryReport, revision: int, generation: GenerationNumber) -> str:
    """How much that is, as far as anybody knows."""
    known = [each.report.revision or 0 for each in case.filed if each.report.generation == generation]
    known += [each.name.revision for each in case.listed if each.usable and each.name.generation == generation]
    more = max(known, default=0) - revision
    return f": at least {more} revisions, by what is reported and listed" if more > 0 else ""


def _what_follows(
    case: RecoveryReport,
    number: GenerationNumber,
    founders: Mapping[InstanceId, PeerUrl],
    bump: int,
    source: FromSnapshot | FromUrl | FromNothing,
) -> Iterator[str]:
    needed = quorum_of(len(founders))
    yield f"its founders are {', '.join(sorted(founders))}; it serves once {needed} of them have started"
    if bump:
        yield f"revisions go up by {bump}, so that clients that watch are told to look anew"
    elif not isinstance(source, FromNothing):
        yield "revisions are not raised: clients that watch must be restarted, or they may miss writes unawares"
    if number > 1:
        serving = timedelta(seconds=round(case.policy.head_interval.total_seconds()))
        yield f"members of older generations stop when their agents read the record: within {serving} where they serve"
        yield "their data goes to quarantine/ below etcd.data_root on each instance; nothing is deleted"


def _doubts(
    case: RecoveryReport, source: FromSnapshot | FromUrl | FromNothing, founders: Mapping[InstanceId, PeerUrl]
) -> Iterator[str]:
    survivor = best_survivor(case.holders)
    if survivor is not None and survivor.position is not None:
        at = survivor.position
        yield (
            f"{survivor.instance} reports data to term {at.last_term}, index {at.last_index}: "
            "--from survivor would keep it"
        )
    quiet = sorted(set(founders) - {each.instance for each in case.fresh})
    if quiet and case.fresh:
        yield f"not heard lately: {', '.join(quiet)}; do their agents run?"
    if isinstance(source, FromSnapshot):
        if any(each.undone and each.name == source.manifest.name for each in case.listed):
            yield "this snapshot was undone when the disks were put back: everything written since then is lost"
        elif source.marked_bad:
            yield "somebody marked this snapshot as bad; it is verified again before anything is written"
        if case.head is not None and not is_of_its_past(source.manifest.name, case.head):
            yield f"this snapshot is of another lineage than generation {case.head.generation}: compare what it holds"
