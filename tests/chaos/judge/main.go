// Command judge checks the ledger of a chaos run. It shares no code with checker.py.
//
//	judge [-durable REVISION] [-timeout 2m] ledger.jsonl
//
// It prints one violation per line. Exit code: 0 no violation, 1 violations or no verdict in time, 2 unusable input.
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
