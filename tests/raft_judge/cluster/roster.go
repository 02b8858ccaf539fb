// A member list. etcd's own membership package validates and applies each change to it.

package main

import (
	"encoding/json"
	"maps"
	"slices"

	"github.com/coreos/go-semver/semver"
	"go.etcd.io/etcd/client/pkg/v3/types"
	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v2store"
	"go.etcd.io/etcd/server/v3/etcdserver/version"
	pb "go.etcd.io/raft/v3/raftpb"
)

// A roster does not change once `after` has returned it.
type roster struct {
	membership.MembershipBackend // nil: a roster has only the methods that a change calls

	maxLearners int
	members     map[types.ID]*membership.Member
	removed     map[types.ID]bool
	v2store     []byte // the same list, as a .snap file has it
}

func emptyRoster(maxLearners int) *roster {
	return &roster{maxLearners: maxLearners, members: map[types.ID]*membership.Member{}, removed: map[types.ID]bool{}}
}

func changeIn(entry pb.Entry) (change pb.ConfChange) {
	check(change.Unmarshal(entry.Data))
	return change
}

// after returns the list after a committed change, and whether etcd accepts that (server.go: applyConfChange).
func (r *roster) after(change pb.ConfChange) (*roster, bool) {
	next := &roster{maxLearners: r.maxLearners}
	next.members, next.removed = r.MustReadMembersFromBackend()
	cluster := membership.NewCluster(quiet, membership.WithMaxLearners(r.maxLearners))
	cluster.SetBackend(next)
	cluster.UnsafeLoad()
	if cluster.ValidateConfigurationChange(change, membership.ApplyBoth) != nil {
		return r, false
	}
	id := types.ID(change.NodeID)
	var context membership.ConfigChangeContext
	if change.Type != pb.ConfChangeRemoveNode {
		check(json.Unmarshal(change.Context, &context))
	}
	switch {
	case change.Type == pb.ConfChangeRemoveNode:
		cluster.RemoveMember(id, membership.ApplyBoth)
	case change.Type == pb.ConfChangeUpdateNode:
		cluster.UpdateRaftAttributes(id, context.RaftAttributes, membership.ApplyBoth)
	case context.IsPromote:
		cluster.PromoteMember(id, membership.ApplyBoth)
	default:
		cluster.AddMember(&context.Member, membership.ApplyBoth)
	}
	store := v2store.New("/0", "/1")
	cluster.Store(store)
	next.v2store = must(store.SaveNoCopy())
	return next, true
}

func (r *roster) ids() []types.ID { return slices.Sorted(maps.Keys(r.members)) }

func (r *roster) confState() (state pb.ConfState) {
	for _, id := range r.ids() {
		if r.members[id].IsLearner {
			state.Learners = append(state.Learners, uint64(id))
		} else {
			state.Voters = append(state.Voters, uint64(id))
		}
	}
	return state
}

func (r *roster) MarshalJSON() ([]byte, error) {
	state := r.confState()
	return json.Marshal(map[string][]uint64{"voters": state.Voters, "learners": state.Learners})
}

// ---- membership.MembershipBackend

func (r *roster) MustCreateBackendBuckets()                        {}
func (r *roster) ClusterVersionFromBackend() *semver.Version       { return nil }
func (r *roster) DowngradeInfoFromBackend() *version.DowngradeInfo { return nil }
func (r *roster) MustSaveMemberToBackend(m *membership.Member)     { r.members[m.ID] = m.Clone() }

func (r *roster) MustDeleteMemberFromBackend(id types.ID) {
	delete(r.members, id)
	r.removed[id] = true
}

func (r *roster) MustReadMembersFromBackend() (map[types.ID]*membership.Member, map[types.ID]bool) {
	members := map[types.ID]*membership.Member{}
	for id, member := range r.members {
		members[id] = member.Clone()
	}
	return members, maps.Clone(r.removed)
}
