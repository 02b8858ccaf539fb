"""Builds etcd's environment from a `Launch` and the operator's settings. No side effects.

A `Launch` is what a rule has chosen for one start: the member's name, its peer URL and its initial cluster. Its field
`compare` says whether etcd compares its data with its peers' before it serves.

Flags are passed as `ETCD_…` variables. etcd logs and ignores unknown variables, so an environment still works after the
binary is replaced. All listeners bind the instance's own address: several members may share a machine, and etcd must
not listen on an address that was not configured.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path

from agent.model.addresses import url_of
from agent.model.decision.actions import Launch
from agent.model.etcd.flags import FEATURE_GATES, GATE_OF, gates_in
from agent.model.etcd.versions import minor_of

# From etcd 3.6 on, optional features are switched by *feature gates*: one flag with a list of `Name=true` or
# `Name=false`. The agent sets the gates of etcd's two checks for corrupt data.
CHECK_AT_START = "InitialCorruptCheck"
CHECK_AT_COMPACTION = "CompactHashCheck"
OWN_GATES = (CHECK_AT_START, CHECK_AT_COMPACTION)


@dataclass(frozen=True, slots=True)
class ServerTls:
    """etcd's PEM files. Clients and peers must present a certificate signed by the respective CA."""

    ca: Path
    cert: Path
    key: Path
    peer_ca: Path
    peer_cert: Path
    peer_key: Path


@dataclass(frozen=True, slots=True)
class EtcdSettings:
    """The operator's settings for etcd, with its data directory and address."""

    data_dir: Path
    private_ip: str
    client_port: int = 2379
    metrics_port: int = 2381
    quota_backend_bytes: int = 2 << 30
    auto_compaction_retention: timedelta = timedelta(hours=1)  # 0: off
    heartbeat_ms: int = 100
    election_ms: int = 1000
    tls: ServerTls | None = None
    also_plain: bool = False  # with `tls`: the client port answers plain text too
    peer_port: int = 2380  # the port of `Launch.peer_url`
    extra: tuple[tuple[str, str], ...] = ()  # flag names without leading dashes, and their values


def etcd_environment(launch: Launch, settings: EtcdSettings, version: str) -> dict[str, str]:
    """Return etcd's complete configuration as environment variables. The operator's extra flags take precedence."""
    return {
        "ETCD_NAME": launch.name,
        "ETCD_DATA_DIR": str(settings.data_dir),
        # `known_at` is the member's old peer URL. etcd listens there too, because its peers still use that URL.
        "ETCD_LISTEN_PEER_URLS": ",".join(url for url in (launch.peer_url, launch.known_at) if url),
        "ETCD_INITIAL_ADVERTISE_PEER_URLS": launch.peer_url,
        "ETCD_INITIAL_CLUSTER": ",".join(f"{name}={url}" for name, url in launch.initial_cluster),
        "ETCD_INITIAL_CLUSTER_STATE": launch.state,
        **({"ETCD_INITIAL_CLUSTER_TOKEN": launch.token} if launch.token else {}),
        "ETCD_STRICT_RECONFIG_CHECK": "true",
        "ETCD_AUTO_COMPACTION_MODE": "periodic",
        **_version_flags(version, compare=launch.compare),
        # This part has the operator's extra flags, so it must follow the defaults that they override.
        **settings_environment(settings),
        # This part comes last: it replaces the operator's list of gates by one that has the agent's gates too.
        **_feature_gates(version, dict(settings.extra), compare=launch.compare),
    }


