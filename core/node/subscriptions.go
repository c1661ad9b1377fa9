package node

import (
	"context"
	"errors"
	"slices"
	"sync"

	"ursula/core/node/buckets"
	"ursula/core/node/replica"
	"ursula/core/replication/forward"
	"ursula/core/store"
	"ursula/core/store/namespace"
	"ursula/core/stream"
	"ursula/core/subscription"
)

// subscriptionMetadata implements subscription.Metadata.
type subscriptionMetadata struct {
	groups   *replica.Set
	proposer *proposer
	policy   *buckets.Policy
}

// Get implements subscription.Metadata.
func (r subscriptionMetadata) Get(ctx context.Context, home, key string) (value []byte, version uint64, err error) {
	e, err := r.groups.Entry(ctx, r.groups.Map().Home(home), home, key)
	return e.Value, e.Version, err
}

// List implements subscription.Metadata.
func (r subscriptionMetadata) List(ctx context.Context, home, prefix string, visit subscription.Visit) error {
	_, err := r.list(ctx, r.groups.Map().Home(home), home, prefix, visit)
	return err
}

// Term implements subscription.Metadata.
func (r subscriptionMetadata) Term(home string) uint64 {
	return r.groups.Term(r.groups.CurrentHome(home))
}

// ListAll implements subscription.Metadata.
func (r subscriptionMetadata) ListAll(ctx context.Context, prefix string, visit subscription.Visit) error {
	for _, g := range r.groups.All() {
		if !g.Engine.Leads() {
			continue
		}
		if more, err := r.list(ctx, g.ID, "", prefix, visit); !more || err != nil {
			return err
		}
	}
	return nil
}

// ListCluster implements subscription.Metadata.
func (r subscriptionMetadata) ListCluster(ctx context.Context, prefix string, visit subscription.Visit) error {
	var mu sync.Mutex
	more := true
	return r.groups.ForAll(ctx, func(ctx context.Context, id uint32) error {
		_, err := r.list(ctx, id, "", prefix, func(key string, value []byte, version uint64) bool {
			mu.Lock()
			defer mu.Unlock()
			more = more && visit(key, value, version)
			return more
		})
		return err
	})
}

// list copies what it finds before it calls visit, which may take its time.
func (r subscriptionMetadata) list(ctx context.Context, group uint32, home, prefix string, visit subscription.Visit) (more bool, err error) {
	listed, err := r.groups.List(ctx, group, forward.List{Metadata: true, Home: home, Prefix: prefix})
	for _, f := range listed.Metadata {
		if !visit(f.Key, f.Value, f.Version) {
			return false, nil
		}
	}
	return true, err
}

// Commit implements subscription.Metadata.
func (r subscriptionMetadata) Commit(ctx context.Context, home string, batch stream.MetadataBatch) error {
	err := r.proposer.Do(ctx, r.groups.Map().Home(home), &stream.Command{Op: stream.OpMetadata, Metadata: &batch})
	return replica.Unavailable(err)
}

// Admit implements subscription.Metadata.
func (r subscriptionMetadata) Admit(bytes int64) error {
	return r.policy.Of(stream.DefaultBucket).Admit(r.policy.Used(stream.DefaultBucket), namespace.Used{Bytes: bytes})
}

// subscriptionStreams implements subscription.Streams with the streams of the built-in bucket.
type subscriptionStreams struct {
	groups *replica.Set
	reader store.Reader
	writer store.Writer
}

// Tails implements subscription.Streams. Each group is confirmed once, for all of its
// streams.
func (s subscriptionStreams) Tails(ctx context.Context, names []stream.Name) ([]stream.Info, error) {
	infos := make([]stream.Info, len(names))
	places := make(map[uint32][]int)
	for i, name := range names {
		id := s.groups.GroupOf(name)
		places[id] = append(places[id], i)
	}
	for id, at := range places {
		ask, err := replica.Through(s.groups, id, func(g *replica.Group) ([]int, error) { return tails(ctx, g, at, names, infos) })
		if err == nil {
			err = s.ask(ctx, ask, names, infos)
		}
		if err != nil {
			return nil, err
		}
	}
	return infos, nil
}

// tails fills in the infos at the given indexes from a local replica. It returns the indexes that need a Head: those of
// streams that are in another group or on another node, cannot be read, or must be expired first.
func tails(ctx context.Context, g *replica.Group, at []int, names []stream.Name, infos []stream.Info) (ask []int, err error) {
	if g.Remote != nil {
		return at, nil
	}
	if err := g.Confirm(ctx); err != nil {
		return nil, replica.Unavailable(err)
	}
	for some := range slices.Chunk(at, replica.MaxListed) {
		for _, i := range some {
			if err := g.Fetch(names[i]); err != nil {
				return nil, err
			}
		}
		now := g.Now()
		g.View(func(m *stream.Machine) {
			for _, i := range some {
				var err error
				infos[i], err = m.Stat(names[i], now)
				if m.NeedsExpire(names[i], now) || errors.Is(err, stream.ErrMoved) || errors.Is(err, stream.ErrIndex) {
					ask = append(ask, i)
				}
			}
		})
	}
	return ask, nil
}

func (s subscriptionStreams) ask(ctx context.Context, at []int, names []stream.Name, infos []stream.Info) error {
	for _, i := range at {
		info, err := s.reader.Head(ctx, names[i])
		if err != nil && !errors.Is(err, stream.ErrNotFound) && !errors.Is(err, stream.ErrGone) {
			return err
		}
		infos[i] = info
	}
	return nil
}

// Each implements subscription.Streams. The children that a group has by the end of its list have the streams that the
// list lacks.
func (s subscriptionStreams) Each(ctx context.Context, prefix string, visit func(stream.Info) bool) error {
	var mu sync.Mutex
	more := true
	visitAll := func(found []stream.Info) bool {
		mu.Lock()
		defer mu.Unlock()
		for i := 0; more && i < len(found); i++ {
			more = visit(found[i])
		}
		return more
	}
	prefix = stream.DefaultBucket + "/" + prefix
	return s.groups.Walk(ctx, func(ctx context.Context, id uint32) ([]uint32, error) {
		for first := stream.Name(prefix); ; {
			listed, err := s.groups.List(ctx, id, forward.List{Prefix: prefix, First: first})
			if err != nil || !visitAll(listed.Streams) {
				return nil, err
			}
			if len(listed.Streams) < replica.MaxListed {
				return listed.Given, nil
			}
			first = listed.Streams[len(listed.Streams)-1].Name + "\x00"
		}
	})
}

// Check implements subscription.Streams.
func (s subscriptionStreams) Check(ctx context.Context, name stream.Name, offset stream.Offset) error {
	page, err := s.reader.Read(ctx, name, store.ReadRequest{From: offset, Max: stream.MaxOffset})
	page.Release()
	return err
}

// Append implements subscription.Streams.
func (s subscriptionStreams) Append(ctx context.Context, name stream.Name, message []byte) error {
	framed, err := stream.FrameJSON(nil, message, false)
	if err != nil {
		return err
	}
	_, err = s.writer.Append(ctx, &stream.Command{Name: name, ContentType: "application/json", Data: framed})
	return err
}
