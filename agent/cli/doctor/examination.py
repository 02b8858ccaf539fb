"""Runs doctor's checks in order, for an image or for an instance.

Third-party libraries are imported late, so that a broken library in an image is a finding and not a traceback.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import timedelta
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from agent.cli.doctor import installation
from agent.cli.doctor.file_info import Account, entry
from agent.cli.doctor.finding import Finding, unknown
from agent.cli.doctor.known import known
from agent.model.addresses import url_of
from agent.model.faults import Refused
from agent.model.host.disk import EtcdProcess, EtcdRunning
from agent.model.known import Unknown, UnknownReason, known_or
from agent.settings.schema import Problem, Settings
from agent.system.sockets import ANY

if TYPE_CHECKING:
    from agent.aws.imds import Imds
    from agent.aws.session import Aws
    from agent.model.ids import VolumeId
    from agent.model.observation import Me
    from agent.system.clock import SystemClock

SYSTEMD_RUN_DIR = Path("/run/systemd/system")
"""A directory that exists if systemd is PID 1: sd_booted(3)."""


def examine_image(settings: Settings, settings_file: Path, missing: Sequence[Problem]) -> Iterator[Finding]:
    """Run the checks that need no AWS, IMDS or running service."""
    data_root = settings.etcd.data_root
    yield from installation.judge_image_settings(missing)
    facts = installation.installation(settings_file, data_root)
    yield from _versions(settings, facts)
    yield from installation.judge(facts, data_root, by_systemd=settings.etcd.supervisor == "systemd")
    yield from installation.judge_image_data_root(facts.data_root, data_root)
    if settings.volumes.kept and not facts.broken_imports:
        yield from _kept_units()


def examine_instance(settings: Settings, settings_file: Path) -> Iterator[Finding]:
    """Run all checks of an instance. This is safe while the agent and etcd are running."""
    from agent.cli.doctor import disk
    from agent.system.clock import SystemClock
    from agent.wiring.clients import NullCounter, metadata, supervisor

    disk.lower_priority()
    clock = SystemClock()
    facts = installation.installation(settings_file, settings.etcd.data_root)
    imds = known(lambda: metadata(settings, NullCounter()))
    me = imds if isinstance(imds, Unknown) else known(imds.me)
    etcd = known(supervisor(settings, clock).state)
    yield from _versions(settings, facts)
    yield from _installed(settings, facts)
    account = facts.account if settings.etcd.supervisor == "systemd" else None  # otherwise the user is unknown
    yield from _disk(settings, account, etcd, me, clock)
    if settings.volumes.kept:
        yield from _kept_disk(settings)
    yield from _ports(settings, etcd, me)
    yield from _tls(settings, account, me, clock)
    yield from _clock_and_aws(settings, imds, me, clock)
    yield from _log_archive(settings)


def _versions(settings: Settings, facts: installation.Installation) -> Iterator[Finding]:
    if facts.broken_imports:
        why = "not checked: the agent's libraries cannot be imported"
        yield unknown("etcd-version", why, "etcd may be missing, or lose data", "fix the libraries first")
        return
    from agent.cli.doctor import versions
    from agent.cli.doctor import versions as looking_at_versions

    wants_bump = settings.snapshots.bump_revision > 0
    installed = looking_at_versions.versions(settings.etcd.binary, wants_bump=wants_bump)
    yield from versions.judge(installed)
    if extra := dict(settings.etcd.extra):
        verdicts = looking_at_versions.flags(settings.etcd.binary, installed.etcd, extra)
        yield from versions.judge_flags(installed.etcd, extra, verdicts)


def _installed(settings: Settings, facts: installation.Installation) -> Iterator[Finding]:
    by_systemd = settings.etcd.supervisor == "systemd"
    if by_systemd or SYSTEMD_RUN_DIR.exists():
        yield from installation.judge(facts, settings.etcd.data_root, by_systemd=by_systemd)
    else:
        yield from installation.judge_without_systemd(facts)


# ---- this machine ---------------------------------------------------------------------------------------------------


def _disk(
    settings: Settings,
    account: Account | None,
    etcd: EtcdProcess | Unknown,
    me: Me | Unknown,
    clock: SystemClock,
) -> Iterator[Finding]:
    from agent.cli.doctor import disk
    from agent.cli.doctor import disk as judging

    metrics = url_of("http", _address(me), settings.etcd.metrics_port) if isinstance(etcd, EtcdRunning) else None
    facts = disk.disk(settings.etcd.data_root, clock, metrics)
    heartbeat = timedelta(milliseconds=settings.etcd.heartbeat_ms)
    yield from judging.judge(facts, account, settings.etcd.quota_backend_bytes, heartbeat)


def _kept_units() -> Iterator[Finding]:
    from agent.cli.doctor import kept_volumes
    from agent.cli.doctor import kept_volumes as judging

    yield from judging.judge_units(kept_volumes.units())


def _kept_disk(settings: Settings) -> Iterator[Finding]:
    from agent.cli.doctor import kept_volumes
    from agent.cli.doctor import kept_volumes as judging

    if settings.etcd.supervisor == "systemd" or SYSTEMD_RUN_DIR.exists():
        yield from _kept_units()
    else:
        impact, fix = "not checked: what attaches and detaches the volume", "check the program that starts the agent"
        yield unknown("kept-units", "systemd does not run here", impact, fix)
    root = settings.etcd.data_root
    yield from judging.judge_mount(_named_volume(settings), known(lambda: kept_volumes.volume_under(root)), root)


def _named_volume(settings: Settings) -> VolumeId | Unknown:
    from agent.host import kept_volume

    return known(lambda: kept_volume.attached(settings.volumes.id_file))


def _ports(settings: Settings, etcd: EtcdProcess | Unknown, me: Me | Unknown) -> Iterator[Finding]:
    """Find the processes that listen on the ports of etcd and the agent, and judge them."""
    from agent.cli.doctor import ports
    from agent.cli.doctor import ports as judging

    by_use = {
        "client": settings.etcd.client_port,
        "peer": settings.etcd.peer_port,
        "metrics": settings.etcd.metrics_port,
    }
    listen = settings.http.listen
    host = _address(me) if listen.host in ANY else listen.host
    found = known(lambda: ports.listeners(frozenset({_address(me), host}), frozenset({*by_use.values(), listen.port})))
    yield from judging.judge(
        judging.PortFacts(
            ports=by_use,
            agent_port=listen.port,
            listeners=found,
            etcd=etcd,
            agent=known(lambda: _agent_instance(settings)),
            me=me if isinstance(me, Unknown) else me.instance,
            etcd_files=known(lambda: ports.open_files_limit(etcd.pid)) if isinstance(etcd, EtcdRunning) else None,
        )
    )


def _agent_instance(settings: Settings) -> str:
    """Return the instance ID that the running agent reports. It is empty until the first round has ended."""
    from agent.wiring.status_client import read_agent_status

    status = read_agent_status(settings)
    if "decision" not in status:
        raise Refused("the response is not an agent's status", UnknownReason.MALFORMED)
    return str(status.get("instance") or "")


def _address(me: Me | Unknown) -> str:
    """Return the private address, or loopback without IMDS. etcd's client port and the agent also listen there."""
    return "127.0.0.1" if isinstance(me, Unknown) else me.private_ip


