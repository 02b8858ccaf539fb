"""Works out which clients use a member, from its metrics and from its machine's sockets. Reads nothing itself.

An operator needs that before a change that could cut clients off. There are three results:

- `Usage`, from one sample of the metrics, says which kinds of client have used the member. `auth` shows it.
- `Traffic`, from two samples, has the present rates of reads and writes. `adopt` shows it during a handover.
- `Connections`, from the sockets, has the clients' addresses. `adopt` shows that too.

The agents are clients of etcd as well. The metrics do not name a caller, so the agents' calls are subtracted by kind.
"""

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from ipaddress import ip_address

from prometheus_client.parser import text_string_to_metric_families

from agent.model.faults import Unavailable
from agent.model.known import UnknownReason
from agent.system.sockets import ANY, ESTABLISHED, LISTEN, Socket

# etcd's metrics. The first two count gRPC calls by method. The third counts them by the client's API version.
STARTED = "grpc_server_started_total"
HANDLED = "grpc_server_handled_total"
BY_VERSION = "etcd_server_client_requests_total"
NO_VERSION = "unknown"
"""The version label of a client that sends none: the HTTP gateway, the agent, and every library but etcd's for Go."""

WRITES = ("Put", "DeleteRange", "Txn")  # the gRPC methods that can write a key


@dataclass(frozen=True, slots=True)
class Calls:
    """The gRPC calls that a member has begun and ended since its start, by method."""

    started: Counter[str]
    handled: Counter[str]
    # The requests by whether the client sent its version, and then by type: "unary" or "stream".
    with_version: Counter[str] = field(default_factory=Counter)
    without_version: Counter[str] = field(default_factory=Counter)


@dataclass(frozen=True, slots=True)
class Usage:
    """The streams that are open at a member, and the requests since its start. The agents' rounds are not counted."""

    watch_streams: int = 0
    keep_alive_streams: int = 0
    go_requests: int = 0  # of etcd's Go client, which etcdctl uses too
    other_requests: int = 0  # of all other clients; a lower bound


@dataclass(frozen=True, slots=True)
class Traffic:
    """What clients ask of one member."""

    watch_streams: int
    keep_alive_streams: int
    reads_per_second: float
    writes_per_second: float  # with every transaction, even one that only reads


@dataclass(frozen=True, slots=True)
class Connections:
    """The open connections to a member's client port."""

    by_address: Mapping[str, int]
    taken_for_gateway: int  # how many are assumed to be etcd's own HTTP gateway; they are not in `by_address`


def calls_in(page: str) -> Calls:
    """Parse a metrics page. Raise Unavailable unless it is etcd's."""
    counts = {STARTED: Counter[str](), HANDLED: Counter[str]()}
    with_version = Counter[str]()
    without_version = Counter[str]()
    # Parse only the lines of the three metrics, which begin like `grpc_server_started_total{`.
    names = tuple(f"{name}{{" for name in (STARTED, HANDLED, BY_VERSION))
    wanted = "\n".join(line for line in page.splitlines() if line.startswith(names))

    try:
        for family in text_string_to_metric_families(wanted):
            for sample in family.samples:
                labels, count = sample.labels, int(sample.value)
                if sample.name == BY_VERSION:
                    by_type = without_version if labels["client_api_version"] == NO_VERSION else with_version
                    by_type[labels["type"]] += count
                else:
                    counts[sample.name][labels["grpc_method"]] += count
    except (ValueError, LookupError, OverflowError) as error:
        raise Unavailable(UnknownReason.MALFORMED, f"its metrics cannot be parsed: {error!r}") from error

    if not counts[STARTED]:
        raise Unavailable(UnknownReason.MALFORMED, f"its metrics lack {STARTED}: is it etcd?")

    return Calls(counts[STARTED], counts[HANDLED], with_version, without_version)


