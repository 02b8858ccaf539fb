// Derives which writes each cluster must contain. Recoveries and writes without a reply are handled only here.

package main

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
)

// writeLog holds writes that took effect in one cluster, by ascending revision.
type writeLog []*record

// equals reports whether keys are the ledger keys of exactly these writes.
func (log writeLog) equals(keys map[string]version) bool {
	differs := func(w *record) bool { return keys[w.Key] != version{w.Value, w.Revision} }
	return len(keys) == len(log) && !slices.ContainsFunc(log, differs)
}

// logOf returns the writes that a cluster must contain:
//   - those that it acknowledged, or showed to any client;
//   - those that an earlier cluster acknowledged or showed up to the durable revision;
//   - those that an earlier cluster acknowledged before one that this cluster shows: a recovery loses only a suffix.
//
// A write without a reply takes effect at any time between its call and its first appearance. If it never appears, it
// is left out. That cannot cause a false violation: puts are unconditional, and the model allows gaps in revisions.
func (l *ledger) logOf(cluster clusterID, durable int64) (log writeLog, violations []string) {
	contained := map[string]*record{}
	newestShown := map[clusterID]int64{}
	for _, reply := range l.replies[cluster] {
		for _, shown := range reply.versions() {
			attempt := l.writes[shown.Value]
			if attempt == nil || attempt.Outcome == "failed" || attempt.Began > reply.Ended {
				violations = append(violations, fmt.Sprintf("never written: %q in %v", shown.Value, reply))
				break
			}
			if contained[shown.Value] != nil {
				continue
			}
			write := *attempt
			if write.Outcome == "ok" {
				newestShown[write.Cluster] = max(newestShown[write.Cluster], write.Revision)
			} else {
				write.Revision, write.Ended = shown.Revision, reply.Ended
			}
			contained[write.Value] = &write
		}
	}
	for _, earlier := range l.clusters[:slices.Index(l.clusters, cluster)] {
		for _, reply := range l.replies[earlier] {
			if reply.Kind == "Write" && reply.Revision <= max(durable, newestShown[earlier]) {
				contained[reply.Value] = reply
			}
			for _, shown := range reply.versions() {
				if attempt := l.writes[shown.Value]; attempt != nil && contained[shown.Value] == nil && shown.Revision <= durable {
					write := *attempt
					write.Revision, write.Ended = shown.Revision, reply.Ended
					contained[write.Value] = &write
				}
			}
		}
	}
	byRevision := func(a, b *record) int { return cmp.Or(cmp.Compare(a.Revision, b.Revision), a.line-b.line) }
	return slices.SortedFunc(maps.Values(contained), byRevision), violations
}

// versions returns the writes that a reply shows.
func (r *record) versions() []version {
	switch {
	case r.Kind == "Write" || r.Kind == "Event":
		return []version{{r.Value, r.Revision}}
	case r.Kind == "Read" && r.Value != "":
		return []version{{r.Value, r.WrittenAt}}
	}
	return slices.Collect(maps.Values(r.Keys))
}

// overlappingClusters reports each cluster that served a request which began after the next cluster's first reply.
func (l *ledger) overlappingClusters() (violations []string) {
	for i, next := range l.clusters[1:] {
		replies, first := l.replies[l.clusters[i]], l.replies[next][0]
		if late := slices.IndexFunc(replies, func(r *record) bool { return r.Began > first.Ended }); late >= 0 {
			violations = append(violations, fmt.Sprintf("two clusters: the older served %v after %v", replies[late], first))
		}
	}
	return violations
}
