// Checks that each watcher's copy of the ledger keys is always a prefix of its cluster's writes, and complete at the end.

package main

import (
	"fmt"
	"maps"
	"slices"
)

// checkWatchers returns the first violation of each watcher.
func checkWatchers(l *ledger, logs map[clusterID]writeLog) (violations []string) {
	if len(l.watchers) == 0 {
		return []string{"no watcher: the ledger has no listing and no event"}
	}
	for _, client := range slices.Sorted(maps.Keys(l.watchers)) {
		if err := checkWatcher(l.watchers[client], logs, l.final); err != nil {
			violations = append(violations, err.Error())
		}
	}
	return violations
}

func checkWatcher(received []*record, logs map[clusterID]writeLog, final *record) error {
	keys := map[string]version{} // the watcher's copy
	last := &record{}            // what it received last; it resumes after this revision
	isPrefixOf := func(log writeLog) bool { return len(keys) <= len(log) && log[:len(keys)].equals(keys) }
	for i, r := range received {
		log := logs[r.Cluster]
		switch r.Kind {
		case "Listing": // Porcupine checks its content
			if last.Kind == "Compacted" && last.Cluster == r.Cluster && last.Revision > r.Revision {
				return fmt.Errorf("false compaction error: %v, although the cluster is at revision %d", last, r.Revision)
			}
			clear(keys)
			maps.Copy(keys, r.Keys)
		case "Compacted":
			if r.Revision <= last.Revision+1 {
				return fmt.Errorf("false compaction error: %v, although revision %d exists", r, last.Revision+1)
			}
		case "Event":
			if r.Cluster != last.Cluster && !isPrefixOf(log) {
				return fmt.Errorf("unannounced recovery: writes were lost before %v, with no compaction error", r)
			}
			if _, seen := keys[r.Key]; seen {
				return fmt.Errorf("repeated event: %v", r)
			}
			if err := checkNext(r, log[min(len(keys), len(log)):], received[i+1:]); err != nil {
				return err
			}
			keys[r.Key] = version{r.Value, r.Revision}
		}
		last = r
	}
	complete := len(keys) >= len(final.Keys) && isPrefixOf(logs[final.Cluster])
	if !complete {
		return fmt.Errorf("silent watcher: neither the remaining events nor a new listing after %v", last)
	}
	return nil
}

// checkNext requires that event is the first of the pending writes.
func checkNext(event *record, pending writeLog, later []*record) error {
	switch index := slices.IndexFunc(pending, event.sameWrite); {
	case index == 0:
		return nil
	case index < 0:
		return fmt.Errorf("wrong event: %v matches no write", event)
	case slices.ContainsFunc(later, pending[0].sameWrite):
		return fmt.Errorf("reordered event: %v came before revision %d", event, pending[0].Revision)
	default:
		return fmt.Errorf("missed event: revision %d before %v", pending[0].Revision, event)
	}
}

func (r *record) sameWrite(other *record) bool {
	return r.Key == other.Key && r.Value == other.Value && r.Revision == other.Revision
}
