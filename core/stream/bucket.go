package stream

import (
	"encoding/binary"
	"errors"

	"ursula/core/base/invariants"
)

// A bucket exists if it is in the cluster's metadata. In addition, each group has a creation fence
// (see FenceState) for each bucket, which says whether the group may create streams in that bucket.
// The fences keep the creation of a stream from racing with the deletion of its bucket:
//   - A group's fence is opened on demand, just before the group creates its first stream of the
//     bucket.
//   - Deleting a bucket first closes its fence in every group. So no stream is created in a deleted
//     bucket.
//   - A group refuses to close the fence while it has a stream of the bucket. So deleting a bucket
//     loses no stream.
//
// Each change of a bucket carries an epoch, a number that rises from one change to the next. A
// fence stores the epoch of its last change, and rejects a change with a lower epoch. So a delayed
// command cannot undo a later one.

// Errors of OpBucket.
var (
	ErrBucketNotEmpty = errors.New("bucket has streams")
	ErrStaleBucket    = errors.New("bucket has changed meanwhile")
)

// FenceState is the state of a creation fence, which says whether this group may create streams in
// a bucket.
type FenceState uint8

// The states of a creation fence.
const (
	FenceOpen FenceState = 1 + iota
	FenceClosed
	FenceRemoved // the bucket is deleted: the group removes its fence, which then counts as closed
)

// FencePrefix is the prefix of the metadata keys that store creation fences. The key of a bucket's
// fence is this prefix followed by the bucket's name.
//
// One more entry has the bare prefix as its key. It stores the highest epoch at which any fence was
// removed. A bucket without a fence is treated as if its fence had been closed at that epoch. So a
// delayed command, which has an older epoch, cannot reopen a deleted bucket.
const FencePrefix = "gate/"

// BuiltInConfigured is the key of a metadata entry that acts as a flag. It says that the built-in
// bucket may have settings.
//
// The flag usually saves a request. Creating a stream needs the bucket's settings, which are stored
// with the cluster's metadata in group 0. The flag is written to every group before the first
// setting is stored. So a group without the flag knows that there are no settings, and need not ask
// group 0.
//
// The entry is not a creation fence. Its key starts with FencePrefix only because a split copies
// entries with that prefix to the child group (see inEachGroup).
const BuiltInConfigured = FencePrefix + DefaultBucket

// fence returns the epoch at which a bucket's creation fence last changed, and whether the fence is
// open. A missing fence counts as closed (see FencePrefix for its epoch).
func (m *Machine) fence(bucket string) (epoch uint64, open bool) {
	e, ok := tree(&m.metadata).Get(FencePrefix + bucket)
	if !ok {
		e, _ = tree(&m.metadata).Get(FencePrefix)
	}
	if len(e.value) == 0 {
		return 0, false
	}
	epoch, _ = binary.Uvarint(e.value[1:])
	return epoch, FenceState(e.value[0]) == FenceOpen
}

func (m *Machine) setFence(bucket string, epoch uint64, fence FenceState) {
	m.lastVersion++
	value := binary.AppendUvarint([]byte{byte(fence)}, epoch)
	tree(&m.metadata).Set(FencePrefix+bucket, metadataEntry{version: m.lastVersion, value: value})
}

// changeBucket applies OpBucket: it opens, closes or removes the group's creation fence for a
// bucket. It is idempotent.
//
// Opening or closing fails with ErrStaleBucket if the fence has a higher epoch than the command, or
// has the command's epoch but the opposite state. Result.Next.Position is then reused to tell the
// caller the fence's epoch.
func (m *Machine) changeBucket(c *Command) Result {
	epoch, open := m.fence(c.Bucket)
	switch {
	case c.Bucket == "", c.Bucket == DefaultBucket, c.Fence < FenceOpen, c.Fence > FenceRemoved:
		return Result{Err: errIncomplete}
	case c.Fence == FenceRemoved:
		m.removeFence(c.Bucket, epoch, c.BucketEpoch)
		return Result{}
	case c.BucketEpoch < epoch, c.BucketEpoch == epoch && open != (c.Fence == FenceOpen):
		return Result{Err: ErrStaleBucket, Next: Offset{Position: epoch}}
	case c.Fence == FenceClosed && m.bucketHasStreams(c.Bucket, c.Now):
		invariants.Mark("stream: a stream prevents the deletion of its bucket")
		return Result{Err: ErrBucketNotEmpty}
	}
	m.setFence(c.Bucket, c.BucketEpoch, c.Fence)
	return Result{}
}

// removeFence removes the creation fence of a deleted bucket. It compares two epochs:
//   - epoch: when the fence last changed.
//   - deleted: when the bucket was deleted.
//
// If the fence changed after the deletion, it belongs to a newer bucket of the same name, and
// removeFence does nothing.
func (m *Machine) removeFence(bucket string, epoch, deleted uint64) {
	if epoch > deleted {
		return
	}
	tree(&m.metadata).Delete(FencePrefix + bucket)
	if forgotten, _ := m.fence(""); forgotten < deleted {
		m.setFence("", deleted, FenceClosed)
	}
	m.closeAccount(bucket)
}

// allowsCreate reports whether a stream may be created in a bucket.
func (m *Machine) allowsCreate(bucket string) bool {
	if bucket == DefaultBucket {
		return true
	}
	_, open := m.fence(bucket)
	return open
}
