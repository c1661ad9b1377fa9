package buckets

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"ursula/core/base/ask"
	"ursula/core/base/backoff"
	"ursula/core/node/replica"
	"ursula/core/replication/forward"
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// Record is the metadata entry namespace.ChangedKey.
type Record interface {
	// Next waits until the entry has a later version than the given one. It fails only when ctx
	// ends.
	Next(ctx context.Context, version uint64) (value []byte, now uint64, err error)
}

// PolicyOptions are the dependencies of a Policy.
type PolicyOptions struct {
	Groups *replica.Set
	// Service returns the source of the settings. It is a function because a Local needs the Policy
	// in turn.
	Service func() Service

	// The other fields are zero on a standalone node.
	Changes Record
	Peers   func() []string
	// Count calls Policy.Count on another member. If it is nil, limits only count the groups that
	// this node leads.
	Count func(ctx context.Context, member string, totals map[string]namespace.Used) (namespace.Count, error)
}

// Policy caches the settings of all buckets and the usage of those with limits, and applies them to
// commands. Its methods may be called concurrently, and lookups take no lock.
type Policy struct {
	o PolicyOptions
	// refreshing is a semaphore that serializes refreshes, so that old settings never replace newer
	// ones.
	refreshing chan struct{}
	known      *cache
	// confirmed is when the last successful refresh began; nil before the first.
	confirmed atomic.Pointer[time.Time]
	// totals is the usage in all groups at the last count; nil before the first.
	totals atomic.Pointer[map[string]namespace.Used]
}

// NewPolicy returns a Policy that knows no settings yet.
func NewPolicy(o PolicyOptions) *Policy {
	return &Policy{o: o, refreshing: make(chan struct{}, 1), known: newCache()}
}

// Of returns the settings of a bucket.
func (p *Policy) Of(bucket string) namespace.Settings {
	b, _ := p.known.get(bucket)
	return b.Settings
}

// Created returns when a bucket was created, or 0 if it is unknown.
func (p *Policy) Created(bucket string) int64 {
	b, _ := p.known.get(bucket)
	return b.Created
}

// IsPublic reports whether the streams of a bucket can be read without a credential.
func (p *Policy) IsPublic(bucket string) bool { return bool(p.Of(bucket).PublicRead) }

// Used returns what a bucket with limits had in all groups at the last count.
func (p *Policy) Used(bucket string) namespace.Used {
	if totals := p.totals.Load(); totals != nil {
		return (*totals)[bucket]
	}
	return namespace.Used{}
}

