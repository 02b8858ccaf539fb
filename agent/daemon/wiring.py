"""Settings in, doors out: the only place that knows both. The rest of the agent sees `Clients` and `Policy`."""

from __future__ import annotations

import os
import threading
from collections.abc import Callable
from dataclasses import dataclass
from datetime import timedelta
from typing import TYPE_CHECKING, Protocol

from botocore.exceptions import BotoCoreError

from agent import __version__
from agent.aws.ec2 import Ec2Cloud
from agent.aws.elbv2 import Elbv2
from agent.aws.imds import Imds, endpoint_from
from agent.aws.permissions import Scope
from agent.aws.proxies import imds_without_proxy
from agent.aws.retries import Retries
from agent.aws.route53 import Route53
from agent.aws.session import Aws
from agent.bucket.client import S3Bucket
from agent.bucket.snapshot_store import SnapshotStore
from agent.etcd.auth import Login
from agent.etcd.channels import TlsFiles
from agent.etcd.client import Deadlines, EtcdClient
from agent.host import etcd_log
from agent.host.client import InstanceHost
from agent.host.disk import DataRoot
from agent.host.etcd_launch import EtcdSettings, ServerTls
from agent.host.etcd_restore import can_bump_revisions, restore_tool
from agent.host.supervisor import Supervisor
from agent.host.supervisor_process import ProcessSupervisor
from agent.host.supervisor_systemd import SystemdSupervisor
from agent.interfaces import Clients
from agent.model.addresses import Family, family_of, in_url, wanted
from agent.model.disk import Data, EtcdRunning
from agent.model.dns import DnsNames
from agent.model.faults import Refused, Trouble
from agent.model.ids import InstanceId, PeerUrl
from agent.model.known import UnknownReason
from agent.model.observation import Me
from agent.model.policy import Policy
from agent.peers.addressed_cloud import AddressedCloud, EtcdAtAnyAddress
from agent.peers.other_agents import HttpAgents
from agent.settings.schema import Settings
from agent.system.clock import SystemClock
from agent.system.root_volume import is_on_root_volume
from agent.system.routes import for_botocore, routes
from agent.tasks.context import TaskContext
from agent.tasks.dispatch import Tasks
from agent.tasks.runner import ThreadTaskRunner

if TYPE_CHECKING:
    from agent.tls.authorities import AuthorityStore
    from agent.tls.certificates import InstanceCertificates


class Counting(Protocol):
    """Hears of every call to AWS and to etcd: the metrics, or nobody."""

    def aws_call(self, service: str, operation: str, result: str, seconds: float) -> None: ...

    def etcd_call(self, method: str, result: str, seconds: float) -> None: ...


class Silence:
    """Nobody listens: for commands that run once."""

    def aws_call(self, service: str, operation: str, result: str, seconds: float) -> None:
        pass

    def etcd_call(self, method: str, result: str, seconds: float) -> None:
        pass


@dataclass(frozen=True, slots=True)
class Wired:
    """One agent, ready to play rounds."""

    aws: Aws
    clients: Clients
    policy: Policy
    me: Me
    errands: Tasks
    store: SnapshotStore


@dataclass(frozen=True, slots=True)
class BucketSide:
    """The bucket alone: what works wherever AWS credentials do."""

    bucket: S3Bucket
    store: SnapshotStore
    policy: Policy


@dataclass(frozen=True, slots=True)
class CommandPost:
    """What an operator decides by, on an instance or elsewhere: bucket, EC2 and every etcd that answers."""

    bucket: S3Bucket
    store: SnapshotStore
    policy: Policy
    clock: SystemClock
    me: Me  # `OPERATOR` where IMDS does not say
    cloud: Ec2Cloud
    etcd: EtcdClient
    peer_url: Callable[[str], PeerUrl]
    can_bump_revisions: Callable[[], bool]
    """Of the restore tool on this machine, which says something of the others only on an instance of the fleet."""


OPERATOR = Me(InstanceId("operator"), private_ip="", peer_url=PeerUrl(""), boot_id="")
"""A machine that is no instance, as far as it can tell."""


def metadata(settings: Settings, counting: Counting) -> Imds:
    """The door to IMDS, which tells who we are and in which region."""
    return Imds(
        endpoint_from(os.environ),
        _scheme(settings),
        settings.etcd.peer_port,
        on_call=counting.aws_call,
        wanted=lambda: wanted(settings.etcd.address_family, _peer_url_on_disk(settings), lambda: _may_run(settings)),
    )


