"""`etcd-asg-agent run`: starts the clients, the loop, the metrics and the status server, and runs until SIGTERM.

- Stopping the agent never touches etcd or its membership.
- Each finished round, and each attempt to start, resets systemd's watchdog. Longer work runs on other threads.
"""

from __future__ import annotations

import faulthandler
import logging
import os
import signal
import sys
import threading
from collections.abc import Callable
from dataclasses import dataclass, replace
from datetime import timedelta
from functools import partial
from pathlib import Path

from agent import __version__
from agent.aws.imds import NoAddress
from agent.aws.retries import RETRY_WITHIN
from agent.bucket.client import warn_of_rules_for_backups
from agent.daemon import disk_watch
from agent.daemon.alarm_sender import AlarmSender
from agent.daemon.files_check import FilesChecker
from agent.daemon.hazard_watch import HazardWatch
from agent.daemon.healing_check import HealingCheck
from agent.daemon.history_keeper import HistoryKeeper
from agent.daemon.notice_poster import NoticePoster
from agent.daemon.publisher import Publisher
from agent.daemon.readiness_watch import ReadinessWatch
from agent.daemon.shipping import shipping
from agent.daemon.summary.new_client_watch import NewClientWatch
from agent.daemon.summary.settings_check import SettingsCheck
from agent.daemon.summary.summariser import Summariser
from agent.daemon.summary.summary_watch import SummaryWatch
from agent.daemon.summary.witnesses import witnesses
from agent.decide import RULES
from agent.decide.shared.hold import HOLD
from agent.etcd.health import own_readiness
from agent.etcd.new_client import NewClient
from agent.host import history_file, version_note
from agent.host.client import check_files
from agent.loop.containment import for_reading
from agent.loop.rounds import TooManyFailedRounds
from agent.loop.rounds import run as loop
from agent.model.aws.bucket_rules import BucketRules
from agent.model.bucket.notice import Notice
from agent.model.containment import Where, attempt
from agent.model.decision.reasons import Blocker
from agent.model.etcd.cluster import MemberStatus
from agent.model.etcd.v2_data import FilesCheck
from agent.model.faults import CallError, Refused, Unavailable, try_read
from agent.model.host.disk import Data, Disk
from agent.model.known import known_or
from agent.model.memory import Memory
from agent.model.memory.bucket import BucketMemory
from agent.model.observation import BucketUnsound
from agent.model.round import Round
from agent.settings.policy import policy
from agent.settings.schema import Settings, Timing
from agent.summary.values import AgentState
from agent.system import heap, signals
from agent.system.clock import SystemClock
from agent.system.linux import available_memory_bytes, memory_bytes
from agent.system.routes import bind_address, routes
from agent.system.sd_notify import Notifier
from agent.telemetry.decisions import LONG_GAP
from agent.telemetry.descriptions import status_line
from agent.telemetry.exceptions import ENTRY, RepeatFilter, log_exception
from agent.telemetry.log import facts, set_up
from agent.telemetry.metrics import Metrics
from agent.telemetry.outages import outage_kind
from agent.telemetry.repeats import Repeats
from agent.telemetry.reporter import Reporter
from agent.telemetry.status import CannotListen, Pulse, ServerFiles, Sources, StatusServer, Verdict
from agent.tls.certificate_sets import STATE_DIRECTORY
from agent.wiring.credentials import agent_auth
from agent.wiring.instance import InstanceWiring, wire
from agent.wiring.local_etcd import running_etcd_address
from agent.wiring.prerequisites import read_prerequisites
from agent.wiring.tls_files import certificate_sets, client_tls_files, server_tls_files

log = logging.getLogger("agent.daemon")

EXIT_FAILED, EXIT_REFUSED = 1, 2  # systemd restarts the agent after 1, but not after 2
RETRY_INTERVAL = timedelta(seconds=1)
SLOWEST_ROUND_SECONDS = 120.0
"""The longest time without progress that `/livez` accepts: a pause of up to 75 s, plus a round of a serving member.

The agent keeps running after it, because systemd's watchdog has a longer timeout.
"""

MAX_AWS_CALLS = 22
"""The most AWS calls in one round, not counting pagination. The worst case is a lost quorum with nothing cached."""


