// What clients ask of a leader: writes, and membership changes of which etcd rejects some once they are committed.

package main

import (
	"bytes"
	"encoding/json"
	"fmt"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/client/pkg/v3/types"
	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"
	pb "go.etcd.io/raft/v3/raftpb"
)

const mostMembers = 6

func (w *world) requestWrite(leader *member) {
	put := etcdserverpb.PutRequest{
		Key:   fmt.Append(nil, w.Int31()),
		Value: bytes.Repeat([]byte("v"), w.Intn(w.valueBytes)),
	}
	request := etcdserverpb.InternalRaftRequest{Put: &put}
	_ = leader.node.Propose(must(request.Marshal())) // a leader that is removed drops it
}

func (w *world) requestChange(leader *member) {
	list := w.truth.membersAt(leader.consistent.Index)
	if change, ok := w.drawChange(list); ok {
		_ = leader.node.ProposeConfChange(change) // raft empties it while another change is pending
	}
}

func (w *world) drawChange(list *roster) (change pb.ConfChange, ok bool) {
	state := list.confState()
	// A request can be late, so some name a member of an earlier list.
	earlier := w.truth.membersAt(uint64(max(w.founders, w.Intn(len(w.truth.committed)))))
	named := oneOf(w.dice, list, list, list, earlier)
	if len(named.members) == 0 {
		return change, false
	}
	subject := named.members[oneOf(w.dice, named.ids()...)]
	hasRoom := len(list.members) < mostMembers

	switch oneOf(w.dice, "learner", "learner", "voter", "promote", "promote", "promote", "remove", "remove", "update") {
	case "learner":
		return addition(w.newID(), w.drawURL(subject), true), hasRoom
	case "voter":
		return addition(w.newID(), w.drawURL(subject), false), hasRoom
	case "promote":
		learners := named.confState().Learners // etcd proposes this only for a learner that its leader knows
		if len(learners) == 0 {
			return change, false
		}
		return promotion(oneOf(w.dice, learners...)), true
	case "remove":
		fewest := oneOf(w.dice, 1, 3, 3)
		return pb.ConfChange{Type: pb.ConfChangeRemoveNode, NodeID: uint64(subject.ID)}, len(state.Voters) > fewest
	default:
		other := list.members[oneOf(w.dice, named.ids()...)]
		return update(uint64(subject.ID), w.drawURL(other)), true
	}
}

func (w *world) newID() uint64 {
	w.lastID++
	return w.lastID
}

// drawURL returns a new peer URL, or sometimes this member's.
func (w *world) drawURL(other *membership.Member) string {
	if other != nil && w.maybe(0.3) {
		return other.PeerURLs[0]
	}
	return fmt.Sprintf("http://peer-%d:2380", w.Int31())
}

func described(id uint64, url string, isLearner bool) membership.Member {
	attributes := membership.RaftAttributes{PeerURLs: []string{url}, IsLearner: isLearner}
	return membership.Member{ID: types.ID(id), RaftAttributes: attributes}
}

func addition(id uint64, url string, isLearner bool) pb.ConfChange {
	kind := pb.ConfChangeAddNode
	if isLearner {
		kind = pb.ConfChangeAddLearnerNode
	}
	return pb.ConfChange{Type: kind, NodeID: id, Context: must(json.Marshal(described(id, url, isLearner)))}
}

func promotion(id uint64) pb.ConfChange {
	context := membership.ConfigChangeContext{ID: types.ID(id), IsPromote: true}
	return pb.ConfChange{Type: pb.ConfChangeAddNode, NodeID: id, Context: must(json.Marshal(context))}
}

func update(id uint64, url string) pb.ConfChange {
	return pb.ConfChange{Type: pb.ConfChangeUpdateNode, NodeID: id, Context: must(json.Marshal(described(id, url, false)))}
}
