"""Checks that the settings agree with each other. Each value on its own is checked by its kind."""

from __future__ import annotations

import re
from collections.abc import Iterator
from datetime import timedelta

from agent.model.settings.combinations import Feature, clash, of_tls
from agent.settings.problems import Problem
from agent.settings.schema import Settings


def conflicts(settings: Settings) -> Iterator[Problem]:
    """Yield a problem for each setting that conflicts with another.

    Each check below yields the parts of a problem: the setting's key, its value as text, and what is expected.
    """
    for key, got, expected in (
        *_ports(settings),
        *_timings(settings),
        *_tls(settings),
        *_dns(settings),
        *_encryption(settings),
        *_login(settings),
    ):
        yield Problem(key, settings.origins[key], got, expected)


def _dns(settings: Settings) -> Iterator[tuple[str, str, str]]:
    if bool(settings.dns.zone_id) != bool(settings.dns.name):
        missing, other = ("dns.name", "dns.zone_id") if settings.dns.zone_id else ("dns.zone_id", "dns.name")
        yield missing, "nothing", f"a value, because {other} is set"


def _encryption(settings: Settings) -> Iterator[tuple[str, str, str]]:
    if settings.storage.kms_key_id and settings.storage.encryption == "AES256":
        yield "storage.encryption", '"AES256"', '"auto", or no storage.kms_key_id: AES256 uses no KMS key'


def _login(settings: Settings) -> Iterator[tuple[str, str, str]]:
    if bool(settings.auth.user) != bool(settings.auth.password_file):
        missing, other = ("password_file", "user") if settings.auth.user else ("user", "password_file")
        yield f"auth.{missing}", "nothing", f"a value, because auth.{other} is set"


def _ports(settings: Settings) -> Iterator[tuple[str, str, str]]:
    taken: dict[int, str] = {}
    ports = {f"etcd.{name}": settings.value(f"etcd.{name}") for name in ("client_port", "peer_port", "metrics_port")}
    for key, port in {**ports, "http.listen": settings.http.listen.port}.items():
        assert isinstance(port, int)
        if port in taken:
            yield key, f"port {port}", f"a port that {taken[port]} does not use"
        taken.setdefault(port, key)


def _timings(settings: Settings) -> Iterator[tuple[str, str, str]]:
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
            yield key, settings.toml(key), expected


def _tls(settings: Settings) -> Iterator[tuple[str, str, str]]:
    """Check that `http.tls`, `tls.also` and the TLS files fit the TLS mode."""
    # HTTPS needs a certificate. `clash` looks that up in the table of features that exclude each other.
    if settings.http.tls and (pair := clash({Feature.HTTPS}, of_tls(settings.tls.mode, settings.tls.also))):
        yield "http.tls", "true", f"{pair.fix}: {pair.why}"

    if settings.tls.also and settings.tls.mode == "off":
        yield (
            "tls.also",
            f'"{settings.tls.also}"',
            'nothing: to answer both, set tls.mode = "files" or "ca", and also = "off"',
        )
    elif settings.tls.also == settings.tls.mode:
        yield "tls.also", f'"{settings.tls.also}"', "nothing, or another value than tls.mode"

    # The mode "files" needs all six files. As the other mode of a change it is only trusted, which needs the two CAs.
    for name in ("ca", "cert", "key", "peer_ca", "peer_cert", "peer_key"):
        path = getattr(settings.tls, name)
        if settings.tls.mode == "files" and path is None:
            yield f"tls.{name}", "nothing", 'an absolute path, since tls.mode is "files"'
        elif settings.tls.also == "files" and path is None and name in ("ca", "peer_ca"):
            yield f"tls.{name}", "nothing", 'an absolute path, since tls.also is "files"'
        if not settings.tls.uses("files") and path is not None:
            yield f"tls.{name}", str(path), f'nothing, or tls.mode = "files": with "{settings.tls.mode}" it is not used'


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
