"""Builds the clients from the settings. The loop and the rules see only `Clients` and `Policy`."""

from __future__ import annotations

import os
import threading
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from botocore.exceptions import BotoCoreError

from agent import __version__
from agent.archive.shipper import Shipper
from agent.aws.ebs import Ebs
from agent.aws.elbv2 import Elbv2
from agent.aws.hazards import AwsHazards
from agent.aws.imds import Imds, endpoint_from
from agent.aws.objects import Objects
from agent.aws.proxies import imds_without_proxy
from agent.aws.retries import Retries
from agent.aws.route53 import Route53
from agent.aws.session import Aws
from agent.bucket.chunk_store import S3ChunkStore
from agent.bucket.client import S3Bucket
from agent.bucket.snapshot_store import SnapshotStore
from agent.etcd.client import Deadlines, EtcdClient
from agent.etcd.files.tail import LogTail
from agent.host.client import InstanceHost
from agent.host.disk import DataRoot
from agent.host.etcd_restore import can_bump_revisions, restore_tool
from agent.interfaces import Clients, LogArchive, TlsProbe
from agent.model.addresses import Family, family_of, url_of, wanted
from agent.model.faults import CallError, Refused
from agent.model.ids import InstanceId, PeerUrl
from agent.model.known import UnknownReason
from agent.model.observation import OPERATOR, Me
from agent.model.policy import Policy
from agent.settings.policy import policy
from agent.settings.schema import Settings
from agent.system.clock import SystemClock
from agent.system.root_volume import is_on_root_volume
from agent.system.routes import botocore_environment, routes
from agent.tasks.context import TaskContext
from agent.tasks.dispatch import Tasks
from agent.tasks.replay import ArchiveTasks
from agent.tasks.runner import ThreadTaskRunner
from agent.tls.mutual_handshakes import MutualHandshakes
from agent.wiring.addressed_cloud import AddressedCloud, EtcdAtAnyAddress
from agent.wiring.call_counter import CallCounter, NullCounter, count_refusals_separately
from agent.wiring.credentials import login
from agent.wiring.iam_scope import volume_owner
from agent.wiring.local_etcd import etcd_may_be_running, etcd_settings, peer_url_on_disk, replay_etcd, supervisor
from agent.wiring.other_agents import HttpAgents
from agent.wiring.tls_files import client_tls_files, operators_authorities, server_tls_files

if TYPE_CHECKING:
    from agent.tls.authorities import AuthorityStore
    from agent.tls.certificates import InstanceCertificates


@dataclass(frozen=True, slots=True)
class Wired:
    """Everything that an agent needs to run rounds."""

    aws: Aws
    clients: Clients
    policy: Policy
    me: Me
    tasks: Tasks
    store: SnapshotStore
    other_addresses: Callable[[], Mapping[str, str]]  # see `AddressedCloud.others`
    shipper: Shipper | None  # None: the log archive is off


@dataclass(frozen=True, slots=True)
class BucketClients:
    """The clients for the bucket, which need only AWS credentials."""

    bucket: S3Bucket
    store: SnapshotStore
    policy: Policy
    chunks: S3ChunkStore


@dataclass(frozen=True, slots=True)
class OperatorClients:
    """The clients for an operator's command, on an instance or elsewhere: the bucket, EC2 and etcd."""

    bucket: S3Bucket
    store: SnapshotStore
    chunks: S3ChunkStore
    policy: Policy
    clock: SystemClock
    me: Me  # `OPERATOR` if IMDS does not answer
    cloud: AddressedCloud
    etcd: EtcdClient
    peer_url: Callable[[str], PeerUrl]
    ebs: Ebs
    can_bump_revisions: Callable[[], bool]
    """Whether the local restore tool can bump revisions. Meaningful only on an instance of the cluster."""


def metadata(settings: Settings, counter: CallCounter) -> Imds:
    """Return the IMDS client, which identifies this instance and its region."""
    return Imds(
        endpoint_from(os.environ),
        settings.peer_scheme,
        settings.etcd.peer_port,
        on_call=counter.aws_call,
        wanted=lambda: wanted(
            settings.etcd.address_family, peer_url_on_disk(settings), lambda: etcd_may_be_running(settings)
        ),
    )


