package stream

import (
	"encoding/binary"
	"math/bits"
	"strings"

	"ursula/core/base/feature"
)

// BucketUsage is a bucket's usage in one group, or the sum over all groups. The state machine
// counts usage as it applies the log. So each acknowledged write counts exactly once, even after a
// crash or a change of leader.
type BucketUsage struct {
	Streams int64 // visible streams, and forks that are still being created
	Bytes   int64 // stored bytes, including those of deleted streams that forks still read
	Overhead
	// The following are totals since the bucket was created. For the built-in bucket, counting
	// starts when the group reaches feature version 2.
	Appends   int64 // appends with data, including a stream's initial content
	Written   int64 // bytes in those appends
	ByteHours int64 // integral of Bytes over time
}

// Add adds the usage of another group.
func (u *BucketUsage) Add(v BucketUsage) {
	u.Streams += v.Streams
	u.Bytes += v.Bytes
	u.Overhead.add(v.Overhead, 1)
	u.Appends += v.Appends
	u.Written += v.Written
	u.ByteHours += v.ByteHours
}

// account is the usage of a bucket in this group. Accounts are copy-on-write, because Raft
// snapshots share them with the machine. If an account's generation is below Machine.generation, a
// snapshot may share it, and it must be copied before it is changed.
type account struct {
	generation uint32
	streams    int64 // the fields streams and bytes can be recomputed from the stream entries
	bytes      int64
	appends    uint64
	written    uint64
	time       int64 // when the field stored was last brought up to date, in Unix milliseconds
	// stored is the integral of bytes over milliseconds, as 128 bits with the high word first.
	stored [2]uint64
}

// advance adds the stored bytes, multiplied by the milliseconds since a.time, to a.stored.
func (a *account) advance(now int64) {
	if now <= a.time {
		return // a clock may go back
	}
	high, low := bits.Mul64(uint64(max(a.bytes, 0)), uint64(now-a.time))
	var carry uint64
	a.stored[1], carry = bits.Add64(a.stored[1], low, 0)
	a.stored[0], _ = bits.Add64(a.stored[0], high, carry)
	a.time = now
}

const hour = 3600 * 1000 // milliseconds

func (a account) usage(now int64) BucketUsage {
	a.advance(now)
	hours, _ := bits.Div64(a.stored[0]%hour, a.stored[1], hour)
	return BucketUsage{
		Streams: a.streams, Bytes: a.bytes, Appends: int64(a.appends), Written: int64(a.written), ByteHours: int64(hours),
	}
}

// accountOf returns the account of a stream's bucket, which the caller may modify. It first brings
// the account's byte-hours up to the time of the current command.
func (m *Machine) accountOf(name Name) *account {
	a := m.mutableAccount(name)
	a.advance(m.now)
	return a
}

// mutableAccount is like accountOf, but does not bring the account's byte-hours up to date.
func (m *Machine) mutableAccount(name Name) *account {
	bucket := name.Bucket()
	a, ok := tree(&m.accounts).Get(bucket)
	if !ok || a.generation != m.generation {
		next := account{time: m.now}
		if ok {
			next = *a
		}
		next.generation = m.generation
		a = &next
		tree(&m.accounts).Set(strings.Clone(bucket), a)
	}
	return a
}

// countStream adds n to the number of visible streams in the bucket of s, unless s is an internal
// stream.
func (m *Machine) countStream(s *state, n int64) {
	if a := m.accountOf(s.name); !s.name.isInternal() {
		a.streams += n
	}
}

// countStored adds n, which may be negative, to the stored bytes in the bucket of s.
func (m *Machine) countStored(s *state, n int64) { m.accountOf(s.name).bytes += n }

// countWritten counts an append.
func (m *Machine) countWritten(s *state, n int) {
	a := m.accountOf(s.name)
	a.bytes += int64(n)
	a.appends++
	a.written += uint64(n)
}

// isLive reports whether the stream is neither deleted nor recorded as expired. That includes a
// pending fork.
func (s *state) isLive() bool { return !s.deleted && s.expiredAt == 0 }

// stored returns the number of bytes that the stream still stores, excluding inherited ones.
func (s *state) stored() int64 { return int64(s.tail - max(s.base(), s.readExtra().start.Position)) }

// closeAccount resets the cumulative totals (appends, bytes written, byte-hours) of a deleted
// bucket. It keeps the current counts of streams and stored bytes, because forks may still read
// soft-deleted streams of the bucket.
func (m *Machine) closeAccount(bucket string) {
	a, ok := tree(&m.accounts).Get(bucket)
	switch {
	case !ok:
	case a.bytes == 0 && a.streams == 0:
		tree(&m.accounts).Delete(bucket)
	default:
		tree(&m.accounts).Set(bucket, &account{generation: m.generation, streams: a.streams, bytes: a.bytes, time: m.now})
	}
}

// hasTotals reports whether a bucket's cumulative totals (appends, bytes written, byte-hours) are
// valid at the given feature version. They are, except for the built-in bucket below version 2.
// Below that version, some replicas may run release 0.2, which does not keep these totals for that
// bucket. The replicas could therefore disagree on them.
func hasTotals(bucket string, featureVersion uint64) bool {
	return bucket != DefaultBucket || featureVersion >= feature.Index
}

// startBuiltInTotals sets the built-in bucket's cumulative totals (appends, bytes written,
// byte-hours) to zero. It runs when the group reaches feature version 2, so that all replicas count
// from the same values (see hasTotals).
func (m *Machine) startBuiltInTotals() {
	u := m.BucketUsage(DefaultBucket, m.now)
	tree(&m.accounts).Set(DefaultBucket, &account{generation: m.generation, streams: u.Streams, bytes: u.Bytes, time: m.now})
}

