// The course of one seed. Each episode draws a partition, starts and kills members, and lets raft run for some rounds.

package main

import (
	"math/rand"
	"os"
	"slices"

	"go.etcd.io/etcd/client/pkg/v3/types"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

const episodes = 32

type world struct {
	dice
	weather
	folder   string
	truth    *truth
	judge    *judge
	members  []*member // that have files, removed ones included
	inFlight []pb.Message
	lastID   uint64
	term     uint64 // of the newest leader
	counts   map[string]int
}

func newWorld(seed int64, folder string) *world {
	d := dice{rand.New(rand.NewSource(seed))}
	drawn := drawWeather(d)
	wal.SegmentSizeBytes = drawn.segmentBytes
	return &world{
		dice:    d,
		weather: drawn,
		folder:  folder,
		truth:   newTruth(drawn.maxLearners),
		judge:   newJudge(),
		lastID:  0xa0, // so that an ID in hexadecimal is no decimal number
		counts:  map[string]int{},
	}
}

func (w *world) play() {
	w.form()
	for range episodes {
		w.replaceMachines()
		candidate := w.drawCandidate()
		w.partition(candidate)
		w.restartAndKill(candidate)
		w.run(candidate)
		w.look(atRest, w.shapeOfAll(), w.members...)
	}
	w.show(atRest, w.members)
	w.finish()
}

func (w *world) form() {
	var founding []pb.Entry
	for index := range uint64(w.founders) {
		change := addition(w.newID(), w.drawURL(nil), false)
		entry := pb.Entry{Type: pb.EntryConfChange, Term: foundingTerm, Index: index + 1, Data: must(change.Marshal())}
		w.truth.noteEntries(w.truth.lastCommitted().Term, []pb.Entry{entry})
		w.truth.noteCommit(entry, foundingTerm)
		founding = append(founding, entry)
	}
	for _, id := range w.truth.lastCommitted().Members.ids() {
		w.create(uint64(id), founding)
	}
}

// find returns the member with this ID, or nil if it has no files.
func (w *world) find(id uint64) *member {
	for _, m := range w.members {
		if m.id == id {
			return m
		}
	}
	return nil
}

// replaceMachines gives added members their files. A removed member keeps its files for a while.
func (w *world) replaceMachines() {
	list := w.truth.lastCommitted().Members
	for _, id := range list.ids() {
		if w.find(uint64(id)) == nil && w.maybe(0.8) {
			w.counts["joined members"]++
			w.create(uint64(id), nil)
		}
	}
	w.members = slices.DeleteFunc(w.members, func(m *member) bool {
		if !list.removed[types.ID(m.id)] || !w.maybe(0.2) {
			return false
		}
		if m.runs() {
			m.kill()
		}
		check(os.RemoveAll(m.dir))
		return true
	})
}

// drawCandidate prefers a deposed leader that is still cut off: its uncommitted entries then meet later ones.
func (w *world) drawCandidate() *member {
	voters := w.truth.lastCommitted().Members.confState().Voters
	candidate := w.find(oneOf(w.dice, voters...))
	if candidate == nil || w.maybe(0.1) {
		candidate = oneOf(w.dice, w.members...)
	}
	for _, m := range w.members {
		isDeposed := m.leads() && m.side > 0 && m.last().Term < w.term
		if isDeposed && (!candidate.leads() || m.last().Term < candidate.last().Term) && w.maybe(0.5) {
			candidate = m
		}
	}
	return candidate
}

// partition tends to cut off leaders, and to let the other members meet.
func (w *world) partition(candidate *member) {
	for _, m := range w.members {
		m.side = 0
		if w.maybe(0.1) || m.leads() && m != candidate && w.maybe(w.isolates) {
			m.side = 1
		}
	}
}

// elected may cut off a new leader before its first entry has left.
func (w *world) elected(leader *member) {
	w.counts["elections"]++
	w.term = max(w.term, leader.node.BasicStatus().Term)
	if w.maybe(w.isolates) {
		leader.side = int(leader.id)
	}
}

func (w *world) restartAndKill(candidate *member) {
	for _, m := range w.members {
		switch {
		case m.runs() && m.retired: // etcd stops a second after it has applied its own removal
			m.kill()
			w.look(atRest, "removed", m)
		case m.runs() && m == candidate && w.maybe(10*w.crashes):
			w.counts["crashes between steps"]++
			m.kill()
		case !m.runs() && !m.retired && w.maybe(0.6):
			w.restart(m)
		}
	}
}

func (w *world) run(candidate *member) {
	writes := w.load * oneOf(w.dice, 0, 0.15, 0.5)
	campaigns := w.maybe(0.75)
	for round := range 7 + w.Intn(8) {
		isDue := round == 0 && candidate.runs() || round < 8 && candidate.is(raft.StateFollower)
		if campaigns && isDue {
			check(candidate.node.Campaign())
		}
		for _, m := range w.members {
			w.turn(m, writes)
		}
		w.deliverMost()
	}
}

func (w *world) turn(m *member, writes float64) {
	if m.leads() {
		for w.maybe(writes) {
			w.requestWrite(m)
		}
		if w.maybe(w.changes) {
			w.requestChange(m)
		}
		if w.maybe(0.4) {
			m.node.Tick()
		}
	}
	if w.maybe(0.9) {
		w.step(m)
	}
	if m.runs() {
		w.work(m)
		w.sendSnapshots(m)
	}
}
