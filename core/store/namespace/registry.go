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
	"slices"
	"strings"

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
	// Entries returns those whose keys begin with a prefix, in order, linearizably.
	Entries(ctx context.Context, prefix string) ([]Entry, error)
	// Replace sets an entry that is at a version, 0 if there is none, or deletes it if value is
	// nil. It returns stream.ErrMetadataConflict if the entry is at another version.
	Replace(ctx context.Context, key string, version uint64, value []byte) error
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

// List returns the buckets whose names begin with a prefix, in order, without the built-in one.
func (r Registry) List(ctx context.Context, prefix string) ([]Bucket, error) {
	entries, err := r.Cluster.Entries(ctx, keyPrefix+prefix)
	if err != nil {
		return nil, err
	}
	entries = slices.DeleteFunc(entries, isBuiltIn)
	found := make([]Bucket, len(entries))
	for i, e := range entries {
		if found[i], err = decodeBucket(e); err != nil {
			return nil, err
		}
	}
	return found, nil
}

// Refresh returns all buckets by name. known is its previous result, whose unchanged entries are
// not decoded again.
func (r Registry) Refresh(ctx context.Context, known map[string]Bucket) (map[string]Bucket, error) {
	entries, err := r.Cluster.Entries(ctx, keyPrefix)
	if err != nil {
		return nil, err
	}
	now := make(map[string]Bucket, len(entries))
	for _, e := range entries {
		b := known[strings.TrimPrefix(e.Key, keyPrefix)]
		if b.version != e.Version {
			if b, err = decodeBucket(e); err != nil {
				return nil, err
			}
		}
		now[b.Name] = b
	}
	return now, nil
}

// Create creates a bucket, or returns ErrExists or ErrTooMany.
func (r Registry) Create(ctx context.Context, name string, s Settings) error {
	asked := r.Cluster.Now()
	all, err := r.Cluster.Entries(ctx, keyPrefix)
	if err != nil {
		return err
	}
	if name == stream.DefaultBucket || slices.ContainsFunc(all, func(e Entry) bool { return e.Key == keyPrefix+name }) {
		return ErrExists
	}
	if len(slices.DeleteFunc(all, isBuiltIn)) >= MaxBuckets {
		return ErrTooMany
	}
	if err := r.clearLeftovers(ctx, name, asked); err != nil {
		return err
	}
	now := r.Cluster.Now()
	err = r.put(ctx, Bucket{Name: name, Epoch: uint64(now), Created: now, Settings: s})
	if errors.Is(err, stream.ErrMetadataConflict) {
		return ErrExists
	}
	return err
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