def run(settings_path: Path, load_settings: Callable[[], Settings]) -> int:
    """Manage this instance's member until a stop signal. Return the exit code: 2 if the setup must be fixed first."""
    settings = load_settings()
    heap.limit_arenas()
    faulthandler.enable()  # on the watchdog's SIGABRT, write the stack traces of the stuck agent to the journal
    log_fields: dict[str, object] = {"cluster": settings.cluster.name}
    set_up(settings.log.level, settings.log.format, sys.stderr, always=log_fields)  # noqa: TID251
    notifier = Notifier(os.environ)
    os.environ.pop("NOTIFY_SOCKET", None)  # systemctl would report its own errors there
    stop = _stop_on_signals()
    clock = SystemClock(stop)
    metrics = _metrics(settings, clock)
    RepeatFilter(metrics.raised, clock.elapsed).install()
    reporter = Reporter(policy(settings), metrics, log_exception)
    pulse = Pulse(clock.elapsed, SLOWEST_ROUND_SECONDS)
    root = settings.etcd.data_root
    summariser = Summariser(
        policy(settings),
        lambda: AgentState.RUNNING if pulse.alive()[0] else AgentState.STUCK,
        known_or(history_file.read(root), ()),
    )
    watch = SummaryWatch(summariser, root, reporter.report_summary, log_exception)
    readiness = ReadinessWatch(_asking_etcd(settings), reporter, pulse.alive, log_exception)
    sources = Sources(
        metrics.exposition,
        pulse.alive,
        readiness.ready,
        reporter.status,
        lambda: summariser.view(clock.wall()),
        watch.request,
        lambda: agent_auth(settings, summariser.view()),
        FilesChecker(partial(_check_files, summariser, root), clock.elapsed, log_exception).result,
        readiness.ready_by_round,
        summariser.expect_restart,
        lambda: summariser.history,
        summariser.expect_record,
        lambda: reporter.waits_for,
    )
    try:
        listen = settings.http.listen
        host = bind_address(listen.host, routes())
        with StatusServer(host, listen.port, sources, _https_files(settings)):
            log.info("agent started", extra=facts(version=__version__, cluster=settings.cluster.name))
            _move_keys(settings)
            _warn_of_doubts(settings)
            _warn_if_watchdog_is_short(notifier.watchdog, settings.timing)
            disk_watch.start(root, metrics, stop)
            readiness.start(stop, partial(running_etcd_address, settings))
            settings_check = SettingsCheck(settings, settings_path, load_settings)
            startup = _Startup(settings, settings_check, metrics, pulse, notifier, stop, clock, log_fields)
            return _run_loop(startup, reporter, watch, readiness)
    except CannotListen as error:
        log.error("cannot start", extra=facts(because=str(error)))  # noqa: TRY400 - a setup error needs no traceback
        return EXIT_FAILED if error.in_use else EXIT_REFUSED
    except TooManyFailedRounds as error:
        log.error("agent exits; etcd is left as it is", extra=facts(because=str(error), runbook=ENTRY))  # noqa: TRY400
        return EXIT_FAILED


def _asking_etcd(settings: Settings) -> Callable[[str], Verdict | None]:
    """Return a function that asks the etcd at an address for its own readiness."""
    urls = policy(settings)
    deadline = settings.timing.etcd_read_timeout
    return lambda address: own_readiness(urls.metrics_url(address), urls.client_url(address), deadline)


def _check_files(summariser: Summariser, root: Path) -> FilesCheck | None:
    view = summariser.view()
    return None if view is None else check_files(view.instance, root / "data")


def _https_files(settings: Settings) -> ServerFiles | None:
    files = server_tls_files(settings) if settings.http.tls else None
    return None if files is None else ServerFiles(files.cert, files.key)


def _metrics(settings: Settings, clock: SystemClock) -> Metrics:
    rules = [*(rule.name for rule in RULES), HOLD]
    blockers = [blocker.value for blocker in Blocker]
    metrics = Metrics(version=__version__, rules=rules, blockers=blockers, on_exception=log_exception)
    metrics.read_at_scrape("clock_timestamp_seconds", lambda: clock.wall().timestamp())
    metrics.read_at_scrape("memory_size_bytes", memory_bytes)
    metrics.read_at_scrape("memory_available_bytes", available_memory_bytes)
    metrics.read_at_scrape("snapshot_interval_seconds", settings.snapshots.interval.total_seconds)
    metrics.read_at_scrape("archive_interval_seconds", settings.snapshots.archive_interval.total_seconds)
    metrics.read_at_scrape("drill_interval_seconds", settings.snapshots.drill_interval.total_seconds)
    return metrics


def _stop_on_signals() -> threading.Event:
    stop = threading.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, signals.setting(stop))
    return stop


