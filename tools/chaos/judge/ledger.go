// Reads ledger.jsonl. The records are defined in history.py.

package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
)

// clusterID changes with every recovery.
type clusterID uint64

type version struct {
	Value    string
	Revision int64
}

// record is one line of the ledger. Kind determines which fields are set.
type record struct {
	Kind, Outcome           string
	Client, Member, Address string
	Register, Key, Value    string
	Revision                int64
	WrittenAt               int64              `json:"written_at"`
	Began                   float64            `json:"began_s"`
	Ended                   float64            `json:"ended_s"`
	Cluster                 clusterID          `json:"lineage"`
	Keys                    map[string]version `json:"ledger"`
	line                    int
}

func (r *record) String() string {
	return fmt.Sprintf("line %d (%s by %s)", r.line, r.Kind, cmp.Or(r.Client, r.Member))
}

type ledger struct {
	writes   map[string]*record      // every attempt to write, by its unique value
	replies  map[clusterID][]*record // in the order of arrival
	clusters []clusterID             // in the order of their first replies
	watchers map[string][]*record    // what each watcher received, in the ledger's order
	final    *record                 // what one member holds at the end
}

func readLedger(path string) (*ledger, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	l := &ledger{writes: map[string]*record{}, replies: map[clusterID][]*record{}, watchers: map[string][]*record{}}
	var replies []*record
	var lastAttempt, lastRecord float64
	for decoder, line := json.NewDecoder(file), 1; ; line++ {
		r := &record{line: line, Outcome: "ok"}
		if err := decoder.Decode(r); err == io.EOF {
			break
		} else if err != nil {
			return nil, fmt.Errorf("line %d: %w", line, err)
		}
		switch r.Kind {
		case "Write":
			l.writes[r.Value] = r
			fallthrough
		case "Read":
			lastAttempt = max(lastAttempt, r.Ended)
		case "Listing", "Event", "Compacted":
			l.watchers[r.Client] = append(l.watchers[r.Client], r)
		case "Holding": // the last lines; read after writers and readers have stopped, while watchers still run
			r.Began, r.Ended, l.final = lastAttempt+1e-6, lastRecord+1, r
		default:
			return nil, fmt.Errorf("line %d: unknown kind %q", line, r.Kind)
		}
		lastRecord = max(lastRecord, r.Ended)
		if r.Outcome == "ok" {
			replies = append(replies, r)
		}
	}
	if l.final == nil {
		return nil, errors.New("the ledger lacks the members' final keys")
	}
	slices.SortStableFunc(replies, func(a, b *record) int { return cmp.Compare(a.Ended, b.Ended) })
	for _, r := range replies {
		if l.replies[r.Cluster] == nil {
			l.clusters = append(l.clusters, r.Cluster)
		}
		l.replies[r.Cluster] = append(l.replies[r.Cluster], r)
	}
	return l, nil
}
