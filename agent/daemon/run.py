"""`etcd-asg-agent run`: starts the status server, the threads and the loop, and runs until SIGTERM.

Stopping the agent never touches etcd or its membership. So the agent can be restarted or upgraded at any time.
"""

import logging
import os
from collections.abc import Callable
from functools import partial
from pathlib import Path

from agent import __version__
from agent.daemon import startup, threads
from agent.daemon.process import Process, set_up_process, status_server
from agent.daemon.publisher import Publisher
from agent.host import version_note
from agent.loop import rounds
from agent.model.containment import Where, attempt
from agent.model.etcd.cluster import MemberStatus
from agent.model.memory import Memory
from agent.model.observation import BucketUnsound
from agent.model.round import Round
from agent.settings.problems import SettingsError
from agent.settings.schema import Settings
from agent.telemetry.descriptions import status_line
from agent.telemetry.exceptions import ENTRY, log_exception
from agent.telemetry.instance_console import take_console
from agent.telemetry.log import facts
from agent.telemetry.status import CannotListen

log = logging.getLogger(__name__)

EXIT_FAILED = 1  # systemd restarts the agent
EXIT_REFUSED = 2  # systemd does not, because the setup must be fixed first


def run(settings_path: Path, load_settings: Callable[[], Settings]) -> int:
    """Manage this instance's member until a stop signal, and return the exit code.

    `load_settings` reads the settings from the file `settings_path`.
    """
    console = take_console(os.environ)
    try:
        process = set_up_process(settings_path, load_settings, console)
    except SettingsError as error:
        console.cannot_start(SettingsError, _without_values(error))
        raise

    settings = process.settings
    try:
        # The port is also the lock against a second agent on this instance, so it is bound before anything changes.
        with status_server(process):
            log.info("agent started", extra=facts(version=__version__, cluster=settings.cluster.name))
            startup.move_keys_off_the_data_volume(settings)
            startup.warn_of_doubtful_settings(settings)
            startup.warn_if_watchdog_is_short(process.notifier.watchdog, settings.timing)
            threads.start_local_threads(process)
            return _run_loop(process)
    except CannotListen as error:
        log.error("cannot start", extra=facts(because=str(error)))  # noqa: TRY400 - a setup error needs no traceback
        if error.in_use:
            return EXIT_FAILED  # the port may become free. Each restart would add a line to the console
        console.cannot_start(CannotListen, str(error))
        return EXIT_REFUSED
    except rounds.TooManyFailedRounds as error:  # `ENTRY` is the manual's section on the agent's exceptions
        log.error("agent exits; etcd is left as it is", extra=facts(because=str(error), runbook=ENTRY))  # noqa: TRY400
        return EXIT_FAILED


def _without_values(error: SettingsError) -> str:
    """Return which settings are invalid. What was found there is left out, because it may be a secret."""
    places = (problem.key or f"{problem.source} is not {problem.expected}" for problem in error.problems)
    return f"invalid settings ({', '.join(dict.fromkeys(places))}); `config check` on a copy of the file says more"


def _run_loop(process: Process) -> int:
    """Build the clients, check the bucket and run rounds until the agent is stopped. Return the exit code."""
    # 1. Learn from IMDS which instance this is, and build the clients (`wiring`).
    wiring = startup.wire_when_possible(process)
    if wiring is None:
        return 0  # the agent was stopped while it waited
    process.reporter.waits_for = ""  # the wait for IMDS is over
    process.log_fields["instance"] = wiring.me.instance
    process.readiness.address = wiring.me.private_ip

    # 2. An unsound bucket ignores conditional writes, and would let two agents each form a cluster. But an agent that
    #    has a member must go on: without it, that member would not be restarted or fenced. The rounds get the verdict
    #    in their memory, and the safety check `check_bucket` then rejects each action that relies on the bucket.
    bucket = startup.examine_bucket(wiring)
    verdict = bucket.verdict
    if isinstance(verdict, BucketUnsound) and startup.has_no_member(wiring):
        log.error("cannot start", extra=facts(because=verdict.why, hint=verdict.hint))
        process.console.cannot_start(BucketUnsound, f"{verdict.why}; {verdict.hint}")
        return EXIT_REFUSED

    # 3. Run the rounds on this thread, beside the other threads.
    process.notifier.ready("the first round is under way")
    publication = partial(wiring.publication, edited_at=process.settings_check.edited_at)
    publisher = Publisher(publication, wiring.publications, process.clock)
    with threads.running_cluster_threads(process, wiring, publisher):
        rounds.run(
            wiring.clients,
            wiring.policy,
            wiring.me,
            partial(_after_round, process, publisher),
            process.stop.is_set,
            Memory(bucket=bucket),
            on_exception=log_exception,
            read_soon=process.summariser.outdated,  # the facts that the summary has found changed; the loop reads them
        )

    process.notifier.stopping()
    log.info("agent stopped; etcd is left as it is")
    return 0


def _after_round(process: Process, publisher: Publisher, outcome: Round | Exception) -> None:
    """Pass a round to everything that reports on it. `outcome` is an exception if the round could not finish."""
    # A round that could not finish is no progress: `/livez` must fail if no round finishes any more.
    if isinstance(outcome, Exception):
        process.reporter.record_failed_round(outcome)
        return

    # `attempt` logs an exception and returns it, so a bug in one of these steps does not skip the others.
    line = attempt(Where.TELEMETRY, lambda: status_line(outcome), log_exception)
    process.progress(line if isinstance(line, str) else "see the log")

    # Note which version of etcd has answered on this data. A later start of any other version is checked as an upgrade.
    local = outcome.observation.local
    data_root = process.settings.etcd.data_root
    if isinstance(local, MemberStatus):
        attempt(Where.OTHER, lambda: version_note.keep(data_root, local.version), log_exception)

    process.reporter.report_round(outcome)

    # `settings_file` says how the file compares with the settings in use. `summary_watch.note` copies it into this
    # agent's view, so it is set first. `reporter.proof` is the state of the proof of loss, as of `report_round` above.
    settings_file = attempt(Where.TELEMETRY, process.settings_check.look, log_exception)
    if not isinstance(settings_file, Exception):
        process.summariser.settings_file = settings_file
    process.summary_watch.note(outcome, process.reporter.proof)

    notice = process.notice()
    publisher.note(outcome.observation, has_notice=notice is not None and notice.lacks_certificate)
