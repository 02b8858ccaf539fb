"""Builds the clients that exist only on an instance, for the daemon and for commands that see what it sees.

`InstanceWiring` extends the `Wiring` of the commands. The loop and the rules get only its `Clients` and `Policy`.

The loop and the tasks use the main session with AWS. The shipper, replays' reads of the log archive and several other
threads use *background sessions* instead. Each has its own budget of retries for S3, so that a failing thread cannot
use up the loop's. That is why some of `Wiring`'s clients of the bucket are overridden here.
"""

import os
import threading
from collections.abc import Mapping
from datetime import datetime
from functools import cached_property, partial
from pathlib import Path

from agent import __version__
from agent.archive.shipper import Shipper
from agent.aws.cloudwatch import put_metrics
from agent.aws.elbv2 import Elbv2
from agent.aws.hazards import AwsHazards
from agent.aws.objects import Objects
from agent.aws.retries import Retries
from agent.aws.route53 import Route53
from agent.aws.session import Aws
from agent.bucket.chunk_store import S3ChunkStore
from agent.bucket.notices import Notices
from agent.bucket.publications import Publications
from agent.bucket.recorded_changes import RecordedChanges
from agent.declared_clients.plan import certificate_life
from agent.etcd.files import bolt
from agent.etcd.files.data_directory import database_in
from agent.etcd.files.tail import LogTail
from agent.host.client import InstanceHost
from agent.host.disk import DataRoot
from agent.host.supervisor import Supervisor
from agent.interfaces import Clients, LogArchive, TlsProbe
from agent.model.addresses import family_of
from agent.model.aws.alarm import Metric
from agent.model.aws.parameters import clients_path
from agent.model.bucket.publication import Publication
from agent.model.faults import try_read
from agent.model.known import known_or
from agent.model.observation import Me
from agent.settings import published
from agent.settings.schema import Settings
from agent.system.clock import SystemClock
from agent.system.root_volume import is_on_root_volume
from agent.tasks.context import TaskContext
from agent.tasks.dispatch import Tasks
from agent.tasks.runner import ThreadTaskRunner
from agent.tls.mutual_handshakes import MutualHandshakes
from agent.tls.pem import read_pem
from agent.wiring import local_etcd
from agent.wiring.addressed_cloud import AddressedCloud
from agent.wiring.call_counter import CallCounter, NullCounter, count_refusals_separately
from agent.wiring.clients import Wiring
from agent.wiring.credentials import login
from agent.wiring.installation import LocalInstallation
from agent.wiring.other_agents import HttpAgents
from agent.wiring.sessions import new_retries
from agent.wiring.tls_files import certificate_sets, client_tls_files, operators_authorities, server_tls_files

# Only TLS needs the library cryptography, which costs memory.
lazy from agent.declared_clients.keeper import ClientKeeper
lazy from agent.declared_clients.parameters import ClientParameters
lazy from agent.tls.certificates import CertifiedInstance, InstanceCertificates
lazy from agent.tls.probe import HandshakeProbe


def wire(settings: Settings, counter: CallCounter | None = None, stop: threading.Event | None = None) -> InstanceWiring:
    """Build all clients of an agent now, so that no thread builds one. Raise Unavailable if IMDS does not answer."""
    wiring = InstanceWiring(settings, counter, stop)
    _ = wiring.clients
    return wiring


