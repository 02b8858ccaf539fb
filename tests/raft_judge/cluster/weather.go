// What differs between seeds. Each draws a few extremes, because average settings reach few rare states.

package main

import "math/rand"

type dice struct{ *rand.Rand }

func (d dice) maybe(chance float64) bool { return d.Float64() < chance }

func oneOf[T any](d dice, choices ...T) T { return choices[d.Intn(len(choices))] }

type weather struct {
	line        string // of etcd: whose order of writes and of a start
	founders    int
	restored    bool // the cluster begins with a snapshot, and not with an empty database
	maxLearners int

	applies   float64 // the chance that the applier takes another batch
	compacts  float64 // that it then compacts the log in memory
	snapshots float64 // that it then also writes a snapshot to disk
	crashes   float64 // that a member dies between two writes
	isolates  float64 // that a leader is cut off
	changes   float64 // that a leader is asked for a membership change in a round
	load      float64 // scales the number of writes

	valueBytes   int
	messageBytes uint64
	segmentBytes int64
	keptSegments int
	keptEntries  uint64 // in memory after a compaction, for followers that lag
}

func drawWeather(d dice) weather {
	drawn := weather{
		line:         oneOf(d, "3.5", "3.6", "3.7"),
		founders:     oneOf(d, 3, 3, 3, 5),
		restored:     d.maybe(0.5),
		maxLearners:  oneOf(d, 1, 1, 2),
		applies:      oneOf(d, 0.15, 0.4, 0.95),
		compacts:     oneOf(d, 0.05, 0.5, 1),
		snapshots:    oneOf(d, 0.02, 0.2),
		crashes:      oneOf(d, 0, 0.003, 0.01),
		isolates:     oneOf(d, 0.1, 0.6, 0.8),
		changes:      oneOf(d, 0, 0.1, 0.5, 0.9),
		load:         1,
		valueBytes:   oneOf(d, 20, 20, 900),
		messageBytes: oneOf[uint64](d, 1, 1000, 1<<20),
		segmentBytes: oneOf[int64](d, 2048, 16384, 16384),
		keptSegments: oneOf(d, 1, 5),
		keptEntries:  oneOf[uint64](d, 0, 0, 2),
	}
	if drawn.line == "3.5" {
		drawn.maxLearners = 1
	}
	if d.maybe(0.25) {
		return drawn.withShortTerms()
	}
	return drawn
}

// withShortTerms lets snapshots end at the border between two terms: few writes, a slow applier, and no kept entries.
func (w weather) withShortTerms() weather {
	w.load = 0.2
	w.isolates = 0.7
	w.applies = 0.2
	w.compacts = 1
	w.keptEntries = 0
	w.messageBytes = 1
	w.crashes = 0
	w.changes = 0
	return w
}
