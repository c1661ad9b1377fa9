// Package namespace is the registry of buckets.
//
// A bucket exists exactly while the cluster's metadata has an entry for it. Each group has a
// creation fence for the bucket (package stream), which opens before its first stream is created
// there. A deletion marks the entry, closes the fences of all groups, and removes the entry only if
// no group had a stream and the epoch is unchanged. A concurrent request that needs the bucket
// clears the mark, and the deletion retries or fails. So a node may crash after any step without
// blocking others.
//
// A bucket's entry holds its settings. This package defines their effect on commands and streams;
// nodes enforce it.
//
// The package does not know how metadata is kept or groups are reached.
package namespace

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/stream"
)

// Errors of the registry, in addition to stream.ErrNoBucket and stream.ErrBucketNotEmpty.
var (
	ErrExists  = errors.New("bucket exists")
	ErrTooMany = fmt.Errorf("there are %d buckets, which is the most there may be", MaxBuckets)
	ErrInUse   = errors.New("streams are being made in the bucket")
)

// MaxBuckets bounds the buckets of a cluster.
const MaxBuckets = 10_000

// Cluster is the registry's access to the groups. After an error that is not from package stream,
// the outcome is unknown.
type Cluster interface {
	// Entry returns a metadata entry of the cluster, linearizably; version 0 means that there is
	// none.
	Entry(ctx context.Context, key string) (Entry, error)
	// Entries returns the entries that a query selects, in order, linearizably.
	Entries(ctx context.Context, q Query) (Listing, error)
	// Count returns the number of entries whose keys begin with a prefix, linearizably.
	Count(ctx context.Context, prefix string) (int, error)
	// Replace sets an entry that is at a version, 0 if there is none, or deletes it if value is
	// nil, and raises the version of ChangedKey. It returns stream.ErrMetadataConflict if the entry
	// is at another version, or one of the further checks fails.
	Replace(ctx context.Context, key string, version uint64, value []byte, further ...stream.MetadataCheck) error
	// Apply applies an OpBucket in the group of c.Name. If that is empty, it does so in all groups,
	// including the children of concurrent splits. With stream.ErrStaleBucket it returns the epoch
	// of the fence.
	Apply(ctx context.Context, c stream.Command) (epoch uint64, err error)
	// Now is the time in Unix milliseconds. Correctness does not depend on it.
	Now() int64
}

// Entry is a metadata entry.
type Entry struct {
	Key     string
	Value   []byte
	Version uint64
}

// Query selects the metadata entries whose keys begin with Prefix. The other fields only save work:
// a Cluster may ignore them.
type Query struct {
	Prefix       string
	ChangedAfter stream.MetadataStamp // Listing.Stamp of an earlier query
	AfterKey     string
	Limit        int // 0: none
}

// Listing is the answer to a Query.
type Listing struct {
	Entries []Entry
	Stamp   stream.MetadataStamp
	// Partial means that Query.ChangedAfter was honoured. A deleted entry then has version 0.
	Partial bool
}

// ChangedKey is the key of a metadata entry whose version rises with every change of a bucket's
// entry.
const ChangedKey = "buckets"

// Bucket is a bucket's entry.
type Bucket struct {
	Name     string `json:"-"`
	Epoch    uint64 `json:"epoch"` // increases with each change that affects the creation fences
	Created  int64  `json:"created"`
	Deleting bool   `json:"deleting,omitempty"`

	Settings Settings `json:"settings,omitzero"`

	version uint64
}

const keyPrefix = "bucket/" // key prefix of the bucket entries

// Registry creates, configures and deletes buckets. Its methods may be called concurrently, on all
// nodes.
type Registry struct {
	Cluster   Cluster
	Leftovers Leftovers // optional
	// Deleted is called after a bucket is deleted, to free what else belonged to it. A crash may
	// prevent the call. Optional.
	Deleted func(ctx context.Context, b Bucket)
}

// Leftovers are the streams of a bucket that clients can no longer see: expired ones, and deleted
// ones that forks read. A later bucket of the same name must not inherit their names or their
// bytes.
type Leftovers interface {
	// Exist reports whether a bucket is known to have leftovers. It does not wait long for an
	// answer.
	Exist(ctx context.Context, bucket string) bool
	// Clear removes the leftovers of a bucket that has no other streams. Forks in other buckets
	// keep their bytes.
	Clear(ctx context.Context, bucket string) error
}

