package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"ursula/core/replication/forward"
	"ursula/core/store"
	"ursula/core/stream"
)

// MaxListed limits the streams in one answer of List, and so those that are examined under one
// lock.
const MaxListed = 256

// List answers a query about streams, metadata entries or a bucket, linearizably. The error wraps
// stream.ErrMoved if the metadata entries of q.Home are in another group.
func (g *Group) List(ctx context.Context, q forward.List) (listed forward.Listed, err error) {
	if g.Remote != nil {
		listed, err = g.Remote.List(ctx, q)
		return listed, Unavailable(err)
	}
	if err := g.Confirm(ctx); err != nil {
		return listed, Unavailable(err)
	}
	switch {
	case len(q.Names) > 0:
		listed.Heads, err = g.heads(q.Names)
		return listed, err
	case q.Metadata:
	case q.Leftovers != "" || q.ForksOf != "":
		return g.search(ctx, q)
	case q.Charged != "":
		return g.charged(ctx, q)
	case len(q.Sources) > 0:
		return g.forks(ctx, q)
	case q.Bucket == "":
		return g.stamped(ctx, q)
	}
	g.View(func(m *stream.Machine) {
		if q.Metadata {
			err = m.CheckHome(q.Home)
			listed = listMetadata(m, q)
			return
		}
		listed.Children, listed.Usage = Children(m), new(m.BucketUsage(q.Bucket, g.Now()))
		err = Unavailable(m.Err())
	})
	return listed, err
}

// stamped answers a query for the streams with a prefix. A log in memory may begin again, so it has
// no valid stamps.
func (g *Group) stamped(ctx context.Context, q forward.List) (listed forward.Listed, err error) {
	var stamp uint64
	if g.Log != nil {
		g.View(func(m *stream.Machine) { stamp = m.Stamp() })
	}
	if q.After == nil || stamp == 0 {
		listed, err = g.Streams(ctx, q.Prefix, q.First, q.Limit)
	} else {
		listed, err = g.changed(q)
	}
	listed.Stamp = stamp
	return listed, err
}

// changed takes one step of a listing of changed streams. It gives up as awaitDisk does.
func (g *Group) changed(q forward.List) (forward.Listed, error) {
	var listed forward.Listed // not a named result: an abandoned read may still write it
	if _, err := g.awaitDisk(func() (err error) {
		g.View(func(m *stream.Machine) {
			listed.Streams, listed.Next = m.ListChanged(q.Prefix, q.First, *q.After, MaxListed)
			listed.Children, err = Children(m), m.Err()
		})
		return err
	}); err != nil {
		return forward.Listed{}, err
	}
	return listed, nil
}

// listMetadata answers a query for metadata entries.
func listMetadata(m *stream.Machine, q forward.List) (listed forward.Listed) {
	listed.MetadataStamp = m.MetadataStamp()
	changed, remembered := m.ChangedMetadata(q.Prefix, q.MetadataAfter)
	switch {
	case q.Count:
		listed.Count = new(m.CountMetadata(q.Prefix))
	case remembered:
		listed.Metadata, listed.Partial = entries(m, changed), true
	case len(q.Keys) > 0:
		listed.Metadata = slices.DeleteFunc(entries(m, q.Keys), func(e forward.Entry) bool { return e.Version == 0 })
	default:
		m.EachMetadataAfter(q.Prefix, q.AfterKey, func(key string, value []byte, version uint64) bool {
			listed.Metadata = append(listed.Metadata, forward.Entry{Key: key, Value: value, Version: version})
			return len(listed.Metadata) != q.MaxEntries
		})
	}
	return listed
}

// entries returns the metadata entry of each key. A missing one has version 0.
func entries(m *stream.Machine, keys []string) (found []forward.Entry) {
	for _, key := range keys {
		value, version := m.Metadata(key)
		found = append(found, forward.Entry{Key: key, Value: value, Version: version})
	}
	return found
}

