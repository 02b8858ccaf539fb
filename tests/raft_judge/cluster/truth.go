// The truth: every entry that a leader ever made, and the committed log with its member lists.

package main

import (
	"fmt"
	"hash/crc32"

	pb "go.etcd.io/raft/v3/raftpb"
)

type position struct {
	Term  uint64 `json:"term"`
	Index uint64 `json:"index"`
}

func positionOf(entry pb.Entry) position { return position{entry.Term, entry.Index} }

func endOf(snapshot pb.Snapshot) position {
	return position{snapshot.Metadata.Term, snapshot.Metadata.Index}
}

// A madeEntry names its predecessor, so its position identifies a whole log.
type madeEntry struct {
	position
	TermBefore uint64 `json:"term_before"`
	Checksum   uint32 `json:"checksum"` // of its data
}

type committedEntry struct {
	position
	InOwnTerm bool    `json:"in_own_term"` // then every later leader has it
	Members   *roster `json:"members"`     // once it is applied
	accepted  bool    // it is a membership change, and etcd accepts it
	rejected  bool    // it is one, and etcd does not
}

type truth struct {
	made       []madeEntry
	termBefore map[position]uint64
	committed  []committedEntry // by index, from 0
}

func newTruth(maxLearners int) *truth {
	beginning := committedEntry{Members: emptyRoster(maxLearners)}
	return &truth{termBefore: map[position]uint64{}, committed: []committedEntry{beginning}}
}

func (t *truth) lastCommitted() committedEntry { return t.committed[len(t.committed)-1] }

func (t *truth) membersAt(index uint64) *roster { return t.committed[index].Members }

// noteEntries records consecutive entries, which follow one of the given term.
func (t *truth) noteEntries(termBefore uint64, entries []pb.Entry) {
	for _, entry := range entries {
		at := positionOf(entry)
		if _, known := t.termBefore[at]; !known {
			t.termBefore[at] = termBefore
			t.made = append(t.made, madeEntry{at, termBefore, crc32.ChecksumIEEE(entry.Data)})
		}
		termBefore = entry.Term
	}
}

// noteCommit records an entry that a member in this term takes for committed.
func (t *truth) noteCommit(entry pb.Entry, term uint64) {
	last := t.lastCommitted()
	if entry.Index <= last.Index {
		if t.committed[entry.Index].Term != entry.Term {
			panic(fmt.Sprint("raft committed two entries at index ", entry.Index))
		}
		return
	}
	next := committedEntry{position: positionOf(entry), InOwnTerm: entry.Term == term, Members: last.Members}
	if entry.Type == pb.EntryConfChange {
		next.Members, next.accepted = last.Members.after(changeIn(entry))
		next.rejected = !next.accepted
	}
	t.committed = append(t.committed, next)
}

// isOneLog returns whether some leader had these entries after that position.
func (t *truth) isOneLog(before position, entries []pb.Entry) bool {
	for _, entry := range entries {
		if t.termBefore[positionOf(entry)] != before.Term {
			return false
		}
		before = positionOf(entry)
	}
	return true
}

// snapshotAt returns raft's snapshot of the committed log up to this index.
func (t *truth) snapshotAt(index uint64) pb.Snapshot {
	at := t.committed[index]
	metadata := pb.SnapshotMetadata{ConfState: at.Members.confState(), Term: at.Term, Index: index}
	return pb.Snapshot{Data: at.Members.v2store, Metadata: metadata}
}
