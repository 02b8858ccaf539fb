"""Starts the threads that run beside the loop for as long as the agent does.

They exist so that a slow call never delays a round, and a slow round never delays them.
contributing/architecture.md lists their jobs.

- A thread's `run` function loops until the agent stops. After an exception, it logs that and goes on.
- Only `last shipment` and `stop-deadline` do not loop: each waits for the stop, and then works once.
- All are daemon threads, so a call that hangs cannot keep the process alive.
- `history`, `summary` and `last shipment` have work to finish at the end. The agent waits a few seconds for each.
"""

import os
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial

from agent.archive.shipper import Shipper
from agent.aws.images import read_image
from agent.daemon import client_watch, disk_watch, history_keeper, shipping, stop_deadline
from agent.daemon.account_check import AccountCheck, look_out
from agent.daemon.alarm_sender import AlarmSender
from agent.daemon.client_watch import ClientWatch
from agent.daemon.history_keeper import HistoryKeeper
from agent.daemon.image_check import ImageCheck
from agent.daemon.notice_poster import NoticePoster
from agent.daemon.process import Process
from agent.daemon.publisher import Publisher
from agent.daemon.sign_keeper import SignKeeper
from agent.daemon.summary.clients import SummaryClients, or_unknown, summary_clients
from agent.daemon.summary.new_client_watch import NewClientWatch
from agent.daemon.summary.refusal_watch import RefusalWatch
from agent.daemon.summary.summary_watch import LONGEST_WAIT_SECONDS, SummaryWatch
from agent.etcd.new_client import NewClient
from agent.model.containment import OnException
from agent.system.clock import SystemClock
from agent.telemetry.exceptions import log_exception
from agent.telemetry.shipping import log_unshipped
from agent.wiring.instance import InstanceWiring
from agent.wiring.local_etcd import log_files, running_etcd_address
from agent.wiring.prerequisites import read_prerequisites
from agent.wiring.tls_files import client_tls_files


def start_local_threads(process: Process) -> None:
    """Start the threads that need no AWS. They do not wait for IMDS, because etcd may serve meanwhile."""
    settings = process.settings
    stop = process.stop
    signs = SignKeeper(settings.etcd.data_root, process.summariser.sign_of_life)
    _start("stop-deadline", stop_deadline.run, stop, SystemClock().sleep, partial(os._exit, 0))
    _start("disk-watch", disk_watch.run, settings.etcd.data_root, process.metrics, stop, log_exception)
    _start("sign-of-life", signs.run, stop, log_exception)
    _start("readiness", process.readiness.run, stop, partial(running_etcd_address, settings))


@contextmanager
def running_cluster_threads(process: Process, wiring: InstanceWiring, publisher: Publisher) -> Iterator[None]:
    """Run the threads that need AWS or this instance's identity, until the end of the block, which sets `stop`."""
    stop = process.stop
    clock = process.clock
    reporter = process.reporter
    summariser = process.summariser
    instance = wiring.me.instance

    # The thread `lookout` runs `account` and `image`. The summary uses the same `account`.
    background = wiring.background_clients()
    hazards = wiring.clients.hazards
    assert hazards is not None, "the wiring always creates it"
    account = AccountCheck(
        reporter.groups,
        partial(read_prerequisites, background),
        reporter.report_account,
        clock.now,
        look=lambda groups: or_unknown(partial(hazards.look, groups), log_exception),
        jitter=clock.jitter(),
    )
    describe = partial(read_image, background.aws)
    image = ImageCheck(wiring.me.image, describe, wiring.send_image_metric, summariser, clock)
    clients = replace(summary_clients(wiring, log_exception), account=account)

    new_clients = NewClientWatch(_new_client(wiring).request, process.summary_watch, clock.now)
    refusals = RefusalWatch(log_files(process.settings), summariser, clock.wall)
    alarm = AlarmSender(summariser, wiring.send_metrics, clock.wall)
    history = HistoryKeeper(instance, summariser.changes_so_far, wiring.recorded, clock)
    notices = NoticePoster(instance, process.notice, wiring.notices, clock, process.console)

    # These threads have nothing to finish, so the agent does not wait for them at the end.
    _start("publisher", publisher.run, stop.is_set, log_exception)
    _start("lookout", look_out, (account.read_if_due, image.tick), stop, log_exception)
    _start("new-clients", new_clients.run, stop, log_exception)
    _start("refusals", refusals.run, stop, log_exception)
    _start("alarm", alarm.run, stop, log_exception)
    _start("notices", notices.run, stop, log_exception)

    # Python leaves these blocks in reverse order. So at the end, the agent first waits for the shipment of etcd's last
    # writes, then for the summary and the declared clients, and last for the upload of the history.
    with (
        keeping_history(history, stop, log_exception),
        serving_declared_clients(process, wiring),
        summarising(process.summary_watch, clients),
        shipping_the_log(wiring.shipper, stop, log_exception),
    ):
        yield