def _may_run(settings: Settings) -> bool:
    """Whether etcd runs here, or nobody can tell."""
    try:
        return isinstance(supervisor(settings, SystemClock()).state(), EtcdRunning)
    except Trouble:
        return True


def _peer_url_on_disk(settings: Settings) -> PeerUrl | None:
    """Of the member whose data is here. A disk that cannot be read keeps no agent from starting: it is to say so."""
    try:
        found = DataRoot(settings.etcd.data_root, SystemClock(), boot_id="").read()
    except Trouble:
        return None
    return found.identity.peer_url if found.identity is not None and found.data is Data.PRESENT else None


def wire(settings: Settings, counting: Counting | None = None, stop: threading.Event | None = None) -> Wired:
    """All doors. Asks IMDS who we are: raises Unavailable where it does not answer."""
    counting = counting or Silence()
    imds = metadata(settings, counting)
    me = imds.me()
    aws = aws_of(settings, os.environ.get("AWS_REGION") or imds.region(), counting, family_of(me.private_ip))
    bucket, store = _bucket(settings, aws)
    etcd = _etcd(settings, counting)
    patient = SystemClock()  # not ended by a stop: what was begun is waited for
    balanced = settings.load_balancer.target_groups
    root = settings.etcd.data_root
    disk = DataRoot(root, patient, me.boot_id, on_root=is_on_root_volume(root))
    chosen = policy(settings)
    place = TaskContext(
        settings.cluster.name, me.instance, __version__, chosen.client_url(me.private_ip), settings.etcd.binary
    )
    errands = Tasks(place, patient, bucket, store, etcd, disk)
    cloud = cloud_of(settings, aws, me)
    etcd.others = lambda: cloud.others
    clients = Clients(
        clock=SystemClock(stop),
        metadata=imds,
        cloud=cloud,
        bucket=bucket,
        etcd=etcd,
        host=_host(settings, me, disk, patient),
        task_runner=ThreadTaskRunner(errands.run, patient),
        dns=Route53(aws, settings.dns.zone_id) if settings.dns.zone_id else None,
        certificates=_certificates(settings, aws, me, chosen.certificate_names),
        targets=Elbv2(aws, me.instance, balanced) if balanced else None,
        agents=HttpAgents(settings.http.listen.port, patient, chosen.patient_trouble_interval),
    )
    return Wired(aws, clients, chosen, me, errands, store)


def bucket_only(settings: Settings) -> BucketSide:
    """No IMDS where `AWS_REGION` says which region: for an operator's machine."""
    bucket, store = _bucket(settings, aws_of(settings, _region(settings), Silence()))
    return BucketSide(bucket, store, policy(settings))


def command_post(settings: Settings) -> CommandPost:
    """Without `discovery.tags` only an instance of the fleet knows which fleet: Refused elsewhere."""
    aws = aws_of(settings, _region(settings), Silence())
    me, tags = _me_or_operator(settings), settings.discovery.tags
    if me is OPERATOR and not tags:
        hint = "set discovery.tags, or run this on an instance of the fleet"
        raise Refused(f"nothing says which instances belong to the cluster: {hint}", UnknownReason.OURS)
    bucket, store = _bucket(settings, aws)
    chosen, scheme = policy(settings), _scheme(settings)
    cloud, etcd = cloud_of(settings, aws, OPERATOR if tags else me), _etcd(settings, Silence())
    etcd.others = lambda: cloud.others
    return CommandPost(
        bucket=bucket,
        store=store,
        policy=chosen,
        clock=SystemClock(),
        me=me,
        cloud=cloud,
        etcd=etcd,
        peer_url=lambda address: PeerUrl(f"{scheme}://{in_url(address)}:{settings.etcd.peer_port}"),
        can_bump_revisions=lambda: can_bump_revisions(restore_tool(settings.etcd.binary)),
    )


def _region(settings: Settings) -> str:
    named = os.environ.get("AWS_REGION") or os.environ.get("AWS_DEFAULT_REGION")
    try:
        return named or metadata(settings, Silence()).region()
    except Trouble as trouble:
        raise Refused(
            f"set AWS_REGION: nothing else names the region here ({trouble})", UnknownReason.OURS
        ) from trouble


def _me_or_operator(settings: Settings) -> Me:
    try:
        return metadata(settings, Silence()).me()
    except Trouble:
        return OPERATOR


