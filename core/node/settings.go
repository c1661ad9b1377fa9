package node

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"sync/atomic"
	"time"

	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// bucketSettings are the settings of all buckets, as this node knows them. A change reaches all nodes soon; the node that made it
// knows it at once.
type bucketSettings struct {
	node    *Node
	reading chan struct{} // has an element while they are read, so that the newest ones stay
	known   atomic.Pointer[knownSettings]
}

// knownSettings never change.
type knownSettings struct {
	buckets  map[string]namespace.Bucket // nil until they were read
	replaced chan struct{}               // closed when others take their place
}

func newBucketSettings(n *Node) *bucketSettings {
	s := &bucketSettings{node: n, reading: make(chan struct{}, 1)}
	s.known.Store(&knownSettings{replaced: make(chan struct{})})
	return s
}

// BucketsChanged is the key of a metadata entry that changes with those of buckets, and says nothing else.
const BucketsChanged = "buckets"

// Of returns the settings of a bucket.
func (s *bucketSettings) Of(bucket string) namespace.Settings {
	return s.known.Load().buckets[bucket].Settings
}

// read reads the settings of all buckets.
func (s *bucketSettings) read(ctx context.Context) error {
	select {
	case s.reading <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	defer func() { <-s.reading }()
	before := s.known.Load()
	now, err := s.node.Buckets().Refresh(ctx, before.buckets)
	if err == nil && (before.buckets == nil || !maps.Equal(before.buckets, now)) {
		s.known.Store(&knownSettings{buckets: now, replaced: make(chan struct{})})
		close(before.replaced)
	}
	return err
}

// lack reports whether the settings must be read before a command: the node has just started, or may not have heard of a bucket whose
// first stream is to be made.
func (s *bucketSettings) lack(c *stream.Command) bool {
	return c.Op == stream.OpBucket && c.Gate == stream.GateOpen ||
		c.Op == stream.OpCreate && s.known.Load().buckets == nil
}

// catchUp returns once the node knows the settings that a command for one of its replicas needs.
func (s *bucketSettings) catchUp(ctx context.Context, g *nodeGroup, c *stream.Command) error {
	if !s.lack(c) {
		return nil
	}
	if c.Op == stream.OpCreate && c.Name.Bucket() == stream.DefaultBucket {
		if configured, err := g.builtInConfigured(ctx); !configured {
			return err
		}
	}
	b, err := s.node.Buckets().Get(ctx, cmp.Or(c.Bucket, c.Name.Bucket()))
	if errors.Is(err, stream.ErrNoBucket) || err == nil && b.Settings == s.Of(b.Name) && s.known.Load().buckets != nil {
		return nil
	}
	if err != nil {
		return err
	}
	return s.read(ctx)
}

// builtInConfigured reports whether the built-in bucket may have settings. It does not need group 0.
func (g *nodeGroup) builtInConfigured(ctx context.Context) (bool, error) {
	if err := g.confirm(ctx); err != nil {
		return false, err
	}
	var version uint64
	g.engine.Replica().View(func(m *stream.Machine) { _, version = m.Metadata(stream.BuiltInConfigured) })
	return version != 0, nil
}

// follow reads the settings at first, and in a cluster whenever a node has changed some.
func (s *bucketSettings) follow(ctx context.Context) {
	changes := s.node.ClusterMetadata(BucketsChanged)
	for known := uint64(0); ctx.Err() == nil; {
		if err := s.read(ctx); err != nil {
			select {
			case <-ctx.Done():
			case <-time.After(metadataPause):
			}
			continue
		}
		if s.node.options.Cluster == nil {
			return // this node makes all changes
		}
		_, known, _ = changes.Next(ctx, known)
		if s.node.options.Cluster.Buckets != nil { // a member lists all of them for each edge
			select {
			case <-ctx.Done():
			case <-time.After(time.Duration(len(s.known.Load().buckets)) * pausePerBucket):
			}
		}
	}
}

// pausePerBucket bounds what 10,000 buckets with limits cost: with nine nodes, a count of them takes the leader of group 0
// some 200 ms of a processor.
const pausePerBucket = 100 * time.Microsecond

// attend calls do every so often, while there are buckets with settings of a kind. They are given to do.
func (s *bucketSettings) attend(
	ctx context.Context, every time.Duration, kind func(namespace.Settings) bool, do func(context.Context, map[string]namespace.Settings),
) {
	for ctx.Err() == nil {
		known := s.known.Load()
		found := make(map[string]namespace.Settings)
		for name, b := range known.buckets {
			if kind(b.Settings) {
				found[name] = b.Settings
			}
		}
		if len(found) == 0 {
			select {
			case <-ctx.Done():
			case <-known.replaced:
			}
			continue
		}
		next := time.After(every + time.Duration(len(found))*pausePerBucket)
		do(ctx, found)
		select {
		case <-ctx.Done():
		case <-next:
		}
	}
}

// applySettings applies the settings of a stream's bucket to a command, if this node leads the group: it knows then which streams there
// are, and what was stored before. It returns an error that wraps stream.ErrBucketFull if the bucket must not have what comes of the
// command.
func (g *nodeGroup) applySettings(c *stream.Command) (err error) {
	var more namespace.Used
	switch c.Op {
	case stream.OpCreate:
		more.Streams = 1
	case stream.OpAppend, stream.OpTransaction, stream.OpPublish, stream.OpAttributes, stream.OpCopy:
	default:
		return nil
	}
	settings := g.node.settings.Of(c.Name.Bucket())
	if settings == (namespace.Settings{}) || !g.engine.Leads() {
		return nil
	}
	has := g.node.used(c.Name.Bucket())
	more.Bytes = c.MaxAdded()
	full := settings.Admit(has, more)
	expires := c.Op == stream.OpCreate && c.Fork == nil && c.Expiry == stream.Forever() && settings.TTL > 0
	if full == nil && !expires {
		return nil
	}
	c.Now = g.now() // by which a stream has expired
	g.engine.Replica().View(func(m *stream.Machine) {
		if full != nil && m.Grows(c) {
			more.Bytes = m.Added(c)
			if err = settings.Admit(has, more); err != nil {
				return
			}
		}
		if known, err := m.Stat(c.Name, c.Now); expires && err == nil {
			c.Expiry = known.Expiry // the settings may have been others then
		} else if expires {
			c.Expiry.TTL = int64(settings.TTL)
		}
	})
	return err
}

// admit is applySettings, and returns in refused why a bucket must not have what comes of a command. Before that it makes sure that this
// node knows everything that was acknowledged: the command may be a repeated one, which another leader has carried out.
func (g *nodeGroup) admit(ctx context.Context, c *stream.Command) (refused, err error) {
	if c.Op == stream.OpCreate && g.node.settings.Of(c.Name.Bucket()).TTL > 0 {
		if err := g.awaitLeader(ctx); err != nil {
			return nil, err
		}
	}
	if g.applySettings(c) == nil {
		return nil, nil
	}
	if err := g.confirm(ctx); err != nil {
		return nil, err
	}
	return g.applySettings(c), nil
}

// awaitLeader returns once this node leads the group, or knows who does.
func (g *nodeGroup) awaitLeader(ctx context.Context) error {
	if g.engine.Leads() {
		return nil
	}
	if leader, _ := g.local.Leader(); leader != "" && leader != g.node.id.NodeID {
		return nil
	}
	return g.confirm(ctx)
}

// FollowSettings keeps the settings of buckets up to date until ctx ends. Only an edge needs it: other nodes do that by themselves.
func (n *Node) FollowSettings(ctx context.Context) { n.settings.follow(ctx) }

// IsPublic reports whether reading the streams of a bucket takes no credential. It does not wait.
func (n *Node) IsPublic(bucket string) bool { return bool(n.settings.Of(bucket).PublicRead) }
