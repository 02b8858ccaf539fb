"""Members as files and documents describe them, without confirmation by a quorum: their list and their raft log."""

from __future__ import annotations

from dataclasses import dataclass

from agent.model.documents import Document
from agent.model.etcd.cluster import Member
from agent.model.ids import ClientUrl, ClusterId, MemberId, PeerUrl


@dataclass(frozen=True, slots=True)
class MemberEntry:
    """An entry of a stored member list. Learners are included: they may hold data that the voters lack."""

    id: MemberId
    name: str  # the instance ID; "" until the member first starts
    peer_urls: tuple[PeerUrl, ...]
    is_learner: bool = False

    def __str__(self) -> str:
        return f"{self.name or ', '.join(self.peer_urls)} ({self.id})"

    def to_document(self) -> dict[str, object]:
        return {
            "id": str(self.id),
            "name": self.name,
            "peer_urls": list(self.peer_urls),
            "is_learner": self.is_learner,
        }

    @classmethod
    def from_document(cls, doc: Document) -> MemberEntry:
        urls = tuple(map(PeerUrl, doc.sequence("peer_urls", Document.text)))
        return cls(MemberId(doc.hexadecimal("id")), doc.text("name"), urls, doc.flag("is_learner"))


@dataclass(frozen=True, slots=True)
class UnmanagedMember:
    """A member without an agent, as the documents of a handover name it."""

    name: str
    peer_urls: tuple[PeerUrl, ...]
    id: MemberId | None = None  # None: `release` is about to add it
    client_url: ClientUrl | None = None  # where it answered; None: it has not answered

    def matches(self, member: Member | MemberEntry) -> bool:
        """Return whether this is that member. The name counts too: a tool may add its member again, with a new ID."""
        if self.id is None:
            return bool({*self.peer_urls} & {*member.peer_urls})
        return self.id == member.id or self.name == member.name != ""

    def __str__(self) -> str:
        return self.name or ", ".join(self.peer_urls)

    def to_document(self) -> dict[str, object]:
        member = None if self.id is None else str(self.id)
        return {"name": self.name, "peer_urls": list(self.peer_urls), "id": member, "client_url": self.client_url}

    @classmethod
    def from_document(cls, doc: Document) -> UnmanagedMember:
        return cls(
            name=doc.text("name"),
            peer_urls=tuple(map(PeerUrl, doc.sequence("peer_urls", Document.text))),
            id=None if doc.is_null("id") else MemberId(doc.hexadecimal("id")),
            client_url=None if doc.is_null("client_url") else ClientUrl(doc.text("client_url")),
        )


@dataclass(frozen=True, slots=True, order=True)
class LogEnd:
    """The last entry of a raft log. Instances compare as in raft: by term, then index. Only a leader extends a log."""

    term: int
    index: int


@dataclass(frozen=True, slots=True)
class LogPosition:
    """How far a member's raft log reaches."""

    last_term: int  # of the last entry that a rescue keeps
    last_index: int  # of the same entry
    committed_index: int  # the last entry that this member knows to be committed
    pending_changes: bool = False
    """Whether the running etcd has yet to apply committed entries, so that its member list may still change."""

    ends: tuple[LogEnd, ...] = ()
    """The last entry of each term, starting at the raft snapshot that the log begins with. Empty: unknown."""

    @property
    def end(self) -> LogEnd:
        return LogEnd(self.last_term, self.last_index)

    def covers(self, other: LogPosition) -> bool:
        """Return whether this log contains every entry that the other member knows to be committed.

        Two raft logs with the same term at the same index are identical up to that index.
        """
        index = other.committed_index
        terms = {self._term_at(index), other._term_at(index)} - {None}
        return self.last_index >= index and len(terms) <= 1

    def is_behind(self, committed: LogEnd) -> bool:
        """Return whether this log lacks a committed entry. None of its entries from that index on is committed then.

        Raft's order alone does not show that, because an uncommitted branch can end in a later term. But a log
        that has *committed* a later term is no such branch: a rollback of the disks has undone that entry.
        """
        is_comparable = bool(self.ends) and committed.index > max(self.committed_index, self.ends[0].index)
        lacks_it = is_comparable and self._term_at(committed.index) != committed.term
        is_undone = (self._term_at(self.committed_index) or 0) > committed.term
        return self.end < committed or (lacks_it and not is_undone)

    def _term_at(self, index: int) -> int | None:
        if not self.ends or index < self.ends[0].index:
            return None  # unknown, or the entry is only in a raft snapshot
        return next((end.term for end in self.ends if end.index >= index), None)

    def to_document(self) -> dict[str, object]:
        return {
            "last_term": self.last_term,
            "last_index": self.last_index,
            "committed_index": self.committed_index,
            "pending_changes": self.pending_changes,
            "ends": [{"term": end.term, "index": end.index} for end in self.ends],
        }

    @classmethod
    def from_document(cls, doc: Document) -> LogPosition:
        last = doc.integer("last_term"), doc.integer("last_index")
        marks = doc.sequence("ends", Document.within) if doc.has("ends") else ()
        ends = tuple(LogEnd(document.integer("term"), document.integer("index")) for document in marks)
        return cls(*last, doc.integer("committed_index"), doc.flag("pending_changes"), ends)


@dataclass(frozen=True, slots=True)
class DataInspection:
    """The result of inspecting etcd's files: the whole write-ahead log, and the database as last committed."""

    cluster_id: ClusterId
    member_id: MemberId
    members: tuple[MemberEntry, ...]  # the member list that the data has applied
    position: LogPosition
    revision: int
    restart_members: tuple[MemberEntry, ...] = ()
    """Another member list that raft may use after a restart, or empty if there is none. Raft writes its commit index
    to disk late, so the database may be ahead of it."""


@dataclass(frozen=True, slots=True)
class Damaged:
    """etcd's files exist, but etcd could not run on them: a checksum or a structure is wrong, or there is a gap.

    Or the raft log lacks entries that the database has. etcd runs on such files, so `readable` describes them.
    """

    why: str
    readable: DataInspection | None = None