def aws_of(settings: Settings, region: str, counting: Counting, family: Family = Family.IPV6) -> Aws:
    """Refused where the environment names a profile that there is not, or a file that makes no sense.

    `family` is that of the instance's address; where there is none, the routes alone decide how AWS is reached.
    """
    timing = settings.timing
    clock, encryption = SystemClock(), settings.storage.encryption
    os.environ.update(for_botocore(os.environ, routes(), family) | imds_without_proxy(os.environ))
    try:
        return Aws(
            region,
            timing.aws_connect_timeout,
            timing.aws_read_timeout,
            counting.aws_call,
            s3_retries=Retries(clock.sleep, clock.elapsed, clock.jitter),
            s3_encryption="" if encryption == "auto" else encryption,
        )
    except BotoCoreError as error:
        raise Refused(f"AWS's own settings (AWS_PROFILE, AWS_CONFIG_FILE): {error}", UnknownReason.OURS) from error


def cloud_of(settings: Settings, aws: Aws, me: Me) -> AddressedCloud:
    """EC2 and Auto Scaling, with each instance's address in the family that etcd uses here."""
    mine, etcd = None if me is OPERATOR else me.instance, settings.etcd
    family = family_of(me.private_ip) if me.private_ip else wanted(etcd.address_family, None).family or Family.IPV4
    return AddressedCloud(aws, mine, family, settings.discovery.tags, settings.autoscaling.hooks)


def _bucket(settings: Settings, aws: Aws) -> tuple[S3Bucket, SnapshotStore]:
    storage = settings.storage
    where = (storage.bucket, storage.prefix, settings.cluster.name, storage.kms_key_id)
    return S3Bucket(aws, *where), SnapshotStore(aws, *where)


def _scheme(settings: Settings) -> str:
    return "http" if settings.tls.mode == "off" else "https"


def authority_store(settings: Settings, aws: Aws) -> AuthorityStore:
    """For `tls.mode = "ca"` alone: what signs costs memory, and is imported by whoever needs it."""
    from agent.tls.authorities import AuthorityStore

    storage = settings.storage
    cluster = "/".join(filter(None, (f"s3://{storage.bucket}", storage.prefix, settings.cluster.name)))
    return AuthorityStore(aws, settings.authority_path, settings.tls.kms_key_id, cluster, SystemClock().wall)


def operators_authority_store(settings: Settings) -> AuthorityStore:
    """With whatever credentials the environment has."""
    return authority_store(settings, aws_of(settings, _region(settings), Silence()))


def _certificates(settings: Settings, aws: Aws, me: Me, names: tuple[str, ...]) -> InstanceCertificates | None:
    if settings.tls.mode != "ca":
        return None
    from agent.tls.certificates import Here, InstanceCertificates

    clock = SystemClock()
    return InstanceCertificates(
        settings.etcd.data_root,
        authority_store(settings, aws),
        Here(me.instance, me.private_ip, names),
        settings.tls.life,
        clock.wall,
        clock.nonce,
        settings.timing.etcd_status_timeout,
    )


def _certificate_names(settings: Settings) -> tuple[str, ...]:
    """Each once: those of `tls.names`, then the cluster's own in DNS."""
    dns = settings.dns.name
    names = [each.strip() for each in settings.tls.names.split(",") if each.strip()]
    return tuple(dict.fromkeys([*names, *([dns, f"*.{dns}"] if dns else [])]))


def _etcd(settings: Settings, counting: Counting) -> EtcdAtAnyAddress:
    timing = settings.timing
    deadlines = Deadlines(timing.etcd_status_timeout, timing.etcd_read_timeout, timing.etcd_membership_timeout)
    auth = settings.auth
    login = Login(auth.user, auth.password_file) if auth.password_file is not None else None
    return EtcdAtAnyAddress(_client_tls(settings), deadlines, counting.etcd_call, login)


def _client_tls(settings: Settings) -> TlsFiles | None:
    tls = settings.tls
    if tls.mode == "ca":
        from agent.tls.certificates import client_tls

        return client_tls(settings.etcd.data_root)
    if tls.mode != "files" or tls.ca is None:
        return None
    return TlsFiles(tls.ca, tls.cert, tls.key)


def server_tls_of(settings: Settings) -> ServerTls | None:
    """The files that etcd serves with; None where it speaks plain HTTP."""
    tls = settings.tls
    if tls.mode == "ca":
        from agent.tls.certificates import server_tls

        return server_tls(settings.etcd.data_root)
    files = (tls.ca, tls.cert, tls.key, tls.peer_ca, tls.peer_cert, tls.peer_key)
    given = [each for each in files if each is not None]
    return ServerTls(*given) if tls.mode == "files" and len(given) == len(files) else None


