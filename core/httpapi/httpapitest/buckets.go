package httpapitest

import (
	"context"
	"math"
	"strings"

	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// Buckets are the store's buckets.
type Buckets struct {
	namespace.Registry
	store *Store
}

// Buckets returns the store's buckets.
func (s *Store) Buckets() Buckets { return Buckets{namespace.Registry{Cluster: registry{s}}, s} }

// Usage returns a bucket's usage.
func (b Buckets) Usage(_ context.Context, bucket string) (stream.BucketUsage, error) {
	b.store.mu.Lock()
	defer b.store.mu.Unlock()
	return b.store.machine.BucketUsage(bucket, b.store.now()), nil
}

// Streams lists streams.
func (b Buckets) Streams(_ context.Context, prefix string, after stream.Name, limit int) (found []stream.Info, more bool, err error) {
	b.store.mu.Lock()
	defer b.store.mu.Unlock()
	b.store.machine.Each(stream.Name(prefix), b.store.now(), func(i stream.Info) bool {
		if !strings.HasPrefix(string(i.Name), prefix) {
			return false
		}
		if i.Name > after {
			more = len(found) == limit
			if !more {
				found = append(found, i)
			}
		}
		return !more
	})
	return found, more, nil
}

// Charges lists streams with what they add to the usage of their bucket.
func (b Buckets) Charges(_ context.Context, which stream.Selection, prefix string, after stream.Name, limit int) ([]stream.Info, bool, error) {
	b.store.mu.Lock()
	defer b.store.mu.Unlock()
	all, _ := b.store.machine.ListCharged(which, prefix, max(stream.Name(prefix), after+"\x00"), b.store.now(), math.MaxInt)
	bucket := stream.Name(prefix).Bucket() + "/"
	forks, _ := b.store.machine.ListForks(bucket, stream.Name(bucket), math.MaxInt)
	found := all[:min(len(all), limit)]
	for _, s := range found {
		for _, f := range forks {
			if c := s.Charge; c.Pinned && f.Fork.SourceID == s.ID && len(c.Forks) < stream.MaxNamedForks {
				c.Forks = append(c.Forks, f.Name)
			}
		}
	}
	return found, len(all) > limit, nil
}

// registry adapts Store to the interface that namespace.Registry needs.
type registry struct{ store *Store }

func (r registry) Now() int64 { return r.store.now() }

func (r registry) Entry(_ context.Context, key string) (namespace.Entry, error) {
	r.store.mu.Lock()
	defer r.store.mu.Unlock()
	value, version := r.store.machine.Metadata(key)
	return namespace.Entry{Key: key, Value: value, Version: version}, nil
}

func (r registry) Entries(_ context.Context, q namespace.Query) (all namespace.Listing, err error) {
	r.store.mu.Lock()
	defer r.store.mu.Unlock()
	r.store.machine.EachMetadata(q.Prefix, func(key string, value []byte, version uint64) bool {
		all.Entries = append(all.Entries, namespace.Entry{Key: key, Value: value, Version: version})
		return true
	})
	return all, nil
}

func (r registry) Count(_ context.Context, prefix string) (int, error) {
	r.store.mu.Lock()
	defer r.store.mu.Unlock()
	return r.store.machine.CountMetadata(prefix), nil
}

func (r registry) Replace(
	ctx context.Context, key string, version uint64, value []byte, further ...stream.MetadataCheck,
) error {
	_, err := r.Apply(ctx, stream.Command{Op: stream.OpMetadata, Metadata: &stream.MetadataBatch{
		Checks: append([]stream.MetadataCheck{{Key: key, Version: version}}, further...),
		Sets:   []stream.MetadataSet{{Key: key, Value: value}, {Key: namespace.ChangedKey, Value: []byte("changed")}},
	}})
	return err
}

func (r registry) Apply(_ context.Context, c stream.Command) (uint64, error) {
	r.store.mu.Lock()
	defer r.store.mu.Unlock()
	result := r.store.apply(&c)
	return result.Next.Position, result.Err
}
