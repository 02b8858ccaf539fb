"""Checks that the settings agree with each other. Each value on its own has been checked by its kind.

Each conflict blames one setting, and says what that setting has and what was expected of it. The loader calls
`conflicts` even if some values were invalid, and drops a conflict whose blamed setting has a problem already.
"""

import re
from collections.abc import Iterator
from datetime import timedelta
from typing import NamedTuple

from agent.model.settings.combinations import Feature, clash, of_tls
from agent.settings.problems import Problem
from agent.settings.schema import Settings


class _Conflict(NamedTuple):
    """A `Problem` that does not yet say where the setting was given. `conflicts` adds that."""

    key: str  # the setting that is blamed
    got: str  # its value, as the message shows it
    expected: str  # what it should be


def conflicts(settings: Settings) -> Iterator[Problem]:
    """Yield a problem for each setting that conflicts with another."""
    for key, got, expected in (
        *_ports(settings),
        *_timings(settings),
        *_tls(settings),
        *_dns(settings),
        *_encryption(settings),
        *_login(settings),
    ):
        yield Problem(key, settings.origins[key], got, expected)


def _dns(settings: Settings) -> Iterator[_Conflict]:
    if bool(settings.dns.zone_id) != bool(settings.dns.name):
        missing, other = ("dns.name", "dns.zone_id") if settings.dns.zone_id else ("dns.zone_id", "dns.name")
        yield _Conflict(missing, "nothing", f"a value, because {other} is set")


def _encryption(settings: Settings) -> Iterator[_Conflict]:
    if settings.storage.kms_key_id and settings.storage.encryption == "AES256":
        yield _Conflict("storage.encryption", '"AES256"', '"auto", or no storage.kms_key_id: AES256 uses no KMS key')


def _login(settings: Settings) -> Iterator[_Conflict]:
    if bool(settings.auth.user) != bool(settings.auth.password_file):
        missing, other = ("password_file", "user") if settings.auth.user else ("user", "password_file")
        yield _Conflict(f"auth.{missing}", "nothing", f"a value, because auth.{other} is set")


def _ports(settings: Settings) -> Iterator[_Conflict]:
    """Check that the four ports differ. Of two settings with the same port, the one listed later is blamed."""
    ports = {
        "etcd.client_port": settings.etcd.client_port,
        "etcd.peer_port": settings.etcd.peer_port,
        "etcd.metrics_port": settings.etcd.metrics_port,
        "http.listen": settings.http.listen.port,
    }
    taken_by: dict[int, str] = {}
    for key, port in ports.items():
        if port in taken_by:
            yield _Conflict(key, f"port {port}", f"a port that {taken_by[port]} does not use")
        taken_by.setdefault(port, key)


def _timings(settings: Settings) -> Iterator[_Conflict]:
    """Check the timings that depend on each other."""
    timing = settings.timing
    etcd = settings.etcd
    election = timedelta(milliseconds=etcd.election_ms)
    # Each rule has the key that is blamed, the condition that must hold, and what is expected.
    rules = (
        (
            "etcd.election_ms",
            etcd.election_ms >= 5 * etcd.heartbeat_ms,
            "at least 5 × etcd.heartbeat_ms (etcd's own rule)",
        ),
        # A report must still count when the next one is late or lost.
        (
            "timing.report_max_age",
            timing.report_max_age > 2 * timing.report_interval,
            "more than 2 × timing.report_interval",
        ),
        ("timing.busy_interval", timing.busy_interval <= timing.loop_interval, "at most timing.loop_interval"),
        (
            "timing.trouble_fleet_interval",
            timing.trouble_fleet_interval <= timing.fleet_interval,
            "at most timing.fleet_interval",
        ),
        (
            "timing.leaderless_grace",
            timing.leaderless_grace >= 5 * election,
            "at least 5 × etcd.election_ms: an election must not look like a lost cluster",
        ),
        # The proof of loss needs one moment without a leader that all reports cover. If a report could be older than
        # the grace, its member could have been elected since.
        (
            "timing.report_max_age",
            timing.report_max_age <= timing.leaderless_grace,
            "at most timing.leaderless_grace: an agent that saw a leader must have reported it by then",
        ),
        (
            "timing.etcd_membership_timeout",
            timing.etcd_membership_timeout > timedelta(seconds=5) + 2 * election,
            "more than 5s + 2 × etcd.election_ms, which is etcd's own timeout",
        ),
    )
    for key, holds, expected in rules:
        if not holds:
            yield _Conflict(key, settings.toml(key), expected)


def _tls(settings: Settings) -> Iterator[_Conflict]:
    """Check that `http.tls`, `tls.also` and the TLS files fit the TLS mode."""
    tls = settings.tls

    # HTTPS needs a certificate, which the mode "off" lacks. `clash` looks for HTTPS and the features of the TLS mode in
    # the table of features that exclude each other. It returns that table's row, with a reason and a fix, or None.
    if settings.http.tls and (excluded := clash({Feature.HTTPS}, of_tls(tls.mode, tls.also))):
        yield _Conflict("http.tls", "true", f"{excluded.fix}: {excluded.why}")

    # `tls.also` is the second mode during a change. A change between "off" and TLS has one spelling: "off" is `also`.
    if tls.also and tls.mode == "off":
        expected = 'nothing: to answer both, set tls.mode = "files" or "ca", and also = "off"'
        yield _Conflict("tls.also", f'"{tls.also}"', expected)
    elif tls.also == tls.mode:
        yield _Conflict("tls.also", f'"{tls.also}"', "nothing, or another value than tls.mode")

    # The mode "files" needs all six files. With `also = "files"`, the agent only trusts the certificates of that mode,
    # which needs just the two CAs. A file is refused if neither `mode` nor `also` is "files".
    for name in ("ca", "cert", "key", "peer_ca", "peer_cert", "peer_key"):
        key = f"tls.{name}"
        path = getattr(tls, name)
        if tls.mode == "files" and path is None:
            yield _Conflict(key, "nothing", 'an absolute path, since tls.mode is "files"')
        elif tls.also == "files" and path is None and name in ("ca", "peer_ca"):
            yield _Conflict(key, "nothing", 'an absolute path, since tls.also is "files"')
        if not tls.uses("files") and path is not None:
            yield _Conflict(key, str(path), f'nothing, or tls.mode = "files": with "{tls.mode}" it is not used')


RESERVED_LATER = re.compile(r"^amzn-s3-demo-|(--x-s3|--table-s3|\.mrap)$")
"""Names that S3 has reserved only after buckets could be created with them."""


def reserved_names(settings: Settings) -> tuple[Problem, ...]:
    """Return a problem if S3 now reserves the bucket's name.

    An older bucket can still have such a name, so only `config check` reports it and the agent starts anyway.
    """
    key = "storage.bucket"
    bucket = settings.storage.bucket
    if RESERVED_LATER.search(bucket) is None:
        return ()
    return (Problem(key, settings.origins[key], f'"{bucket}"', "a bucket name that S3 does not reserve"),)
