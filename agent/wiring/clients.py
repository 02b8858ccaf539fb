"""Builds the clients from the settings, on an instance or on an operator's machine.

A client is built when it is first used, and IMDS is asked only for what that client needs. So a command that uses only
the bucket works without IMDS, if the environment names the region. STS then names the bucket's default owner.

`settings.named` is set if the command has found its cluster by `--cluster`. This machine then counts as no instance of
that cluster. `InstanceWiring` adds what only an agent has.

Two tests of the machine occur, and neither sends a request. `may_be_ec2` says that IMDS may answer here.
`may_be_an_instance` also requires that no cluster was named, so that this machine may be one of the cluster's.
"""

import os
from collections.abc import Mapping
from copy import copy
from functools import cached_property
from pathlib import Path
from typing import Self

from agent.aws.ebs import Ebs
from agent.aws.errors import ApiCall
from agent.aws.imds import Imds, endpoint_from
from agent.aws.objects import Objects
from agent.aws.retries import CommandRetries, Retries
from agent.aws.session import Aws
from agent.bucket.chunk_store import S3ChunkStore
from agent.bucket.client import S3Bucket
from agent.bucket.client_store import ClientStore
from agent.bucket.notices import Notices
from agent.bucket.publications import Publications
from agent.bucket.recorded_changes import RecordedChanges
from agent.bucket.snapshot_store import SnapshotStore
from agent.etcd.channels import TlsFiles
from agent.etcd.client import Deadlines
from agent.host.etcd_restore import can_bump_revisions, restore_tool
from agent.model.addresses import Family, family_of, url_of, wanted
from agent.model.aws.fleet import GROUP_TAG
from agent.model.aws.location import Location
from agent.model.bucket.client_record import ClientRecords
from agent.model.faults import CallError, Refused, Unavailable, try_read
from agent.model.ids import PeerUrl
from agent.model.known import Unknown, UnknownReason
from agent.model.observation import OPERATOR, Me
from agent.settings.policy import policy
from agent.settings.schema import OWN_ACCOUNT, AwsOptions, Settings
from agent.system.clock import SystemClock
from agent.tasks.replay import ArchiveTasks
from agent.wiring import local_etcd
from agent.wiring.addressed_cloud import AddressedCloud, EtcdAtAnyAddress
from agent.wiring.call_counter import CallCounter, NullCounter
from agent.wiring.credentials import login
from agent.wiring.iam_scope import volume_owner
from agent.wiring.place import may_be_an_instance, may_be_ec2
from agent.wiring.sessions import find_region, new_retries, open_session
from agent.wiring.tls_files import client_tls_files

# Only TLS needs the library cryptography, which costs memory.
lazy from agent.tls.authorities import AuthorityStore
lazy from agent.tls.shut_out_clients import marked
lazy from agent.wiring.operator_tls import operator_tls_files


