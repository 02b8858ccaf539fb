// Shapes: rough descriptions of a state. The judge is slow, so it sees each shape only once in a seed.

package main

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"

	"go.etcd.io/raft/v3"
)

// shapeOfStep describes what a step writes, and how that relates to the log before it.
func (w *world) shapeOfStep(m *member, ready raft.Ready) string {
	hasSnapshot := !raft.IsEmptySnap(ready.Snapshot)
	if change := w.changeOfStep(ready); change != "" && !hasSnapshot {
		return change
	}
	first := m.last()
	if hasSnapshot {
		first = endOf(ready.Snapshot)
	} else if len(ready.Entries) > 0 {
		first = positionOf(ready.Entries[0])
	}
	return fmt.Sprint(hasSnapshot, len(ready.Entries) > 0, m.comparedWith(first))
}

// comparedWith compares the terms in the log with those of a position and of the database.
func (m *member) comparedWith(at position) string {
	compare := func(index, term uint64) byte {
		own, err := m.memory.Term(index)
		if err != nil {
			return '-'
		}
		return "<=>"[1+cmp.Compare(own, term)]
	}
	return string([]byte{
		compare(at.Index, at.Term),
		compare(at.Index+1, at.Term),
		compare(m.last().Index, at.Term),
		compare(m.database.Index, m.database.Term),
	})
}

// changeOfStep describes the last membership change that a step commits.
func (w *world) changeOfStep(ready raft.Ready) string {
	for _, entry := range slices.Backward(ready.CommittedEntries) {
		if isChange(entry) {
			return fmt.Sprint(changeIn(entry).Type, w.truth.committed[entry.Index].accepted)
		}
	}
	return ""
}

// shapeOfSnapshot describes a member's own snapshot, and which of the last segments are named after its index.
func (m *member) shapeOfSnapshot() string {
	paths := m.segments()
	var areLater []bool
	for _, path := range paths[max(0, len(paths)-3):] {
		var sequence, index uint64
		must(fmt.Sscanf(filepath.Base(path), "%016x-%016x.wal", &sequence, &index))
		areLater = append(areLater, index > m.applied.Index)
	}
	return fmt.Sprint("own", m.comparedWith(m.applied), areLater)
}

// shapeOfAll describes in which ways the members' logs differ from each other and from the committed log.
func (w *world) shapeOfAll() string {
	var longerButOlder, laterButUncommitted bool
	for _, m := range w.members {
		end := lastOf(m.ends)
		for _, other := range w.members {
			otherEnd := lastOf(other.ends)
			if end.Index > otherEnd.Index && end.Term < otherEnd.Term {
				longerButOlder = true
			}
		}
		if end.Index <= w.truth.lastCommitted().Index && end.Term > w.truth.committed[end.Index].Term {
			laterButUncommitted = true
		}
	}
	return fmt.Sprint("all", longerButOlder, laterButUncommitted)
}
