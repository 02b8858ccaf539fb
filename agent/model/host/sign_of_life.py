"""`sign-of-life.json` beside etcd's data: when this disk's member last served. Only `history` depends on it."""

from dataclasses import dataclass
from datetime import datetime

from agent.model.documents import Document, dump
from agent.model.ids import ClusterId, MemberId


@dataclass(frozen=True, slots=True)
class SignOfLife:
    """A round in which the local member had a leader, and a quorum confirmed the member list."""

    at: datetime  # wall time
    boot_id: str  # the kernel's
    cluster_id: ClusterId
    member_id: MemberId
    is_voter: bool
    term: int  # the member's raft term
    voters: int  # how many the cluster had

    def to_json(self) -> str:
        return dump(
            at=self.at.isoformat(),
            boot_id=self.boot_id,
            cluster_id=str(self.cluster_id),
            member_id=str(self.member_id),
            is_voter=self.is_voter,
            term=self.term,
            voters=self.voters,
        )

    @classmethod
    def from_json(cls, text: str) -> SignOfLife:
        doc = Document(text)
        return cls(
            at=doc.time("at"),
            boot_id=doc.text("boot_id"),
            cluster_id=ClusterId(doc.hexadecimal("cluster_id")),
            member_id=MemberId(doc.hexadecimal("member_id")),
            is_voter=doc.flag("is_voter"),
            term=doc.integer("term"),
            voters=doc.integer("voters"),
        )
