"""`etcd-asg-agent upgrade plan | back`: lists the steps to another etcd version, and drives etcd's downgrade.

Neither command installs etcd or replaces an instance. The operator builds the image and starts the instance refresh.

- `upgrade plan` changes nothing. It probes the members, and for some targets has their files searched for remains of
  etcd's old v2 API, on which a newer etcd can fail. `plan.py` makes the steps from that.
- `upgrade back` enables etcd's downgrade, in which the members convert their data to the older format. It then follows
  the stages of `plan.Downgrade` until the older etcd has taken a snapshot, and verifies that snapshot.

A `plan.Running` is one read of the cluster. `read_cluster` returns one only with a member list from a quorum, which the
assertions on `Membership` rely on.
"""

import argparse
import re
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from datetime import timedelta
from functools import partial
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from agent.cli.shared import console
from agent.cli.shared.cluster import read_newest_formed, read_statuses, serving_cluster, urls_of
from agent.cli.shared.confirming import name_subject
from agent.cli.shared.exit_codes import EXIT_FAILED
from agent.cli.shared.progress import progress
from agent.cli.shared.recording import changed
from agent.cli.shared.settings_arguments import add_settings_arguments, load_settings
from agent.cli.upgrade import plan
from agent.decide.shared.unmanaged import unmanaged_urls
from agent.decide.upgrade.checks import Problem
from agent.model.aws.access import how_to_open
from agent.model.bucket.catalogue import best_snapshot, newest_snapshot
from agent.model.bucket.handover import applying_to
from agent.model.bucket.snapshot import Manifest
from agent.model.commands import advised
from agent.model.decision.advice import in_words
from agent.model.decision.reasons import Blocker
from agent.model.etcd.cluster import Member, Membership
from agent.model.etcd.known_bugs import fixed_release
from agent.model.etcd.v2_data import FilesCheck
from agent.model.etcd.versions import (
    LINES,
    UPGRADE_THE_AGENT,
    Minor,
    dotted,
    fatal_bug,
    is_untested,
    minor_of,
    next_minor,
    panics_on_v2_requests,
)
from agent.model.faults import NothingChanged, NothingChangedYet, Refused, Unavailable, try_read
from agent.model.ids import ClientUrl
from agent.model.known import Unknown, UnknownReason
from agent.model.observation import Observation
from agent.model.releases import upgrade_first
from agent.model.units import all_of, duration
from agent.settings import published
from agent.settings.schema import Settings
from agent.summary import values
from agent.summary.display.document import summary_in
from agent.summary.problem_kinds import Kind
from agent.summary.problems.older_agents import older_agents
from agent.telemetry.json_values import plain
lazy from agent.cli.shared.reachability import require_members, run_it_there
lazy from agent.cli.shared.remote_cluster import is_outside, read_any_status
lazy from agent.host.client import check_files, v2_requests_in
lazy from agent.wiring.clients import Wiring
lazy from agent.wiring.status_client import ask_for_files

if TYPE_CHECKING:  # not `lazy`: a dataclass would load the types of its fields at once
    from agent.bucket.snapshot_store import SnapshotStore
    from agent.etcd.client import EtcdClient


_PLAN = """\
Shows the steps from the running etcd version to another one, what blocks them,
and what to do first. It changes nothing. Flags are checked in this command's
settings: pass --config to check those of a new image. Each member's agent
checks its own files. Exit code 1 if any step is blocked."""
_BACK = """\
Downgrades the cluster by one minor version and keeps all data. It checks the
cluster, enables etcd's downgrade, and waits while you roll out the older etcd,
by an instance refresh or in place. It exits when it has verified a snapshot
from the older version. You can interrupt it and run it again, on any instance."""
_CUT_SHORT = "The downgrade may still be enabled. Run this command again to follow it, or cancel it with {cancel}."