class Wiring:
    """The clients of one process. The first use of one may raise a CallError that says what to configure.

    `counter` counts the calls to AWS and etcd, for the metrics. `region` is for a caller that has already found the
    region, and `aws` for a caller that has its own session, for example to read many clusters in one.

    With `reads_once`, each manifest and each chunk's header is read only once. That suits a command that looks up the
    past. One that must notice a deletion, as `recover` must that of its source, gets this only in `archive_tasks`.
    """

    _retries: type[Retries] = CommandRetries  # a command has no next round, so it also repeats a read that timed out

    def __init__(
        self,
        settings: Settings,
        counter: CallCounter | None = None,
        *,
        region: str = "",
        aws: Aws | None = None,
        reads_once: bool = False,
    ) -> None:
        self.settings = settings
        self.policy = policy(settings)
        self.clock = SystemClock()  # a stop signal does not cut its sleeps short, so started work can finish
        self._counter = counter or NullCounter()
        self._given_region = region
        self._reads_once = reads_once
        self._view: Objects | None = None  # the objects that `reading` has put in place of the bucket, such as a copy
        if aws is not None:
            self.aws = aws  # an assignment takes the place of the cached property

    # ---- this machine ------------------------------------------------------------------------------------------------

    @cached_property
    def imds(self) -> Imds:
        """The client of the metadata service. It is given what it needs to derive this instance's peer URL."""
        settings = self.settings
        return Imds(
            endpoint_from(os.environ),
            settings.peer_scheme,
            settings.etcd.peer_port,
            on_call=self._counter.aws_call,
            wanted=lambda: local_etcd.required_family(settings),
        )

    @cached_property
    def me(self) -> Me:
        """This instance, or the stand-in `OPERATOR` on another machine or if IMDS does not answer."""
        if not may_be_an_instance(self.settings):
            return OPERATOR
        try:
            return self.imds.me()
        except CallError:
            return OPERATOR

    @cached_property
    def data_root(self) -> Path | None:
        """The agent's folder on this machine, or None if this machine is not known to have one."""
        settings = self.settings
        # A named cluster has no folder here. And off an instance, the default folder may be that of another etcd, so
        # it counts there only if the operator has set it.
        is_own = settings.named is None and ("etcd.data_root" in settings.given or self.me is not OPERATOR)
        return settings.etcd.data_root if is_own else None

    def can_bump_revisions(self) -> bool:
        """Return whether the local restore tool can bump revisions. Meaningful only on an instance of the cluster."""
        return can_bump_revisions(restore_tool(self.settings.etcd.binary))

    # ---- AWS ---------------------------------------------------------------------------------------------------------

    @cached_property
    def aws(self) -> Aws:
        """The session with AWS. On EC2, the machine's own region wins over that of a profile that no option names."""
        of_this_machine = (lambda: self.imds.region()) if may_be_ec2() else None  # noqa: PLW0108 - `imds` is lazy
        region = self._given_region or find_region(self.settings.aws, of_this_machine, machine_first=True)
        # This machine's own address is not known. `Family.IPV6` does not force IPv6: it lets the session use IPv6 if
        # the routing table needs that.
        return self._new_session(region, Family.IPV6)

    def _new_session(self, region: str, family: Family) -> Aws:
        settings = self.settings
        on_call = self._counter.aws_call
        aws = open_session(
            settings.aws,
            region,
            settings.timing,
            on_call,
            family,
            settings.storage,
            by_a_person=self._by_a_person(),
            retries=self._retries,
        )

        # Any account can take the name of a deleted bucket. The own account is found only at the first request to the
        # bucket, so that a command that makes none needs neither IMDS nor STS for it.
        owner = settings.storage.owner
        aws.expect_owner(settings.storage.bucket, (lambda: self._default_owner) if owner == OWN_ACCOUNT else owner)
        return aws

    @cached_property
    def _default_owner(self) -> str:
        """The account that must own the bucket if `storage.owner` names none. Raises Refused if it is unknown."""
        account = try_read(self.account)
        if not isinstance(account, Unknown):
            return account

        # An operator may bring credentials to an instance that has no route to STS. That must not hold up a recovery.
        if self.me.location is not None:
            return self.me.location.account

        # Missing or expired credentials would fail at S3 too, so the setting is no remedy for them.
        if account.why is UnknownReason.OURS:
            raise Refused(account.detail, account.why)
        unknown = f"cannot tell which account must own the bucket {self.settings.storage.bucket}"
        raise Refused(f"{unknown}: add --set storage.owner=ID ({account.detail})", UnknownReason.OURS)

    def session_elsewhere(self, options: AwsOptions) -> Aws:
        """Return an operator's session in another site's region or account."""
        return open_session(options, options.region, self.settings.timing, by_a_person=True)

    def _by_a_person(self) -> bool:
        """Return whether the credentials are not the instance role's. A person may also bring some to an instance."""
        brought = self.settings.aws.profile or os.environ.get("AWS_PROFILE") or os.environ.get("AWS_ACCESS_KEY_ID")
        return bool(brought) or not may_be_an_instance(self.settings)

    def account(self) -> str:
        """Return the account in which this process acts. Raise CallError if it cannot be read."""
        # Ask STS only as a last resort. A named cluster's account was found with this operator's credentials, and the
        # instance role acts in the account that IMDS names.
        named = self.settings.named
        if named is not None and named.tagged.account:
            return named.tagged.account
        if not self._by_a_person() and self.me.location is not None:
            return self.me.location.account
        if account := self._identity.get("Account"):
            return str(account)
        raise Unavailable(UnknownReason.MALFORMED, "the answer to sts:GetCallerIdentity names no account")

    def persons_arn(self) -> str:
        """Return the ARN of the credentials, or "" for the instance role's. Raise CallError if it cannot be read."""
        return str(self._identity.get("Arn", "")) if self._by_a_person() else ""

    @cached_property
    def _identity(self) -> Mapping[str, object]:
        return self.aws.call(ApiCall("sts", "GetCallerIdentity"))

    @cached_property
    def ebs(self) -> Ebs:
        """The client for the cluster's kept volumes."""
        return Ebs(self.aws, volume_owner(self.settings), self.settings.volumes.kms_key_id)

    @cached_property
    def authorities(self) -> AuthorityStore:
        """The store for `tls.mode = "ca"`."""
        settings = self.settings
        path = settings.authority_path
        key = settings.tls.kms_key_id
        return AuthorityStore(self.aws, path, key, self.objects.url, self.clock.wall)

    # ---- the bucket --------------------------------------------------------------------------------------------------

    def reading(self, view: Objects, log: Objects | None = None) -> Self:
        """Return a copy of these clients that reads `view` in place of the bucket, such as a bucket copy or its past.

        If `log` is given, the log archive is read from there instead.
        """
        other = copy(self)
        other._view = view  # noqa: SLF001 - same class

        # Drop the cached clients, so that they are built again on the view. List here each client of the bucket.
        for name in ("objects", "bucket", "store", "chunks", "publications", "notices", "recorded", "client_store"):
            vars(other).pop(name, None)
        if log is not None:
            other.chunks = S3ChunkStore(log)
        return other

    @cached_property
    def objects(self) -> Objects:
        """The plain objects below the cluster's prefix. Each client below is for one kind of them."""
        objects = self._view or Objects(self.aws, *self._place)
        if self._reads_once:
            objects.remembered = {}
        return objects

    @cached_property
    def bucket(self) -> S3Bucket:
        return S3Bucket(self.objects)

    @cached_property
    def store(self) -> SnapshotStore:
        """The snapshots' data."""
        return SnapshotStore(self.objects)

    @cached_property
    def chunks(self) -> S3ChunkStore:
        return S3ChunkStore(self.objects)

    @cached_property
    def publications(self) -> Publications:
        return Publications(self.objects)

    @cached_property
    def notices(self) -> Notices:
        return Notices(self.objects)

    @cached_property
    def recorded(self) -> RecordedChanges:
        """The recorded changes, for `history`."""
        return RecordedChanges(self.objects, self.clock)

    @cached_property
    def client_store(self) -> ClientStore:
        """The records of clients' certificates."""
        return ClientStore(self.objects)

    def client_records(self) -> ClientRecords:
        """Read the records of clients' certificates, and mark those whose CA is no longer trusted."""
        if not (records := self.client_store.records()):
            return records
        # Credentials that may not read the CAs in Parameter Store fall back to the CAs that the agents have published.
        return marked(records, self.authorities, self.publications.newest)

    @property
    def _place(self) -> tuple[str, str, str, str]:
        """Where the cluster's objects are, and their KMS key: the arguments of `Objects` after the session."""
        storage = self.settings.storage
        return storage.bucket, storage.prefix, self.settings.cluster.name, storage.kms_key_id

    def archive_tasks(self, scratch: Path) -> ArchiveTasks:
        """Return a command's work on the log archive, even if the archive is off. Its folders are below `scratch`."""
        # After `reading`, the work must use the clients of the view. New ones, as below, would read the live bucket.
        if self._view is not None:
            return self._archive_tasks(self.bucket, self.store, self.chunks, scratch)

        # This work gets its own budget of retries. If a failed transfer used up the session's, `recover` might then be
        # unable to release its hold, and to let the cluster write again.
        objects = Objects(self.aws.with_on_call(self._counter.aws_call, new_retries(self._retries)), *self._place)
        objects.remembered = self.objects.remembered if self._reads_once else {}
        return self._archive_tasks(S3Bucket(objects), SnapshotStore(objects), S3ChunkStore(objects), scratch)

    def _archive_tasks(
        self, bucket: S3Bucket, store: SnapshotStore, chunks: S3ChunkStore, scratch: Path
    ) -> ArchiveTasks:
        parts = (
            store,
            chunks,
            bucket.manifest,
            bucket.generations,
            bucket.record,
            local_etcd.replay_etcd(self.settings),
        )
        return ArchiveTasks(self.policy, self.me.instance, self.clock, *parts, scratch)

    # ---- the cluster -------------------------------------------------------------------------------------------------

    def require_discovery(self) -> Self:
        """Raise Refused now if the cluster's instances cannot be listed from this machine.

        A command that lists them calls this first. It would otherwise take a wrong setup for an outage of EC2.
        """
        _ = self.cloud
        return self

    @cached_property
    def cloud(self) -> AddressedCloud:
        """The client for EC2 and Auto Scaling. With `discovery.tags`, the tags alone say what belongs to the fleet."""
        _ = self.aws  # build the session first, so that a missing region is reported before any refusal below
        me = self.me
        tags = self._fleet_tags

        # A cluster that was named by its URL may have no tagged group. Only `discovery.tags` then finds its instances,
        # and another cluster may have the same tags. So `require_at_home` refuses in another account or region than
        # the cluster's, and if groups here are tagged for another cluster of the same name.
        named = self.settings.named
        if named is not None and not named.groups:
            named.require_at_home(Location(self.account(), self.aws.region))

        if me is OPERATOR and not tags:
            hint = "set discovery.tags, or run this on an instance of the cluster"
            raise Refused(f"cannot tell which instances belong to the cluster: {hint}", UnknownReason.OURS)

        # A client that is given an instance rejects each listing that lacks it. But a command may run on an instance
        # of an unrelated group. So if tags select the fleet, the client is given no instance.
        return self.new_cloud(OPERATOR if tags else me)

    def new_cloud(self, me: Me) -> AddressedCloud:
        """Return a separate client that lists the fleet of `me`, with addresses in the family that its etcd uses."""
        settings = self.settings
        instance = None if me is OPERATOR else me.instance
        # An instance's own address shows the family. Off an instance, the setting decides, and IPv4 is the default.
        family = family_of(me.private_ip) if me.private_ip else wanted(settings.etcd.address_family, None).family
        return AddressedCloud(self.aws, instance, family or Family.IPV4, self._fleet_tags, settings.autoscaling.hooks)

    @property
    def _fleet_tags(self) -> tuple[tuple[str, str], ...]:
        """The tags that select the fleet. If there are none, the fleet is the group of this instance."""
        tags = self.settings.discovery.tags
        named = self.settings.named
        # Without `discovery.tags`, an agent's fleet is its own group. So if a named cluster has exactly one group,
        # select that group's instances, by the tag that Auto Scaling puts on each of them.
        return ((GROUP_TAG, named.groups[0]),) if not tags and named and len(named.groups) == 1 else tags

    @cached_property
    def etcd(self) -> EtcdAtAnyAddress:
        """The shared client of etcd. Its `listening` also tries the second addresses of the last listing."""
        etcd = self.new_etcd(self._counter)
        # A function, because `cloud` is lazy and each listing replaces `others`.
        etcd.others = lambda: self.cloud.others
        return etcd

    def new_etcd(self, counter: CallCounter) -> EtcdAtAnyAddress:
        """Return a separate client, with its own connections."""
        settings = self.settings
        timing = self.settings.timing
        deadlines = Deadlines(timing.etcd_status_timeout, timing.etcd_read_timeout, timing.etcd_membership_timeout)
        return EtcdAtAnyAddress(self.client_tls, deadlines, counter.etcd_call, login(settings))

    @cached_property
    def client_tls(self) -> TlsFiles | None:
        """The files with which this process connects to etcd's client port, or None without TLS.

        They are the agent's files, as a rule. For a named cluster, or on a machine that the mode `ca` issues no files
        for, they are an operator's (`operator_tls`).
        """
        settings = self.settings
        if settings.tls.mode == "off":
            return None

        if settings.named is None:
            own = client_tls_files(settings)
            # In the mode `files`, the settings name the files. In the mode `ca`, the agent's files serve if they exist
            # on this machine, or if it is an instance, whose agent is going to issue them.
            if own is None or settings.tls.mode != "ca" or os.access(own.ca, os.F_OK) or self.me is not OPERATOR:
                return own
        return operator_tls_files(settings, lambda: self.authorities, self.clock.wall)

    def agent_address(self, address: str) -> str:
        """Return the address of the agent whose instance is listed at `address`.

        etcd may use IPv6 while `http.listen` is an IPv4 address. The agent then has the instance's IPv4 address.
        """
        return address if ":" in self.settings.http.listen.host else self.cloud.ipv4_of(address)

    def peer_url(self, address: str) -> PeerUrl:
        """Return the peer URL of the etcd at this address."""
        return PeerUrl(url_of(self.settings.peer_scheme, address, self.settings.etcd.peer_port))
