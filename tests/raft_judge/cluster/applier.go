// What etcd does beside raft's steps (etcdserver/server.go): it applies entries, takes snapshots and purges files.

package main

import (
	"os"
	"path/filepath"

	"go.etcd.io/etcd/client/pkg/v3/fileutil"
	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

const keptSnapFiles = 5

// A batch is what one step of raft hands to the applier.
type batch struct {
	snapshot position // zero: none
	entries  []pb.Entry
}

// work gives a running member's applier its turn. It may lag far behind raft.
func (w *world) work(m *member) {
	for len(m.batches) > 0 && w.maybe(w.applies) {
		w.applyNext(m)
		if w.maybe(w.compacts) {
			w.compact(m)
		}
	}
	if w.maybe(0.02) {
		w.flush(m)
	}
}

func (w *world) applyAll(m *member) {
	for len(m.batches) > 0 {
		w.applyNext(m)
	}
}

func (w *world) applyNext(m *member) {
	next := m.batches[0]
	m.batches = m.batches[1:]
	if next.snapshot.Index > 0 {
		check(os.Rename(receivedDatabase(m.dir, next.snapshot.Index), ownDatabase(m.dir)))
		m.applied = next.snapshot
		m.consistent = next.snapshot
		m.database = next.snapshot
	}
	for _, entry := range next.entries {
		isNew := entry.Index > m.consistent.Index
		m.applied = positionOf(entry)
		m.status = m.applied
		if isNew {
			m.consistent = m.applied
		}
		if isChange(entry) && (isNew || w.line != "3.7") { // 3.7 has started with the database's members
			w.applyChange(m, entry)
		}
	}
}

func (w *world) applyChange(m *member, entry pb.Entry) {
	change := changeIn(entry)
	if w.truth.committed[entry.Index].rejected {
		change.NodeID = raft.None
	}
	state := m.node.ApplyConfChange(change)
	check(state.Equivalent(w.truth.membersAt(entry.Index).confState()))
	if change.Type == pb.ConfChangeRemoveNode && change.NodeID != raft.None {
		w.flush(m) // etcd commits a deletion at once
		m.retired = m.retired || change.NodeID == m.id
	}
}

// flush commits the database. etcd does that every 100 ms.
func (w *world) flush(m *member) {
	if m.database != m.consistent {
		w.writeDatabase(ownDatabase(m.dir), m.consistent.Index)
		m.database = m.consistent
	}
}

// compact drops applied entries from memory, so that a follower that lacks them needs a snapshot.
func (w *world) compact(m *member) {
	if m.applied.Index < uint64(w.founders) {
		return // etcd's snapshots are thousands of entries apart
	}
	taken := w.truth.snapshotAt(m.applied.Index)
	if _, err := m.memory.CreateSnapshot(m.applied.Index, &taken.Metadata.ConfState, nil); err != nil {
		return // raft has received a later one
	}
	if w.maybe(w.snapshots) {
		w.counts["own snapshots"]++
		w.flush(m)
		m.lastSnapshot = max(m.lastSnapshot, m.applied.Index)
		check(m.disk.SaveSnap(taken))
		check(m.disk.Release(taken))
		w.purge(m)
		w.look(atRest, m.shapeOfSnapshot(), m)
	}
	_ = m.memory.Compact(m.applied.Index - w.keptEntries) // it may be compacted further already
}

// purge deletes the oldest .snap files, and the oldest segments that the log has released.
func (w *world) purge(m *member) {
	for paths := must(filepath.Glob(snapFolder(m.dir) + "/*.snap")); len(paths) > keptSnapFiles; paths = paths[1:] {
		check(os.Remove(paths[0]))
	}
	for paths := m.segments(); len(paths) > w.keptSegments; paths = paths[1:] {
		lock, err := fileutil.TryLockFile(paths[0], os.O_WRONLY, 0o600)
		if err != nil {
			return
		}
		w.counts["purged segments"]++
		check(os.Remove(paths[0]))
		check(lock.Close())
	}
}
