package subscriptiontest

import (
	"context"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"ursula/core/stream"
	"ursula/core/subscription"
	"ursula/core/subscription/state"
)

// Metadata holds versioned metadata entries in memory. They may be used concurrently.
type Metadata struct {
	faults
	mu      sync.Mutex
	hidden  []string // keys of other nodes' metadata entries
	term    uint64
	version uint64
	reads   int
	memory  int64
	stored  int64
	values  map[string]record
	buckets map[string]int64 // creation times

	replica func() subscription.Entries // see SetReplica

	delay   bool                   // see DelayCommit
	delayed []stream.MetadataBatch // batches held back until Settle
}

type record struct {
	value   []byte
	version uint64
}

// NewMetadata returns an empty Metadata.
func NewMetadata() *Metadata {
	return &Metadata{term: 1, values: make(map[string]record), buckets: make(map[string]int64)}
}

// Get implements subscription.Metadata.
func (r *Metadata) Get(_ context.Context, _, key string) ([]byte, uint64, error) {
	if err := r.fail("get", key); err != nil {
		return nil, 0, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.reads++
	found := r.values[key]
	return found.value, found.version, nil
}

// GetAll implements subscription.Metadata.
func (r *Metadata) GetAll(_ context.Context, _ string, keys []string) ([][]byte, error) {
	if err := r.fail("get", keys[0]); err != nil {
		return nil, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.reads += len(keys)
	values := make([][]byte, len(keys))
	for i, key := range keys {
		values[i] = r.values[key].value
	}
	return values, nil
}

// Reads returns how many metadata entries were read one by one.
func (r *Metadata) Reads() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.reads
}

// List implements subscription.Metadata.
func (r *Metadata) List(_ context.Context, _, prefix string, visit subscription.Visit) error {
	if err := r.fail("list", prefix); err != nil {
		return err
	}
	r.mu.Lock()
	values := maps.Clone(r.values)
	r.mu.Unlock()
	for _, key := range slices.Sorted(maps.Keys(values)) {
		if strings.HasPrefix(key, prefix) && !visit(key, values[key].value, values[key].version) {
			break
		}
	}
	return nil
}

// Peek implements subscription.Metadata. It sees the current entries, unless SetReplica says
// otherwise.
func (r *Metadata) Peek(home string, read func(subscription.Entries)) {
	r.mu.Lock()
	replica := r.replica
	r.mu.Unlock()
	switch {
	case replica != nil:
		read(replica())
	case r.Term(home) != 0:
		r.mu.Lock()
		defer r.mu.Unlock()
		read(entries{r.values, &r.reads})
	}
}

// SetReplica sets the function that returns the entries for each Peek, or removes it.
func (r *Metadata) SetReplica(replica func() subscription.Entries) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.replica = replica
}

// LagAtRandom lets each Peek see the entries as they were at any of the last few, so the replica
// also goes back in time.
func (r *Metadata) LagAtRandom(seed uint64) {
	var mu sync.Mutex
	var past []subscription.Entries
	random := rand.New(rand.NewPCG(seed, 0))
	r.SetReplica(func() subscription.Entries {
		mu.Lock()
		defer mu.Unlock()
		past = append(past[max(len(past)-7, 0):], r.Snapshot())
		return past[random.IntN(len(past))]
	})
}

// Snapshot returns a copy of the current entries.
func (r *Metadata) Snapshot() subscription.Entries {
	r.mu.Lock()
	defer r.mu.Unlock()
	return entries{values: maps.Clone(r.values)}
}

// entries implements subscription.Entries.
type entries struct {
	values map[string]record
	reads  *int // nil if they are not counted
}

func (e entries) Metadata(key string) ([]byte, uint64) {
	if e.reads != nil && !strings.HasPrefix(key, state.HeadPrefix) { // each Peek reads a record
		*e.reads++
	}
	return e.values[key].value, e.values[key].version
}

func (e entries) EachMetadata(prefix string, visit func(string, []byte, uint64) bool) {
	for _, key := range slices.Sorted(maps.Keys(e.values)) {
		if strings.HasPrefix(key, prefix) && !visit(key, e.values[key].value, e.values[key].version) {
			break
		}
	}
}

// ListAll implements subscription.Metadata: this node leads every group, apart from those of the
// hidden metadata entries.
func (r *Metadata) ListAll(ctx context.Context, prefix string, visit subscription.Visit) error {
	r.mu.Lock()
	hidden := r.hidden
	r.mu.Unlock()
	return r.List(ctx, "", prefix, func(key string, value []byte, version uint64) bool {
		return slices.Contains(hidden, key) || visit(key, value, version)
	})
}