def _tls(settings: Settings, account: Account | None, me: Me | Unknown, clock: SystemClock) -> Iterator[Finding]:
    from agent.cli.doctor import certificates
    from agent.cli.doctor import certificates as judging

    pairs = certificates.pairs(_tls_files(settings), _address(me))
    yield from judging.judge(settings.tls.mode, pairs, account, clock.wall())
    yield from judging.judge_change(settings.tls.also)
    password = settings.auth.password_file
    if password is not None:
        yield from judging.judge_password(known(lambda: entry(password)), password, account)


def _tls_files(settings: Settings) -> Mapping[str, tuple[Path | None, Path | None, Path | None]]:
    """Return each (certificate, key, CA) under its label. In mode `ca` there are none until they are issued."""
    tls = settings.tls
    if tls.mode != "ca":
        return {
            "tls.cert with tls.key and tls.ca": (tls.cert, tls.key, tls.ca),
            "tls.peer_cert with tls.peer_key and tls.peer_ca": (tls.peer_cert, tls.peer_key, tls.peer_ca),
        }
    from agent.tls.certificates import server_tls

    issued = server_tls(settings.etcd.data_root)
    if known(lambda: entry(issued.cert)) is None:
        return {}
    return {
        str(issued.cert): (issued.cert, issued.key, issued.ca),
        str(issued.peer_cert): (issued.peer_cert, issued.peer_key, issued.peer_ca),
    }


