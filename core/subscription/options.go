package subscription

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"time"

	"ursula/core/feed"
	"ursula/core/stream"
	"ursula/core/subscription/state"
	"ursula/core/subscription/webhook"
)

// Options configure a Manager. The zero value of a field means its default.
type Options struct {
	Sender Sender     // nil is an error: the caller decides what webhooks may reach
	Feed   *feed.Feed // reports changed streams; nil is an error
	Limits Limits
	Log    *slog.Logger     // nil discards
	Now    func() time.Time // the clock of leases, retries, tokens and signatures; time.Now

	// HandOver asks the node that drives a subscription to reconcile it, by its TakeOver, because
	// this node may have changed it. It returns nil only if that node has agreed. Nil is for a
	// standalone node.
	HandOver func(ctx context.Context, id string) error

	// Rebase returns the current URL of a bucket's control root, given the one with which a
	// subscription was created. Nil keeps that one.
	Rebase func(base, bucket string) string

	// Paused stops all deliveries: no webhook is called, and no wake event is written. The work
	// stays pending.
	Paused bool

	TokenTTL time.Duration // lifetime of callback and claim tokens; 24 h
}

// Limits bound what subscriptions may hold. The zero value of a field means its default.
type Limits struct {
	Subscriptions int // subscriptions that one node drives; 20,000, so one tenant can have 10,000
	Links         int // streams of one subscription that are not finished; 10,000
	Deliveries    int // concurrent webhook requests, and as many again that failed before; 192
	Hints         int // streams with unexamined appends; 65,536, or as many as Work allows

	// Memory limits the metadata entries of all replicas, in bytes of stream.MetadataMemory. The
	// default is no limit. See also Manager.Inherit.
	Memory int64
	// Work is the number of bytes to which the other uses of memory are in proportion. The default
	// is Memory.
	Work int64
}

// Limits that are part of the interface rather than of a deployment.
const (
	MaxID     = 128 // bytes of a subscription's id
	MaxWorker = 256 // bytes of a worker's name
	MaxListed = state.MaxListed
)

// The limit of a subscription's acks, callbacks and releases, each of which is a synced write.
const (
	ReportsPerSecond = 200
	ReportBurst      = 1000
	maxReportWait    = time.Second // a worker that reports serially is slowed, but never refused
)

// workers is the number of concurrent reconciliations, and of concurrent handovers. They wait for
// commits, not for the CPU.
const workers = 8

// retryDelay is the pause before the next reconciliation after an error of metadata entries or
// streams.
const retryDelay = time.Second

// patrol is the time after which a subscription is reconciled that waits for a worker and has no
// deadline: another node may have changed it and died before its handover, or its wake event may
// have been trimmed. It is also the interval of Manager.patrol.
const patrol = time.Minute

// A subscription renews its bookmark after so many reports of changed streams, but not more often
// than each bookmarkPause. That bounds what the next driver has to list.
const (
	bookmarkReports = 1024
	bookmarkPause   = 30 * time.Second
)

// orphanPoll is the interval at which the scheduler looks for subscriptions whose bucket is
// deleted, or whose bookmark is old.
const orphanPoll = 5 * time.Second

// now returns the time of records: Unix milliseconds.
func (o *Options) now() int64 { return o.Now().UnixMilli() }

func (o Options) withDefaults() Options {
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.HandOver == nil {
		o.HandOver = func(context.Context, string) error { return errors.New("no other node drives it") }
	}
	if o.Rebase == nil {
		o.Rebase = func(base, _ string) string { return base }
	}
	o.TokenTTL = cmp.Or(o.TokenTTL, 24*time.Hour)
	l := &o.Limits
	l.Subscriptions = cmp.Or(l.Subscriptions, 20_000)
	l.Links = cmp.Or(l.Links, 10_000)
	l.Deliveries = cmp.Or(l.Deliveries, 192)
	l.Memory = cmp.Or(l.Memory, unlimited)
	l.Work = cmp.Or(l.Work, l.Memory)
	l.Hints = cmp.Or(l.Hints, int(min(1<<16, l.Work/4/stream.MaxNameBytes+1)))
	return o
}

