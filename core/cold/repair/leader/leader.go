// Package leader carries out a repair's requests for the groups that one node leads.
//
// Invariants: an object is put back only if something references it, it verifies, and the stored
// one does not; stream bytes change their place only through the log; a failure of the store is
// never taken for damage; no root or heartbeat is copied, and an identity never replaces another.
//
// The package does not look for copies, or prove that they are the same. It does not know which
// node leads a group.
package leader

import (
	"context"
	"fmt"
	"log/slog"
	"sync"

	"ursula/core/cold"
	"ursula/core/cold/manifest"
	"ursula/core/cold/repair"
	"ursula/core/cold/search"
	"ursula/core/objstore"
)

// Options configure a Node. The first four fields are required.
type Options struct {
	Flusher  *cold.Flusher
	Objects  objstore.Store // the Flusher's store
	Groups   func() int
	Identity func(context.Context) (manifest.StoreIdentity, error)

	Documents objstore.Conditional // nil without a manifest
	// Damage returns the part of the list of damage that is in this node's replicas.
	Damage func() []cold.DamageNote
	// Record adds proven damage to the list; see audit.Auditor.Record. It may be nil.
	Record func(context.Context, []cold.DamageNote) error
	// Unreadable returns the keys that this node has found archived or denied. It may be nil.
	Unreadable func() []string
	// Origin returns the origin of a group's state, with those of the groups that it was split
	// from. If it is nil, only the group's own lineage counts.
	Origin func(ctx context.Context, id manifest.StoreIdentity, group uint32) (*search.Origin, error)
	// Heartbeats is true if the leader of group 0 writes heartbeats. It is false only in tests
	// without a node.
	Heartbeats bool
	Log        *slog.Logger
}

// Node implements repair.Cluster for the groups that a node leads. For other groups it returns
// cold.ErrNotLeader. It knows no repair.Copy.
type Node struct {
	options Options

	mu      sync.Mutex
	surveys map[uint32]*survey // the last one of each group
}

var _ repair.Cluster = (*Node)(nil)

// New returns a Node.
func New(o Options) *Node {
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	if o.Damage == nil {
		o.Damage = func() []cold.DamageNote { return nil }
	}
	if o.Unreadable == nil {
		o.Unreadable = func() []string { return nil }
	}
	return &Node{options: o, surveys: make(map[uint32]*survey)}
}

func refuse(format string, args ...any) error {
	return fmt.Errorf("%w: %w", repair.ErrRefused, fmt.Errorf(format, args...))
}

// lead returns the replica of a group that this node leads.
func (n *Node) lead(ctx context.Context, group uint32) (cold.Group, error) {
	if int64(group) >= int64(n.options.Groups()) {
		return nil, refuse("there is no group %d", group)
	}
	g, err := n.options.Flusher.Leader(ctx, group)
	if err != nil {
		return nil, fmt.Errorf("group %d: %w", group, err)
	}
	return g, nil
}

// Describe implements repair.Cluster. It leaves out where the stores are.
func (n *Node) Describe(ctx context.Context) (d repair.Description, err error) {
	d.Groups, d.Manifest = n.options.Groups(), n.options.Documents != nil
	if d.Identity, err = n.options.Identity(ctx); err != nil || !d.Manifest {
		return d, err
	}
	d.Unclaimed, err = n.checkOwner(ctx)
	return d, err
}

// checkOwner refuses a store whose identity is that of another cluster, or of a later restore of
// this one.
func (n *Node) checkOwner(ctx context.Context) (unclaimed bool, _ error) {
	if n.options.Documents == nil {
		return false, nil
	}
	own, err := n.options.Identity(ctx)
	if err != nil {
		return false, err
	}
	if err = manifest.CheckOwner(ctx, n.options.Documents, own); manifest.IsLost(err) {
		return true, nil
	}
	return false, refusalOf(err)
}

// Groups returns the number of groups that this node knows.
func (n *Node) Groups() int { return n.options.Groups() }

// Check implements repair.Cluster. A Node has one store, and knows of no members' copies.
func (*Node) Check(context.Context, repair.Check) ([]repair.Checked, error) { return nil, nil }
