// One member: its first files, its start and its death.

package main

import (
	"fmt"
	"os"
	"path/filepath"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/snap"
	"go.etcd.io/etcd/server/v3/storage"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

const (
	clusterID    = 7
	foundingTerm = 1
)

type member struct {
	id      uint64
	dir     string
	side    int  // of the partition
	retired bool // it never starts again

	node      *raft.RawNode // nil: it is down
	memory    *raft.MemoryStorage
	disk      storage.Storage
	batches   []batch      // handed to the applier
	snapshots []pb.Message // that raft has asked to send

	applied    position // by this process
	status     position // the same as the Status call gives it: a received snapshot does not move it
	consistent position // the database in memory; after a start it is ahead of `applied`

	database     position   // the database's file
	ends         []position // its log on disk ends at one of these, or between them
	lastSnapshot uint64     // the highest index of a snapshot in its log
}

func (m *member) runs() bool { return m.node != nil }

func (m *member) is(role raft.StateType) bool {
	return m.runs() && m.node.BasicStatus().RaftState == role
}

func (m *member) leads() bool { return m.is(raft.StateLeader) }

// last returns the end of the log that raft has stored.
func (m *member) last() position {
	index := must(m.memory.LastIndex())
	return position{must(m.memory.Term(index)), index}
}

func (m *member) segments() []string { return must(filepath.Glob(logFolder(m.dir) + "/*.wal")) }

// create writes the files of a new member. An initial member gets the entries that add all initial members.
func (w *world) create(id uint64, founding []pb.Entry) {
	m := &member{id: id, dir: fmt.Sprintf("%s/%x", w.folder, id)}
	check(os.MkdirAll(snapFolder(m.dir), 0o700))
	metadata := etcdserverpb.Metadata{NodeID: id, ClusterID: clusterID}
	log := must(wal.Create(quiet, logFolder(m.dir), must(metadata.Marshal())))
	disk := storage.NewStorage(quiet, log, snap.New(quiet, snapFolder(m.dir)))
	if count := uint64(len(founding)); count > 0 {
		check(disk.Save(pb.HardState{Term: foundingTerm, Commit: count}, founding))
		if w.restored {
			check(disk.SaveSnap(w.truth.snapshotAt(count)))
			m.lastSnapshot = count
		}
	}
	check(disk.Close())
	w.writeDatabase(ownDatabase(m.dir), m.lastSnapshot)
	w.members = append(w.members, m)
	w.start(m)
}

// restart starts a member again. It retires one that etcd itself would get wrong, and leaves its files as they are.
func (w *world) restart(m *member) {
	switch b, err := w.bootCopy(m.dir); {
	case err != nil:
		w.counts["members on which etcd does not start"]++
		m.retired = true
	case !w.truth.isOneLog(b.snapshot, b.entries):
		w.counts["members on which etcd loads a log that no leader had"]++
		m.retired = true
	default:
		w.start(m)
	}
}

func (w *world) start(m *member) {
	b := must(w.boot(m.dir))
	m.disk = storage.NewStorage(quiet, b.log, snap.New(quiet, snapFolder(m.dir)))
	m.memory = raft.NewMemoryStorage()
	if b.snapshot.Index > 0 {
		check(m.memory.ApplySnapshot(w.truth.snapshotAt(b.snapshot.Index)))
	}
	check(m.memory.Append(b.entries))
	m.applied = b.snapshot
	m.status = position{}
	m.consistent = b.database
	m.database = b.database
	m.ends = []position{m.last()}

	listedAt := b.snapshot
	if w.line == "3.7" {
		listedAt = b.database
	}
	m.node = must(raft.NewRawNode(&raft.Config{
		ID:              m.id,
		ElectionTick:    1 << 30, // no timer starts an election: raft draws its timeouts without a seed
		HeartbeatTick:   1,
		PreVote:         true,
		Storage:         startingStorage{m.memory, b.state, w.truth.membersAt(listedAt.Index).confState()},
		MaxSizePerMsg:   w.messageBytes,
		MaxInflightMsgs: 64,
	}))
}

// A startingStorage gives raft a member list that need not be its snapshot's.
type startingStorage struct {
	*raft.MemoryStorage
	state   pb.HardState
	members pb.ConfState
}

func (s startingStorage) InitialState() (pb.HardState, pb.ConfState, error) {
	return s.state, s.members, nil
}

// kill ends a member, which loses what its log had only buffered.
func (m *member) kill() {
	path := lastOf(m.segments())
	written := must(os.ReadFile(path))
	check(m.disk.Close())
	check(os.WriteFile(path, written, 0o600))
	m.node = nil
	m.batches = nil
	m.snapshots = nil
}

func lastOf[T any](list []T) T { return list[len(list)-1] }