def settings_environment(settings: EtcdSettings) -> dict[str, str]:
    """Return the variables that follow from the operator's settings alone, and so are the same at every start."""
    with_tls = ("http", "https") if settings.also_plain else ("https",)
    schemes = ("http",) if settings.tls is None else with_tls
    client_urls = ",".join(url_of(scheme, settings.private_ip, settings.client_port) for scheme in schemes)
    return {
        "ETCD_LISTEN_CLIENT_URLS": client_urls,
        # The metrics port uses plain HTTP. It answers even when a member without a quorum serves no other port.
        "ETCD_LISTEN_METRICS_URLS": url_of("http", settings.private_ip, settings.metrics_port),
        "ETCD_ADVERTISE_CLIENT_URLS": client_urls,
        "ETCD_QUOTA_BACKEND_BYTES": str(settings.quota_backend_bytes),
        "ETCD_AUTO_COMPACTION_RETENTION": _duration(settings.auto_compaction_retention),
        "ETCD_HEARTBEAT_INTERVAL": str(settings.heartbeat_ms),
        "ETCD_ELECTION_TIMEOUT": str(settings.election_ms),
        **({} if settings.tls is None else _tls(settings.tls)),
        **{variable(flag): value for flag, value in settings.extra},  # last, so that they take precedence
    }


def variable(flag: str) -> str:
    """Return etcd's environment variable for a flag: `snapshot-count` becomes `ETCD_SNAPSHOT_COUNT`."""
    return "ETCD_" + flag.replace("-", "_").upper()


def _duration(retention: timedelta) -> str:
    """Format the retention in seconds, or as "0" for off. It needs the unit: etcd reads a bare number as hours."""
    return f"{int(retention.total_seconds())}s" if retention else "0"


def _version_flags(version: str, *, compare: bool) -> dict[str, str]:
    """Return the flags that are specific to etcd 3.4 or 3.5. Later versions get `_feature_gates` instead.

    They switch on two of etcd's checks for corrupt data:

    - The check at compaction costs nothing between compactions. etcd 3.4 lacks it.
    - The check at startup is made only with `compare`. It delays listening while the member queries each peer in turn.

    A third, periodic check hashes the whole keyspace of every member, and is left to the operator.
    """
    checked = "true" if compare else "false"
    match minor_of(version):
        case (3, 4):
            return {
                "ETCD_LOGGER": "zap",  # the log format of later versions
                "ETCD_PRE_VOTE": "true",  # a member that returns from a partition must not disrupt the leader
                "ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK": checked,
            }
        case (3, 5):
            return {
                "ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK": checked,
                "ETCD_EXPERIMENTAL_COMPACT_HASH_CHECK_ENABLED": "true",  # since 3.5.5; ignored before
            }
        case _:
            return {}


def _feature_gates(version: str, extra: Mapping[str, str], *, compare: bool) -> dict[str, str]:
    """Return the variable that lists the feature gates: the two checks of `_version_flags`, and the operator's gates.

    etcd 3.6 and every later line get it, so that a cluster on an untested line keeps both checks. etcd 3.8.0-alpha.0
    has both gates. For a text that is no version the agent sets no gate, and the operator's stay as they are.
    """
    minor = minor_of(version)
    if minor is None or minor < (3, 6):
        return {}

    # The agent leaves its own gate out if the operator sets that gate. On 3.6 the operator may also set the gate's
    # older, experimental flag (`GATE_OF`), and etcd refuses to get both that flag and its gate.
    overridden = gates_in(extra)
    if minor == (3, 6):
        overridden = overridden | {gate for flag, gate in GATE_OF.items() if extra.get(flag)}
    defaults = {CHECK_AT_START: compare, CHECK_AT_COMPACTION: True}
    gates = [f"{gate}={str(on).lower()}" for gate, on in defaults.items() if gate not in overridden]
    return {variable(FEATURE_GATES): ",".join(filter(None, (*gates, extra.get(FEATURE_GATES))))}


def _tls(tls: ServerTls) -> Mapping[str, str]:
    return {
        "ETCD_TRUSTED_CA_FILE": str(tls.ca),
        "ETCD_CERT_FILE": str(tls.cert),
        "ETCD_KEY_FILE": str(tls.key),
        "ETCD_CLIENT_CERT_AUTH": "true",
        "ETCD_PEER_TRUSTED_CA_FILE": str(tls.peer_ca),
        "ETCD_PEER_CERT_FILE": str(tls.peer_cert),
        "ETCD_PEER_KEY_FILE": str(tls.peer_key),
        "ETCD_PEER_CLIENT_CERT_AUTH": "true",
    }