// Metadata is the cluster's versioned metadata entries. A home is a routing key: all metadata
// entries of one home live in one group. Methods may be called concurrently and keep no argument.
type Metadata interface {
	// Get returns a record and its version, linearizably; version 0 means that there is none. The
	// value is not modified afterwards.
	Get(ctx context.Context, home, key string) (value []byte, version uint64, err error)

	// GetAll returns the values of entries, linearizably; nil for those that do not exist.
	GetAll(ctx context.Context, home string, keys []string) ([][]byte, error)

	// List visits the metadata entries of home's group whose key starts with prefix, in the order
	// of their keys, until visit returns false.
	List(ctx context.Context, home, prefix string, visit Visit) error

	// Peek calls read with the entries of home's group as this node has them at one instant, if it
	// believes that it leads the group. It asks no other node, so they are committed, but may be
	// stale. read must not block.
	Peek(home string, read func(Entries))

	// Term is the term in which this node leads home's group, 0 when it does not. No two nodes lead
	// in one term. It does not wait.
	Term(home string) uint64

	// ListAll is List for every group that this node leads.
	ListAll(ctx context.Context, prefix string, visit Visit) error

	// ListCluster does the same for every group of the cluster, in any order. An entry that a
	// split moves meanwhile may be visited twice. The calls of visit do not overlap.
	ListCluster(ctx context.Context, prefix string, visit Visit) error

	// Admit returns an error that wraps stream.ErrBucketFull if a bucket has no room for so many
	// more bytes of entries.
	Admit(ctx context.Context, bucket string, bytes int64) error

	// Memory returns the sum of stream.MetadataMemory over this node's replicas, and the most that
	// the other replicas of home's group can hold. It does not wait.
	Memory(home string) (used, limit int64)

	// Stored returns stream.Machine.MetadataBytes of this node's replica of home's group, or 0 if
	// it has none. It does not wait.
	Stored(home string) int64

	// BucketCreated returns when a bucket was created, linearizably, or an error that wraps
	// stream.ErrNoBucket.
	BucketCreated(ctx context.Context, bucket string) (int64, error)

	// CachedBucketCreated is BucketCreated as this node last heard it, or 0. It does not wait.
	CachedBucketCreated(bucket string) int64

	// Commit applies the batch to home's group as a whole, or returns an error that wraps
	// stream.ErrMetadataConflict or ErrNotCommitted and changes nothing. Other errors leave the
	// outcome open.
	Commit(ctx context.Context, home string, batch stream.MetadataBatch) error

	// Settle returns nil once every commit that has reached the leader of home's group is applied,
	// or never will be. Until then, a read may miss a commit whose outcome is open.
	Settle(ctx context.Context, home string) error
}

// Entries are the metadata entries of one replica. Values may be kept but not modified.
// *stream.Machine is one.
type Entries interface {
	Metadata(key string) (value []byte, version uint64)
	EachMetadata(prefix string, visit func(key string, value []byte, version uint64) bool)
}

// Visit receives a record; it returns false to see no more. The value may be kept but not modified.
type Visit func(key string, value []byte, version uint64) bool

// Streams are the streams of all buckets.
type Streams interface {
	// Tails returns the state of each stream, linearizably; the zero Info when clients cannot read
	// it.
	Tails(ctx context.Context, names []stream.Name) ([]stream.Info, error)

	// List takes a step of bounded size through the live streams whose names, bucket included,
	// begin with prefix, in any order. It finds each stream that lives throughout the listing,
	// unless that has not changed after from.After. The first cursor has no groups, and neither has
	// the result of the last step. from is not changed, so a step can be repeated.
	List(ctx context.Context, prefix string, from Cursor) (found []stream.Info, next Cursor, err error)

	// Check returns an error that wraps stream.ErrOffset when an offset lies inside a JSON message:
	// no reader could go on there.
	Check(ctx context.Context, name stream.Name, offset stream.Offset) error

	// ReplacesTrimmed reports whether a read of a stream's trimmed bytes gets its snapshot in their
	// place. It does not wait.
	ReplacesTrimmed(info *stream.Info) bool

	// Append adds one JSON message to a stream, and returns the offset after it.
	Append(ctx context.Context, name stream.Name, message []byte) (stream.Offset, error)
}

// Cursor is where Streams.List goes on.
type Cursor = state.Cursor

// GroupCursor is one group's part of a Cursor.
type GroupCursor = state.GroupCursor

// Sender carries webhook requests. *webhook.Client is one.
type Sender interface {
	// CheckURL validates a target. Errors wrap webhook.ErrRejected.
	CheckURL(url string) error

	// Send delivers a request and waits for the answer until ctx ends.
	Send(ctx context.Context, request webhook.Request) (webhook.Reply, error)
}
