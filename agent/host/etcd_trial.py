"""Tests whether the installed etcd accepts the operator's flags, by starting it on an empty temporary directory.

The agent makes such a *trial* so that it does not blame a member's data for a bad flag, or stop an etcd that could not
start again. The commands `config` and `doctor` make one too. `extra` has the flags of the setting `[etcd] extra`.

- etcd checks some values (cipher suites, token options) only after it has opened its data. So the trial waits until
  etcd reports that it is ready, and then kills it.
- The trial can run beside a real member: its etcd listens on Unix sockets in the temporary directory, exports no traces
  and writes no log elsewhere.
- A flag is blamed only if the same etcd starts without it.
"""

import os
import re
import select
import shutil
import socket
import subprocess
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path
from tempfile import TemporaryDirectory

from agent.host.etcd_exit import fatal_message, message_of
from agent.host.etcd_launch import EtcdSettings, ServerTls, etcd_environment, variable
from agent.model.decision.actions import Launch
from agent.model.etcd.flags import Effect, FlagVerdict, is_for_another_line
from agent.model.etcd.versions import minor_of
from agent.model.faults import Unavailable
from agent.model.ids import InstanceId, PeerUrl
from agent.model.known import UnknownReason
from agent.system import durable_files, temporary_folder
from agent.system.child_process import attached

READY_WITHIN = timedelta(seconds=20)
TLS_FILES = "the files of [tls]"
"""Stands in for the name of a flag in the verdict on the TLS files."""

# etcd's messages about a flag that it does not know, and about a file that it cannot open.
UNRECOGNIZED = "unrecognized environment variable"
NO_ACCESS = re.compile(r"open /\S+: (no such file|permission denied|read-only file system)")

STREAMS = ("default", "stderr", "stdout", "systemd/journal")
"""The log outputs that are no files."""
TRACING = ("enable-distributed-tracing", "experimental-enable-distributed-tracing")
TRUE = ("1", "t", "T", "true", "TRUE", "True")
"""The values that Go's strconv.ParseBool reads as true."""


@dataclass(frozen=True, slots=True)
class _Run:
    """The outcome of one start of etcd."""

    failure: str | None  # etcd's message, or None if it became ready
    unrecognized: frozenset[str]  # the `ETCD_…` variables that etcd reported as unknown, and ignored


def try_flags(
    binary: str, version: str, extra: Mapping[str, str], tls: ServerTls | None = None
) -> tuple[FlagVerdict, ...]:
    """Return a verdict for each flag that etcd refuses or ignores. An empty result means that all are accepted.

    With `tls`, etcd must accept these files too. Raise Unavailable or Refused if the trial itself cannot tell.
    """
    if not extra and tls is None:
        return ()

    # One start with all flags is enough if it succeeds. Only after a failure does `_bad_flags` search for the cause.
    run = _run(binary, version, extra, tls)

    # etcd ignores a flag that it does not know. That is harmless if the flag is only meant for another minor version.
    minor = minor_of(version)
    unknown = [flag for flag, value in extra.items() if value and variable(flag) in run.unrecognized]
    ignored = [flag for flag in unknown if minor is None or not is_for_another_line(flag, extra, minor)]

    refused = () if run.failure is None else _bad_flags(binary, version, extra, tls)
    return (*refused, *(FlagVerdict(flag, Effect.IGNORED, UNRECOGNIZED) for flag in ignored))


def _bad_flags(binary: str, version: str, extra: Mapping[str, str], tls: ServerTls | None) -> Iterator[FlagVerdict]:
    """Yield a verdict for each flag with which etcd does not start."""
    # Blame no flag if etcd fails without any, or already with the TLS files.
    if failure := _run(binary, version, {}, None).failure:
        raise Unavailable(UnknownReason.FAILED, f"a trial of {binary} fails without [etcd] extra, too: {failure}")
    if tls is not None and (failure := _run(binary, version, {}, tls).failure):
        yield _verdict(TLS_FILES, failure)
        return

    # Add the flags one by one, because etcd reports one error at a time. After each accepted flag, all refused flags
    # are tried again: one of them may have failed only because it needs the flag that was just accepted.
    accepted: dict[str, str] = {}
    failures: dict[str, str] = {}
    while untried := [flag for flag in extra if flag not in accepted and flag not in failures]:
        flag = untried[0]
        candidate = accepted | {flag: extra[flag]}
        if failure := _run(binary, version, candidate, tls).failure:
            failures[flag] = failure
        else:
            accepted = candidate
            failures = {}

    yield from (_verdict(flag, failure) for flag, failure in failures.items())


def _verdict(flag: str, failure: str) -> FlagVerdict:
    """Return the verdict on a flag with which etcd exited. `failure` is etcd's message.

    etcd puts "discovery failed" before any failure late in its start. That would mislead, so it is removed.
    """
    effect = Effect.NO_ACCESS if NO_ACCESS.search(failure) else Effect.REFUSED
    return FlagVerdict(flag, effect, failure.removeprefix("discovery failed: "))


