package node

import (
	"context"
	"errors"
	"slices"
	"sync"

	"ursula/core/replication/forward"
	"ursula/core/store"
	"ursula/core/stream"
	"ursula/core/subscription"
)

// Metadata returns the node's metadata entries, as subscriptions keep their state in.
func (n *Node) Metadata() subscription.Metadata { return metadata{n} }

// Streams returns the built-in bucket's streams as subscriptions see them.
func (n *Node) Streams() subscription.Streams { return streams{n} }

type metadata struct{ node *Node }

// Get implements subscription.Metadata.
func (r metadata) Get(ctx context.Context, home, key string) (value []byte, version uint64, err error) {
	e, err := r.node.metadataEntry(ctx, r.node.homeOf(home), home, key)
	return e.Value, e.Version, err
}

// metadataEntry returns one metadata entry of a group, linearizably.
func (n *Node) metadataEntry(ctx context.Context, id uint32, home, key string) (forward.Entry, error) {
	return find(ctx, n, id, func(g *nodeGroup) (e forward.Entry, err error) {
		if g.remote != nil {
			e.Value, e.Version, err = g.remoteMetadata(ctx, home, key)
			return e, err
		}
		if err := g.confirm(ctx); err != nil {
			return e, unavailable(err)
		}
		g.engine.Replica().View(func(m *stream.Machine) {
			err = m.CheckHome(home)
			e.Value, e.Version = m.Metadata(key)
		})
		return e, err
	})
}

// List implements subscription.Metadata.
func (r metadata) List(ctx context.Context, home, prefix string, visit subscription.Visit) error {
	_, err := r.list(ctx, r.node.homeOf(home), home, prefix, visit)
	return err
}

// Term implements subscription.Metadata.
func (r metadata) Term(home string) uint64 { return r.node.term(r.node.homeNow(home)) }

// ListAll implements subscription.Metadata.
func (r metadata) ListAll(ctx context.Context, prefix string, visit subscription.Visit) error {
	for _, g := range r.node.replicas() {
		if !g.engine.Leads() {
			continue
		}
		if more, err := r.list(ctx, g.id, "", prefix, visit); !more || err != nil {
			return err
		}
	}
	return nil
}

// Commit implements subscription.Metadata.
func (r metadata) Commit(ctx context.Context, home string, batch stream.MetadataBatch) error {
	err := r.node.at(r.node.homeOf(home)).carryOut(ctx, &stream.Command{Op: stream.OpMetadata, Metadata: &batch})
	return unavailable(err)
}

// list copies what it finds before it calls visit, which may take its time.
func (r metadata) list(ctx context.Context, group uint32, home, prefix string, visit subscription.Visit) (more bool, err error) {
	found, err := r.node.listMetadata(ctx, group, home, prefix)
	for _, f := range found {
		if !visit(f.Key, f.Value, f.Version) {
			return false, nil
		}
	}
	return true, err
}

type streams struct{ node *Node }

// eachAtOnce bounds how many streams are looked at under one lock.
const eachAtOnce = 256

// Tails implements subscription.Streams. Each group is confirmed once, for all of its
// streams.
func (s streams) Tails(ctx context.Context, names []stream.Name) ([]stream.Info, error) {
	infos := make([]stream.Info, len(names))
	places := make(map[uint32][]int)
	for i, name := range names {
		id := s.node.groupOf(name)
		places[id] = append(places[id], i)
	}
	for id, at := range places {
		ask, err := through(s.node, id, func(g *nodeGroup) ([]int, error) { return g.tails(ctx, at, names, infos) })
		if err == nil {
			err = s.ask(ctx, ask, names, infos)
		}
		if err != nil {
			return nil, err
		}
	}
	return infos, nil
}

// tails looks at some streams in the replica here, and returns those for which the leader must be asked.
func (g *nodeGroup) tails(ctx context.Context, at []int, names []stream.Name, infos []stream.Info) (ask []int, err error) {
	if g.remote != nil {
		return at, nil
	}
	if err := g.confirm(ctx); err != nil {
		return nil, unavailable(err)
	}
	for some := range slices.Chunk(at, eachAtOnce) {
		ask = append(ask, g.stat(some, names, infos)...)
	}
	return ask, nil
}

func (s streams) ask(ctx context.Context, at []int, names []stream.Name, infos []stream.Info) error {
	for _, i := range at {
		info, err := s.node.Head(ctx, names[i])
		if err != nil && !errors.Is(err, stream.ErrNotFound) && !errors.Is(err, stream.ErrGone) {
			return err
		}
		infos[i] = info
	}
	return nil
}

// stat looks at some of the streams, and returns those that are to be expired before anybody
// is told of them, or are in another group.
func (g *nodeGroup) stat(at []int, names []stream.Name, infos []stream.Info) (ask []int) {
	now := g.now()
	g.engine.Replica().View(func(m *stream.Machine) {
		for _, i := range at {
			var err error
			if infos[i], err = m.Stat(names[i], now); m.NeedsExpire(names[i], now) || errors.Is(err, stream.ErrMoved) {
				ask = append(ask, i)
			}
		}
	})
	return ask
}

// Each implements subscription.Streams.
func (s streams) Each(ctx context.Context, prefix string, visit func(stream.Info) bool) error {
	var mu sync.Mutex
	over := false
	one := func(info stream.Info) bool {
		mu.Lock()
		defer mu.Unlock()
		over = over || !visit(info)
		return !over
	}
	return s.node.forAll(ctx, func(ctx context.Context, id uint32) error {
		return s.eachOf(ctx, id, stream.DefaultBucket+"/"+prefix, one)
	})
}

// eachOf visits the streams of a group, and then those of the groups that it has given slots to by the end: they have the
// streams that its list lacks.
func (s streams) eachOf(ctx context.Context, id uint32, prefix string, visit func(stream.Info) bool) error {
	for first := stream.Name(prefix); ; {
		listed, err := s.node.listStreams(ctx, id, prefix, first)
		if err != nil {
			return err
		}
		found := listed.Streams
		for _, info := range found {
			if !visit(info) {
				return nil
			}
		}
		if len(found) < eachAtOnce {
			return s.eachGiven(ctx, id, listed.Given, prefix, visit)
		}
		first = found[len(found)-1].Name + "\x00"
	}
}

func (s streams) eachGiven(ctx context.Context, from uint32, given []uint32, prefix string, visit func(stream.Info) bool) error {
	for _, to := range given {
		if _, err := s.node.follow(ctx, from, to); err != nil {
			return err
		}
		if err := s.eachOf(ctx, to, prefix, visit); err != nil {
			return err
		}
	}
	return nil
}

// Check implements subscription.Streams.
func (s streams) Check(ctx context.Context, name stream.Name, offset stream.Offset) error {
	page, err := s.node.Read(ctx, name, store.ReadRequest{From: offset, Max: stream.MaxOffset})
	page.Release()
	return err
}

// Append implements subscription.Streams.
func (s streams) Append(ctx context.Context, name stream.Name, message []byte) error {
	framed, err := stream.FrameJSON(nil, message, false)
	if err != nil {
		return err
	}
	_, err = s.node.Append(ctx, &stream.Command{Name: name, ContentType: "application/json", Data: framed})
	return err
}
