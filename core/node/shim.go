package node

import (
	"context"

	"ursula/core/node/buckets"
	"ursula/core/replication/forward"
	"ursula/core/replication/group"
	"ursula/core/replication/raftgroup"
	"ursula/core/storage/datadir"
	"ursula/core/storage/vfs"
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// This file keeps the callers of the earlier API compiling until they use the parts.

// Earlier names.
type (
	DirectoryOptions = datadir.Options
	Directory        = datadir.Directory
)

// BucketsChanged is an earlier name.
const BucketsChanged = buckets.ChangedKey

func Claim(o DirectoryOptions) (*Directory, error)               { return datadir.Claim(o) }
func Inspect(files vfs.FS, dir string) (datadir.Identity, error) { return datadir.Inspect(files, dir) }
func OpenSurvivor(files vfs.FS, dir string) (*datadir.Survivor, error) {
	return datadir.OpenSurvivor(files, dir)
}
func DefaultGroups() int { return datadir.DefaultGroups() }

var ErrInUse = datadir.ErrInUse

func (n *Node) Local(id uint32) forward.Local { return n.responder.Local(id) }
func (n *Node) Clock() int64                  { return n.responder.Clock() }
func (n *Node) ProposeHere(ctx context.Context, id uint32, c *stream.Command) (stream.Result, error) {
	return n.responder.ProposeHere(ctx, id, c)
}
func (n *Node) BeginHere(id uint32, c *stream.Command, r group.Reply) error {
	return n.responder.BeginHere(id, c, r)
}
func (n *Node) DriveHere(ctx context.Context, name stream.Name, f *stream.Fork) (stream.Result, error) {
	return n.responder.DriveHere(ctx, name, f)
}
func (n *Node) PlanHere(ctx context.Context, id uint32, q *forward.Query) (stream.Plan, error) {
	return n.responder.PlanHere(ctx, id, q)
}
func (n *Node) ListHere(ctx context.Context, l *forward.List) (forward.Listed, error) {
	return n.responder.ListHere(ctx, l)
}
func (n *Node) ReleaseHere(ctx context.Context, id uint32, node string) (group.Position, error) {
	return n.responder.ReleaseHere(ctx, id, node)
}
func (n *Node) AgreeToVote(id uint32) error                      { return n.responder.AgreeToVote(id) }
func (n *Node) Leader(id uint32) string                          { return n.groups.Leader(id) }
func (n *Node) Leads(id uint32) bool                             { return n.groups.Leads(id) }
func (n *Node) Has(name stream.Name) bool                        { return n.groups.Has(name) }
func (n *Node) HasAll() bool                                     { return n.groups.HasAll() }
func (n *Node) KnownLeader(name stream.Name) string              { return n.groups.KnownLeader(name) }
func (n *Node) LeaderOfHome(home string) (string, bool)          { return n.groups.LeaderOfHome(home) }
func (n *Node) OpenReplica(id uint32) error                      { return n.host.Open(id) }
func (n *Node) DropReplica(ctx context.Context, id uint32) error { return n.host.Drop(ctx, id) }
func (n *Node) Promote(ctx context.Context, id uint32, node string) error {
	return n.host.Promote(ctx, id, node)
}
func (n *Node) LogEnds() ([]LogEnd, error)          { return n.host.LogEnds() }
func (n *Node) Unfit() string                       { return n.host.Unfit() }
func (n *Node) Replica(id uint32) *raftgroup.Engine { return n.host.Replica(id) }
func (n *Node) Replicas() []*raftgroup.Engine       { return n.host.Replicas() }
func (n *Node) Split(ctx context.Context, id uint32, all bool) (uint32, error) {
	return n.splitter.Split(ctx, id, all)
}
func (n *Node) SlotsOf() ([]int, []uint32)                             { return n.splitter.Slots() }
func (n *Node) FollowSlots(ctx context.Context)                        { n.splitter.Follow(ctx) }
func (n *Node) FollowSettings(ctx context.Context)                     { n.policy.Follow(ctx) }
func (n *Node) IsPublic(bucket string) bool                            { return n.policy.IsPublic(bucket) }
func (n *Node) Count(totals map[string]namespace.Used) namespace.Count { return n.policy.Count(totals) }
func (n *Node) NextMetadata(ctx context.Context, key string, version uint64) ([]byte, uint64, error) {
	return n.ClusterMetadata(key).NextHere(ctx, version)
}
func (n *Node) Prefixes() []string           { return Catalog{n.groups}.Prefixes() }
func (n *Node) Named(prefix string) []string { return Catalog{n.groups}.Named(prefix) }
func (n *Node) Forgotten(key string) bool    { return Catalog{n.groups}.Forgotten(key) }
func (n *Node) Verify(key string, content []byte) error {
	return Catalog{n.groups}.Verify(key, content)
}

// Succeeded is told that another node leads a group than before. A local replica notices that itself.
func (n *Node) Succeeded(group uint32) {
	if int(group) < n.Groups() && n.groups.At(group).Remote != nil {
		n.host.notifier.rerouted.Mark(group)
	}
}