def wire(settings: Settings, counter: CallCounter | None = None, stop: threading.Event | None = None) -> Wired:
    """Build all clients. Raise Unavailable if IMDS does not answer."""
    counter = counter or NullCounter()
    imds = metadata(settings, counter)
    me = imds.me()
    aws = aws_session(settings, os.environ.get("AWS_REGION") or imds.region(), counter, family_of(me.private_ip))
    bucket, store = _bucket(settings, aws)
    etcd = _etcd(settings, counter)
    steady_clock = SystemClock()  # a stop signal does not cut its sleeps short, so started work can finish
    target_groups = settings.load_balancer.target_groups
    root = settings.etcd.data_root
    id_file = settings.volumes.id_file if settings.volumes.kept else None
    disk = DataRoot(root, steady_clock, me.boot_id, is_on_root_volume(root), id_file)
    agent_policy = policy(settings)
    endpoint = agent_policy.client_url(me.private_ip)
    context = TaskContext(
        settings.cluster.name, me.instance, __version__, endpoint, settings.etcd.binary, agent_policy.quota_bytes
    )
    interval = agent_policy.archive_interval
    chunks = chunk_store(settings, aws.with_on_call(count_refusals_separately(counter.aws_call), _retries()))
    replays = archive_tasks(settings, me.instance, bucket, store, chunks, disk.scratch) if interval else None
    shipper = Shipper(me.instance, interval, chunks, etcd, LogTail(disk.data), steady_clock) if interval else None
    tasks = Tasks(context, steady_clock, bucket, store, etcd, disk, replays)
    cloud = cloud_client(settings, aws, me)
    etcd.others = lambda: cloud.others
    tls = client_tls_files(settings)
    clients = Clients(
        clock=SystemClock(stop),
        metadata=imds,
        cloud=cloud,
        bucket=bucket,
        etcd=etcd,
        host=_host(settings, me, disk, steady_clock),
        task_runner=ThreadTaskRunner(tasks.run, steady_clock),
        dns=Route53(aws, settings.dns.zone_id) if settings.dns.zone_id else None,
        certificates=_certificates(settings, aws, me, agent_policy.certificate_names),
        targets=Elbv2(aws, me.instance, target_groups) if target_groups else None,
        agents=HttpAgents(settings.http.listen.port, steady_clock, agent_policy.patient_trouble_interval),
        archive=None if shipper is None else LogArchive(chunk_store(settings, aws), shipper),
        volume_tags=ebs_client(settings, aws) if settings.volumes.kept else None,
        handshakes=None if tls is None else MutualHandshakes(tls, settings.timing.etcd_status_timeout),
        hazards=_hazards(settings, aws, counter),
        tls=_tls_probe(settings),
    )
    return Wired(aws, clients, agent_policy, me, tasks, store, etcd.others, shipper)


def _hazards(settings: Settings, aws: Aws, counter: CallCounter) -> AwsHazards:
    """Return the client for the AWS settings that can terminate several members at once."""
    session = aws.with_on_call(count_refusals_separately(counter.aws_call))
    return AwsHazards(session, settings.http.listen.port, settings.http.tls)


def ebs_client(settings: Settings, aws: Aws) -> Ebs:
    """Return the client for the cluster's kept volumes."""
    return Ebs(aws, volume_owner(settings), settings.volumes.kms_key_id)


def chunk_store(settings: Settings, aws: Aws) -> S3ChunkStore:
    storage = settings.storage
    return S3ChunkStore(Objects(aws, storage.bucket, storage.prefix, settings.cluster.name, storage.kms_key_id))


def archive_tasks(
    settings: Settings, me: InstanceId, bucket: S3Bucket, store: SnapshotStore, chunks: S3ChunkStore, scratch: Path
) -> ArchiveTasks:
    """Return the work on the log archive, with its working folders below `scratch`."""
    replays = replay_etcd(settings)
    return ArchiveTasks(
        policy(settings), me, SystemClock(), store, chunks, bucket.manifest, bucket.generations, replays, scratch
    )


def operators_archive_tasks(settings: Settings, scratch: Path) -> ArchiveTasks:
    """Return the work on the log archive for a command, on an instance or elsewhere, even if the archive is off now."""
    clients = bucket_only(settings)
    me = _me_or_operator(settings).instance
    return archive_tasks(settings, me, clients.bucket, clients.store, clients.chunks, scratch)


def _retries() -> Retries:
    """Return a new budget of retries. The log archive has its own, so that it cannot use up the loop's."""
    clock = SystemClock()
    return Retries(clock.sleep, clock.elapsed, clock.jitter)


def bucket_only(settings: Settings) -> BucketClients:
    """Build the clients for the bucket. IMDS is not used if the environment names the region."""
    aws = aws_session(settings, _region(settings), NullCounter())
    return BucketClients(*_bucket(settings, aws), policy(settings), chunk_store(settings, aws))


def operator_clients(settings: Settings) -> OperatorClients:
    """Build an operator's clients. Raise Refused if this is not an instance and `discovery.tags` is empty."""
    aws = aws_session(settings, _region(settings), NullCounter())
    me = _me_or_operator(settings)
    tags = settings.discovery.tags
    if me is OPERATOR and not tags:
        hint = "set discovery.tags, or run this on an instance of the cluster"
        raise Refused(f"cannot tell which instances belong to the cluster: {hint}", UnknownReason.OURS)
    bucket, store = _bucket(settings, aws)
    agent_policy = policy(settings)
    scheme = settings.peer_scheme
    cloud = cloud_client(settings, aws, OPERATOR if tags else me)
    etcd = _etcd(settings, NullCounter())
    etcd.others = lambda: cloud.others
    return OperatorClients(
        bucket=bucket,
        store=store,
        chunks=chunk_store(settings, aws),
        policy=agent_policy,
        clock=SystemClock(),
        me=me,
        cloud=cloud,
        etcd=etcd,
        peer_url=lambda address: PeerUrl(url_of(scheme, address, settings.etcd.peer_port)),
        ebs=ebs_client(settings, aws),
        can_bump_revisions=lambda: can_bump_revisions(restore_tool(settings.etcd.binary)),
    )