// heads returns the state of each stream. Attributes are left out, or they would stay in memory
// after their entries have moved to the index.
func (g *Group) heads(names []stream.Name) ([]forward.Head, error) {
	heads := make([]forward.Head, 0, len(names))
	for _, name := range names {
		now := g.Now()
		if err := g.ViewStream(name, func(m *stream.Machine) {
			info, err := m.Stat(name, now)
			if err == nil {
				info.Touched, info.Attributes = m.Touched(name), ""
			}
			unsettled := m.NeedsExpire(name, now) || errors.Is(err, stream.ErrMoved) || errors.Is(err, stream.ErrIndex)
			heads = append(heads, forward.Head{Info: info, Unsettled: unsettled})
		}); err != nil {
			return nil, err
		}
	}
	return heads, nil
}

// search answers a query for Leftovers or ForksOf. That can take seconds, so it reads a snapshot
// while appends go on.
func (g *Group) search(ctx context.Context, q forward.List) (listed forward.Listed, err error) {
	if q.Leftovers == "" { // all groups are asked at once, and would take all cores
		select {
		case g.set.searching <- struct{}{}:
			defer func() { <-g.set.searching }()
		case <-ctx.Done():
			return listed, errAbandoned(ctx)
		}
	}
	var state *stream.Snapshot
	g.Maintain(func(m *stream.Machine) { listed.Children, state = Children(m), m.Freeze() })
	defer state.Release()
	more := func() bool { return ctx.Err() == nil }
	if q.Leftovers != "" {
		listed.Streams = state.Leftovers(q.Leftovers, g.Now(), MaxListed, more)
	} else {
		listed.Streams = state.ForeignForks(q.ForksOf, MaxListed, more)
	}
	if !more() {
		return forward.Listed{}, errAbandoned(ctx)
	}
	return listed, Unavailable(state.Err())
}

// errAbandoned returns the error of a query whose context has ended. The query may be repeated.
func errAbandoned(ctx context.Context) error {
	return fmt.Errorf("%w (%w)", store.Unavailable("the listing has not finished in time"), context.Cause(ctx))
}

// Streams lists the replica's streams whose names begin with prefix, in order, from first on. It
// returns fewer than limit only at the end. A limit outside of 1 to MaxListed means MaxListed. It
// gives up as awaitDisk does, or when ctx ends: it may have to skip millions of deleted and expired
// streams.
func (g *Group) Streams(ctx context.Context, prefix string, first stream.Name, limit int) (forward.Listed, error) {
	return g.collect(ctx, first, limit, func(m *stream.Machine, first stream.Name, step int) ([]stream.Info, stream.Name) {
		return m.List(prefix, first, g.Now(), step)
	})
}

// listStep examines at most step streams from first on, like stream.Machine.List.
type listStep func(m *stream.Machine, first stream.Name, step int) (found []stream.Info, next stream.Name)

// collect repeats list until it has limit streams or reaches the end. Commands go on between steps.
func (g *Group) collect(ctx context.Context, first stream.Name, limit int, list listStep) (forward.Listed, error) {
	var listed forward.Listed // not a named result: an abandoned read may still write it
	if limit < 1 || limit > MaxListed {
		limit = MaxListed
	}
	for step := limit; ; step = min(2*step, MaxListed) {
		// Each step seeks in all tables of the index.
		if _, err := g.awaitDisk(func() (err error) {
			g.View(func(m *stream.Machine) {
				listed.Children = Children(m)
				var found []stream.Info
				found, first = list(m, first, step)
				listed.Streams, err = append(listed.Streams, found...), m.Err()
			})
			return err
		}); err != nil {
			return forward.Listed{}, err
		}
		if first == "" || len(listed.Streams) >= limit {
			listed.Streams = listed.Streams[:min(len(listed.Streams), limit)]
			return listed, nil
		}
		if ctx.Err() != nil {
			return forward.Listed{}, errAbandoned(ctx)
		}
	}
}

// Children returns the groups that were split off from a group.
func Children(m *stream.Machine) (groups []uint32) {
	for _, to := range m.MovedSlots() {
		groups = append(groups, to.Group)
	}
	return groups
}
