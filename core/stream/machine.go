package stream

import (
	"errors"
	"fmt"

	"ursula/core/base/feature"
	"ursula/core/base/formats"
	"ursula/core/base/invariants"
	"ursula/core/stream/slot"
)

// Machine is the state of one group. See the package comment for its rules.
type Machine struct {
	// generation is the copy-on-write counter. It increases whenever the machine shares its stream
	// entries, for example with a Raft snapshot. An entry whose generation is below this one must
	// be copied before it is changed.
	generation uint32

	share slot.Share // the slots whose streams and metadata entries the group has
	// movedSlots lists the slots that splits have moved away; append only, because Raft snapshots
	// share the slice.
	movedSlots []MovedSlots
	// child is the initial state of the latest split's child; kept until the child has stored it on
	// disk.
	child *Child

	streams    streamSet
	pending    sortedMap[Name, struct{}] // names of the pending forks: those still being created
	lastStream uint64                    // the newest incarnation (stream ID)
	// floor is the lowest incarnation that appended bytes may carry (see renewal.go); 0 if no start
	// was suspect.
	floor uint64
	// removed is the latest creation time of a removed stream (see retireIdentity); 0 below
	// feature.Identity.
	removed int64

	// outbox holds the references of removed forks, to be released in their sources' groups.
	outbox     sortedMap[uint64, *Fork]
	lastOutbox uint64

	objects sortedMap[uint64, object]
	// garbage lists unreferenced objects until OpSweep removes them. It is not changed in place,
	// because Raft snapshots share it.
	garbage    []uint64
	lastObject uint64
	// shared lists the cold objects that child groups still reference; Raft snapshots share the
	// slice.
	shared []sharedObjects
	parent uint32 // the parent group, or this group if no split created it

	metadata    sortedMap[string, metadataEntry]
	lastVersion uint64

	accounts sortedMap[string, *account] // by bucket

	time int64 // time of the last successful command, in Unix milliseconds
	now  int64 // time of the current command; not in Raft snapshots
	// logIndex is the log index of the current or last command, recorded in the streams that it
	// changes; not replicated.
	logIndex       uint64
	featureVersion uint64 // the group's feature version

	local local // derived, never replicated
}

// object is a cold object that the group's state references. Its size determines objectBytes.
type object struct {
	ranges  int32 // number of flushed ranges in it that streams still reference
	sharers int32 // number of child groups that also reference it, plus 1 while it is unfinished
	size    int64

	// The following fields can be recomputed from the streams. Compaction of cold objects uses
	// them.
	bytes int64 // total size of the referenced ranges
	names int64 // total length of the stream names of those ranges, one name per range
	// since is a log index; each stream with a range in the object was last changed or flushed at
	// or after it.
	since uint64
}

// count adds one flushed range to the object's counters, or subtracts it if sign is -1. name is the
// range's stream, and bytes is the range's length.
func (o *object) count(name Name, bytes uint64, sign int64) {
	o.ranges += int32(sign)
	o.bytes += sign * int64(bytes)
	o.names += sign * int64(len(name))
}

type metadataEntry struct {
	version uint64
	value   []byte
}

// MaxGroups is the maximum number of groups in a cluster. It is also the step of each group's
// incarnation counter (see NewMachine).
const MaxGroups = 4096

// NewMachine returns the empty state of a group, at the newest feature version. The machine owns
// all slots until Own is called.
//
// The machine's incarnation counter (lastStream) starts at the group's number, and grows in steps
// of MaxGroups. So no two groups allocate the same incarnation.
func NewMachine(group uint32) *Machine {
	group %= MaxGroups
	return &Machine{generation: 1, share: slot.All(), parent: group, lastStream: uint64(group), featureVersion: feature.Newest}
}

// SkipIncarnations advances the incarnation counter past the values that an earlier process may
// have used. It is for a group that is kept only in memory, and so loses its counter when the
// process restarts.
//
// The argument is the start time of this process, in Unix milliseconds. The counter is set as if
// the group had allocated one incarnation every 100 ms since 1970. So no incarnation is reused,
// unless the earlier process allocated more than ten a second on average.
func (m *Machine) SkipIncarnations(time int64) {
	m.lastStream = max(m.lastStream, uint64(time/100)*MaxGroups+m.lastStream%MaxGroups)
}

