"""Records in the bucket what a command has changed, for `history`. It is no audit log.

A command calls `changed` right after each change. `main` uploads them all when the command has ended, also after a
failure or Ctrl-C. That takes at most `WITHIN_SECONDS`, prints nothing, and never changes the exit code.

Anyone with the viewer's IAM policy can read these texts. So they name no etcd key, value or secret, and repeat no
command line.
"""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from datetime import datetime

# `main` imports this module for every command, and most commands change nothing.
lazy from agent.cli.shared.whoami import caller
lazy from agent.model.bucket.recorded_changes import COMMAND, Batch
lazy from agent.model.change import Change
lazy from agent.settings.schema import Settings
lazy from agent.system.clock import SystemClock
lazy from agent.system.threads import on_a_thread
lazy from agent.wiring.clients import Wiring

WITHIN_SECONDS = 2.0
"""How long the command's exit waits for the upload. If that takes longer, `history` may lack the changes."""


class _Recording:  # no dataclass, which would load the lazy types of its fields at once
    """What the running command has changed, and where that will be uploaded."""

    def __init__(self) -> None:
        self.settings: Settings | None = None  # None: the command has not loaded any yet
        self.clients: Wiring | None = None  # None: the upload builds its own
        self.changes: list[Change] = []


_recording = ContextVar[_Recording]("recording")


@contextmanager
def recording() -> Iterator[None]:
    """Collect the changes of one command, and upload them at the end."""
    current = _Recording()
    token = _recording.set(current)
    try:
        yield
    finally:
        _recording.reset(token)
        if current.changes:
            _try_to_upload(current)


def _current() -> _Recording:
    """Return the running command's recording. Outside `recording`, return a new one, which is never uploaded."""
    return _recording.get(_Recording())


def concerns(settings: Settings) -> None:
    """Say which cluster this command works on. That cluster's bucket gets the changes.

    Only the first call counts, because a move to a second site goes on to load the old site's settings.
    """
    current = _current()
    current.settings = current.settings or settings


def may_use(clients: Wiring) -> None:
    """Let the upload reuse these clients, if they are the first that are offered for the command's cluster.

    Clients with other settings than those of `concerns` are ignored: they may lead to another cluster's bucket.
    """
    current = _current()
    if current.clients is None and clients.settings is current.settings:
        current.clients = clients
        # Ask STS for the operator's name while the command goes on, so that the upload need not wait for it.
        on_a_thread(clients.persons_arn)


def changed(subject: str, text: str, at: datetime | None = None) -> None:
    """Note a change that the command has made.

    `subject` is what was changed, such as "quarantine". `history` prints only `text`, so that must be complete and name
    the command: "`quarantine delete` deleted NAME". `at` is when the change was made, by default now.
    """
    _current().changes.append(Change(at or SystemClock().wall(), subject, text))


def _try_to_upload(finished: _Recording) -> None:
    """Upload on a thread, so that a call that hangs cannot keep the command from ending."""
    with suppress(Exception, KeyboardInterrupt):  # the work is done, and its result must stand
        on_a_thread(lambda: _upload(finished)).result(WITHIN_SECONDS)


def _upload(finished: _Recording) -> None:
    """Write all the changes to the bucket as one object, with the operator's name."""
    assert finished.settings is not None, "a command that changes a cluster has loaded its settings"
    clients = finished.clients or Wiring(finished.settings)

    # Build the S3 client first, so that this does not use up the time for STS. STS names the operator, and gets only
    # half of the time, so that the upload still succeeds if STS is silent.
    store = clients.recorded
    operator = caller(clients, WITHIN_SECONDS / 2)
    store.add(Batch(tuple(finished.changes), operator), COMMAND)  # an agent would pass its instance ID as the writer
