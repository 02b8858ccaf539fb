// Raft's messages, which are delayed, reordered and lost.

package main

import (
	"go.etcd.io/etcd/client/pkg/v3/types"
	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

func (w *world) send(m *member, messages []pb.Message) {
	for _, message := range messages {
		if message.Type == pb.MsgSnap {
			m.snapshots = append(m.snapshots, message)
		} else {
			w.inFlight = append(w.inFlight, message)
		}
	}
}

// sendSnapshots sends the database as it is now, whatever snapshot raft has named (createMergedSnapshotMessage).
func (w *world) sendSnapshots(m *member) {
	if m.applied != m.consistent || m.applied.Index+1 < must(m.memory.FirstIndex()) {
		return // the applier has yet to catch up with a start or a received snapshot
	}
	for _, message := range m.snapshots {
		snapshot := w.truth.snapshotAt(m.applied.Index)
		message.Snapshot = &snapshot
		w.inFlight = append(w.inFlight, message)
	}
	m.snapshots = nil
}

func (w *world) deliverMost() {
	messages := w.inFlight
	w.inFlight = nil
	for _, message := range messages {
		if w.maybe(0.05) {
			w.inFlight = append(w.inFlight, message)
		} else {
			w.deliver(message)
		}
	}
}

func (w *world) deliver(message pb.Message) {
	from := w.find(message.From)
	to := w.find(message.To)
	arrives := w.connects(from, to) && !w.maybe(0.02)
	if message.Type == pb.MsgSnap {
		outcome := raft.SnapshotFailure
		if arrives {
			outcome = raft.SnapshotFinish
			index := message.Snapshot.Metadata.Index
			w.writeDatabase(receivedDatabase(to.dir, index), index)
			w.look(databaseReceived, to.comparedWith(endOf(*message.Snapshot)), to)
		}
		if from != nil && from.runs() {
			from.node.ReportSnapshot(message.To, outcome)
		}
	}
	if arrives {
		_ = to.node.Step(message) // raft refuses an answer from a member that it does not know
	}
}

// connects returns whether a message can arrive. etcd rejects those of a member that it knows to be removed.
func (w *world) connects(from, to *member) bool {
	if from == nil || to == nil || !to.runs() || from.side != to.side {
		return false
	}
	return !w.truth.membersAt(to.consistent.Index).removed[types.ID(from.id)]
}
