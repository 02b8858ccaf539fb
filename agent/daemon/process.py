"""Builds the parts of the agent that need only its settings: the log, the metrics, and what the status server serves.

They exist before IMDS has named the instance, so an agent that cannot reach IMDS can still say what it waits for.
"""

import faulthandler
import os
import signal
import sys
import threading
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from agent import __version__
from agent.daemon.files_check import FilesChecker
from agent.daemon.readiness_watch import ReadinessWatch
from agent.daemon.summary.settings_check import SettingsCheck
from agent.daemon.summary.summariser import Summariser
from agent.daemon.summary.summary_watch import SummaryWatch
from agent.decide import RULES
from agent.decide.shared.hold import HOLD
from agent.etcd.health import own_readiness
from agent.host import history_file
from agent.host.client import check_files
from agent.model.bucket.notice import Notice
from agent.model.decision.reasons import Blocker
from agent.model.etcd.v2_data import FilesCheck
from agent.model.known import known_or
from agent.settings.policy import policy
from agent.settings.schema import Settings
from agent.summary.values import AgentState
from agent.system import heap, signals
from agent.system.clock import SystemClock
from agent.system.linux import available_memory_bytes, memory_bytes
from agent.system.routes import bind_address, routes
from agent.system.sd_notify import Notifier
from agent.telemetry.exceptions import RepeatFilter, log_exception
from agent.telemetry.instance_console import InstanceConsole
from agent.telemetry.log import set_up
from agent.telemetry.metrics import Metrics
from agent.telemetry.reporter import Reporter
from agent.telemetry.status import Pulse, ServerFiles, Sources, StatusServer, Verdict
from agent.wiring.credentials import agent_auth
from agent.wiring.tls_files import server_tls_files

STUCK_AFTER_SECONDS = 120.0
"""The longest time without progress that `/livez` accepts: the longest pause, plus a round of a serving member.

That pause is 75 s: `timing.loop_interval` may be 1 min, and the loop adds up to a quarter at random.

Beyond this limit the agent counts as stuck, but keeps running: systemd's watchdog has a longer timeout.
"""


@dataclass(frozen=True, slots=True)
class Process:
    """What the loop, the status server and the other threads share."""

    settings: Settings
    stop: threading.Event  # set by SIGTERM and SIGINT
    clock: SystemClock  # its pauses end early when `stop` is set

    # What the agent says about itself
    notifier: Notifier  # to systemd
    pulse: Pulse  # to `/livez`
    log_fields: dict[str, object]  # added to every journal entry; the instance's ID is put in once IMDS has named it
    console: InstanceConsole  # for a cause that the bucket cannot get
    metrics: Metrics
    reporter: Reporter  # turns rounds into log lines, metrics and `/status`

    # What it says about etcd and the cluster
    readiness: ReadinessWatch  # answers `/readyz`
    summariser: Summariser  # makes the summary, and has this agent's view and the history
    summary_watch: SummaryWatch  # has the summariser refresh the summary, on a thread
    settings_check: SettingsCheck  # compares the settings file with the settings that the agent runs with

    def progress(self, status: str) -> None:
        """Tell `/livez` and systemd's watchdog that the agent is not stuck. `systemctl status` shows the text."""
        self.pulse.beat()
        self.notifier.progress(status)

    def notice(self) -> Notice | None:
        """Return why this instance cannot start etcd or has no usable certificate, or None if there is no cause."""
        # The notice comes from the last round. If the loop is stuck, that round may be long outdated, so post nothing.
        is_alive, _ = self.pulse.alive()
        return self.summariser.notice if is_alive else None