def add_arguments(parser: argparse.ArgumentParser) -> None:
    verbs = parser.add_subparsers(metavar="VERB", required=True)
    plan_verb = verbs.add_parser("plan", help="show the steps and what blocks them", description=_PLAN)
    text = "a line such as 3.6, or a release such as 3.6.17 (default: %(default)s)"
    plan_verb.add_argument("--to", type=_version, default=dotted(LINES[-1].minor), metavar="VERSION", help=text)
    plan_verb.add_argument("--json", action="store_true", help="print JSON")
    plan_verb.set_defaults(command=_plan)

    back_verb = verbs.add_parser("back", help="downgrade by one minor version", description=_BACK)
    what = back_verb.add_mutually_exclusive_group(required=True)
    what.add_argument("--to", type=_version, metavar="VERSION", help="the older line, such as 3.6")
    what.add_argument("--cancel", action="store_true", help="cancel a downgrade and stay on the newer version")
    back_verb.add_argument("--no-wait", action="store_true", help="return as soon as the older etcd may be rolled out")
    back_verb.set_defaults(command=_back)
    console.add_recorded_json(back_verb)

    for verb in (plan_verb, back_verb):
        add_settings_arguments(verb)


def _version(text: str) -> str:
    """Parse a supported line such as 3.6, or a release such as 3.6.17, for argparse."""
    version = text.removeprefix("v")
    line = minor_of(version) if re.fullmatch(r"3\.[1-9][0-9]?(\.(0|[1-9][0-9]{0,2}))?", version) else None
    if line not in [supported.minor for supported in LINES]:
        lines = ", ".join(dotted(supported.minor) for supported in LINES)
        fix = f": {UPGRADE_THE_AGENT}" if is_untested(version) else ""
        raise argparse.ArgumentTypeError(f"{text!r} is not a supported line of etcd ({lines}) or a release of one{fix}")
    return version


# ---- the two verbs, and what they read -------------------------------------------------------------------------------


def _plan(args: argparse.Namespace) -> int:
    """Read the cluster and show the plan. The members' files are read only if a step can fail on them."""
    clients = _checked_clients(args)
    settings = clients.settings
    cluster = replace(probed(read_cluster(clients), clients.etcd), tls_problems=_tls_problems(clients))

    # Search this instance's raft log for v2 requests only if the target panics on them: each segment takes seconds.
    if panics_on_v2_requests(args.to) and clients.data_root and not is_outside(clients):
        requests = try_read(partial(v2_requests_in, clients.data_root / "data"))
        cluster = replace(cluster, observed=replace(cluster.observed, v2_requests=requests))
    if plan.depends_on_files(cluster, args.to):
        cluster = replace(cluster, files=_check_files(settings, cluster))

    return show_plan(cluster, args.to, as_json=args.json)


def _checked_clients(args: argparse.Namespace) -> Wiring:
    """Return the clients. Raise Refused if this machine cannot reach the members, or does not know etcd's flags."""
    settings = load_settings(args, needs=("snapshots.interval",))
    clients = Wiring(settings).require_discovery()
    require_members(clients, "`upgrade`")
    # The checks of the flags need the cluster's real `etcd.extra`. `--cancel` has no `--to`, and checks no flags.
    if args.to and any(published.lacking(settings, ("etcd.extra",))):
        why = "the flags in etcd.extra must fit the other version, and they are not published"
        fix = "add --set etcd.extra=FLAGS, or --config with the image's settings"
        raise Refused(f"{why}: {fix}. {run_it_there(clients, 'Or run')}")
    return clients


def _tls_problems(clients: Wiring) -> tuple[Problem, ...] | Unknown:
    """Return the failing TLS handshakes in an agent's summary. Unknown if TLS is on, and no agent gives a summary.

    Each step restarts every member, and a restarted member must make new connections. So a failing handshake blocks it.
    """
    status = read_any_status(clients)
    summary = None if status is None else summary_in(status)
    if clients.settings.tls.mode != "off":
        if summary is None:
            port = clients.settings.http.listen.port
            return Unknown(UnknownReason.UNREACHABLE, f"no agent reports it on port {port}: {how_to_open(port)}")
        # Each agent tests only its own member's handshakes, and an older agent's result is not read.
        if older := older_agents(summary):
            return Unknown(UnknownReason.FAILED, upgrade_first(older))

    return failing_handshakes(summary.problems if summary else ())


def failing_handshakes(problems: Sequence[values.Problem]) -> tuple[Problem, ...]:
    """Return those of a summary's problems in which TLS fails, with advice that works on this machine."""
    # A problem's kind is recognised by the name of its entry in the runbook.
    entries = (Kind.CLIENT_TLS_FAILS.entry, Kind.PEER_TLS_FAILS.entry)
    failing = (problem for problem in problems if problem.entry in entries)
    return tuple(Problem(Blocker.CERTIFICATES, problem.what, in_words(problem.advice)) for problem in failing)