// Apply applies one command, and returns its result. It also appends to events the changes that
// live readers must see, and returns that slice. Apply is the only way to change the replicated
// state.
//
// If the result's error wraps ErrIndex, the command may be partly applied, and the machine must be
// replaced.
func (m *Machine) Apply(c *Command, events []Event) (Result, []Event) {
	if !invariants.Enabled {
		return m.applyUnchecked(c, events)
	}
	before := m.observe(c)
	r, events := m.applyUnchecked(c, events)
	if m.streams.broken == nil {
		m.checkCommand(c, before)
	}
	return r, events
}

// applyUnchecked does the work of Apply. It leaves out the checks that Apply adds in builds with
// the tag "invariants".
func (m *Machine) applyUnchecked(c *Command, events []Event) (Result, []Event) {
	m.logIndex++
	if c.Index != 0 {
		m.logIndex = c.Index
	}
	if m.streams.disk != nil {
		return m.applyIndexed(c, events)
	}
	return m.validateAndApply(c, events)
}

// applyIndexed applies a command on a machine that has index tables. If a read of a table fails,
// the command is aborted. applyIndexed then returns that error for this command and for all later
// ones.
func (m *Machine) applyIndexed(c *Command, events []Event) (r Result, extended []Event) {
	if err := m.streams.broken; err != nil {
		return Result{Err: err}, events
	}
	defer func() {
		m.streams.applying = nil
		switch p := recover().(type) {
		case nil:
		case indexFailure:
			m.streams.broken, r, extended = p.err, Result{Err: p.err}, events
		default:
			panic(p)
		}
	}()
	m.streams.applying = &m.local
	return m.validateAndApply(c, events)
}

func (m *Machine) validateAndApply(c *Command, events []Event) (Result, []Event) {
	if err := c.validate(); err != nil {
		return Result{Err: err}, events
	}
	if err := m.moved(c); err != nil {
		invariants.Mark("stream: a command is applied after a split has moved its slot")
		return Result{Err: err}, events
	}
	if m.passesFloor(c) {
		if err := m.passFloor(); err != nil {
			return Result{Err: err}, events
		}
	}
	m.now, m.streams.inCommand = c.Now, true
	defer m.streams.endCommand()
	r, events := m.apply(c, events)
	if r.Err != nil {
		r, events = m.retryIfUnexpired(c, r, events)
	}
	if r.Err == nil {
		m.time = c.Now
	}
	return r, events
}

// retryIfUnexpired handles a command c that was refused with the result r. It gives c a second try
// if c's stream was wrongly recorded as expired.
//
// It first records whether the stream is expired at c.Now. If the clock has been set back, that can
// undo an earlier expiry. Only in that case does retryIfUnexpired apply c again and return the new
// result. Otherwise it returns r.
func (m *Machine) retryIfUnexpired(c *Command, r Result, events []Event) (Result, []Event) {
	s, ok := m.streams.Get(c.Name)
	if !ok || !s.expiryOutdated(c.Now) {
		return r, events
	}
	s, events = m.recordExpiry(s, c.Now, events)
	if s.expiredAt != 0 {
		invariants.Mark("stream: a refused command is the first to find its stream expired")
		return r, events
	}
	return m.apply(c, events)
}

// errNoRule means that an operation has a row in the operations table, but no case in apply.
var errNoRule = errors.New("is not implemented")

func (m *Machine) apply(c *Command, events []Event) (Result, []Event) {
	switch c.Op {
	case OpCreate, OpImport:
		return m.create(c, events)
	case OpImportProducer:
		return m.importProducer(c), events
	case OpAppend:
		return m.append(c, events)
	case OpDelete:
		return m.delete(c, events)
	case OpTouch:
		return m.touch(c), events
	case OpExpire:
		return m.expire(c, events)
	case OpRetain:
		return m.retain(c), events
	case OpRelease:
		return m.release(c), events
	case OpActivate:
		return m.activate(c, events)
	case OpCopy:
		return m.copyChunk(c), events
	case OpDetach:
		return m.detachFork(c, events)
	case OpAbandon:
		return m.abandon(c), events
	case OpSettle:
		m.settle(c.Outbox)
		return Result{}, events
	case OpFlush:
		return m.flush(c), events
	case OpSweep:
		return m.sweep(c.Objects), events
	case OpMetadata:
		return m.setMetadata(c.Metadata, c.Now), events
	case OpAttributes:
		return m.setAttributes(c, events)
	case OpTransaction:
		return m.transact(c, events)
	case OpPublish:
		return m.publish(c), events
	case OpTrim:
		return m.trim(c), events
	case OpFold:
		return m.fold(c), events
	case OpSplit:
		return m.split(c), events
	case OpSplitDone:
		return m.splitDone(c), events
	case OpReturn:
		return m.releaseShared(c), events
	case OpUpgrade:
		return m.upgrade(c), events
	case OpRenew:
		return m.setFloor(c.ID), events
	case OpBucket:
		return m.changeBucket(c), events
	case OpDate:
		return m.date(c), events
	}
	return Result{Err: fmt.Errorf("operation %d %w", c.Op, errNoRule)}, events
}

