package restore

import (
	"cmp"
	"context"
	"fmt"
	"runtime"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/objcheck"
	"ursula/core/objstore"
)

const (
	// objectsAtOnce bounds the objects in transfer. Small objects need that many to hide a store's
	// latency.
	objectsAtOnce = 256
	// bytesAtOnce bounds their total size. A larger object is transferred alone.
	bytesAtOnce = 128 << 20
	// minGroupsAtOnce keeps a machine with few cores busy while some groups wait for their tables.
	minGroupsAtOnce = 8
)

// eachGroup calls do for the numbers below n, on all cores, and returns the error of the lowest
// that fails. After an error it starts no further call.
func eachGroup(n int, do func(i int) error) error {
	errs := make([]error, n)
	all, failed := errgroup.WithContext(context.Background())
	all.SetLimit(max(runtime.GOMAXPROCS(0), minGroupsAtOnce))
	for i := 0; i < n && failed.Err() == nil; i++ {
		all.Go(func() error { errs[i] = do(i); return errs[i] })
	}
	_ = all.Wait() // the earliest error is a matter of chance
	return cmp.Or(errs...)
}

// eachObject calls do for many keys at a time, until a call fails.
func eachObject(ctx context.Context, keys []string, do func(ctx context.Context, t *transfer) error) error {
	memory, progress := semaphore.NewWeighted(bytesAtOnce), progressOf(ctx)
	progress.Total.Add(int64(len(keys)))
	all, running := errgroup.WithContext(ctx)
	all.SetLimit(objectsAtOnce)
	for i := 0; i < len(keys) && running.Err() == nil; i++ {
		all.Go(func() error {
			t := &transfer{key: keys[i], memory: memory}
			defer t.release()
			if err := do(running, t); err != nil {
				return fmt.Errorf("%s: %w", t.key, err)
			}
			progress.Done.Add(1)
			return nil
		})
	}
	return cmp.Or(all.Wait(), ctx.Err())
}

// transfer is the work on one object. It reserves memory for the largest copy that it has read, so
// comparing two copies takes up to twice bytesAtOnce.
type transfer struct {
	key      string
	memory   *semaphore.Weighted
	reserved int64
}

// read reads the whole object from a store, and checks it. It also returns content that fails the
// check.
func (t *transfer) read(ctx context.Context, b objstore.Store) ([]byte, error) {
	object, err := b.Stat(ctx, t.key)
	if err != nil {
		return nil, err
	}
	if size := min(object.Size, bytesAtOnce); size > t.reserved {
		t.release() // transfers that wait with a reservation could deadlock
		if err := t.memory.Acquire(ctx, size); err != nil {
			return nil, err
		}
		t.reserved = size
	}
	id, _ := coldobject.ParseAnyKey(t.key)
	return objcheck.Load(ctx, b, t.key, object.Size, func(content []byte) error {
		progressOf(ctx).Bytes.Add(object.Size)
		return coldobject.Verify(ctx, id, content)
	})
}

func (t *transfer) release() {
	t.memory.Release(t.reserved)
	t.reserved = 0
}

// readObject is transfer.read for a single object.
func readObject(ctx context.Context, b objstore.Store, key string) ([]byte, error) {
	return (&transfer{key: key, memory: semaphore.NewWeighted(bytesAtOnce)}).read(ctx, b)
}
