"""`etcd-asg-agent run`: the doors, the loop, the metrics and the status server, until SIGTERM.

Stopping is only stopping: nothing here touches etcd or its membership on the way out. systemd's watchdog is fed by each
round that ends, and by each try to begin; what outlasts a round runs on threads of its own, so that rounds go on.
"""

from __future__ import annotations

import faulthandler
import logging
import os
import signal
import sys
import threading
from dataclasses import dataclass
from datetime import timedelta
from typing import Any

from agent import __version__
from agent.aws.imds import NoAddress
from agent.aws.retries import RETRY_WITHIN
from agent.daemon import disk_watch
from agent.daemon.hazard_watch import HazardWatch, looking
from agent.daemon.wiring import Wired, policy, server_tls_of, wire
from agent.decide import RULES
from agent.decide.holding import HOLD
from agent.host import version_note
from agent.loop.contained import for_reading
from agent.loop.rounds import GaveUp
from agent.loop.rounds import run as loop
from agent.model.actions import Blocker
from agent.model.cluster import MemberStatus
from agent.model.containment import Where, attempt
from agent.model.faults import Refused, Trouble, Unavailable
from agent.model.memory import Memory
from agent.model.observation import BucketUnsound, BucketVerdict
from agent.model.round import Round
from agent.settings.schema import Settings, Timing
from agent.system import heap
from agent.system.clock import SystemClock
from agent.system.notify import Notifier
from agent.system.routes import listening_at, routes
from agent.telemetry.decisions import LONG_GAP
from agent.telemetry.describe import in_a_line
from agent.telemetry.exceptions import ENTRY, RepeatFilter, log_exception
from agent.telemetry.log import facts, set_up
from agent.telemetry.metrics import Metrics
from agent.telemetry.outages import kind_of
from agent.telemetry.repeats import Repeats
from agent.telemetry.reporter import Reporter
from agent.telemetry.status import CannotListen, Pulse, ServerFiles, Sources, StatusServer

log = logging.getLogger("agent.daemon")

EXIT_FAILED, EXIT_REFUSED = 1, 2  # systemd starts the agent again after the first, and leaves it after the second
RETRY = timedelta(seconds=1)
SLOWEST_ROUND_SECONDS = 120.0
"""What `/livez` takes for a loop that makes progress: a pause of 75 s at most, and a round of a member that serves.

Nothing ends the agent over it; systemd is more patient. But `/readyz` says no, too.
"""

CALLS_TO_AWS = 20
"""No round makes more, but for further pages: the longest begins where a quorum is lost and nothing is known yet."""


def run(settings: Settings) -> int:
    """Look after this instance's member until told to stop. Exit code 2 where the setup must be mended first."""
    heap.few_arenas()
    faulthandler.enable()  # the watchdog ends a stuck agent with SIGABRT: the journal then shows where it was stuck
    always: dict[str, object] = {"cluster": settings.cluster.name}
    set_up(settings.log.level, settings.log.format, sys.stderr, always=always)
    notifier = Notifier(os.environ)
    stop = _stop_on_signals()
    clock = SystemClock(stop)
    rules = [*(rule.name for rule in RULES), HOLD]
    blockers = [blocker.value for blocker in Blocker]
    metrics = Metrics(version=__version__, rules=rules, blockers=blockers, on_exception=log_exception)
    RepeatFilter(metrics.raised, clock.elapsed).install()
    teller = Reporter(policy(settings), metrics, log_exception)
    pulse = Pulse(clock.elapsed, SLOWEST_ROUND_SECONDS)
    sources = Sources(metrics.exposition, pulse.alive, teller.ready, teller.status)
    try:
        listen = settings.http.listen
        host = listening_at(listen.host, routes())
        with StatusServer(host, listen.port, sources, _served_with(settings)):
            log.info("agent started", extra=facts(version=__version__, cluster=settings.cluster.name))
            _warn_of_an_impatient_watchdog(notifier.watchdog, settings.timing)
            disk_watch.start(settings.etcd.data_root, metrics, stop)
            beginning = _Beginning(settings, metrics, pulse, notifier, stop, clock, always)
            return _look_after(beginning, teller)
    except CannotListen as error:
        log.error("cannot start", extra=facts(because=str(error)))  # noqa: TRY400 - a person's mistake, no traceback
        return EXIT_FAILED if error.in_use else EXIT_REFUSED
    except GaveUp as error:
        log.error("agent gives up; etcd is left as it is", extra=facts(because=str(error), runbook=ENTRY))  # noqa: TRY400
        return EXIT_FAILED