// Get returns a bucket, or stream.ErrNoBucket.
func (r Registry) Get(ctx context.Context, name string) (Bucket, error) {
	e, err := r.Cluster.Entry(ctx, keyPrefix+name)
	switch {
	case err != nil:
		return Bucket{}, err
	case e.Version == 0 && name == stream.DefaultBucket:
		return Bucket{Name: name}, nil
	case e.Version == 0:
		return Bucket{}, stream.ErrNoBucket
	}
	return decodeBucket(e)
}

func decodeBucket(e Entry) (b Bucket, err error) {
	if err = json.Unmarshal(e.Value, &b); err != nil {
		return b, fmt.Errorf("metadata entry %s: %w", e.Key, err)
	}
	b.Name, b.version = strings.TrimPrefix(e.Key, keyPrefix), e.Version
	return b, nil
}

// List returns at most limit buckets whose names begin with a prefix and come after a name, in
// order, without the built-in one.
func (r Registry) List(ctx context.Context, prefix, after string, limit int) ([]Bucket, error) {
	// One more, in case the built-in bucket is among them.
	q := Query{Prefix: keyPrefix + prefix, AfterKey: keyPrefix + after, Limit: limit + 1}
	listing, err := r.Cluster.Entries(ctx, q)
	if err != nil {
		return nil, err
	}
	entries := slices.DeleteFunc(listing.Entries, func(e Entry) bool { return isBuiltIn(e) || e.Key <= q.AfterKey })
	found := make([]Bucket, min(len(entries), limit))
	for i := range found {
		if found[i], err = decodeBucket(entries[i]); err != nil {
			return nil, err
		}
	}
	return found, nil
}

// Changes brings a copy of all buckets up to date.
type Changes struct {
	Stamp stream.MetadataStamp // for the next Refresh
	// Partial means that Buckets has only the new and changed buckets. Otherwise it has all, and
	// Deleted is empty.
	Partial bool
	Buckets []Bucket
	Deleted []string
}

// Refresh returns the changes after the stamp of its previous result. It returns all buckets if the
// stamp is zero or too old.
func (r Registry) Refresh(ctx context.Context, after stream.MetadataStamp) (Changes, error) {
	listing, err := r.Cluster.Entries(ctx, Query{Prefix: keyPrefix, ChangedAfter: after})
	if err != nil {
		return Changes{}, err
	}
	changes := Changes{Stamp: listing.Stamp, Partial: listing.Partial}
	for _, e := range listing.Entries {
		if e.Version == 0 {
			changes.Deleted = append(changes.Deleted, strings.TrimPrefix(e.Key, keyPrefix))
			continue
		}
		b, err := decodeBucket(e)
		if err != nil {
			return Changes{}, err
		}
		changes.Buckets = append(changes.Buckets, b)
	}
	return changes, nil
}

// Create creates a bucket, or returns ErrExists or ErrTooMany. Of concurrent attempts among the
// last buckets only one succeeds, so the others pause for a random time, which grows until they no
// longer collide.
func (r Registry) Create(ctx context.Context, name string, s Settings) error {
	pauses := backoff.Schedule{First: 20 * time.Millisecond, Longest: 4 * time.Second}
	for collisions := 1; ; collisions++ {
		if err := r.tryCreate(ctx, name, s); !errors.Is(err, errRecount) {
			return err
		}
		if err := backoff.Sleep(ctx, rand.N(pauses.Pause(collisions))); err != nil {
			return err
		}
	}
}

var errRecount = errors.New("the buckets have changed since they were counted")

func (r Registry) tryCreate(ctx context.Context, name string, s Settings) error {
	asked := r.Cluster.Now()
	existing, err := r.Cluster.Entry(ctx, keyPrefix+name)
	if err != nil {
		return err
	}
	if existing.Version != 0 || name == stream.DefaultBucket {
		return ErrExists
	}
	unchanged, err := r.checkRoom(ctx)
	if err != nil {
		return err
	}
	if err := r.clearLeftovers(ctx, name, asked); err != nil {
		return err
	}
	now := r.Cluster.Now()
	e := Bucket{Name: name, Epoch: uint64(now), Created: now, Settings: s}.entry()
	err = r.Cluster.Replace(ctx, e.Key, 0, e.Value, unchanged...)
	switch {
	case !errors.Is(err, stream.ErrMetadataConflict):
		return err
	case len(unchanged) > 0:
		return errRecount
	}
	return ErrExists
}