def _check_files(settings: Settings, cluster: plan.Running) -> dict[str, FilesCheck]:
    """Return, by member name, what each started member's files hold of the v2 API.

    This instance's files are read here. Each other member's agent is asked to check its own.
    """

    def check(member: Member) -> FilesCheck:
        if member.name == cluster.observed.me.instance:
            return check_files(member.name, settings.etcd.data_root / "data")
        if member.is_unmanaged:
            return FilesCheck(member.name, trouble="it has no agent")
        return ask_for_files(settings, member.name, urlsplit(member.peer_urls[0]).hostname or "")

    assert isinstance(cluster.observed.membership, Membership)
    members = sorted(
        (member for member in cluster.observed.membership.members if member.started), key=lambda member: member.name
    )
    with ThreadPoolExecutor(len(members)) as pool:
        return {result.instance: result for result in pool.map(check, members)}


def _back(args: argparse.Namespace) -> int:
    clients = _checked_clients(args)
    name_subject(clients.settings)
    return back_with(args, clients, _tls_problems(clients))


def back_with(args: argparse.Namespace, clients: Wiring, tls_problems: tuple[Problem, ...] | Unknown) -> int:
    """Begin, follow or cancel a downgrade. `tls_problems` is read only once, because it can only block the start."""
    pause = partial(clients.clock.sleep, clients.policy.patient_interval)
    driver = Downgrader(
        lambda: replace(read_cluster(clients), tls_problems=tls_problems), clients.etcd, clients.store, pause
    )
    return driver.cancel() if args.cancel else driver.run(args.to, wait=not args.no_wait)


def read_cluster(clients: Wiring) -> plan.Running:
    """Return the members of the newest generation with their statuses. Raise Unavailable without a quorum."""
    bucket = clients.bucket
    policy = clients.policy
    try:
        newest = read_newest_formed(bucket)
        head = newest.record
        handover = applying_to(head, bucket.handover())
        urls = [*urls_of(policy, clients.cloud.fleet(read_groups_again=True)), *sorted(unmanaged_urls(head, handover))]
        membership = serving_cluster(clients.etcd, urls, newest)
    except (NothingChanged, NothingChangedYet) as error:  # `upgrade back` also reads after its change
        raise Unavailable(error.unknown.why, f"the cluster's version is unknown: {error.unknown.detail}") from error

    statuses = read_statuses(clients.etcd, membership, policy.preferred)
    if not statuses:
        raise Unavailable(UnknownReason.UNREACHABLE, "no member answers any more: see `status`")
    members = {member.name or str(member): statuses.get(member.id) for member in membership.members}

    listed = bucket.snapshots()
    best = best_snapshot(head, listed)
    manifest = None if best is None else try_read(partial(bucket.manifest, best))
    observed = Observation(clients.clock.now(), clients.clock.nonce(), clients.me, head=head, handover=handover)
    observed = replace(observed, membership=membership, snapshots=listed, manifest=manifest)
    return plan.Running(dict(sorted(members.items())), head, observed, policy)


def probed(cluster: plan.Running, etcd: EtcdClient) -> plan.Running:
    """Return the cluster with the members' status after a new commit: an idle cluster shows no hung disk."""
    assert isinstance(cluster.observed.membership, Membership)
    urls = filter(None, map(cluster.policy.client_url_of, cluster.observed.membership.members))
    answers = etcd.probe(_endpoint(cluster), sorted(urls)).values()
    by_id = {status.member_id: status for status in answers if not isinstance(status, Unknown)}

    # A member that was silent before the probe stays None, and one that is silent after it becomes None.
    members = {name: by_id.get(before.member_id) if before else None for name, before in cluster.members.items()}
    if not any(members.values()):
        raise Unavailable(UnknownReason.UNREACHABLE, "no member answers any more: see `status`")
    return replace(cluster, members=members)


# ---- showing the plan ------------------------------------------------------------------------------------------------


