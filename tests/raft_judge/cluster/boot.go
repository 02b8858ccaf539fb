// What etcd makes of a data directory at its start (etcdserver/bootstrap.go).

package main

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"

	"go.etcd.io/etcd/server/v3/etcdserver/api/snap"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	pb "go.etcd.io/raft/v3/raftpb"
)

type booted struct {
	log      *wal.WAL
	snapshot position
	database position
	state    pb.HardState
	entries  []pb.Entry // after the snapshot
}

func logFolder(dir string) string  { return dir + "/member/wal" }
func snapFolder(dir string) string { return dir + "/member/snap" }

// boot opens a data directory. Like etcd, it installs a received database and cuts off a torn record.
func (w *world) boot(dir string) (b booted, err error) {
	if b.snapshot, err = w.startingSnapshot(dir); err != nil {
		return b, err
	}
	if readDatabase(ownDatabase(dir)).Index < b.snapshot.Index {
		if err = os.Rename(receivedDatabase(dir, b.snapshot.Index), ownDatabase(dir)); err != nil {
			return b, err
		}
	}
	b.database = readDatabase(ownDatabase(dir))
	err = b.readLog(dir)
	if errors.Is(err, io.ErrUnexpectedEOF) && wal.Repair(quiet, logFolder(dir)) {
		err = b.readLog(dir)
	}
	if err == nil && b.state.Commit > b.snapshot.Index+uint64(len(b.entries)) {
		b.log.Close()
		return b, errors.New("the commit index is beyond the log")
	}
	return b, err
}

func (w *world) startingSnapshot(dir string) (position, error) {
	records, err := wal.ValidSnapshotEntries(quiet, logFolder(dir))
	if err != nil || len(records) == 0 {
		return position{}, err
	}
	if w.line == "3.7" {
		last := records[len(records)-1]
		return position{last.Term, last.Index}, nil
	}
	newest, err := snap.New(quiet, snapFolder(dir)).LoadNewestAvailable(records)
	if err != nil {
		return position{}, nil // etcd then reads the log from its beginning
	}
	return endOf(*newest), nil
}

func (b *booted) readLog(dir string) (err error) {
	b.log, err = wal.Open(quiet, logFolder(dir), walpb.Snapshot{Term: b.snapshot.Term, Index: b.snapshot.Index})
	if err != nil {
		return err
	}
	if _, b.state, b.entries, err = b.log.ReadAll(); err != nil {
		b.log.Close()
	}
	return err
}

// bootCopy boots a copy of a data directory, and closes its log again.
func (w *world) bootCopy(dir string) (booted, error) {
	copied := w.folder + "/booted"
	defer os.RemoveAll(copied)
	check(os.MkdirAll(logFolder(copied), 0o700))
	check(os.MkdirAll(snapFolder(copied), 0o700))
	for _, path := range must(filepath.Glob(dir + "/member/*/*")) {
		if !strings.HasSuffix(path, ".tmp") { // a running log prepares its next segment there
			check(os.WriteFile(copied+strings.TrimPrefix(path, dir), must(os.ReadFile(path)), 0o600))
		}
	}
	b, err := w.boot(copied)
	if err == nil {
		b.log.Close()
	}
	return b, err
}