// refresh brings the settings of all buckets up to date.
func (p *Policy) refresh(ctx context.Context) error {
	select {
	case p.refreshing <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	defer func() { <-p.refreshing }()
	stamp, asked := p.known.currentStamp(), time.Now()
	changes, err := p.o.Service().Refresh(ctx, stamp)
	if err != nil {
		return err
	}
	p.known.update(stamp, changes)
	p.confirmed.Store(&asked)
	return nil
}

// Adopt replaces the cached settings of all buckets until the next refresh.
func (p *Policy) Adopt(all ...namespace.Bucket) {
	p.known.update(stream.MetadataStamp{}, namespace.Changes{Buckets: all})
}

const retryPause = 250 * time.Millisecond

// pausePerBucket slows periodic work down when there are many buckets. With nine nodes and 10,000
// buckets with limits, one count costs the leader of group 0 about 200 ms of CPU time.
const pausePerBucket = 100 * time.Microsecond

// Follow reads the settings, and keeps them up to date until ctx ends.
func (p *Policy) Follow(ctx context.Context) {
	for known := uint64(0); ctx.Err() == nil; {
		if err := p.refresh(ctx); err != nil {
			_ = backoff.Sleep(ctx, retryPause)
			continue
		}
		known = p.awaitChange(ctx, known)
	}
}

// awaitChange waits until namespace.ChangedKey has a later version than known, and returns that. A
// standalone node makes all changes itself, but does not learn of those whose outcome was unknown.
func (p *Policy) awaitChange(ctx context.Context, known uint64) (version uint64) {
	if p.o.Changes != nil {
		_, version, _ = p.o.Changes.Next(ctx, known)
		return version
	}
	for ctx.Err() == nil {
		_, version, changed := p.o.Groups.Get(replica.MetadataGroup).Engine.Replica().WatchMetadata(namespace.ChangedKey)
		if version > known {
			return version
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	return known
}

const (
	confirmEvery = 2 * time.Second
	confirmedFor = 10 * time.Second
)

// MayBeStale reports whether a bucket that IsPublic may have been made private without this node
// hearing of it. It needs Confirm.
func (p *Policy) MayBeStale() bool {
	last := p.confirmed.Load()
	return last == nil || time.Since(*last) > confirmedFor
}

// Confirm polls the settings while any bucket is public, until ctx ends. Follow is not enough: it
// cannot distinguish the absence of changes from lost notifications, which can occur even while
// reads succeed.
func (p *Policy) Confirm(ctx context.Context) {
	public := func(s namespace.Settings) bool { return bool(s.PublicRead) }
	p.repeat(ctx, confirmEvery, public, func(map[string]namespace.Settings) {
		_ = p.refresh(ctx) // the next round tries again
	})
}

// Admit applies the settings of its bucket to a command. It first reads them if necessary. Before
// it refuses a command, it makes sure that the replica has everything acknowledged: the command may
// be a repetition of one that another leader accepted. Unless mayWait is set, it returns
// forward.ErrWaits instead of blocking.
//
// A creation gets the expiry of an existing stream, so that it matches. If that is not the
// bucket's, Admit sets c.Confirm: the command must not create a stream if the existing one is gone
// by then.
//
// Call it on the group's leader, before each attempt: only the leader knows which streams exist and
// which commands are repetitions.
func (p *Policy) Admit(ctx context.Context, g *replica.Group, c *stream.Command, mayWait bool) (refused, err error) {
	if err := p.catchUp(ctx, g, c, mayWait); err != nil {
		return nil, err
	}
	if p.apply(g, c) == nil {
		return nil, nil
	}
	if err := confirm(ctx, g, mayWait); err != nil {
		return nil, err
	}
	return p.apply(g, c), nil
}

func confirm(ctx context.Context, g *replica.Group, mayWait bool) error {
	if !mayWait {
		return forward.ErrWaits
	}
	return g.Confirm(ctx)
}

// catchUp returns once the node knows the settings that a command for one of its replicas needs. It
// may lack them if it has just started, or has not heard of a new bucket, whose creation fence an
// earlier leader may have lifted.
func (p *Policy) catchUp(ctx context.Context, g *replica.Group, c *stream.Command, mayWait bool) error {
	lacks := c.Op == stream.OpBucket && c.Fence == stream.FenceOpen || c.Op == stream.OpCreate && !p.known.has(c.Name.Bucket())
	if !lacks {
		return nil
	}
	if !mayWait {
		return forward.ErrWaits
	}
	if c.Op == stream.OpCreate && c.Name.Bucket() == stream.DefaultBucket {
		if configured, err := builtInConfigured(ctx, g); !configured {
			return err
		}
	}
	b, err := p.o.Service().Get(ctx, cmp.Or(c.Bucket, c.Name.Bucket()))
	if errors.Is(err, stream.ErrNoBucket) || err == nil && b.Settings == p.Of(b.Name) && p.known.loaded.Load() {
		return nil
	}
	if err != nil {
		return err
	}
	return p.refresh(ctx)
}

// builtInConfigured reports whether the built-in bucket may have settings. It does not need
// group 0.
func builtInConfigured(ctx context.Context, g *replica.Group) (bool, error) {
	if err := g.Confirm(ctx); err != nil {
		return false, err
	}
	return markedConfigured(g), nil
}

// markedConfigured is builtInConfigured for a replica that is current enough.
func markedConfigured(g *replica.Group) bool {
	var version uint64
	g.View(func(m *stream.Machine) { _, version = m.Metadata(stream.BuiltInConfigured) })
	return version != 0
}

// apply gives a new stream its bucket's TTL, and returns an error that wraps stream.ErrBucketFull
// if a command would exceed a limit.
func (p *Policy) apply(g *replica.Group, c *stream.Command) (err error) {
	if !c.Op.HasQuota() {
		return nil
	}
	settings := p.Of(c.Name.Bucket())
	if settings == (namespace.Settings{}) {
		return nil
	}
	has := p.Used(c.Name.Bucket())
	more := namespace.Used{Bytes: c.MaxAdded()}
	if c.Op.AddsStream() {
		more.Streams = 1
	}
	full := settings.Admit(has, more)
	expires := c.Op == stream.OpCreate && c.Fork == nil && c.Expiry == stream.Forever() && settings.TTL > 0
	if full == nil && !expires {
		return nil
	}
	c.Now = g.Now() // by which a stream has expired
	g.View(func(m *stream.Machine) {
		if full != nil && m.Grows(c) {
			more.Bytes = m.Added(c)
			if err = settings.Admit(has, more); err != nil {
				return
			}
		}
		if expires {
			c.Expiry.TTL = int64(settings.TTL)
			if known, err := m.Stat(c.Name, c.Now); err == nil && known.Expiry != c.Expiry {
				// The settings may have changed since the stream was created.
				c.Expiry, c.Confirm = known.Expiry, true
			}
		}
		err = replica.Unavailable(m.Err())
	})
	return err
}

// Nodes get each total with the request for the next count. So a limit may be exceeded by what is
// written within twice CountEvery, or until group 0 has a new leader, and by somewhat more if
// thousands of buckets have limits.
const (
	CountEvery   = 250 * time.Millisecond
	countTimeout = time.Second // timeout for the answers of members
)

// CountUsage counts the usage of buckets with limits whenever this node leads group 0, until ctx
// ends.
func (p *Policy) CountUsage(ctx context.Context) {
	p.repeat(ctx, CountEvery, namespace.Settings.Limited, func(limited map[string]namespace.Settings) {
		if p.o.Groups.Term(replica.MetadataGroup) == 0 {
			return
		}
		last := make(map[string]namespace.Used, len(limited))
		for bucket := range limited {
			last[bucket] = p.Used(bucket)
		}
		counts := []namespace.Count{p.Count(last)}
		if p.o.Count != nil {
			one := func(ctx context.Context, member string) (namespace.Count, error) { return p.o.Count(ctx, member, last) }
			for _, count := range ask.All(ctx, countTimeout, p.o.Peers(), one) {
				counts = append(counts, count)
			}
		}
		p.totals.Store(new(namespace.Total(last, counts, p.o.Groups.Map().Created())))
	})
}

// Count adopts the totals of all groups, and returns the usage of the same buckets in the groups
// that this node leads.
func (p *Policy) Count(totals map[string]namespace.Used) namespace.Count {
	p.totals.Store(&totals)
	count := namespace.Count{Used: make(map[string]namespace.Used)}
	for _, g := range p.o.Groups.All() {
		if !g.Engine.Leads() {
			continue
		}
		count.Groups = append(count.Groups, g.ID)
		g.View(func(m *stream.Machine) {
			for bucket := range totals {
				if u := namespace.UsedBy(m.BucketUsage(bucket, 0)); u != (namespace.Used{}) {
					count.Used[bucket] = count.Used[bucket].Plus(u)
				}
			}
		})
	}
	return count
}

// repeat calls do periodically with the buckets that have settings of a kind, while there are any.
func (p *Policy) repeat(
	ctx context.Context, every time.Duration, kind func(namespace.Settings) bool, do func(map[string]namespace.Settings),
) {
	for ctx.Err() == nil {
		seen := p.known.latest.Load()
		found := make(map[string]namespace.Settings)
		for b := range p.known.all() {
			if kind(b.Settings) {
				found[b.Name] = b.Settings
			}
		}
		if len(found) == 0 {
			seen.await(ctx, kind)
			continue
		}
		next := time.After(every + time.Duration(len(found))*pausePerBucket)
		do(found)
		select {
		case <-ctx.Done():
		case <-next:
		}
	}
}
