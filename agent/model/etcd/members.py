"""Members as files and documents describe them, without confirmation by a quorum: their list and their raft log.

Without a quorum, a recovery has only what each agent finds in its own etcd's files. The agents exchange these values in
their reports, to judge whether a leader can still be elected, and whose log is the most complete.
"""

from dataclasses import dataclass

from agent.model.documents import Document
from agent.model.etcd.cluster import Member
from agent.model.ids import ClientUrl, ClusterId, MemberId, PeerUrl


@dataclass(frozen=True, slots=True)
class MemberEntry:
    """An entry of a stored member list, which may be outdated. `Member` is an entry of the list that etcd serves.

    Learners are included: they may hold data that the voters lack.
    """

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
        if self.id is None:  # `release` names it before it is added, so only its peer URLs identify it
            return bool({*self.peer_urls} & {*member.peer_urls})
        has_same_name = self.name != "" and self.name == member.name
        return self.id == member.id or has_same_name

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
    """The last entry of a raft log, or of one term in it. Two compare as in raft: by term, then by index."""

    term: int
    index: int


@dataclass(frozen=True, slots=True)
class LogPosition:
    """How far a member's raft log reaches.

    `last_term` and `last_index` name the last entry that a rescue can use. Usually that is the log's last entry. If the
    log does not continue where the database ends, it is the last entry that the database has applied
    (`agent.etcd.files.rescuable`).
    """

    last_term: int
    last_index: int
    committed_index: int  # the last entry that this member knows to be committed
    pending_changes: bool = False
    """Whether the running etcd has yet to apply committed entries.

    One of them could change its member list. So the proof of loss does not rely on this member's list meanwhile.
    """

    ends: tuple[LogEnd, ...] = ()
    """The last entry of each term, starting at the raft snapshot that the log begins with. Empty: unknown.

    For example, (5, 100), (6, 110), (8, 120) means a snapshot up to index 100, term 6 from 101, and term 8 from 111.
    """

    @property
    def end(self) -> LogEnd:
        return LogEnd(self.last_term, self.last_index)

    def covers(self, other: LogPosition) -> bool:
        """Return whether this log contains every entry that the other member knows to be committed.

        A recovery asks this to learn whether a rescue of this log makes a rescue of the other member needless.
        """
        # Two raft logs with the same term at the same index are identical up to that index. So one comparison is
        # enough, at the other member's commit index. If either term there is unknown, only the length counts. That is
        # so within a raft snapshot, which has only committed entries, and for a position without `ends`.
        index = other.committed_index
        known_terms = {self._term_at(index), other._term_at(index)} - {None}
        return self.last_index >= index and len(known_terms) <= 1

    def is_behind(self, committed: LogEnd) -> bool:
        """Return whether this log lacks `committed`, an entry that the cluster is known to have committed.

        The log lacks the entry if it ends before it, or if it has a *branch*: other entries, never committed, in its
        place. Raft's order shows only the first case. For example, a log that ends with term 8 at index 120 sorts after
        the entry of term 6 at index 111. But if the log has term 8 at index 111, it does not contain that entry.
        """
        # A branch can only begin after the log's raft snapshot, and after what this member knows to be committed.
        # Without `ends`, no branch can be seen, and raft's order alone decides.
        may_be_branch = bool(self.ends) and committed.index > max(self.committed_index, self.ends[0].index)
        lacks_entry = may_be_branch and self._term_at(committed.index) != committed.term

        # But this log may itself have committed an entry of a later term than `committed`. Then it is the cluster's
        # history, and no branch: a rollback has undone `committed`.
        is_entry_undone = (self._term_at(self.committed_index) or 0) > committed.term
        return self.end < committed or (lacks_entry and not is_entry_undone)

    def _term_at(self, index: int) -> int | None:
        """Return the term of the entry at this index, or None if that is unknown or the log ends before it."""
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
    """Another member list that raft may use after a restart, or empty if there is none.

    For example, raft writes its commit index to disk late, so the database may have applied a change of members beyond
    that index. After a restart, raft may then begin with the list from before that change.
    """


@dataclass(frozen=True, slots=True)
class Damaged:
    """etcd's files, or a chunk of the log archive, cannot be trusted.

    Usually a checksum or a structure is wrong, or there is a gap, and etcd could not run on the files.
    """

    why: str
    readable: DataInspection | None = None
    """The inspection of the files, if their only fault is that the raft log lacks entries that the database has.

    etcd does run on such files. The member can then take part in an election, so its report needs these facts.
    """


class Missing(Damaged):
    """A chunk of the log archive is not in the bucket. It may have expired, or be on its way to a bucket copy."""
