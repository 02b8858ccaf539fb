"""Calls to a real etcd that several tests make, and checks of how a call fails."""

import json
import os
import subprocess
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager

import pytest

from agent.etcd.client import EtcdClient
from agent.interfaces import Etcd
from agent.model.etcd.cluster import MemberStatus
from agent.model.faults import Refused, Unavailable
from agent.model.ids import ClientUrl, MemberId, PeerUrl
from agent.model.known import Unknown, UnknownReason
from tests.kit.etcd.cluster import Cluster, Server, wait_until
from tests.kit.etcd.versions import EtcdVersion

PASSWORD = "a:b=c!"


@contextmanager
def unavailable(*reasons: UnknownReason) -> Iterator[None]:
    """Expect `Unavailable` for one of these reasons."""
    with pytest.raises(Unavailable) as caught:
        yield
    assert caught.value.unknown.why in reasons, caught.value


def reason_of(answer: MemberStatus | Unknown) -> UnknownReason:
    assert isinstance(answer, Unknown)
    return answer.why


def confirmed(question: Callable[[], bool]) -> bool:
    """Return the answer, or False if there is none."""
    try:
        return question()
    except Unavailable:
        return False


def succeeds(attempt: Callable[[], object], *expected: str) -> bool:
    """Return False for a refusal that contains one of these texts. Any other refusal is raised."""
    try:
        attempt()
    except Refused as refusal:
        if not any(text in str(refusal) for text in expected):
            raise
        return False
    return True


def add_when_settled(
    etcd: Etcd, endpoint: ClientUrl, url: PeerUrl, until: Callable[[Callable[[], bool], str], None] = wait_until
) -> MemberId:
    """Add a learner. etcd refuses until the members were connected for 5 s, and refuses an ID that it just removed."""
    added: list[MemberId] = []

    def add() -> None:
        added.append(etcd.add_learner(endpoint, url))

    until(lambda: succeeds(add, "unhealthy cluster", "same second"), "never added")
    return added[0]


def promote_when_in_sync(etcd: Etcd, endpoint: ClientUrl, member: MemberId) -> None:
    wait_until(lambda: succeeds(lambda: etcd.promote(endpoint, member), "in sync with leader"), "never in sync")


def by_leadership(cluster: Cluster) -> list[Server]:
    """Return the servers, the leader first."""
    with closing(EtcdClient()) as etcd:
        return sorted(cluster.servers, key=lambda each: not etcd.status(each.client_url).leads)


def etcdctl(version: EtcdVersion, endpoint: ClientUrl, *words: str, stdin: str = "") -> str:
    """Run etcd's own client, which shares no code with the agent's, and return its JSON output."""
    command = [str(version.etcdctl), f"--endpoints={endpoint}", "--write-out=json", *words]
    environment = {**os.environ, "ETCDCTL_API": "3"}
    done = subprocess.run(command, input=stdin, text=True, check=False, capture_output=True, env=environment)
    assert done.returncode == 0, done.stderr
    return done.stdout


def hash_by_etcdctl(version: EtcdVersion, endpoint: ClientUrl, revision: int) -> tuple[int, int]:
    (answer,) = json.loads(etcdctl(version, endpoint, "endpoint", "hashkv", f"--rev={revision}"))
    return answer["HashKV"]["hash"], answer["HashKV"]["compact_revision"]


def enable_auth(version: EtcdVersion, endpoint: ClientUrl, *flags: str) -> None:
    """Enable authentication with the one user `root`."""
    etcdctl(version, endpoint, *flags, "user", "add", "root", "--interactive=false", stdin=PASSWORD)
    etcdctl(version, endpoint, *flags, "user", "grant-role", "root", "root")
    etcdctl(version, endpoint, *flags, "auth", "enable")