def _served_with(settings: Settings) -> ServerFiles | None:
    files = server_tls_of(settings) if settings.http.tls else None
    return None if files is None else ServerFiles(files.cert, files.key)


def _stop_on_signals() -> threading.Event:
    stop = threading.Event()

    def told(_number: int, _frame: Any) -> None:
        stop.set()

    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, told)
    return stop


def slowest_round(timing: Timing) -> timedelta:
    """Of a round in which every door is at its deadline, and every name resolves at once."""
    etcd = 2 * (timing.etcd_status_timeout + timing.etcd_read_timeout + timing.etcd_membership_timeout)
    call = RETRY_WITHIN + timing.aws_connect_timeout + timing.aws_read_timeout
    return CALLS_TO_AWS * call + etcd + timing.etcd_stop_timeout


def _warn_of_an_impatient_watchdog(watchdog: timedelta | None, timing: Timing) -> None:
    longest = slowest_round(timing)
    if watchdog is not None and watchdog < longest:
        log.warning(
            "systemd's watchdog may end a round that is only slow",
            extra=facts(watchdog=watchdog, longest=longest, hint="set a longer WatchdogSec="),
        )


@dataclass(frozen=True, slots=True)
class _Beginning:
    """All that there is before IMDS has said who we are."""

    settings: Settings
    metrics: Metrics
    pulse: Pulse
    notifier: Notifier
    stop: threading.Event
    clock: SystemClock
    always: dict[str, object]
    """What every event in the journal carries."""

    def progress(self, status: str) -> None:
        self.pulse.beat()
        self.notifier.progress(status)


def _look_after(begin: _Beginning, teller: Reporter) -> int:
    wired = _wire_when_possible(begin, teller)
    if wired is None:
        return 0
    begin.always["instance"] = wired.me.instance
    verdict = _judge_the_bucket(wired)
    if isinstance(verdict, BucketUnsound):
        log.error("cannot start", extra=facts(because=verdict.why, hint=verdict.hint))
        return EXIT_REFUSED
    begin.notifier.ready("the first round is under way")

    def tell(played: Round | Exception) -> None:
        if isinstance(played, Exception):
            teller.lost_a_round(played)
            return
        line = attempt(Where.TELEMETRY, lambda: in_a_line(played), log_exception)
        begin.progress(line if isinstance(line, str) else "see the log")
        local, root = played.observation.local, begin.settings.etcd.data_root
        if isinstance(local, MemberStatus):
            attempt(Where.OTHER, lambda: version_note.keep(root, local.version), log_exception)
        teller.tell(played)

    lookout = HazardWatch(teller.groups, looking(begin.settings, wired.aws, begin.metrics), teller.looked, begin.clock)
    threading.Thread(target=lookout.run, args=(begin.stop.is_set,), name="lookout", daemon=True).start()
    loop(
        wired.clients,
        wired.policy,
        wired.me,
        tell,
        begin.stop.is_set,
        Memory(bucket=verdict),
        on_exception=log_exception,
    )
    begin.notifier.stopping()
    log.info("agent stopped; etcd is left as it is")
    return 0


def _wire_when_possible(begin: _Beginning, teller: Reporter) -> Wired | None:
    """IMDS may be late at boot, and may be out: wait for it, as long as it takes, and say so.

    Waiting is what such an agent is for, so it counts as started: nothing that waits for its start waits for IMDS.
    """
    said, repeats = False, Repeats()
    while not begin.stop.is_set():
        try:
            return wire(begin.settings, begin.metrics, begin.stop)
        except (Unavailable, Refused) as trouble:
            what = "a private address" if isinstance(trouble, NoAddress) else "the instance metadata service"
            waiting = f"waiting for {what}: {trouble}"
            if not said:
                begin.notifier.ready(waiting)
            if repeats.is_news((what, kind_of(trouble.unknown.why)), begin.clock.now(), LONG_GAP):
                _warn_of_waiting(trouble)
            said = True
            teller.waits(f"for {what}: {trouble}")
            begin.progress(waiting)
            begin.clock.sleep(RETRY)
    return None


def _warn_of_waiting(trouble: Trouble) -> None:
    if isinstance(trouble, NoAddress):
        log.warning("waiting for a private address", extra=facts(because=str(trouble)))
    else:
        log.warning("waiting for the instance metadata service", extra=facts(because=str(trouble)))


def _judge_the_bucket(wired: Wired) -> BucketVerdict | None:
    """A bucket that breaks the protocol is refused at once; one that does not answer is judged by the loop, later."""
    try:
        return for_reading(wired.clients, log_exception).bucket.verdict()
    except Trouble as trouble:
        log.warning("the bucket cannot be judged yet", extra=facts(because=str(trouble)))
        return None