def _run(binary: str, version: str, extra: Mapping[str, str], tls: ServerTls | None) -> _Run:
    """Start etcd once with these flags. Raise Unavailable or Refused if the trial itself fails."""
    with (
        durable_files.refusing(f"a trial of {binary}"),
        TemporaryDirectory(prefix="etcd-trial-", dir=temporary_folder.path()) as name,  # etcd's raft log takes 128 MB
    ):
        log = Path(name) / "output"
        environment = _environment(version, _without_side_effects(extra, log), tls, log.parent)
        exit_code = _exit_code(binary, environment, log)
        if exit_code is not None and exit_code < 0:
            raise Unavailable(UnknownReason.FAILED, f"a trial of {binary} was ended by signal {-exit_code}")
        output = log.read_text(errors="replace")
        fatal = fatal_message(log) or f"exit code {exit_code}"

    # Prefer a line that names a file: for an unreadable token key file, the fatal one says only "invalid auth options".
    failure = next((message_of(line) for line in output.splitlines() if NO_ACCESS.search(line)), fatal)
    unrecognized = frozenset(re.findall(rf"{UNRECOGNIZED}.*?(ETCD_\w+)=", output))
    return _Run(None if exit_code is None else failure, unrecognized)


def _exit_code(binary: str, environment: Mapping[str, str], log: Path) -> int | None:
    """Run etcd and return its exit code, or None if it became ready. Raise Unavailable if it does neither in time.

    etcd reports readiness to `NOTIFY_SOCKET`, as it would to systemd. Unlike a log line, that works at any log level.
    """
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notified, log.open("ab") as output:
        notified.bind("")  # the kernel chooses an abstract name
        process = subprocess.Popen(
            attached([str(Path(shutil.which(binary) or binary).absolute())]),
            env={**environment, "NOTIFY_SOCKET": f"@{notified.getsockname()[1:].decode()}"},
            cwd=log.parent,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
        )
        try:
            pause = timedelta(milliseconds=20)
            for _ in range(READY_WITHIN // pause):
                notifications, _, _ = select.select([notified], [], [], pause.total_seconds())
                if notifications or process.poll() is not None:
                    return process.returncode  # None if etcd is ready, and so still runs
        finally:
            process.kill()
            process.wait()

    raise Unavailable(UnknownReason.TIMEOUT, f"a trial of {binary} was not ready within {READY_WITHIN.seconds} s")


def _environment(version: str, extra: Mapping[str, str], tls: ServerTls | None, folder: Path) -> dict[str, str]:
    """Return the environment of a one-member cluster that listens only on Unix sockets in the folder.

    It is built like a real member's, so that a conflict between the operator's flags and the agent's shows too.
    """
    # In a `unix://` URL, `127.0.0.1:1` is only the name of a socket file in the trial's folder. No port is opened.
    scheme = "unix" if tls is None else "unixs"
    peer = PeerUrl(f"{scheme}://127.0.0.1:1")
    client = f"{scheme}://127.0.0.1:2"

    launch = Launch(name=InstanceId("trial"), peer_url=peer, state="new", token="", initial_cluster=(("trial", peer),))
    # The short raft timeouts let the only member elect itself, and so become ready, quickly.
    settings = EtcdSettings(
        data_dir=folder / "data", private_ip="", heartbeat_ms=10, election_ms=100, tls=tls, extra=tuple(extra.items())
    )
    return etcd_environment(launch, settings, version) | {
        "PATH": os.environ.get("PATH", os.defpath),
        "ETCD_LISTEN_CLIENT_URLS": client,
        "ETCD_ADVERTISE_CLIENT_URLS": client,
        "ETCD_LISTEN_METRICS_URLS": "unix://127.0.0.1:3",
    }


def _without_side_effects(extra: Mapping[str, str], log: Path) -> dict[str, str]:
    """Return the flags with tracing switched off, and with log files replaced by the trial's own `log`."""
    contained = {flag: "false" if flag in TRACING and value in TRUE else value for flag, value in extra.items()}
    if outputs := extra.get("log-outputs"):
        rotates = extra.get("enable-log-rotation") in TRUE
        contained["log-outputs"] = ",".join(
            _redirect_output(output, log, rotates=rotates) for output in outputs.split(",")
        )
    return contained


def _redirect_output(output: str, log: Path, *, rotates: bool) -> str:
    """Return the log output that the trial uses in place of the operator's."""
    if output in STREAMS:
        return "stderr" if output == "systemd/journal" else output

    # The trial must not write to the operator's file, so it uses its own log instead. The exception is an absolute path
    # that cannot be written: it is kept, so that etcd reports the error. With rotation even that path is replaced,
    # because etcd would create its missing directory.
    path = Path(output)
    writable = os.access(path if os.access(path, os.F_OK) else path.parent, os.W_OK)
    return str(log) if rotates or writable or not path.is_absolute() else output