def slowest_round(timing: Timing) -> timedelta:
    """Return the duration of a round in which every call reaches its deadline, not counting DNS lookups."""
    etcd = 2 * (timing.etcd_status_timeout + timing.etcd_read_timeout + timing.etcd_membership_timeout)
    call = RETRY_WITHIN + timing.aws_connect_timeout + timing.aws_read_timeout
    return MAX_AWS_CALLS * call + etcd + timing.etcd_stop_timeout


def _move_keys(settings: Settings) -> None:
    if not settings.tls.uses("ca"):
        return
    sets = certificate_sets(settings)
    because = ""
    if sets.state is None and settings.volumes.kept:
        because = f"the agent's unit lacks StateDirectory={STATE_DIRECTORY}"
    try:
        sets.move_off_the_volume()
    except CallError as trouble:
        because = str(trouble)
    if because:
        log.warning("the TLS keys stay on the data volume", extra=facts(because=because))


def _warn_of_doubts(settings: Settings) -> None:
    for doubt in settings.doubts:
        because = f"{doubt.found}: {doubt.consequence}"
        log.warning("a setting may not do what was meant", extra=facts(because=because, hint=doubt.fix))


def _warn_if_watchdog_is_short(watchdog: timedelta | None, timing: Timing) -> None:
    longest = slowest_round(timing)
    if watchdog is not None and watchdog < longest:
        log.warning(
            "systemd's watchdog may kill the agent during a slow round",
            extra=facts(watchdog=watchdog, longest=longest, hint="set a longer WatchdogSec="),
        )


@dataclass(frozen=True, slots=True)
class _Startup:
    """The parts of the agent that exist before IMDS has identified the instance."""

    settings: Settings
    settings_check: SettingsCheck
    metrics: Metrics
    pulse: Pulse
    notifier: Notifier
    stop: threading.Event
    clock: SystemClock
    log_fields: dict[str, object]
    """The fields that are added to every journal entry."""

    def progress(self, status: str) -> None:
        self.pulse.beat()
        self.notifier.progress(status)


def _run_loop(startup: _Startup, reporter: Reporter, watch: SummaryWatch, readiness: ReadinessWatch) -> int:
    """Build the clients, check the bucket and run rounds until the agent is stopped. Return the exit code."""
    wiring = _wire_when_possible(startup, reporter)
    if wiring is None:
        return 0

    reporter.waits_for = ""
    startup.log_fields["instance"] = wiring.me.instance
    readiness.address = wiring.me.private_ip
    bucket = _check_bucket(wiring)
    verdict = bucket.verdict
    if isinstance(verdict, BucketUnsound) and _has_no_member(wiring):
        log.error("cannot start", extra=facts(because=verdict.why, hint=verdict.hint))
        return EXIT_REFUSED

    startup.notifier.ready("the first round is under way")

    publisher = Publisher(wiring.publication, wiring.publications, startup.clock)
    threading.Thread(
        target=publisher.run, args=(startup.stop.is_set, log_exception), name="publisher", daemon=True
    ).start()

    def notice() -> Notice | None:
        """A stuck loop's last round may be outdated."""
        return watch.summariser.notice if startup.settings.http.tls and startup.pulse.alive()[0] else None

    if startup.settings.http.tls:
        poster = NoticePoster(wiring.me.instance, notice, wiring.notices, startup.clock)
        threading.Thread(target=poster.run, args=(startup.stop, log_exception), name="notices", daemon=True).start()

    _watch_new_clients(wiring, watch, startup)
    _send_alarms(wiring, watch, startup)

    def on_round(outcome: Round | Exception) -> None:
        if isinstance(outcome, Exception):
            reporter.record_failed_round(outcome)
            return

        line = attempt(Where.TELEMETRY, lambda: status_line(outcome), log_exception)
        startup.progress(line if isinstance(line, str) else "see the log")
        local = outcome.observation.local
        root = startup.settings.etcd.data_root
        if isinstance(local, MemberStatus):
            attempt(Where.OTHER, lambda: version_note.keep(root, local.version), log_exception)

        reporter.report_round(outcome)
        settings_file = attempt(Where.TELEMETRY, startup.settings_check.look, log_exception)
        if not isinstance(settings_file, Exception):
            watch.summariser.settings_file = settings_file

        watch.note(outcome, reporter.proof)
        publisher.note(outcome.observation, has_notice=notice() is not None)

    ask = replace(witnesses(wiring, log_exception), healing=_watch_hazards(wiring, reporter, startup))
    keeper = HistoryKeeper(wiring.me.instance, watch.summariser.changes_so_far, wiring.recorded, startup.clock)
    keeping = keeper.running(startup.stop, log_exception)
    with keeping, watch.running(ask), shipping(wiring.shipper, startup.stop, log_exception):
        loop(
            wiring.clients,
            wiring.policy,
            wiring.me,
            on_round,
            startup.stop.is_set,
            Memory(bucket=bucket),
            on_exception=log_exception,
            read_soon=watch.summariser.outdated,
        )

    startup.notifier.stopping()
    log.info("agent stopped; etcd is left as it is")
    return 0


