package stream

import (
	"encoding/binary"
	"errors"

	"ursula/core/base/invariants"
)

// A bucket exists if the cluster's metadata has it. Each group has a gate for a bucket, which says
// whether streams may be made in it. A gate opens late, when the first stream is to be made in the
// group. Before a bucket is deleted, the gates of all groups are shut, and each group refuses that
// if it has a stream of the bucket. So no stream is made in a deleted bucket, and none is lost.
//
// Each change of a bucket has an epoch, greater than those before. A gate follows the greatest one
// that it has seen, whatever arrives late.

// Why a change of a gate is refused.
var (
	ErrBucketNotEmpty = errors.New("bucket has streams")
	ErrStaleBucket    = errors.New("bucket has changed meanwhile")
)

// Gate says whether streams may be made in a bucket.
type Gate uint8

// The states of a gate.
const (
	GateOpen Gate = 1 + iota
	GateShut
	GateGone // as shut, and the bucket is deleted: the group forgets its gate
)

// Gates is the key of the metadata entry with the greatest epoch of all gates that the group forgot. A gate's own
// entry has the bucket's name behind it.
const Gates = "gate/"

// BuiltInConfigured is the key of a metadata entry that each group gets before the built-in bucket gets settings. That
// bucket has no gate; the prefix makes a split copy the entry.
const BuiltInConfigured = Gates + DefaultBucket

// gate returns the epoch of a bucket's gate, and whether it is open.
func (m *Machine) gate(bucket string) (epoch uint64, open bool) {
	e, ok := m.metadata.Get(Gates + bucket)
	if !ok {
		e, _ = m.metadata.Get(Gates)
	}
	if len(e.value) == 0 {
		return 0, false
	}
	epoch, _ = binary.Uvarint(e.value[1:])
	return epoch, Gate(e.value[0]) == GateOpen
}

func (m *Machine) setGate(bucket string, epoch uint64, gate Gate) {
	m.lastVersion++
	value := binary.AppendUvarint([]byte{byte(gate)}, epoch)
	m.metadata.Set(Gates+bucket, metadataEntry{version: m.lastVersion, value: value})
}

// changeBucket carries out OpBucket. It may be repeated. With ErrStaleBucket, the next position is the epoch of the gate.
func (m *Machine) changeBucket(c *Command) Result {
	epoch, open := m.gate(c.Bucket)
	switch {
	case c.Bucket == "", c.Bucket == DefaultBucket, c.Gate < GateOpen, c.Gate > GateGone:
		return Result{Err: errIncomplete}
	case c.Gate == GateGone:
		m.forgetGate(c.Bucket, epoch, c.BucketEpoch)
		return Result{}
	case c.BucketEpoch < epoch, c.BucketEpoch == epoch && open != (c.Gate == GateOpen):
		return Result{Err: ErrStaleBucket, Next: Offset{Position: epoch}}
	case c.Gate == GateShut && m.inhabited(c.Bucket, c.Now):
		invariants.Mark("stream: a stream prevents the deletion of its bucket")
		return Result{Err: ErrBucketNotEmpty}
	}
	m.setGate(c.Bucket, c.BucketEpoch, c.Gate)
	return Result{}
}

// examined bounds the expired streams that are looked at before a bucket counts as inhabited.
const examined = 1024

// inhabited reports whether a bucket has streams at now that clients can see, or will.
func (m *Machine) inhabited(bucket string, now int64) (found bool) {
	if a, ok := m.accounts.Get(bucket); !ok || a.streams == 0 {
		return false
	}
	seen := 0
	m.streams.Ascend(Name(bucket+"/"), func(name Name, s *state) bool {
		if name.Bucket() != bucket {
			return false
		}
		seen++
		found = s.pending || s.readable(now) == nil && !name.IsSnapshot() || seen == examined
		return !found
	})
	return found
}

// forgetGate forgets the gate of a deleted bucket, unless a later bucket has the name.
func (m *Machine) forgetGate(bucket string, epoch, deleted uint64) {
	if epoch > deleted {
		return
	}
	m.metadata.Delete(Gates + bucket)
	if forgotten, _ := m.gate(""); forgotten < deleted {
		m.setGate("", deleted, GateShut)
	}
	m.closeAccount(bucket)
}

// admits reports whether a stream may be made in a bucket.
func (m *Machine) admits(bucket string) bool {
	if bucket == DefaultBucket {
		return true
	}
	_, open := m.gate(bucket)
	return open
}