// ListCluster implements subscription.Metadata.
func (r *Metadata) ListCluster(ctx context.Context, prefix string, visit subscription.Visit) error {
	return r.List(ctx, "", prefix, visit)
}

// Admit implements subscription.Metadata. There is always room.
func (r *Metadata) Admit(context.Context, string, int64) error { return nil }

// Memory implements subscription.Metadata. There are no other replicas.
func (r *Metadata) Memory(string) (used, limit int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.memory, math.MaxInt64
}

// Stored implements subscription.Metadata. It returns what SetStored has set.
func (r *Metadata) Stored(string) int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.stored
}

// SetStored sets the size of the group's metadata entries in a checkpoint.
func (r *Metadata) SetStored(bytes int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stored = bytes
}

// set replaces an entry, or deletes it if value is nil. The caller holds the lock.
func (r *Metadata) set(key string, value []byte) {
	if old, ok := r.values[key]; ok {
		r.memory -= stream.MetadataMemory(key, old.value)
		delete(r.values, key)
	}
	if value != nil {
		r.memory += stream.MetadataMemory(key, value)
		r.values[key] = record{slices.Clone(value), r.version}
	}
}

// SetBucket sets the creation time of a bucket. 0 deletes the bucket.
func (r *Metadata) SetBucket(bucket string, created int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.buckets[bucket] = created
}

// BucketCreated implements subscription.Metadata.
func (r *Metadata) BucketCreated(_ context.Context, bucket string) (int64, error) {
	if err := r.fail("bucket", bucket); err != nil {
		return 0, err
	}
	if created := r.CachedBucketCreated(bucket); created != 0 {
		return created, nil
	}
	return 0, stream.ErrNoBucket
}

// CachedBucketCreated implements subscription.Metadata.
func (r *Metadata) CachedBucketCreated(bucket string) int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.buckets[bucket]
}

// Term implements subscription.Metadata. A subscription's home is the key of its record, and each
// Hide begins a term.
func (r *Metadata) Term(home string) uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	if slices.Contains(r.hidden, home) {
		return 0
	}
	return r.term
}

// Hide lets another node lead the groups of these metadata entries, and of no others.
func (r *Metadata) Hide(keys ...string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.hidden = keys
	r.term++
}

// Commit implements subscription.Metadata.
func (r *Metadata) Commit(_ context.Context, _ string, batch stream.MetadataBatch) error {
	if err := r.fail("commit", batch.Sets[0].Key); err != nil {
		return err
	}
	r.mu.Lock()
	delay := r.delay
	r.delay = false
	if delay {
		r.delayed = append(r.delayed, batch)
	}
	r.mu.Unlock()
	if delay {
		return context.DeadlineExceeded
	}
	if err := r.apply(batch); err != nil {
		return err
	}
	return r.fail("committed", batch.Sets[0].Key)
}

// DelayCommit makes the next commit time out. It is applied by the next Settle.
func (r *Metadata) DelayCommit() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.delay = true
}

// Settle implements subscription.Metadata.
func (r *Metadata) Settle(context.Context, string) error {
	r.mu.Lock()
	delayed := r.delayed
	r.delayed = nil
	r.mu.Unlock()
	for _, batch := range delayed {
		_ = r.apply(batch) // nobody hears of a conflict
	}
	return nil
}

func (r *Metadata) apply(batch stream.MetadataBatch) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, check := range batch.Checks {
		if r.values[check.Key].version != check.Version {
			return stream.ErrMetadataConflict
		}
	}
	r.version++
	for _, set := range batch.Sets {
		r.set(set.Key, set.Value)
	}
	return nil
}

// Keys returns the keys that start with prefix, in order.
func (r *Metadata) Keys(prefix string) []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r.values)), func(key string) bool { return !strings.HasPrefix(key, prefix) })
}

// faults injects errors.
type faults struct{ hook atomic.Value }

// Fail installs a hook that is called before every later operation, and whose error is returned
// instead. Streams passes "tail", "each", "check" or "append" with the path, and Metadata "get",
// "list", "bucket" or "commit" with the key, prefix or bucket. "committed" follows a commit: the
// change is applied, but the caller gets the error.
func (f *faults) Fail(hook func(operation, key string) error) { f.hook.Store(hook) }

func (f *faults) fail(operation, key string) error {
	if hook, _ := f.hook.Load().(func(string, string) error); hook != nil {
		return hook(operation, key)
	}
	return nil
}

// Overwrite replaces a record without any check.
func (r *Metadata) Overwrite(key string, value []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.version++
	r.set(key, value)
}