def usage_of(calls: Calls) -> Usage:
    """Return what one sample shows of the clients."""
    running = calls.started - calls.handled  # a stream is one call, which is handled only when it ends

    # Estimate the requests of clients other than Go's. They send no version, but neither does an agent. So count only
    # what an agent's rounds never do: they open no stream other than a snapshot, and they write no key.
    streams = calls.without_version["stream"] - calls.started["Snapshot"]

    # etcd does not count writes by version. But with 100 writes in all, and 30 unary calls of Go clients, at least 70
    # writes came from other clients.
    writes = sum(calls.started[write] for write in WRITES) - calls.with_version["unary"]

    others = max(0, streams) + max(0, writes)
    return Usage(running["Watch"], running["LeaseKeepAlive"], calls.with_version.total(), others)


def total(members: Collection[Usage]) -> Usage:
    """Return the sum of the members' usage, field by field."""
    return Usage(
        watch_streams=sum(usage.watch_streams for usage in members),
        keep_alive_streams=sum(usage.keep_alive_streams for usage in members),
        go_requests=sum(usage.go_requests for usage in members),
        other_requests=sum(usage.other_requests for usage in members),
    )


def traffic_between(first: Calls, second: Calls, seconds: float) -> Traffic:
    """Return the traffic between two samples. Raise Unavailable if the member restarted in between."""
    # A Counter's subtraction keeps only positive results, so this is true if any count has fallen.
    if first.started - second.started:
        raise Unavailable(UnknownReason.FAILED, "it restarted between two samples of its metrics")

    new = second.started - first.started
    running = second.started - second.handled

    # An agent makes one Range call with each MemberList call. Subtract those, so that only clients' reads remain.
    reads = max(0, new["Range"] - new["MemberList"]) + new["RangeStream"]
    writes = sum(new[write] for write in WRITES)
    return Traffic(running["Watch"], running["LeaseKeepAlive"], reads / seconds, writes / seconds)


def connections_to(
    port: int, addresses: Collection[str], sockets: Sequence[Socket], ignored: Collection[tuple[str, int]] = ()
) -> Connections:
    """Return the connections to the member at `addresses`, from the socket tables of its machine.

    `addresses` are the member's own, and `port` is its client port. `ignored` has the (address, port) of each client
    end that does not count: the caller passes this command's own. Raise Unavailable if nothing listens.
    """
    # 1. Find the addresses on which etcd listens, each with the ID of the user that etcd runs as.
    at_port = [socket for socket in dict.fromkeys(sockets) if socket.local[1] == port]  # a busy table repeats lines
    listeners = {
        socket.local[0]: socket.user_id
        for socket in at_port
        if socket.state == LISTEN and not _is_another_etcd(socket.local[0], addresses)
    }
    if not listeners:
        raise Unavailable(UnknownReason.FAILED, f"nothing listens on port {port} there: is etcd in a container?")

    # 2. Count the connections to those listeners by the client's address. etcd's HTTP gateway is no client, but keeps
    # up to one connection to each listener. The table names no process. So for each listener, the first connection
    # whose client end is on the same machine, and belongs to etcd's own user, is taken for the gateway's.
    wildcard = next((address for address in ANY if address in listeners), None)  # a listener on 0.0.0.0 or ::
    users = {(socket.local, socket.remote): socket.user_id for socket in sockets}
    by_address = Counter[str]()
    gateways = set[str]()  # the listeners for which that connection has been found
    for connection in at_port:
        listener = connection.local[0] if connection.local[0] in listeners else wildcard
        if connection.state != ESTABLISHED or listener is None or connection.remote in ignored:
            continue
        user_of_other_end = users.get((connection.remote, connection.local))  # None: it is on another machine
        if listener not in gateways and user_of_other_end == listeners[listener]:
            gateways.add(listener)
        else:
            by_address[connection.remote[0]] += 1

    return Connections(dict(by_address.most_common()), len(gateways))


def _is_another_etcd(listener: str, addresses: Collection[str]) -> bool:
    """Return whether the listener is another member's. In the lab, each member has a loopback address of its own."""
    return ip_address(listener).is_loopback and listener not in {*addresses, "127.0.0.1", "::1"}
