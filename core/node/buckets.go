package node

import (
	"context"
	"sync"

	"ursula/core/node/buckets/remote"
	"ursula/core/replication/forward"
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// buckets are the buckets of the cluster, and what is in them.
type buckets struct {
	namespace.Registry
	node *Node
}

// Buckets returns the buckets. Its methods return store.ErrUnavailable, wrapped, as those of a store.Writer do.
func (n *Node) Buckets() remote.Buckets {
	if c := n.options.Cluster; c != nil && c.Buckets != nil {
		return c.Buckets
	}
	return buckets{namespace.Registry{Cluster: registryCluster{n}, Leftovers: leftovers{n}}, n}
}

// Create makes a bucket, as namespace.Registry does.
func (b buckets) Create(ctx context.Context, name string, s namespace.Settings) error {
	if s != (namespace.Settings{}) && !b.node.configurable() {
		return &refusal{reason: errEarlier, cause: errEarlier}
	}
	return b.Registry.Create(ctx, name, s)
}

// Configure changes the settings of a bucket, as namespace.Registry does.
func (b buckets) Configure(ctx context.Context, name string, patch []byte) (namespace.Settings, error) {
	if !b.node.configurable() || !b.supported(name) {
		return namespace.Settings{}, errNeedsUpgrade()
	}
	if name == stream.DefaultBucket {
		return b.configureBuiltIn(ctx, patch)
	}
	return b.Registry.Configure(ctx, name, patch)
}

// configureBuiltIn marks all groups before the built-in bucket gets its first settings. An unmarked group creates streams in
// that bucket without asking group 0.
func (b buckets) configureBuiltIn(ctx context.Context, patch []byte) (namespace.Settings, error) {
	return b.Change(ctx, stream.DefaultBucket, func(old namespace.Settings) (namespace.Settings, error) {
		next, err := old.Merge(patch)
		if err == nil && old == (namespace.Settings{}) && next != old {
			_, err = b.Cluster.Tell(ctx, stream.Command{Op: stream.OpMetadata, Metadata: &stream.MetadataBatch{
				Sets: []stream.MetadataSet{{Key: stream.BuiltInConfigured, Value: []byte("configured")}},
			}})
		}
		return next, err
	})
}

// supported reports whether all members count a bucket's usage and honour its settings. Release 070537e does neither for
// the built-in bucket.
func (b buckets) supported(name string) bool {
	return name != stream.DefaultBucket || b.node.clusterLevel() >= 2
}

// configurable reports whether buckets may have settings: earlier versions would lose them.
func (n *Node) configurable() bool {
	c := n.options.Cluster
	return c == nil || c.Configurable == nil || c.Configurable()
}

// registryCluster is the cluster as the registry of buckets sees it.
type registryCluster struct{ node *Node }

var _ namespace.Cluster = registryCluster{}

// Now implements namespace.Cluster.
func (c registryCluster) Now() int64 { return c.node.now() }

// Entry implements namespace.Cluster.
func (c registryCluster) Entry(ctx context.Context, key string) (namespace.Entry, error) {
	e, err := c.node.metadataEntry(ctx, metadataGroup, "", key)
	return namespace.Entry{Key: key, Value: e.Value, Version: e.Version}, err
}

// Entries implements namespace.Cluster.
func (c registryCluster) Entries(ctx context.Context, prefix string) ([]namespace.Entry, error) {
	found, err := c.node.listMetadata(ctx, metadataGroup, "", prefix)
	all := make([]namespace.Entry, len(found))
	for i, e := range found {
		all[i] = namespace.Entry(e)
	}
	return all, err
}

// Replace implements namespace.Cluster. This node knows the settings of the bucket afterwards, and the others soon.
func (c registryCluster) Replace(ctx context.Context, key string, version uint64, value []byte) error {
	err := c.node.at(metadataGroup).carryOut(ctx, &stream.Command{Op: stream.OpMetadata, Metadata: &stream.MetadataBatch{
		Checks: []stream.MetadataCheck{{Key: key, Version: version}},
		Sets:   []stream.MetadataSet{{Key: key, Value: value}, {Key: BucketsChanged, Value: []byte("changed")}},
	}})
	if err == nil {
		_ = c.node.settings.read(context.WithoutCancel(ctx)) // a member that cannot now hears of the change, too
	}
	return unavailable(err)
}

// Tell implements namespace.Cluster.
func (c registryCluster) Tell(ctx context.Context, command stream.Command) (epoch uint64, err error) {
	if command.Name != "" {
		r, err := answer(c.node.propose(ctx, c.node.groupOf(command.Name), &command))
		return r.Next.Position, err
	}
	var mu sync.Mutex
	err = c.node.forAllNow(ctx, func(ctx context.Context, id uint32) error { // a split copies the gate
		one := command
		r, err := answer(c.node.propose(ctx, id, &one))
		mu.Lock()
		defer mu.Unlock()
		epoch = max(epoch, r.Next.Position)
		return err
	})
	return epoch, err
}

// Usage returns what a bucket has in all groups. Each group's part is what it has acknowledged; they are not of one
// instant.
func (b buckets) Usage(ctx context.Context, bucket string) (all stream.BucketUsage, err error) {
	if !b.supported(bucket) {
		return all, errNeedsUpgrade()
	}
	err = b.node.askAll(ctx, forward.List{Bucket: bucket}, func(listed forward.Listed) error {
		if listed.Usage == nil {
			return errNeedsUpgrade()
		}
		all.Add(*listed.Usage)
		return nil
	})
	return all, err
}

// askAll sends a query about a bucket to all groups, also those that come of splits meanwhile. It calls
// add with each answer, one at a time.
func (n *Node) askAll(ctx context.Context, query forward.List, add func(forward.Listed) error) error {
	var mu sync.Mutex
	var ask func(ctx context.Context, id uint32) error
	ask = func(ctx context.Context, id uint32) error {
		listed, err := through(n, id, func(g *nodeGroup) (forward.Listed, error) { return g.askAboutBucket(ctx, query) })
		if err == nil {
			mu.Lock()
			err = add(listed)
			mu.Unlock()
		}
		if err != nil {
			return err
		}
		return n.forGiven(ctx, id, listed.Given, ask)
	}
	return n.forAll(ctx, ask)
}

func (g *nodeGroup) askAboutBucket(ctx context.Context, query forward.List) (forward.Listed, error) {
	if g.remote != nil {
		listed, err := g.remote.List(ctx, query)
		return listed, unavailable(err)
	}
	if err := g.confirm(ctx); err != nil {
		return forward.Listed{}, unavailable(err)
	}
	return g.aboutBucket(&query), nil
}

// aboutBucket answers a query, and returns the groups that have the rest at the same moment.
func (g *nodeGroup) aboutBucket(query *forward.List) (listed forward.Listed) {
	g.engine.Replica().View(func(m *stream.Machine) {
		switch listed.Given = given(m); {
		case query.Leftovers != "":
			listed.Streams = m.Leftovers(query.Leftovers, g.now(), eachAtOnce)
		case query.ForksOf != "":
			listed.Streams = m.ForeignForks(query.ForksOf, eachAtOnce)
		default:
			listed.Usage = new(m.BucketUsage(query.Bucket, g.now()))
		}
	})
	return listed
}