// lastBuckets is the room below MaxBuckets in which creations exclude each other. With more room
// they run concurrently, so the limit holds unless that many creations overtake one in progress.
const lastBuckets = 1000

// checkRoom returns ErrTooMany if there is no room for another bucket. If there is little, it
// returns a check that fails once any bucket has changed.
func (r Registry) checkRoom(ctx context.Context) ([]stream.MetadataCheck, error) {
	count, err := r.Cluster.Count(ctx, keyPrefix)
	if err != nil || count < MaxBuckets-lastBuckets {
		return nil, err
	}
	changed, err := r.Cluster.Entry(ctx, ChangedKey)
	if err != nil {
		return nil, err
	}
	builtIn, err := r.Cluster.Entry(ctx, keyPrefix+stream.DefaultBucket)
	if err != nil {
		return nil, err
	}
	// Count again, because the check covers only what was read after ChangedKey.
	if count, err = r.Cluster.Count(ctx, keyPrefix); err != nil {
		return nil, err
	}
	if builtIn.Version != 0 {
		count--
	}
	if count >= MaxBuckets {
		return nil, ErrTooMany
	}
	return []stream.MetadataCheck{{Key: ChangedKey, Version: changed.Version}}, nil
}

// Configure changes the settings of a bucket by a JSON merge patch, and returns the result. It
// returns stream.ErrNoBucket, or the error of Settings.Merge.
func (r Registry) Configure(ctx context.Context, name string, patch []byte) (Settings, error) {
	return r.Change(ctx, name, func(s Settings) (Settings, error) { return s.Merge(patch) })
}

// Change replaces the settings of a bucket by what change returns, and retries after a conflict. It
// returns stream.ErrNoBucket, or the error of change.
func (r Registry) Change(ctx context.Context, name string, change func(Settings) (Settings, error)) (Settings, error) {
	for {
		b, err := r.Get(ctx, name)
		if err == nil {
			b.Settings, err = change(b.Settings)
		}
		if err == nil {
			err = r.put(ctx, b)
		}
		if !errors.Is(err, stream.ErrMetadataConflict) {
			return b.Settings, err
		}
	}
}

// put replaces the entry that b was read from.
func (r Registry) put(ctx context.Context, b Bucket) error {
	e := b.entry()
	return r.Cluster.Replace(ctx, e.Key, b.version, e.Value)
}

func (b Bucket) entry() stream.MetadataSet {
	value, err := json.Marshal(b)
	if err != nil {
		// Unreachable: a bucket has only numbers and booleans.
		panic("namespace: bucket cannot be encoded: " + err.Error())
	}
	return stream.MetadataSet{Key: keyPrefix + b.Name, Value: value}
}

// Restored returns a replacement for a bucket's lost metadata entry. Times are in Unix
// milliseconds.
func Restored(name string, created, now int64) stream.MetadataSet {
	return Bucket{Name: name, Epoch: uint64(now), Created: created}.entry()
}

// Private returns the metadata entry of a bucket with public_read turned off.
func Private(b Bucket) stream.MetadataSet {
	b.Settings.PublicRead = false
	return b.entry()
}

// InState returns the buckets that have a readable entry in a state of group 0, in order.
func InState(m *stream.Machine) (all []Bucket) {
	m.EachMetadata(keyPrefix, func(key string, value []byte, version uint64) bool {
		if b, err := decodeBucket(Entry{key, value, version}); err == nil {
			all = append(all, b)
		}
		return true
	})
	return all
}

// advanceEpoch raises b.Epoch above its current value and above after, the epoch of a fence.
func (r Registry) advanceEpoch(b *Bucket, after uint64) {
	b.Epoch = max(b.Epoch, after, uint64(r.Cluster.Now())) + 1
}