def show_plan(cluster: plan.Running, target: str, *, as_json: bool) -> int:
    """Print the members, the newest snapshot and the steps. Return the exit code: 0 unless a step is blocked."""
    steps = plan.plan(cluster, target)
    ready = not any(step.problems for step in steps)
    versions = {name: status.version if status else None for name, status in cluster.members.items()}
    listed = cluster.observed.snapshots
    newest = None if isinstance(listed, Unknown) else newest_snapshot(cluster.head, listed)
    age_seconds = None if newest is None else newest.age_seconds
    downgrade_to = cluster.downgrade_to and dotted(cluster.downgrade_to)

    if as_json:
        facts = {"members": versions, "snapshot_age_seconds": age_seconds, "to": target, "steps": plain(steps)}
        console.result({**facts, "downgrade_to": downgrade_to, "ready": ready})
    else:
        for name, version in versions.items():
            console.say(f"{name}  {_state_of(version)}")
        if downgrade_to:
            back = advised("upgrade", "back")
            console.say(f"a downgrade to {downgrade_to} is enabled: {back} follows or cancels it")
        newest_age = "none" if age_seconds is None else f"{duration(timedelta(seconds=age_seconds))} old"
        console.say(f"newest snapshot: {newest_age}", "")
        console.say(*_plan_lines(cluster, target, steps))

    return 0 if ready else EXIT_FAILED


def _state_of(version: str | None) -> str:
    """Return a member's version in words, with any known fatal bug. None means that the member is silent."""
    if version is None:
        return "does not answer"
    return f"etcd {version}" + (f", which must not be used: it {fault}" if (fault := fatal_bug(version)) else "")


def _plan_lines(cluster: plan.Running, target: str, steps: Sequence[plan.Step]) -> Iterator[str]:
    """Yield the numbered steps with their problems, and last what to do first."""
    if not steps:
        yield f"Every member runs etcd {target}: no step is left."
        return

    running = all_of(map(dotted, sorted(cluster.lines)))
    yield f"From etcd {running} to {target} in {len(steps)} step{'s' if len(steps) > 1 else ''}:"
    for number, step in enumerate(steps, start=1):
        line = step.to.rpartition(".")[0]  # 3.6 of 3.6.17
        first = f"run {advised('upgrade', 'back', '--to', line)}, then " if step.back else ""
        yield f"{number}. {first}roll out etcd {step.to}{' or a later patch' if step.or_later else ''}"
        yield from _problem_lines(step)

    if steps[0].problems:
        yield from ("", f"Do first: {steps[0].problems[0].fix}")
    else:
        yield from ("", "Step 1 can begin. Run this command again when it is done.")


def _problem_lines(step: plan.Step) -> Iterator[str]:
    for label, problems in (("in the way", step.problems), ("warning", step.warnings)):
        for problem in problems:
            yield f"{label:>13}: {problem.fact}"
            yield f"{'fix':>13}: {problem.fix}"


