// Command cluster plays one seed with etcd's own raft, wal, snap, membership and bbolt packages: elections, partitions,
// membership changes, crashes, torn writes and snapshots. It writes real data directories, and knows the true log.
//
// It judges nothing. At chosen moments it prints the truth and waits, and the Python side reads the directories
// (looks.go). Only the order of etcd's writes (step.go, applier.go) and of its start (boot.go) is a model.
package main

import (
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"runtime/debug"

	"go.etcd.io/raft/v3"
	"go.uber.org/zap"
)

var quiet = zap.NewNop()

func main() {
	folder := flag.String("dir", "", "an empty folder for the data directories, best on tmpfs")
	seed := flag.Int64("seed", 1, "decides everything that happens")
	flag.Parse()
	if *folder == "" {
		fmt.Fprintln(os.Stderr, "-dir is required")
		os.Exit(2)
	}
	debug.SetGCPercent(400)
	raft.SetLogger(&raft.DefaultLogger{Logger: log.New(io.Discard, "", 0)})
	newWorld(*seed, *folder).play()
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