def supervisor(settings: Settings, clock: SystemClock) -> Supervisor:
    """Who runs etcd here."""
    etcd = settings.etcd
    if etcd.supervisor == "process":
        return ProcessSupervisor(etcd.binary, etcd.data_root, etcd.data_root / etcd_log.NAME, clock)
    return SystemdSupervisor(etcd.data_root, clock, etcd.binary)


def _host(settings: Settings, me: Me, disk: DataRoot, clock: SystemClock) -> InstanceHost:
    etcd = settings.etcd
    launched_with = EtcdSettings(
        data_dir=disk.data,
        private_ip=me.private_ip,
        client_port=etcd.client_port,
        metrics_port=etcd.metrics_port,
        peer_port=etcd.peer_port,
        quota_backend_bytes=etcd.quota_backend_bytes,
        auto_compaction_retention=etcd.auto_compaction_retention,
        heartbeat_ms=etcd.heartbeat_ms,
        election_ms=etcd.election_ms,
        tls=server_tls_of(settings),
        extra=etcd.extra,
    )
    return InstanceHost(
        disk, supervisor(settings, clock), etcd.binary, launched_with, settings.timing.etcd_stop_timeout
    )


def _names(settings: Settings) -> DnsNames | None:
    if not settings.dns.name:
        return None
    service = "_etcd-client-ssl._tcp" if settings.tls.mode != "off" else "_etcd-client._tcp"
    return DnsNames(f"{settings.dns.name}.", settings.dns.ttl, service)


def policy(settings: Settings) -> Policy:
    """What decisions depend on, out of the settings."""
    timing, snapshots = settings.timing, settings.snapshots
    return Policy(
        cluster=settings.cluster.name,
        agent_version=__version__,
        client_scheme=_scheme(settings),
        client_port=settings.etcd.client_port,
        loop_interval=timing.loop_interval,
        busy_interval=timing.busy_interval,
        patient_interval=timing.patient_interval,
        fleet_interval=timing.fleet_interval,
        groups_interval=timing.groups_interval,
        trouble_interval=timing.trouble_fleet_interval,
        patient_trouble_interval=timing.patient_trouble_fleet_interval,
        head_interval=timing.head_interval,
        founding_grace=timing.founding_grace,
        report_interval=timing.report_interval,
        report_max_age=timing.report_max_age,
        leaderless_grace=timing.leaderless_grace,
        join_timeout=timing.join_timeout,
        address_grace=timing.address_grace,
        restart_backoff_max=timing.etcd_restart_backoff_max,
        snapshot_interval=snapshots.interval,
        keep_newest=snapshots.keep_newest,
        keep_hourly=snapshots.keep_hourly,
        keep_daily=snapshots.keep_daily,
        drill_interval=snapshots.drill_interval,
        bump_revision=snapshots.bump_revision,
        metrics_port=settings.etcd.metrics_port,
        quota_bytes=settings.etcd.quota_backend_bytes,
        etcd_extra=settings.etcd.extra,
        defragment=settings.maintenance.defragment,
        defragment_size=settings.maintenance.defragment_size,
        defragment_share=settings.maintenance.defragment_percent / 100,
        maintenance_after=settings.maintenance.after,
        nospace=settings.maintenance.nospace,
        drain=timing.drain,
        dns=_names(settings),
        target_groups=settings.load_balancer.target_groups,
        protect_voters=settings.autoscaling.protect_voters,
        replace_unhealthy=settings.autoscaling.replace_unhealthy,
        issues_certificates=settings.tls.mode == "ca",
        certificate_names=_certificate_names(settings),
    )


def scope_of(settings: Settings, groups: tuple[str, ...] = (), partition: str = "aws") -> Scope:
    """What these settings say about the policy. Groups that are named need no tags."""
    storage = settings.storage
    return Scope(
        bucket=storage.bucket,
        root=f"{storage.prefix}/{settings.cluster.name}/".lstrip("/"),
        tags=() if groups else settings.discovery.tags,
        groups=groups,
        kms_key_id=storage.kms_key_id,
        drills=settings.snapshots.drill_interval > timedelta(0),
        protects=settings.autoscaling.protect_voters,
        replaces=settings.autoscaling.replace_unhealthy,
        zone_id=settings.dns.zone_id,
        parameters=settings.authority_path,
        parameters_key_id=settings.tls.kms_key_id,
        target_groups=settings.load_balancer.target_groups,
        partition=partition,
    )