@contextmanager
def keeping_history(keeper: HistoryKeeper, stop: threading.Event, on_exception: OnException) -> Iterator[None]:
    """Upload the history until `stop` is set, which the block's end does too. Then wait for the last upload."""
    thread = _start("history", keeper.run, stop, on_exception)
    try:
        yield
    finally:
        stop.set()
        thread.join(history_keeper.STOP_WITHIN_SECONDS)


@contextmanager
def serving_declared_clients(process: Process, wiring: InstanceWiring) -> Iterator[None]:
    """Make the passes until `stop` is set, which the block's end does too. Then wait briefly for one under way."""
    if not process.settings.tls.uses("ca"):
        yield
        return

    summariser = process.summariser
    watch = ClientWatch(
        summariser.last_round,
        wiring.client_keeper().once,
        summariser.note_declared_clients,
        process.clock.now,
        process.settings.timing.fleet_interval,
    )
    thread = _start("declared-clients", watch.run, process.stop, log_exception)
    try:
        yield
    finally:
        process.stop.set()
        thread.join(client_watch.STOP_WITHIN_SECONDS)


@contextmanager
def summarising(watch: SummaryWatch, clients: SummaryClients) -> Iterator[None]:
    """Refresh the summary until the block ends. Then wait for a refresh that is under way."""
    thread = _start("summary", watch.run, clients)
    try:
        yield
    finally:
        watch.stop()
        thread.join(LONGEST_WAIT_SECONDS)  # gRPC may abort a process that exits during a call


@contextmanager
def shipping_the_log(shipper: Shipper | None, stop: threading.Event, on_exception: OnException) -> Iterator[None]:
    """Ship the raft log until `stop` is set, which the block's end does too. Then wait for the last shipment."""
    if shipper is None:  # the log archive is switched off
        yield
        return

    # The last shipment has a thread of its own, so that it begins as soon as a signal sets `stop`. This thread leaves
    # the block only after the round that is under way, which may be slow.
    regular = _start("shipper", shipping.run, shipper, stop, on_exception)
    last = _start("last shipment", shipping.ship_the_rest, shipper, regular, stop, on_exception)
    try:
        yield
    finally:
        stop.set()
        last.join(shipping.STOP_WITHIN_SECONDS)
        if last.is_alive():
            log_unshipped(f"S3, etcd or the disk took more than {shipping.STOP_WITHIN_SECONDS:.0f} s")


def _start[*Arguments](name: str, run: Callable[[*Arguments], None], *arguments: *Arguments) -> threading.Thread:
    thread = threading.Thread(target=run, args=arguments, name=name, daemon=True)
    thread.start()
    return thread


def _new_client(wiring: InstanceWiring) -> NewClient:
    """Return a client of the local etcd that opens a new connection for each request."""
    settings = wiring.settings
    endpoint = wiring.policy.client_url(wiring.me.private_ip)
    return NewClient(endpoint, client_tls_files(settings), settings.timing.etcd_read_timeout)