def set_up_process(settings_path: Path, load_settings: Callable[[], Settings], console: InstanceConsole) -> Process:
    """Load the settings, take over the log and the stop signals, and build the shared parts. No thread starts yet.

    `settings_path` names the file that `load_settings` reads. Both are kept, to notice later changes of that file.
    """
    settings = load_settings()
    heap.limit_arenas()  # before any thread starts: glibc never removes an arena, and each keeps freed memory
    faulthandler.enable()  # on the watchdog's SIGABRT, write the stack traces of the stuck agent to the journal

    log_fields: dict[str, object] = {"cluster": settings.cluster.name}
    set_up(settings.log.level, settings.log.format, sys.stderr, always=log_fields)  # noqa: TID251

    # Programs that the agent runs must not inherit the socket: systemctl would report its own errors there.
    notifier = Notifier(os.environ)
    os.environ.pop("NOTIFY_SOCKET", None)

    stop = _stop_on_signals()
    clock = SystemClock(stop)
    metrics = _metrics(settings, clock)
    RepeatFilter(metrics.raised, clock.elapsed).install()
    reporter = Reporter(policy(settings), metrics, log_exception)
    pulse = Pulse(clock.elapsed, STUCK_AFTER_SECONDS)

    def own_state() -> AgentState:
        is_alive, _ = pulse.alive()
        return AgentState.RUNNING if is_alive else AgentState.STUCK

    data_root = settings.etcd.data_root
    # The history that an earlier run has left. It affects no decision, so an unreadable file counts as empty.
    earlier_changes = known_or(history_file.read(data_root), ())
    summariser = Summariser(policy(settings), own_state, earlier_changes, history_file.read_sign(data_root))

    return Process(
        settings=settings,
        stop=stop,
        clock=clock,
        notifier=notifier,
        pulse=pulse,
        log_fields=log_fields,
        console=console,
        metrics=metrics,
        reporter=reporter,
        readiness=ReadinessWatch(_readiness_request(settings), reporter, pulse.alive, log_exception),
        summariser=summariser,
        summary_watch=SummaryWatch(summariser, data_root, reporter.report_summary, log_exception),
        settings_check=SettingsCheck(settings, settings_path, load_settings),
    )


def status_server(process: Process) -> StatusServer:
    """Return the server of the agent's port, with a source for each of its routes."""
    settings = process.settings
    summariser = process.summariser
    check_own_files = partial(_check_files, summariser, settings.etcd.data_root)
    files_checker = FilesChecker(check_own_files, process.clock.elapsed, log_exception)

    # `auth` names the users as which this agent reaches etcd. `expect_restart` and `expect_record` let a command have
    # the next round look in the bucket, for a request to restart etcd or for a newer generation.
    sources = Sources(
        metrics=process.metrics.exposition,
        alive=process.pulse.alive,
        ready=process.readiness.ready,
        status=process.reporter.status,
        view=lambda: summariser.view(process.clock.wall()),
        refresh=process.summary_watch.request,
        auth=lambda: agent_auth(settings, summariser.view()),
        files=files_checker.result,
        ready_by_round=process.readiness.ready_by_round,
        expect_restart=summariser.expect_restart,
        history=lambda: summariser.history,
        expect_record=summariser.expect_record,
        waits_for=lambda: process.reporter.waits_for,
    )

    listen = settings.http.listen
    host = bind_address(listen.host, routes())  # 0.0.0.0 becomes `::` on a machine that has only IPv6
    return StatusServer(host, listen.port, sources, _https_files(settings))


def _stop_on_signals() -> threading.Event:
    """Return an event that SIGTERM and SIGINT set."""
    stop = threading.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, signals.setting(stop))
    return stop


def _metrics(settings: Settings, clock: SystemClock) -> Metrics:
    """Return the metrics, with those added that no round sets."""
    # Each rule and each blocker gets its series now, so that a scrape has it before it first applies.
    rules = [*(rule.name for rule in RULES), HOLD]  # `HOLD` is no rule, but a round reports it in place of one
    blockers = [blocker.value for blocker in Blocker]
    metrics = Metrics(version=__version__, rules=rules, blockers=blockers, on_exception=log_exception)

    metrics.read_at_scrape("clock_timestamp_seconds", lambda: clock.wall().timestamp())
    metrics.read_at_scrape("memory_size_bytes", memory_bytes)
    metrics.read_at_scrape("memory_available_bytes", available_memory_bytes)
    metrics.read_at_scrape("snapshot_interval_seconds", settings.snapshots.interval.total_seconds)
    metrics.read_at_scrape("archive_interval_seconds", settings.snapshots.archive_interval.total_seconds)
    metrics.read_at_scrape("drill_interval_seconds", settings.snapshots.drill_interval.total_seconds)
    return metrics


def _readiness_request(settings: Settings) -> Callable[[str], Verdict | None]:
    """Return a function that asks the etcd at an address whether it is ready. None means that etcd cannot tell."""
    local_policy = policy(settings)
    deadline = settings.timing.etcd_read_timeout
    return lambda address: own_readiness(local_policy.metrics_url(address), local_policy.client_url(address), deadline)


def _check_files(summariser: Summariser, data_root: Path) -> FilesCheck | None:
    """Check etcd's files for v2 data. Return None before the first round, because the result names this instance."""
    view = summariser.view()
    return None if view is None else check_files(view.instance, data_root / "data")


def _https_files(settings: Settings) -> ServerFiles | None:
    """Return the certificate and key for the agent's port, or None for plain HTTP. They are etcd's server files."""
    files = server_tls_files(settings) if settings.http.tls else None
    return None if files is None else ServerFiles(files.cert, files.key)
