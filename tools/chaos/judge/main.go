// Command judge checks the ledger of a chaos run. It shares no code with checker.py.
//
//	judge [-durable REVISION] [-timeout 2m] ledger.jsonl
//
// It prints one violation per line. Exit code: 0 no violation, 1 violations or no verdict in time, 2 unusable input.
// A chaos run builds it as .cache/chaos-judge/judge, and a failed run keeps .cache/chaos/CASE-SEED/ledger.jsonl.
//
// Its rules:
//   - Writes, reads, listings and the final keys are linearizable across all keys, revisions included, per cluster ID.
//   - A write without a reply takes effect once, at any time after its call, or never.
//   - A recovery loses nothing, or only a suffix of the writes above -durable.
//   - No watch event is missed, repeated or reordered.
//   - After a recovery a watcher gets the remaining events or a compaction error; the error if it saw a lost write.
//
// The judge is tested too. One test plants a stale read, a missed, a repeated and a reordered event and a silent
// watcher in a real ledger. Another has real etcd produce two violations: a serializable read from a partitioned
// member, and a restore with snapshots.bump_revision = 0.
package main

import (
	"flag"
	"fmt"
	"math"
	"os"
	"time"
)

func main() {
	durable := flag.Int64("durable", math.MaxInt64, "a recovery may lose only acknowledged writes above this revision")
	timeout := flag.Duration("timeout", 2*time.Minute, "time limit of the search, per cluster")
	flag.Parse()
	ledger, err := readLedger(flag.Arg(0))
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
	violations := ledger.overlappingClusters()
	logs := map[clusterID]writeLog{}
	for _, cluster := range ledger.clusters {
		log, impossible := ledger.logOf(cluster, *durable)
		logs[cluster] = log
		violations = append(violations, impossible...)
		violations = append(violations, checkLinearizable(log, ledger.replies[cluster], *timeout)...)
	}
	violations = append(violations, checkWatchers(ledger, logs)...)
	for _, each := range violations {
		fmt.Println(each)
	}
	if len(violations) > 0 {
		os.Exit(1)
	}
}
