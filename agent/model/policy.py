"""The settings that decisions depend on. All other settings only configure the clients.

`agent.settings.policy` builds the Policy from the operator's settings, whose values replace the defaults here.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import timedelta

from agent.model.addresses import url_of
from agent.model.aws.dns import DnsNames
from agent.model.etcd.cluster import Member, MemberStatus
from agent.model.ids import ClientUrl
from agent.model.releases import OLDEST_RELEASE
from agent.model.window import Window

DEFAULT_GRACE = timedelta(seconds=30)
"""The default of `leaderless_grace`: how long every agent must have seen no leader before a loss can be proven.

A roll call gives the same evidence sooner, and so can end that wait early. It does not if the operator has set a longer
grace than this, because the operator has then asked for that time.
"""

DEFAULT_SNAPSHOT_INTERVAL = timedelta(minutes=5)
"""The default of `snapshot_interval`.

An operator may set a longer one, because the log archive has the writes between two snapshots. While the archive does
not protect the writes, this interval applies again.
"""


@dataclass(frozen=True, slots=True)
class Policy:
    """The operator's choices for the rules. Too short an interval wastes work; too long a one delays reactions."""

    cluster: str  # the cluster's name
    agent_version: str = OLDEST_RELEASE
    client_scheme: str = "http"  # `https` with TLS
    client_port: int = 2379
    discovery_tags: tuple[tuple[str, str], ...] = ()  # only for advice; empty: the fleet is this instance's group

    # How often the agent runs a round, and reads from AWS
    loop_interval: timedelta = timedelta(seconds=3)  # between rounds while no action is needed
    busy_interval: timedelta = timedelta(milliseconds=250)  # between rounds while a change is in progress
    patient_interval: timedelta = timedelta(seconds=5)  # the maximum that `busy_interval` grows to
    fleet_interval: timedelta = timedelta(seconds=60)  # between the leader's listings of EC2 while all is well
    groups_interval: timedelta = timedelta(minutes=5)  # between its reads of the desired capacity
    trouble_interval: timedelta = timedelta(seconds=2)  # between listings of EC2 while a change is in progress
    patient_trouble_interval: timedelta = timedelta(seconds=15)  # the maximum that `trouble_interval` grows to
    head_interval: timedelta = timedelta(minutes=5)  # between a serving member's checks for a newer generation

    # Forming, recovering and joining
    founding_grace: timedelta = timedelta(minutes=2)  # the wait for all reports; then a majority forms the cluster
    report_interval: timedelta = timedelta(seconds=5)  # between the reports of a waiting agent
    report_max_age: timedelta = timedelta(seconds=20)  # an older report is stale
    leaderless_grace: timedelta = DEFAULT_GRACE  # without a leader, before a loss can be proven without a roll call
    join_timeout: timedelta = timedelta(minutes=2)  # a learner without progress is removed after this
    address_grace: timedelta = timedelta(seconds=10)  # the wait for a quorum to accept a new address before a restart
    volume_wait: timedelta = timedelta(minutes=10)  # for an instance to take a kept volume over; then it is retired
    expire_quarantine: bool = True  # whether old copies in a kept volume's quarantine are deleted
    restart_backoff_max: timedelta = timedelta(seconds=30)  # between starts of an etcd that keeps exiting

    # Backups
    snapshot_interval: timedelta = DEFAULT_SNAPSHOT_INTERVAL
    archive_interval: timedelta = timedelta(seconds=1)  # between chunks of the log archive; 0: no archive
    keep_newest: int = 24  # how many of the newest snapshots are kept
    keep_hourly: int = 122  # for how many hours the last snapshot of the hour is kept
    keep_daily: int = 7  # for how many days the last snapshot of the day is kept
    drill_interval: timedelta = timedelta(days=1)  # between restore tests; 0: never
    bump_revision: int = 1_000_000_000  # added to revisions at a restore, so that watchers notice; 0: no bump

    # etcd's flags, and its maintenance
    metrics_port: int = 2381  # etcd's
    quota_bytes: int = 2 << 30  # etcd's --quota-backend-bytes
    etcd_extra: tuple[tuple[str, str], ...] = ()  # the operator's own flags for etcd
    defragment: bool = True  # whether the agent defragments members
    defragment_size: int = 100 << 20  # in bytes; a smaller database is never defragmented
    defragment_share: float = 0.5  # the unused share of a database at which it is defragmented
    maintenance_after: timedelta = timedelta(minutes=5)  # how long the cluster must be unchanged before maintenance
    maintenance_window: Window | None = None  # when a routine defragmentation may begin; None: at any time
    nospace: bool = False  # whether the agent frees space in a full database, and clears etcd's NOSPACE alarm

    # Clients and scale-in
    drain: timedelta = timedelta(0)  # how long a terminating member keeps serving after /readyz fails
    dns: DnsNames | None = None  # None: no DNS records are published
    target_groups: tuple[str, ...] = ()  # ARNs; this instance is registered in them while its member serves
    protect_voters: bool = False  # protect voters from scale-in while one more loss would cost the quorum

    # TLS and authentication
    issues_certificates: bool = False  # tls.mode or tls.also is "ca": each agent issues its own certificates
    plain_text_chosen: bool = False  # tls.mode is set to "off", and does not only have that as its default
    tls_also: str = ""  # during a change of tls.mode, the other mode
    login_user: str = ""  # auth.user; "": the agent has no password
    certificate_names: tuple[str, ...] = ()  # the DNS names in the issued certificates, for clients

    # Unhealthy instances
    replace_unhealthy: bool = False  # have Auto Scaling replace an instance on which every member fails
    hung_grace: timedelta | None = None
    """How long hung instances may block a recovery before their group may terminate them.

    Zero means that the agents wait for them without a limit. None stands for the setting "auto": 5 minutes with kept
    volumes, and otherwise no limit.
    """

    @property
    def tls_mode(self) -> str:
        """The setting `tls.mode`: "ca", "files" or "off"."""
        # `issues_certificates` is also set if "ca" is only the other mode of a change.
        if self.issues_certificates and self.tls_also != "ca":
            return "ca"
        return "files" if self.client_scheme == "https" else "off"

    @property
    def archive_overdue_after(self) -> timedelta:
        """How long a write may be missing from the log archive before the archive counts as behind.

        The alert EtcdLogArchiveBehind has the same limit, so change both together.
        """
        return max(timedelta(minutes=1), 3 * self.archive_interval)

    def is_fragmented(self, status: MemberStatus) -> bool:
        """Return whether the database is large enough, and has enough unused space, for a routine defragmentation."""
        unused_bytes = status.db_size_bytes - status.db_size_in_use_bytes
        is_large = status.db_size_bytes >= self.defragment_size
        return is_large and unused_bytes >= self.defragment_share * status.db_size_bytes

    def client_url(self, private_ip: str) -> ClientUrl:
        """Return the client URL of the etcd at this address."""
        return ClientUrl(url_of(self.client_scheme, private_ip, self.client_port))

    def client_urls(self, private_ip: str) -> tuple[ClientUrl, ...]:
        """Return every URL at which another member at this address may answer.

        While TLS is being switched on or off, some members answer only in plain text.
        """
        plain = (ClientUrl(url_of("http", private_ip, self.client_port)),) if self.tls_also == "off" else ()
        return self.client_url(private_ip), *plain

    def client_url_of(self, member: Member) -> ClientUrl | None:
        """Return the advertised URL at which this agent asks a member, or None if it has not started."""
        return self.preferred(member.client_urls) if member.client_urls else None

    def preferred(self, urls: Sequence[ClientUrl]) -> ClientUrl:
        """Return the first URL with this agent's own scheme, else the first.

        With TLS, the agent may log in to etcd by its certificate, which a plain connection does not present.
        """
        return min(urls, key=self.has_other_scheme)

    def has_other_scheme(self, url: ClientUrl) -> bool:
        """Return whether the URL is plain while TLS is configured, or the reverse. Such URLs are tried last."""
        return not url.startswith(f"{self.client_scheme}:")

    def metrics_url(self, private_ip: str) -> str:
        """Return the metrics URL of the etcd at this address. It is plain HTTP, and answers even without a quorum."""
        return url_of("http", private_ip, self.metrics_port)