def _region(settings: Settings) -> str:
    named = os.environ.get("AWS_REGION") or os.environ.get("AWS_DEFAULT_REGION")
    try:
        return named or metadata(settings, NullCounter()).region()
    except CallError as trouble:
        raise Refused(f"set AWS_REGION: the region is unknown ({trouble})", UnknownReason.OURS) from trouble


def _me_or_operator(settings: Settings) -> Me:
    try:
        return metadata(settings, NullCounter()).me()
    except CallError:
        return OPERATOR


def aws_session(settings: Settings, region: str, counter: CallCounter, family: Family = Family.IPV6) -> Aws:
    """Return the AWS session. Raise Refused if the environment names a missing profile or an invalid config file.

    `family` is the family of this instance's address. With the default, only the routes decide how AWS is reached.
    """
    timing = settings.timing
    encryption = settings.storage.encryption
    os.environ.update(botocore_environment(os.environ, routes(), family) | imds_without_proxy(os.environ))
    try:
        return Aws(
            region,
            timing.aws_connect_timeout,
            timing.aws_read_timeout,
            counter.aws_call,
            s3_retries=_retries(),
            s3_encryption="" if encryption == "auto" else encryption,
        )
    except BotoCoreError as error:
        raise Refused(
            f"invalid AWS configuration (AWS_PROFILE, AWS_CONFIG_FILE): {error}", UnknownReason.OURS
        ) from error


def cloud_client(settings: Settings, aws: Aws, me: Me) -> AddressedCloud:
    """Return the EC2 and Auto Scaling client. It gives instance addresses in the family that the local etcd uses."""
    instance = None if me is OPERATOR else me.instance
    etcd = settings.etcd
    family = family_of(me.private_ip) if me.private_ip else wanted(etcd.address_family, None).family or Family.IPV4
    return AddressedCloud(aws, instance, family, settings.discovery.tags, settings.autoscaling.hooks)


def _bucket(settings: Settings, aws: Aws) -> tuple[S3Bucket, SnapshotStore]:
    storage = settings.storage
    where = (storage.bucket, storage.prefix, settings.cluster.name, storage.kms_key_id)
    return S3Bucket(aws, *where), SnapshotStore(aws, *where)


def authority_store(settings: Settings, aws: Aws) -> AuthorityStore:
    """Return the store for `tls.mode = "ca"`. It is imported late, because the signing library costs memory."""
    from agent.tls.authorities import AuthorityStore

    storage = settings.storage
    cluster = "/".join(filter(None, (f"s3://{storage.bucket}", storage.prefix, settings.cluster.name)))
    return AuthorityStore(aws, settings.authority_path, settings.tls.kms_key_id, cluster, SystemClock().wall)


def operators_authority_store(settings: Settings) -> AuthorityStore:
    """Return the authority store with the AWS credentials of the environment."""
    return authority_store(settings, aws_session(settings, _region(settings), NullCounter()))


def _certificates(settings: Settings, aws: Aws, me: Me, names: tuple[str, ...]) -> InstanceCertificates | None:
    """Return the client that issues this instance's certificates, or None unless a TLS mode is `ca`."""
    if not settings.tls.uses("ca"):
        return None
    from agent.tls.certificates import CertifiedInstance, InstanceCertificates

    clock = SystemClock()
    return InstanceCertificates(
        settings.etcd.data_root,
        authority_store(settings, aws),
        CertifiedInstance(me.instance, me.private_ip, names),
        settings.tls.life,
        clock.wall,
        clock.nonce,
        settings.timing.etcd_status_timeout,
        operators_authorities(settings),
    )


def _tls_probe(settings: Settings) -> TlsProbe | None:
    """Return the probe of new connections, or None without TLS."""
    etcd, agent = server_tls_files(settings), client_tls_files(settings)
    if etcd is None or agent is None:
        return None
    from agent.tls.probe import HandshakeProbe

    tls, within = settings.tls, settings.timing.etcd_status_timeout
    return HandshakeProbe(etcd, agent, within, self_issued=tls.mode == "ca", operators_bundles=tls.uses("files"))


def _etcd(settings: Settings, counter: CallCounter) -> EtcdAtAnyAddress:
    timing = settings.timing
    deadlines = Deadlines(timing.etcd_status_timeout, timing.etcd_read_timeout, timing.etcd_membership_timeout)
    return EtcdAtAnyAddress(client_tls_files(settings), deadlines, counter.etcd_call, login(settings))


def _host(settings: Settings, me: Me, disk: DataRoot, clock: SystemClock) -> InstanceHost:
    local = etcd_settings(settings, me.private_ip, disk.data)
    return InstanceHost(
        disk, supervisor(settings, clock), settings.etcd.binary, local, settings.timing.etcd_stop_timeout
    )