class InstanceWiring(Wiring):
    """The wiring of an agent. IMDS must identify the instance, which decides the region and the fleet."""

    def __init__(
        self, settings: Settings, counter: CallCounter | None = None, stop: threading.Event | None = None
    ) -> None:
        """Only the daemon passes `stop`, the event that ends the loop's sleep and its wait for etcd's start."""
        super().__init__(settings, counter)
        self._stop = stop or threading.Event()

        # The daemon does not repeat a read that timed out, as a command does: a round must not wait for that.
        if stop is not None:
            self._retries = Retries

    @cached_property
    def me(self) -> Me:
        """This instance. Unlike `Wiring.me`, this raises if IMDS does not answer, and never gives `OPERATOR`."""
        return self.imds.me()

    @cached_property
    def aws(self) -> Aws:
        """The session with AWS, in this instance's region unless the settings or AWS_REGION name another."""
        family = family_of(self.me.private_ip)
        named_region = self.settings.aws.region or os.environ.get("AWS_REGION")
        return self._new_session(named_region or self._own_region(), family)

    def _by_a_person(self) -> bool:
        """Return False: an agent's credentials count as the instance role's, whatever the environment has."""
        return False

    def _own_region(self) -> str:
        """Return this instance's region. `agent.cli.volumes.wiring` overrides this, to save the request to IMDS."""
        return self.imds.region()

    @cached_property
    def cloud(self) -> AddressedCloud:
        """The client for EC2 and Auto Scaling. Unlike a command's, it always knows this instance."""
        return self.new_cloud(self.me)

    @cached_property
    def clients(self) -> Clients:
        """The clients of a round. Building them also builds `tasks` and `shipper`.

        A client is None if the settings turn its feature off.
        """
        settings = self.settings
        aws = self.aws
        target_groups = settings.load_balancer.target_groups
        tls = client_tls_files(settings)
        return Clients(
            # Only the loop's sleep ends on `stop`. The other clients get `self.clock`, so that started work can finish.
            clock=SystemClock(self._stop),
            metadata=self.imds,
            cloud=self.cloud,
            bucket=self.bucket,
            etcd=self.etcd,
            host=self._host(),
            task_runner=ThreadTaskRunner(self.tasks.run, self.clock),
            dns=Route53(aws, settings.dns.zone_id) if settings.dns.zone_id else None,
            certificates=self._certificates(),
            targets=Elbv2(aws, self.me.instance, target_groups) if target_groups else None,
            agents=HttpAgents(settings.http.listen.port, self.clock, self.policy.patient_trouble_interval),
            archive=None if self.shipper is None else LogArchive(self.chunks, self.shipper),
            volume_tags=self.ebs if settings.volumes.kept else None,
            handshakes=None if tls is None else MutualHandshakes(tls, settings.timing.etcd_status_timeout),
            hazards=self._hazards(),
            tls=_tls_probe(settings),
            installation=LocalInstallation(settings, self._supervisor),
        )

    @cached_property
    def tasks(self) -> Tasks:
        """The code that runs each kind of task."""
        settings = self.settings
        me = self.me
        disk = self._disk
        endpoint = self.policy.client_url(me.private_ip)
        etcd = local_etcd.replay_etcd(settings)
        context = TaskContext(
            cluster=settings.cluster.name,
            instance=me.instance,
            agent=__version__,
            endpoint=endpoint,
            binary=etcd.binary,
            quota_bytes=self.policy.quota_bytes,
            timing_flags=etcd.flags,
            bump_revision=self.policy.bump_revision,
        )
        replays = None  # stays None if the log archive is off, which an `archive_interval` of 0 means
        if self.policy.archive_interval:
            replays = self._archive_tasks(self.bucket, self.store, self._background_chunks, disk.scratch)
        return Tasks(context, self.clock, self.bucket, self.store, self.etcd, disk, replays)

    @cached_property
    def shipper(self) -> Shipper | None:
        """The shipper of the log archive, or None if the archive is off."""
        interval = self.policy.archive_interval
        if not interval:
            return None
        log = LogTail(self._disk.data)
        return Shipper(self.me.instance, interval, self._background_chunks, self.etcd, log, self.clock)

    @property
    def database(self) -> Path:
        """The local member's database, which may not exist."""
        return database_in(self._disk.data)

    # ---- The clients of the background threads
    @cached_property
    def _background_chunks(self) -> S3ChunkStore:
        """The chunks for the shipper and for replays."""
        return S3ChunkStore(self.background_objects())

    @cached_property
    def publications(self) -> Publications:
        return Publications(self.background_objects())

    @cached_property
    def notices(self) -> Notices:
        return Notices(self.background_objects())

    def send_metrics(self, values: Mapping[Metric, float]) -> None:
        """Send these values to CloudWatch, in one call."""
        put_metrics(self._background_session(), self.settings.cluster.name, values)

    def send_image_metric(self) -> None:
        """Tell CloudWatch that this instance's image is old."""
        self.send_metrics({Metric.OLD_IMAGE: 1})

    @cached_property
    def recorded(self) -> RecordedChanges:
        return RecordedChanges(self.background_objects(), self.clock)

    def client_keeper(self) -> ClientKeeper:
        """Return the keeper of the declared clients. It shares no connection with the loop."""
        settings = self.settings
        background = self.background_clients()
        return ClientKeeper(
            background.objects,
            background.client_store,
            ClientParameters(background.aws, clients_path(settings.authority_path), settings.tls.kms_key_id),
            background.authorities,
            self.new_etcd(NullCounter()),
            self.policy.client_url(self.me.private_ip),
            partial(bolt.read_live, bolt.accounts, self.database),
            self.clock.wall,
            certificate_life(settings.tls.life),
            mode_changes=bool(settings.tls.also),
            login=login(settings),
        )

    def background_objects(self) -> Objects:
        """Return the cluster's objects in the bucket, on a new background session."""
        return Objects(self._background_session(), *self._place)

    def background_clients(self) -> Wiring:
        """Return a whole `Wiring` on a background session, for the checks that need several clients."""
        clients = Wiring(self.settings, aws=self._background_session())
        clients.me = self.me  # so that IMDS is not asked again
        return clients

    def _background_session(self) -> Aws:
        """Return a copy of the session with a new budget of retries, whose denied calls raise no alert.

        The alert EtcdAgentDenied must not fire for a role that only lacks optional statements.
        """
        return self.aws.with_on_call(count_refusals_separately(self._counter.aws_call), new_retries())

    # ---- The published settings

    def publication(self, needs_authorities: bool, edited_at: datetime | None = None) -> Publication:
        """Return what this agent publishes: its settings, and the certificates of the CAs.

        If the CAs' file cannot be read, raise Refused if `needs_authorities` is set, and else leave the CAs out. The
        leader's agent sets it, because its publication replaces the newest one, by whose CAs commands verify etcd.
        """
        # A new group on hold has no CA yet. Its settings are published without one, because `tls init --cluster` needs
        # them to create it.
        files = server_tls_files(self.settings)
        is_unissued = files is not None and self.settings.tls.mode == "ca" and not os.path.lexists(files.ca)
        authorities = ""
        if files is not None and not is_unissued:
            read = partial(read_pem, files.ca)
            authorities = read() if needs_authorities else known_or(try_read(read), "")

        written = self.me.instance, __version__, self.clock.wall(), self.me.location
        return Publication(self._published_values, authorities, *written, edited_at)

    @cached_property
    def _published_values(self) -> dict[str, object]:
        return published.values_of(self.settings)

    # ---- The parts of `clients`
    @cached_property
    def _disk(self) -> DataRoot:
        root = self.settings.etcd.data_root
        volumes = self.settings.volumes
        id_file = volumes.id_file if volumes.kept else None
        return DataRoot(root, self.clock, self.me.boot_id, is_on_root_volume(root), id_file)

    @cached_property
    def _supervisor(self) -> Supervisor:
        return local_etcd.supervisor(self.settings, self.clock, self._stop.is_set)

    def _host(self) -> InstanceHost:
        settings = self.settings
        local = local_etcd.etcd_settings(settings, self.me.private_ip, self._disk.data)
        stop_timeout = settings.timing.etcd_stop_timeout
        memory_copy = local_etcd.memory_copy(settings)
        return InstanceHost(self._disk, self._supervisor, settings.etcd.binary, local, stop_timeout, memory_copy)

    def _hazards(self) -> AwsHazards:
        """Return the client that reads the AWS settings which can terminate several members at once.

        As with a background session, its denied calls raise no alert.
        """
        aws = self.aws.with_on_call(count_refusals_separately(self._counter.aws_call))
        http = self.settings.http
        return AwsHazards(aws, http.listen.port, http.tls, self.settings.autoscaling.hooks)

    def _certificates(self) -> InstanceCertificates | None:
        """Return the client that issues this instance's certificates, or None unless a TLS mode is `ca`."""
        settings = self.settings
        if not settings.tls.uses("ca"):
            return None
        return InstanceCertificates(
            certificate_sets(settings),
            self.authorities,
            CertifiedInstance(self.me.instance, self.me.private_ip, self.policy.certificate_names),
            settings.tls.life,
            self.clock.wall,
            self.clock.nonce,
            settings.timing.etcd_status_timeout,
            operators_authorities(settings),
        )


def _tls_probe(settings: Settings) -> TlsProbe | None:
    """Return the probe of new connections, or None without TLS."""
    etcd = server_tls_files(settings)
    agent = client_tls_files(settings)
    if etcd is None or agent is None:
        return None
    tls = settings.tls
    within = settings.timing.etcd_status_timeout
    return HandshakeProbe(etcd, agent, within, self_issued=tls.mode == "ca", operators_bundles=tls.uses("files"))