def _log_archive(settings: Settings) -> Iterator[Finding]:
    from agent.cli.doctor import log_archive
    from agent.host.client import EtcdBinary
    from agent.summary.document import summary_in
    from agent.wiring.status_client import read_agent_status

    status = known(lambda: read_agent_status(settings, fresh=True))
    summary = None if isinstance(status, Unknown) else summary_in(status)
    version = known(EtcdBinary(settings.etcd.binary).version)
    archive = None if summary is None else summary.backups.log_archive
    yield from log_archive.judge(settings.snapshots.archive_interval, version, archive)


# ---- AWS ------------------------------------------------------------------------------------------------------------


def _clock_and_aws(settings: Settings, imds: Imds | Unknown, me: Me | Unknown, clock: SystemClock) -> Iterator[Finding]:
    from agent.cli.doctor import clock as looking_at_clocks
    from agent.cli.doctor import clock as time

    region = known(lambda: _region(imds))
    if isinstance(region, Unknown):
        yield from time.judge(region, known(looking_at_clocks.time_service))
        yield unknown("aws", region, "fleet, permissions and bucket were not checked", "set AWS_REGION, or fix IMDS")
        return
    date = known(lambda: looking_at_clocks.compare_with_s3(settings.storage.bucket, region, clock.wall))
    yield from time.judge(date, known(looking_at_clocks.time_service))
    yield from _aws(settings, region, imds, me)


def _region(imds: Imds | Unknown) -> str:
    named = os.environ.get("AWS_REGION") or os.environ.get("AWS_DEFAULT_REGION")
    if named:
        return named
    if isinstance(imds, Unknown):
        raise Refused(imds.detail, UnknownReason.OURS)
    return imds.region()


def _aws(settings: Settings, region: str, imds: Imds | Unknown, me: Me | Unknown) -> Iterator[Finding]:
    """Run the checks that call AWS: discovery, the groups' hazards, the bucket, kept volumes and permissions."""
    from agent.aws.hazards import look
    from agent.aws.objects import Objects
    from agent.cli.doctor import bucket, discovery, hazards, permissions
    from agent.model.observation import OPERATOR
    from agent.wiring.clients import NullCounter, aws_session, cloud_client
    from agent.wiring.iam_scope import iam_scope

    storage, tags = settings.storage, settings.discovery.tags
    aws = known(lambda: aws_session(settings, region, NullCounter()))
    if isinstance(aws, Unknown):
        yield unknown("aws", aws, "fleet, permissions and bucket were not checked", "fix the agent's environment")
        return
    instance_id = None if isinstance(me, Unknown) else me.instance
    here = OPERATOR if isinstance(me, Unknown) else me
    cloud = (
        cloud_client(settings, aws, here)
        if instance_id or tags
        else Unknown(UnknownReason.OURS, "no instance ID and no tags")
    )
    found = discovery.discovery(imds, me, tags, cloud, settings.etcd.peer_port)
    yield from discovery.judge(found)
    groups = found.groups
    if groups:
        listen = settings.http.listen
        yield from hazards.judge(known(lambda: look(aws, groups, listen.port, agent_tls=settings.http.tls)))

    objects = Objects(aws, storage.bucket, storage.prefix, settings.cluster.name, storage.kms_key_id)
    rules = bucket.bucket(objects)
    yield from bucket.judge(rules)
    scope = iam_scope(settings)
    context = permissions.TrialContext(
        aws, objects, found.own_group, instance_id or "", rules.precondition, scope.parameters, scope.target_groups
    )
    if settings.volumes.kept:
        context = replace(context, volume=known_or(_named_volume(settings), ""))
        yield from _kept_in_aws(settings, aws, me)
    yield from permissions.judge(permissions.trials(context, scope))


def _kept_in_aws(settings: Settings, aws: Aws, me: Me | Unknown) -> Iterator[Finding]:
    """Without a volume's ID or IMDS there is no volume to check, and other findings say why."""
    from agent.cli.doctor import kept_volumes
    from agent.cli.volumes.listing import operators_volumes
    from agent.wiring.clients import ebs_client

    ebs = ebs_client(settings, aws)
    named = _named_volume(settings)
    if not isinstance(named, Unknown) and not isinstance(me, Unknown):
        yield from kept_volumes.judge_own(named, known(partial(ebs.attached_to, me.instance)), me, ebs.owner)
    yield from kept_volumes.judge_places(known(lambda: operators_volumes(settings).inventory().items()))