// BucketUsage returns the usage of a bucket in this group at now.
func (m *Machine) BucketUsage(bucket string, now int64) (u BucketUsage) {
	if a, ok := tree(&m.accounts).Get(bucket); ok {
		u = a.usage(now)
	}
	if !hasTotals(bucket, m.featureVersion) {
		u = BucketUsage{Streams: u.Streams, Bytes: u.Bytes}
	}
	u.Overhead = m.local.overheads[bucket]
	return u
}

func (a *account) append(dst []byte, bucket string) []byte {
	dst = binary.AppendVarint(appendBytes(dst, bucket), a.time)
	return appendUints(dst, []uint64{a.appends, a.written, a.stored[0], a.stored[1]})
}

func (m *Machine) decodeAccount(d *Decoder) {
	bucket, a := string(d.Bytes()), &account{generation: m.generation, time: d.Varint()}
	counters := d.uints()
	if len(counters) != 4 {
		d.Fail()
		return
	}
	a.appends, a.written = counters[0], counters[1]
	a.stored = [2]uint64(counters[2:])
	tree(&m.accounts).Set(bucket, a)
}

// MaxAdded returns the most bytes that a client's command can add to its bucket.
func (c *Command) MaxAdded() int64 { return int64(len(c.Data)+len(c.Attributes)) + c.copied() }

// copied returns how many inherited bytes must be copied if c forks a stream in another bucket, and
// otherwise 0.
func (c *Command) copied() int64 {
	if c.Op != OpCreate || c.Fork == nil || !c.Fork.Foreign(c.Name) {
		return 0
	}
	return int64(c.Fork.At - min(c.First.Position, c.Fork.At))
}

// Added returns how many bytes of its bucket's quota a command needs. Call it only if Grows is true
// for the command. It does not modify the machine.
//
// Usually the result is Command.MaxAdded. But new attributes, or a new stream snapshot, replace the
// current ones, and so need quota for at most the difference in size. And below feature version 2,
// the bytes that a fork inherits from another bucket need no quota.
func (m *Machine) Added(c *Command) int64 {
	s, found := m.streams.Get(c.Name)
	switch {
	case found && c.Op == OpAttributes:
		return int64(len(c.Attributes) - len(s.attributes()))
	case m.featureVersion < feature.Index && c.Op == OpCreate:
		return c.MaxAdded() - c.copied()
	case found && c.Op == OpPublish:
		return s.addedBySnapshot(c.Snapshot)
	}
	return c.MaxAdded()
}

// addedBySnapshot returns how many bytes of the bucket's quota are needed to replace the stream's
// snapshot by the new snapshot, next. Normally that is the new size minus the current size.
//
// A client whose bucket is full must still be able to free space. For that it must trim, and to
// trim it must first publish a snapshot. So the new snapshot needs no quota if a trim could free at
// least as much as the snapshot adds. That is so in two cases:
//   - The new snapshot is no larger than all stored bytes before its position.
//   - The snapshot grows by no more than the stored bytes between its old and its new position.
//
// A client that never trims gains little from this exemption. Each stored byte lets at most one
// byte of snapshot pass the quota check, so the stream's size can at most double. A stream with
// forks gets no exemption, because trimming it frees nothing.
func (s *state) addedBySnapshot(next *Published) int64 {
	var old Published
	if p := s.readExtra().snapshot; p != nil {
		old = *p
	}
	added := int64(next.Size) - int64(old.Size)
	coveredFrom := func(from uint64) int64 { return int64(min(next.At, s.tail)) - int64(from) }
	first := s.begin().Position
	if s.fork != nil && s.fork.Copied() {
		// A trim also frees the fork's private copy of its inherited bytes.
		first = s.readExtra().start.Position
	}
	if s.refCount() == 0 && (int64(next.Size) <= coveredFrom(first) || added <= coveredFrom(max(first, old.At))) {
		return 0
	}
	return added
}

// Grows reports whether a client's command may increase its bucket's usage. It does not modify the
// machine. It returns false for:
//   - a duplicate append;
//   - a create of a stream that already exists, which either fails or succeeds without changing
//     anything;
//   - a write to a missing stream, or an append to a closed one;
//   - a stream snapshot or attributes that are no larger than the current ones.
func (m *Machine) Grows(c *Command) bool {
	if c.Op == OpTransaction {
		for i := range c.Appends {
			if m.Grows(&c.Appends[i]) {
				return true
			}
		}
		return len(c.Appends) == 0
	}
	s, found := m.streams.Get(c.Name)
	switch {
	case c.Op == OpCopy: // copying inherited bytes needs quota only while the fork is pending
		return found && s.pending
	case c.Op == OpCreate && !found:
		return m.CheckName(c.Name) == nil // otherwise the stream belongs to another group
	case c.Op == OpCreate:
		return s.replaceable(c.Now)
	case !found || s.readable(c.Now) != nil || c.Op == OpAppend && s.closed:
		return false
	case c.Op == OpAttributes:
		return len(c.Attributes) > len(s.attributes())
	case c.Op == OpPublish:
		old := s.readExtra().snapshot
		return old == nil || c.Snapshot.Size > old.Size
	case c.Producer.ID == "" || s.writers == nil:
		return true
	}
	verdict, _ := s.producers.find(c.Producer.ID).check(c.Producer)
	return verdict == fresh
}