def _watch_hazards(wiring: InstanceWiring, reporter: Reporter, startup: _Startup) -> HealingCheck:
    """Start the hazard watch, and return the check that it shares with the summary."""
    assert wiring.clients.hazards is not None, "the wiring always creates it"
    read = partial(read_prerequisites, wiring.background_clients())
    healing = HealingCheck(reporter.groups, read, reporter.report_prerequisites, startup.clock.now)
    look = wiring.clients.hazards.look
    hazards = HazardWatch(reporter.groups, look, reporter.looked, startup.clock, healing.read_if_due)
    threading.Thread(target=hazards.run, args=(startup.stop.is_set,), name="lookout", daemon=True).start()
    return healing


def _watch_new_clients(wiring: InstanceWiring, watch: SummaryWatch, startup: _Startup) -> None:
    settings = wiring.settings
    endpoint = wiring.policy.client_url(wiring.me.private_ip)
    client = NewClient(endpoint, client_tls_files(settings), settings.timing.etcd_read_timeout)
    tries = NewClientWatch(client.request, watch, startup.clock.now)
    threading.Thread(target=tries.run, args=(startup.stop, log_exception), name="new-clients", daemon=True).start()


def _send_alarms(wiring: InstanceWiring, watch: SummaryWatch, startup: _Startup) -> None:
    sender = AlarmSender(watch.summariser, wiring.send_alarm_metric, startup.clock.wall)
    threading.Thread(target=sender.run, args=(startup.stop, log_exception), name="alarm", daemon=True).start()


def _wire_when_possible(startup: _Startup, reporter: Reporter) -> InstanceWiring | None:
    """Build the clients, retrying for as long as IMDS is unavailable. Return None if the agent is stopped first.

    A waiting agent reports itself to systemd as ready, so that units ordered after it do not wait for IMDS.
    """
    notified = False
    repeats = Repeats()
    while not startup.stop.is_set():
        try:
            return wire(startup.settings, startup.metrics, startup.stop)
        except (Unavailable, Refused) as trouble:
            what = "a private address" if isinstance(trouble, NoAddress) else "the instance metadata service"
            waiting = f"waiting for {what}: {trouble}"
            if not notified:
                startup.notifier.ready(waiting)
            if repeats.is_first((what, outage_kind(trouble.unknown.why)), startup.clock.now(), LONG_GAP):
                _log_waiting(trouble)
            notified = True
            reporter.waits_for = f"{what}: {trouble}"
            startup.progress(waiting)
            startup.clock.sleep(RETRY_INTERVAL)

    return None


def _log_waiting(trouble: CallError) -> None:
    if isinstance(trouble, NoAddress):
        log.warning("waiting for a private address", extra=facts(because=str(trouble)))
    else:
        log.warning("waiting for the instance metadata service", extra=facts(because=str(trouble)))


def _has_no_member(wiring: InstanceWiring) -> bool:
    """Return whether the disk is known to have nothing that the agent could restart or would have to fence."""
    disk = try_read(for_reading(wiring.clients, log_exception).host.disk)
    return isinstance(disk, Disk) and disk.identity is None and disk.data is not Data.PRESENT


def _check_bucket(wiring: InstanceWiring) -> BucketMemory:
    """Test conditional writes, and read the lifecycle rules. If the bucket does not answer, the loop does so later."""
    bucket = for_reading(wiring.clients, log_exception).bucket
    try:
        verdict = bucket.verdict()
    except CallError as trouble:
        log.warning("the bucket cannot be checked yet", extra=facts(because=str(trouble)))
        return BucketMemory()
    rules = try_read(bucket.rules)
    if isinstance(rules, BucketRules):
        warn_of_rules_for_backups(rules)
    return BucketMemory(verdict, rules)
