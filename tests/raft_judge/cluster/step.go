// One step of raft, with etcd's order of writes (etcdserver/raft.go). A member may die between any two.

package main

import (
	"os"
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

const sectorBytes = 512

func (w *world) step(m *member) {
	if !m.runs() || !m.node.HasReady() {
		return
	}
	ready := m.node.Ready()
	leads := m.leads()
	w.noteTruth(m, ready)
	if leads && ready.SoftState != nil {
		w.elected(m)
	}
	if !raft.IsEmptySnap(ready.Snapshot) {
		w.applyAll(m) // or a database that is written later could be older than the snapshot's
	}
	if !raft.IsEmptySnap(ready.Snapshot) || len(ready.CommittedEntries) > 0 {
		m.batches = append(m.batches, batch{endOf(ready.Snapshot), ready.CommittedEntries})
	}
	if leads {
		w.send(m, ready.Messages)
	}
	if w.save(m, ready); !m.runs() {
		return
	}
	// etcd waits for this on a follower. On a leader, the agent waits before it asks for the next change.
	if slices.ContainsFunc(ready.CommittedEntries, isChange) {
		w.applyAll(m)
	}
	if !leads {
		w.send(m, ready.Messages)
	}
	m.node.Advance(ready)
}

func isChange(entry pb.Entry) bool { return entry.Type == pb.EntryConfChange }

// save writes what raft has handed over, unless the member dies.
func (w *world) save(m *member, ready raft.Ready) {
	hasSnapshot := !raft.IsEmptySnap(ready.Snapshot)
	end := m.endAfter(ready)
	m.ends = append(m.ends, end)

	if w.line != "3.5" && appliesUnsaved(ready) && w.maybe(0.3) { // 3.5 waits for the log: shouldWaitWALSync
		w.applyAll(m)
		w.flush(m)
		if w.diesAt(databaseFirst, m, ready) {
			return
		}
	}
	if hasSnapshot {
		w.counts["received snapshots"]++
		m.lastSnapshot = max(m.lastSnapshot, ready.Snapshot.Metadata.Index)
		check(m.disk.SaveSnap(ready.Snapshot))
		if w.diesAt(snapshotRecorded, m, ready) {
			return
		}
	}
	shape := w.shapeOfStep(m, ready)
	if len(ready.Entries) > 0 && w.maybe(w.crashes) {
		w.tear(m, ready)
		w.look(tornWrite, shape, m)
		return
	}
	check(m.disk.Save(ready.HardState, ready.Entries))
	if hasSnapshot {
		check(m.disk.Sync())
		check(m.memory.ApplySnapshot(ready.Snapshot))
		check(m.disk.Release(ready.Snapshot))
	}
	check(m.memory.Append(ready.Entries))
	m.ends = []position{end}
	w.look(atRest, shape, m)
}

func (m *member) endAfter(ready raft.Ready) position {
	switch {
	case len(ready.Entries) > 0:
		return positionOf(lastOf(ready.Entries))
	case !raft.IsEmptySnap(ready.Snapshot):
		return endOf(ready.Snapshot)
	default:
		return m.last()
	}
}

// appliesUnsaved returns whether the applier gets an entry that is not in the log yet.
func appliesUnsaved(ready raft.Ready) bool {
	if len(ready.CommittedEntries) == 0 || len(ready.Entries) == 0 || !raft.IsEmptySnap(ready.Snapshot) {
		return false
	}
	return lastOf(ready.CommittedEntries).Index >= ready.Entries[0].Index
}

func (w *world) diesAt(now moment, m *member, ready raft.Ready) bool {
	w.look(now, w.shapeOfStep(m, ready), m)
	if !w.maybe(10 * w.crashes) { // these moments are rare
		return false
	}
	w.counts["crashes within a step"]++
	m.kill()
	return true
}

// tear cuts the power during a write: only some of its sectors reach the disk.
func (w *world) tear(m *member, ready raft.Ready) {
	path := lastOf(m.segments())
	before := must(os.ReadFile(path))
	check(m.disk.Save(ready.HardState, ready.Entries))
	m.kill()
	if lastOf(m.segments()) != path {
		return // etcd syncs a segment before it begins the next
	}
	w.counts["torn writes"]++
	torn := must(os.ReadFile(path))
	before = append(before, make([]byte, len(torn))...)
	for at := 0; at < len(torn); at += sectorBytes {
		if w.maybe(0.5) {
			copy(torn[at:min(at+sectorBytes, len(torn))], before[at:])
		}
	}
	check(os.WriteFile(path, torn, 0o600))
}

// noteTruth records the entries that this step makes or commits, before any file has them.
func (w *world) noteTruth(m *member, ready raft.Ready) {
	if len(ready.Entries) > 0 {
		before := endOf(ready.Snapshot)
		if index := ready.Entries[0].Index - 1; index != before.Index {
			before = position{must(m.memory.Term(index)), index}
		}
		w.truth.noteEntries(before.Term, ready.Entries)
	}
	for index := w.truth.lastCommitted().Index + 1; index <= ready.Commit; index++ {
		w.truth.noteCommit(m.entryAt(index, ready), ready.Term)
	}
	for _, entry := range ready.CommittedEntries {
		w.truth.noteCommit(entry, ready.Term)
	}
}

func (m *member) entryAt(index uint64, ready raft.Ready) pb.Entry {
	if len(ready.Entries) > 0 && index >= ready.Entries[0].Index {
		return ready.Entries[index-ready.Entries[0].Index]
	}
	return must(m.memory.Entries(index, index+1, 0))[0]
}