// mutable returns a version of s that may be modified, and marks it as changed by the current
// command. Use the result in place of s. The result is a copy if s is shared with a Raft snapshot,
// or if s is an unmodified entry that was read from the index.
func (m *Machine) mutable(s *state) *state {
	s = m.unshared(s)
	s.changed, m.streams.changed = m.logIndex, m.logIndex
	return s
}

// unshared is like mutable, but does not mark s as changed. Use it for a change that does not
// require the next checkpoint to write the stream again, such as dropping flushed bytes from
// memory.
func (m *Machine) unshared(s *state) *state {
	if s.generation != m.generation {
		shared := s
		s = shared.clone(m.generation)
		m.streams.replace(shared, s)
	}
	m.streams.beginChange(s)
	return s
}

// writable returns a modifiable stream, or an error if clients cannot use the stream at now.
func (m *Machine) writable(name Name, now int64) (*state, error) {
	s, ok := m.streams.Get(name)
	if !ok {
		return nil, ErrNotFound
	}
	if err := s.readable(now); err != nil {
		return nil, err
	}
	return m.mutable(s), nil
}

// incarnation returns the stream with the given name and incarnation. It also finds a stream that
// is soft-deleted, expired, or a pending fork.
func (m *Machine) incarnation(name Name, id uint64) (*state, bool) {
	s, ok := m.streams.Get(name)
	if !ok || s.id != id {
		return nil, false
	}
	return s, true
}

func (m *Machine) add(s *state) {
	m.streams.insert(s)
	m.streams.beginChange(s)
	s.changed, m.streams.changed = m.logIndex, m.logIndex
	m.countStream(s, 1)
	m.local.overheads.countStream(s, 1)
	m.local.deadlines.watch(s)
	if s.name.isInternal() {
		m.local.internal++
	}
}

// remove removes a stream, and all state that only this stream needed.
func (m *Machine) remove(s *state) {
	m.retireIdentity(s)
	m.dropSnapshot(s)
	m.dropFoldContent(s)
	m.streams.remove(s, m.generation, m.logIndex)
	tree(&m.pending).Delete(s.name)
	m.countStored(s, -s.stored())
	m.local.overheads.countStream(s, -1)
	if s.isLive() {
		m.countStream(s, -1)
	}
	m.unlink(s, 0, len(s.cold))
	m.local.forget(m, s)
	m.local.keep(s)
	if s.fork != nil {
		m.leaveSource(s)
	}
}

// unlink drops the references of the ranges s.cold[first:last] to their objects.
func (m *Machine) unlink(s *state, first, last int) {
	for i := first; i < last; i++ {
		id := s.cold[i].object
		if o, ok := tree(&m.objects).Get(id); ok {
			o.count(s.name, s.rangeBytes(i), -1)
			m.updateObject(id, o)
		}
	}
}

// updateObject stores the updated counters of a cold object, or moves the object to the garbage
// list if nothing references it.
func (m *Machine) updateObject(id uint64, o object) {
	if o.ranges > 0 || o.sharers > 0 {
		tree(&m.objects).Set(id, o)
		return
	}
	tree(&m.objects).Delete(id)
	m.garbage = append(m.garbage, id)
}

// checkFeatureVersion refuses the feature version of a later release.
func checkFeatureVersion(featureVersion uint64) error {
	return formats.Check("the group's feature set", featureVersion, feature.Newest)
}

// OldestMachine returns the state of a group before the first entry of its Raft log is applied.
// That is an empty machine at feature version 0.
func OldestMachine(group uint32) *Machine {
	m := NewMachine(group)
	m.featureVersion = feature.Initial
	return m
}

// FeatureVersion returns the group's feature version.
func (m *Machine) FeatureVersion() uint64 { return m.featureVersion }

// upgrade applies OpUpgrade. The feature version never decreases.
func (m *Machine) upgrade(c *Command) Result {
	if m.featureVersion < feature.Index && c.FeatureVersion >= feature.Index {
		m.startBuiltInTotals()
	}
	m.featureVersion = max(m.featureVersion, c.FeatureVersion)
	return Result{}
}