# ---- driving a downgrade ---------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Downgrader:
    """The driver of one downgrade. It keeps no state: each read of the cluster gives the current stage.

    So the command can be interrupted, and run again on any instance. `older` is the target's line, such as (3, 6).
    """

    read: Callable[[], plan.Running]
    etcd: EtcdClient
    store: SnapshotStore
    pause: Callable[[], object]  # sleeps between two reads

    def run(self, target: str, *, wait: bool) -> int:
        """Begin the downgrade unless it has begun, and follow it."""
        older = minor_of(target)
        cluster = self.read()
        assert older is not None  # `_version` has checked the target
        if not plan.is_one_step_back(cluster, older):
            raise Refused(
                f"etcd {target} is not one minor version back: see {advised('upgrade', 'plan', '--to', target)}"
            )

        # A downgrade that has begun is followed whatever the cluster's health is. Only the target itself is checked.
        has_begun = plan.downgrade_stage(cluster, older) is not plan.Downgrade.NOT_BEGUN
        if has_begun:
            if problem := next(plan.target_problems(target, older, cluster.policy), None):
                raise Refused(f"do not roll out this version: {problem.fact}; {problem.fix}")
        else:
            # All members still run the line just above the target, so the plan has exactly one step.
            (step,) = plan.plan(probed(cluster, self.etcd), target)
            console.say(*_problem_lines(step))
            if step.problems:
                raise Refused("the downgrade was not begun, and nothing has changed")

        # A refusal is definite, and says itself what has happened. After anything else, such as Ctrl-C or a lost
        # reply, the operator must learn that the downgrade may be enabled.
        try:
            if not has_begun:
                self.etcd.enable_downgrade(_endpoint(cluster), older)
                changed("upgrade", f"`upgrade back` began a downgrade to etcd {dotted(older)}")
            return self._follow(older, wait=wait)
        except Refused:
            raise
        except BaseException:
            console.note(_CUT_SHORT.format(cancel=advised("upgrade", "back", "--cancel")))
            raise

    def _follow(self, older: Minor, *, wait: bool) -> int:
        """Print the progress until the downgrade is done. There is no timeout, because the operator sets the pace.

        Without `wait`, return as soon as the older etcd may be rolled out.
        """
        last_shown = ""
        while True:
            # A failed read, as while no quorum answers, does not end the wait. The stage is None then.
            cluster = try_read(self.read)
            stage = None if isinstance(cluster, Unknown) else plan.downgrade_stage(cluster, older)
            console.record(to=dotted(older), stage=stage and stage.name.lower())

            # The downgrade had begun, so NOT_BEGUN means that the cluster has returned to the newer version.
            if stage is plan.Downgrade.NOT_BEGUN:
                raise Refused("the downgrade has ended early: it was cancelled, or no member of the older etcd is left")
            if isinstance(cluster, plan.Running) and stage is plan.Downgrade.DONE:
                return self._verify(cluster)

            if (line := _progress(cluster, stage, older)) != last_shown:
                console.say(last_shown := line)
            if not wait and stage in (plan.Downgrade.REPLACING, plan.Downgrade.SNAPSHOT_DUE):
                return 0
            self.pause()

    def _verify(self, cluster: plan.Running) -> int:
        """Download and check the newest snapshot, which is of the older version, and print the result."""
        manifest = cluster.observed.manifest
        assert isinstance(manifest, Manifest)  # the stage DONE requires it
        with progress("verifying the snapshot", manifest.size_bytes) as on_bytes:
            self.store.verify(manifest, on_bytes)
        console.say(f"Done: every member runs etcd {dotted(min(cluster.lines))}.")
        console.say(f"Verified: {manifest.name}, for etcd {manifest.etcd_version}.")
        return 0

    def cancel(self) -> int:
        """End etcd's downgrade. The request is always sent, because members of 3.5 do not report a downgrade."""
        cluster = self.read()
        self.etcd.cancel_downgrade(_endpoint(cluster))
        changed("upgrade", "`upgrade back` cancelled any downgrade")

        # Give the members a moment to apply the request, and check that they have.
        self.pause()
        if self.read().downgrade_to is not None:
            raise Refused("a member still reports the downgrade: check `members`, and run this command again")

        console.record(to=None, stage="cancelled")
        console.say("No downgrade is enabled now.")
        console.say(f"The cluster's version is {dotted(max(cluster.lines))} once every member runs it.")
        return 0


def _endpoint(cluster: plan.Running) -> ClientUrl:
    """Return the client URL through which the member list was read."""
    assert isinstance(cluster.observed.membership, Membership)
    return cluster.observed.membership.via


def _progress(cluster: plan.Running | Unknown, stage: plan.Downgrade | None, older: Minor) -> str:
    """Return the line that says what the downgrade waits for."""
    if isinstance(cluster, Unknown):
        return f"Waiting: {cluster.detail}"
    line = dotted(older)

    # Until the older etcd has taken a snapshot, a recovery may restore one that only the newer etcd can read.
    needs = f"Until this command is done, a lost quorum may need etcd {dotted(next_minor(older))}."
    if stage is plan.Downgrade.CONVERTING:
        return f"Waiting until every member answers and has converted its data for etcd {line}."
    if stage is plan.Downgrade.SNAPSHOT_DUE:
        return f"Waiting for a snapshot by etcd {line}. {needs}"

    # The stage is REPLACING. A silent member counts as left, because its version is unknown.
    remaining = [
        name for name, status in cluster.members.items() if status is None or minor_of(status.version) != older
    ]
    patch = dotted(fixed_release(older))
    left = ", ".join(remaining)
    return f"Roll out etcd {line} now ({patch} or later), one instance at a time. Left: {left}. {needs}"
