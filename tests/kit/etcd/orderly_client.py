"""The client for tests that send one change of members or leader right after another.

etcd answers a membership change before every member has applied it. Until the leader has, it drops the next one. Until
a voter has, it ignores an offer to lead. Either call then times out. A linearizable read waits for that member, and
passes through the leader.
"""

from collections.abc import Iterator
from contextlib import contextmanager

from agent.etcd.client import EtcdClient
from agent.model.faults import Refused
from agent.model.ids import ClientUrl, MemberId, PeerUrl


class OrderlyClient(EtcdClient):
    def add_learner(self, endpoint: ClientUrl, peer_url: PeerUrl) -> MemberId:
        with self._applied(endpoint):
            return super().add_learner(endpoint, peer_url)

    def promote(self, endpoint: ClientUrl, member: MemberId) -> None:
        with self._applied(endpoint):
            super().promote(endpoint, member)

    def remove(self, endpoint: ClientUrl, member: MemberId) -> None:
        with self._applied(endpoint):
            super().remove(endpoint, member)

    def update_peer_url(self, endpoint: ClientUrl, member: MemberId, peer_url: PeerUrl) -> None:
        with self._applied(endpoint):
            super().update_peer_url(endpoint, member, peer_url)

    def move_leader(self, endpoint: ClientUrl, to: MemberId) -> None:
        for voter in self.membership(endpoint).voters:
            if voter.id == to:
                self.membership(voter.client_urls[0])
        super().move_leader(endpoint, to)

    @contextmanager
    def _applied(self, endpoint: ClientUrl) -> Iterator[None]:
        """A refused change may be in the log too. That of an unhealthy cluster is not, and no read may succeed."""
        try:
            yield
        except Refused as refusal:
            if "unhealthy" not in str(refusal):
                self.membership(endpoint)
            raise
        self.membership(endpoint)
