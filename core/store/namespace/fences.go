package namespace

import (
	"context"
	"errors"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/stream"
)

// Open opens the creation fence of a stream's bucket in the stream's group, and cancels a deletion
// in progress. It returns stream.ErrNoBucket if there is no such bucket.
func (r Registry) Open(ctx context.Context, name stream.Name) error {
	for fenceEpoch := uint64(0); ; { // the last known epoch of the group's fence
		b, err := r.Get(ctx, name.Bucket())
		if err != nil {
			return err
		}
		if b.Deleting || b.Epoch <= fenceEpoch {
			b.Deleting = false
			r.advanceEpoch(&b, fenceEpoch)
			err = r.put(ctx, b)
		}
		if err == nil {
			err = r.removeStaleFence(ctx, name, b)
		}
		if err == nil {
			open := stream.Command{Op: stream.OpBucket, Name: name, Bucket: b.Name, BucketEpoch: b.Epoch, Fence: stream.FenceOpen}
			fenceEpoch, err = r.Cluster.Apply(ctx, open)
		}
		if ignoreConflict(err) != nil || err == nil {
			return err
		}
	}
}

// removeStaleFence removes the fence of an earlier bucket of the same name. A group that missed its
// deletion would keep counting its usage.
func (r Registry) removeStaleFence(ctx context.Context, name stream.Name, b Bucket) error {
	// Omit the epoch, to query that of the fence.
	fence := stream.Command{Op: stream.OpBucket, Name: name, Bucket: b.Name, Fence: stream.FenceOpen}
	epoch, err := r.Cluster.Apply(ctx, fence)
	if !errors.Is(err, stream.ErrStaleBucket) || epoch >= uint64(b.Created) {
		return ignoreConflict(err)
	}
	fence.BucketEpoch, fence.Fence = epoch, stream.FenceRemoved
	_, err = r.Cluster.Apply(ctx, fence)
	return err
}

// clearLeftovers removes what an earlier bucket of the name left behind when release 0.2 deleted
// it. There was no bucket of the name at the given time.
func (r Registry) clearLeftovers(ctx context.Context, name string, at int64) error {
	if r.Leftovers == nil || !r.Leftovers.Exist(ctx, name) {
		return nil
	}
	if err := r.Leftovers.Clear(ctx, name); err != nil {
		return err
	}
	_, err := r.Cluster.Apply(ctx, stream.Command{Op: stream.OpBucket, Bucket: name, BucketEpoch: uint64(at - 1), Fence: stream.FenceRemoved})
	return err
}

const (
	maxDeleteTries = 5                      // concurrent creations of streams force a retry
	longestTry     = 500 * time.Millisecond // caps pauses after a try that waited for leftovers
)

// Delete deletes a bucket without streams. It returns stream.ErrNoBucket, stream.ErrBucketNotEmpty,
// ErrBuiltIn, or ErrInUse if concurrent creations of streams keep cancelling the deletion.
func (r Registry) Delete(ctx context.Context, name string) error {
	if name == stream.DefaultBucket {
		return ErrBuiltIn
	}
	fenceEpoch := uint64(0) // the highest known epoch of a fence
	for tries := 1; ; tries++ {
		began := time.Now()
		deleted, err := r.tryDelete(ctx, name, &fenceEpoch)
		if deleted || err != nil {
			return err
		}
		if tries == maxDeleteTries {
			return ErrInUse
		}
		// A creation needs about as many steps as a try. Without a pause, the two would undo each
		// other in lockstep.
		if err := backoff.Sleep(ctx, time.Duration(tries)*min(time.Since(began), longestTry)); err != nil {
			return err
		}
	}
}

// tryDelete returns false if a concurrent change, such as the creation of a stream, has cancelled
// the deletion.
func (r Registry) tryDelete(ctx context.Context, name string, fenceEpoch *uint64) (deleted bool, err error) {
	b, err := r.Get(ctx, name)
	if err != nil {
		return false, err
	}
	// If a deletion is in progress, join it, because a new epoch would cancel it.
	if !b.Deleting || b.Epoch <= *fenceEpoch {
		b.Deleting = true
		r.advanceEpoch(&b, *fenceEpoch)
		if err := r.put(ctx, b); err != nil {
			return false, ignoreConflict(err)
		}
	}
	fence := stream.Command{Op: stream.OpBucket, Bucket: name, BucketEpoch: b.Epoch, Fence: stream.FenceClosed}
	if *fenceEpoch, err = r.Cluster.Apply(ctx, fence); err != nil {
		return false, ignoreConflict(err)
	}
	if r.Leftovers != nil {
		if err := r.Leftovers.Clear(ctx, name); err != nil {
			return false, err
		}
		// A stream that seemed expired when the fence was closed may have been renewed, or revived
		// by a clock correction. Clear skips it.
		if *fenceEpoch, err = r.Cluster.Apply(ctx, fence); err != nil {
			return false, ignoreConflict(err)
		}
	}
	now, err := r.Get(ctx, name)
	if err != nil || now.Epoch != b.Epoch {
		return false, err
	}
	if err := r.Cluster.Replace(ctx, keyPrefix+name, now.version, nil); err != nil {
		return false, ignoreConflict(err)
	}
	fence.Fence = stream.FenceRemoved
	// Best effort: a group that misses this only leaks a few bytes.
	_, _ = r.Cluster.Apply(ctx, fence)
	if r.Deleted != nil {
		r.Deleted(ctx, b)
	}
	return true, nil
}

// ignoreConflict returns err, or nil if err reports a concurrent change of the bucket.
func ignoreConflict(err error) error {
	if errors.Is(err, stream.ErrMetadataConflict) || errors.Is(err, stream.ErrStaleBucket) {
		return nil
	}
	return err
}
