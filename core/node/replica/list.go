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
		return g.listMetadata(q)
	case q.Leftovers != "":
		return g.search(ctx, q)
	case q.ForksOf != "":
		return g.searchInTurn(ctx, q)
	case q.Charged != "":
		return g.charged(ctx, q)
	case len(q.Sources) > 0:
		return g.forks(ctx, q)
	case q.Bucket != "":
		return g.bucketUsage(q.Bucket)
	default:
		return g.stamped(ctx, q)
	}
}

// bucketUsage answers a query for a bucket's usage in this group.
func (g *Group) bucketUsage(bucket string) (listed forward.Listed, err error) {
	g.View(func(m *stream.Machine) {
		listed.Children = Children(m)
		listed.Usage = new(m.BucketUsage(bucket, g.Now()))
		err = m.Err()
	})
	return listed, Unavailable(err)
}

// stamped answers a query for the streams with a prefix, and adds the group's stamp. A caller that
// passes this stamp as q.After of a later query gets only the streams that have changed since.
//
// A log in memory may begin again, so it has no valid stamps. Its group always lists all streams,
// with the stamp 0.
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

// changed takes one step of a listing of changed streams.
func (g *Group) changed(q forward.List) (forward.Listed, error) {
	return g.takeStep(q.First, MaxListed, func(m *stream.Machine, first stream.Name, step int) ([]stream.Info, stream.Name) {
		return m.ListChanged(q.Prefix, first, *q.After, step)
	})
}

// listMetadata answers a query for metadata entries.
func (g *Group) listMetadata(q forward.List) (listed forward.Listed, err error) {
	g.View(func(m *stream.Machine) {
		err = m.CheckHome(q.Home)
		listed = selectMetadata(m, q)
	})
	return listed, err
}

// selectMetadata returns the metadata entries that q asks for, or their number.
func selectMetadata(m *stream.Machine, q forward.List) (listed forward.Listed) {
	listed.MetadataStamp = m.MetadataStamp()
	// If the machine does not remember all changes since q.MetadataAfter, the answer is a full one.
	changed, remembered := m.ChangedMetadata(q.Prefix, q.MetadataAfter)
	switch {
	case q.Count:
		listed.Count = new(m.CountMetadata(q.Prefix))
	case remembered:
		listed.Metadata = entries(m, changed) // includes the deleted ones
		listed.Partial = true
	case len(q.Keys) > 0:
		listed.Metadata = slices.DeleteFunc(entries(m, q.Keys), isMissingEntry)
	default:
		listed.Metadata = metadataPage(m, q)
	}
	return listed
}

// metadataPage returns the entries after q.AfterKey: at most q.MaxEntries, or all if that is 0.
func metadataPage(m *stream.Machine, q forward.List) (page []forward.Entry) {
	m.EachMetadataAfter(q.Prefix, q.AfterKey, func(key string, value []byte, version uint64) (more bool) {
		page = append(page, forward.Entry{Key: key, Value: value, Version: version})
		return len(page) != q.MaxEntries
	})
	return page
}

func isMissingEntry(e forward.Entry) bool { return e.Version == 0 }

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
		err := g.ViewStream(name, func(m *stream.Machine) { heads = append(heads, headOf(m, name, now)) })
		if err != nil {
			return nil, err
		}
	}
	return heads, nil
}

func headOf(m *stream.Machine, name stream.Name, now int64) forward.Head {
	info, err := m.Stat(name, now)
	if err == nil {
		info.Touched = m.Touched(name)
		info.Attributes = ""
	}
	unsettled := m.NeedsExpire(name, now) || errors.Is(err, stream.ErrMoved) || errors.Is(err, stream.ErrIndex)
	return forward.Head{Info: info, Unsettled: unsettled}
}

// searchInTurn is search for ForksOf. All groups get that query at once, and would take all cores,
// so the groups of a node take turns.
func (g *Group) searchInTurn(ctx context.Context, q forward.List) (forward.Listed, error) {
	select {
	case g.set.searching <- struct{}{}:
		defer func() { <-g.set.searching }()
		return g.search(ctx, q)
	case <-ctx.Done():
		return forward.Listed{}, errAbandoned(ctx)
	}
}

// search answers a query for Leftovers or ForksOf. That can take seconds, so it reads a snapshot
// while appends go on.
func (g *Group) search(ctx context.Context, q forward.List) (listed forward.Listed, err error) {
	var state *stream.Snapshot
	g.Maintain(func(m *stream.Machine) { listed.Children, state = Children(m), m.Freeze() })
	defer state.Release()
	more := func() bool { return ctx.Err() == nil }
	if q.Leftovers != "" {
		listed.Streams = state.Leftovers(q.Leftovers, g.Now(), MaxListed, more)
	} else {
		listed.Streams = state.ForeignForks(q.ForksOf, MaxListed, more)
	}
	if ctx.Err() != nil {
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

// takeStep runs list once, under the replica's lock. It gives up as awaitDisk does.
func (g *Group) takeStep(first stream.Name, step int, list listStep) (forward.Listed, error) {
	var listed forward.Listed // not a named result: an abandoned read may still write it
	read := func() (err error) {
		g.View(func(m *stream.Machine) {
			listed.Children = Children(m)
			listed.Streams, listed.Next = list(m, first, step)
			err = m.Err()
		})
		return err
	}
	if _, err := g.awaitDisk(read); err != nil {
		return forward.Listed{}, err
	}
	return listed, nil
}

// collect repeats list until it has limit streams or reaches the end. Commands go on between steps.
//
// A step may find nothing, because the streams that it examines may be deleted or expired. Each
// step seeks in all tables of the index, so the steps double: with a limit of 10, they examine 10,
// 20, 40 and so on, up to MaxListed streams.
func (g *Group) collect(ctx context.Context, first stream.Name, limit int, list listStep) (forward.Listed, error) {
	if limit < 1 || limit > MaxListed {
		limit = MaxListed
	}
	var streams []stream.Info
	for step := limit; ; step = min(2*step, MaxListed) {
		found, err := g.takeStep(first, step, list)
		if err != nil {
			return forward.Listed{}, err
		}
		streams = append(streams, found.Streams...)
		if found.Next == "" || len(streams) >= limit {
			return forward.Listed{Streams: streams[:min(len(streams), limit)], Children: found.Children}, nil
		}
		if ctx.Err() != nil {
			return forward.Listed{}, errAbandoned(ctx)
		}
		first = found.Next
	}
}

// Children returns the groups that were split off from a group.
func Children(m *stream.Machine) (groups []uint32) {
	for _, to := range m.MovedSlots() {
		groups = append(groups, to.Group)
	}
	return groups
}
