// The conversation with the judge (../simulator.py), in lines of JSON.
//
// After a `look`, nothing moves until the judge sends an empty line. Until then it may send the paths of data
// directories, and gets a `start` for each. The last line has only `counts`. No random number is drawn here.

package main

import (
	"bufio"
	"encoding/json"
	"os"
)

type moment string

const (
	atRest           moment = "at rest"
	databaseFirst    moment = "the database is written before the log"
	snapshotRecorded moment = "between a snapshot's record and the hard state"
	databaseReceived moment = "a database is received, and raft has not seen it"
	tornWrite        moment = "after a torn write"
)

type look struct {
	Line        string           `json:"line"`
	MaxLearners int              `json:"max_learners"`
	Moment      moment           `json:"moment"`
	Disks       []disk           `json:"disks"`     // of one member, or of all
	Made        []madeEntry      `json:"made"`      // since the last look
	Committed   []committedEntry `json:"committed"` // since the last look
}

type disk struct {
	Member       uint64     `json:"member"`
	Dir          string     `json:"dir"`
	Runs         bool       `json:"runs"`
	Status       position   `json:"status"`
	Database     position   `json:"database"`
	Ends         []position `json:"ends"`
	LastSnapshot uint64     `json:"last_snapshot"`
}

// A start is what etcd loads from a data directory.
type start struct {
	Error    string     `json:"error"`
	Snapshot position   `json:"snapshot"`
	Database position   `json:"database"`
	Commit   uint64     `json:"commit"`
	Entries  []position `json:"entries"`
}

type judge struct {
	in             *bufio.Scanner
	out            *json.Encoder
	seen           map[string]bool // shapes
	knownMade      int
	knownCommitted int
}

func newJudge() *judge {
	return &judge{in: bufio.NewScanner(os.Stdin), out: json.NewEncoder(os.Stdout), seen: map[string]bool{}}
}

// look shows these members to the judge, unless it has seen this shape at such a moment.
func (w *world) look(now moment, shape string, members ...*member) {
	if key := string(now) + shape; !w.judge.seen[key] {
		w.judge.seen[key] = true
		w.show(now, members)
	}
}

func (w *world) show(now moment, members []*member) {
	j := w.judge
	shown := look{w.line, w.maxLearners, now, nil, w.truth.made[j.knownMade:], w.truth.committed[j.knownCommitted:]}
	for _, m := range members {
		shown.Disks = append(shown.Disks, disk{m.id, m.dir, m.runs(), m.status, m.database, m.ends, m.lastSnapshot})
	}
	j.knownMade = len(w.truth.made)
	j.knownCommitted = len(w.truth.committed)
	check(j.out.Encode(shown))
	for j.in.Scan() && j.in.Text() != "" {
		check(j.out.Encode(w.startOn(j.in.Text())))
	}
}

func (w *world) startOn(dir string) start {
	b, err := w.bootCopy(dir)
	if err != nil {
		return start{Error: err.Error()}
	}
	loaded := start{Snapshot: b.snapshot, Database: b.database, Commit: b.state.Commit}
	for _, entry := range b.entries {
		loaded.Entries = append(loaded.Entries, positionOf(entry))
	}
	return loaded
}

func (w *world) finish() {
	for _, entry := range w.truth.committed[w.founders+1:] {
		if entry.accepted {
			w.counts["accepted changes"]++
		} else if entry.rejected {
			w.counts["rejected changes"]++
		}
	}
	check(w.judge.out.Encode(map[string]any{"counts": w.counts}))
}
