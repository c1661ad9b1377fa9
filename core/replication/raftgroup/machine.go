package raftgroup

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"io"

	"github.com/hashicorp/raft"

	"ursula/core/base/backoff"
	"ursula/core/base/buggify"
	"ursula/core/base/formats"
	"ursula/core/base/invariants"
	"ursula/core/base/iolock"
	"ursula/core/replication/group"
	"ursula/core/replication/raftnode"
	"ursula/core/storage/raftsnap"
	"ursula/core/stream"
)

// machine is the raftnode.StateMachine of a group. It delegates to the replica.
type machine struct {
	engine *Engine
	// broken is the error that stopped the state machine, or nil. While it is set, the machine
	// applies no entry, because the state is wrong. It also takes no snapshot, because a snapshot
	// would replace the log, and only the log can still rebuild the right state.
	broken error
	// To repair a damaged stream index, the machine may copy a peer's state. That state may already
	// include entries that Raft has not yet passed to Apply on this node. Apply must skip those
	// entries when they come.
	//   - ahead is the applied index of the copied state.
	//   - seen is the index of the last entry with commands that Raft has passed to Apply.
	//
	// Until seen reaches ahead, the machine takes no snapshot.
	ahead, seen uint64
	// While a repair keeps failing, the machine drops committed entries instead of applying them.
	// It recovers only when its state is replaced by one that includes those entries.
	//   - dropped is the index of the last dropped entry, or 0 if there is none.
	//   - retry limits the rate of further repair attempts.
	dropped uint64
	retry   backoff.Cooldown

	turn turn
}

// Apply implements raftnode.StateMachine. It returns a []stream.Result or an error.
func (m *machine) Apply(log *raft.Log) (response any) {
	switch {
	case log.Type != raft.LogCommand:
		return nil
	case m.broken != nil:
		return m.broken
	case !raftnode.IsOutline(log):
		return m.applyWhole(log)
	}
	if err := m.applyOutline(log, func(whole *raft.Log) { response = m.applyWhole(whole) }); err != nil {
		return m.stop(fmt.Errorf("group %d, index %d: %w", m.engine.options.Group, log.Index, err))
	}
	return response
}

// stop ends the state machine, and with it the node. It returns err.
func (m *machine) stop(err error) error {
	m.broken = err
	m.engine.owner.Fail(err)
	m.engine.options.OnFatal(err)
	return err
}

// applyWhole is Apply for an entry that has its data.
func (m *machine) applyWhole(log *raft.Log) any {
	e := m.engine
	timings := e.batcher.Timings(log.Data)
	timings.Index(log.Index)
	timings.Reached(group.Committed)
	if e.options.Committed != nil {
		e.options.Committed()
	}
	buggify.Delay("raftgroup: between committing an entry and applying it")
	m.see(log.Index)
	results, err := m.apply(log, timings)
	for errors.Is(err, stream.ErrIndex) && m.repair(err, log.Index) {
		results, err = m.apply(log, timings)
	}
	switch {
	case m.broken != nil:
		return m.broken
	case errors.Is(err, errSkipped), errors.Is(err, stream.ErrIndex):
		return err
	case err != nil:
		return m.stop(fmt.Errorf("group %d, index %d: %w: if a later version of this program has run here, start that one again",
			m.engine.options.Group, log.Index, err))
	}
	if e.reportSplit() {
		e.saveSplit()
	}
	return results
}

// see records the last entry that Raft has delivered.
func (m *machine) see(index uint64) {
	m.seen = index
	m.engine.aheadOfLog.Store(m.seen < m.ahead)
}

var errSkipped = errors.New("the state was copied from a node that had applied the entry")

func (m *machine) apply(log *raft.Log, timings *group.Timings) (results []stream.Result, err error) {
	e := m.engine
	if log.Index <= m.ahead {
		return nil, errSkipped
	}
	if m.dropped != 0 {
		return nil, errDropped
	}
	if invariants.Enabled {
		invariants.Check(log.Index > e.Applied(), "no entry is applied twice")
	}
	m.loadAhead(log)
	e.begun.Store(log.Index)
	e.stateLock.change(log.Index, func() bool {
		if results, err = e.replica.ApplyEntry(log.Index, log.Term, log.Data, timings); err == nil {
			e.owner.SetApplied(log.Index)
		}
		return err == nil
	}, e.freeze)
	return results, err
}

// These limit the log entries that loadAhead reads.
const (
	entriesAhead = 64
	bytesAhead   = 512 << 10
)

// loadAhead lets a replica that is behind catch up although its index is on a slow disk. If the
// previous entry has waited for the disk, it loads the streams of the next entries together.
//
// For example, entries 1 to 130 each append to another idle stream. Entry 1 waits for its lookup,
// so the streams of entries 2 to 66 are loaded at once. Those entries do not wait. Entry 67 does,
// and so on.
func (m *machine) loadAhead(next *raft.Log) {
	e := m.engine
	if !e.replica.WaitedForIndex() {
		return
	}
	if later := e.owner.Upcoming(next.Index+1, entriesAhead, bytesAhead); len(later) > 0 {
		e.replica.LoadAhead(append([][]byte{next.Data}, later...))
	}
}

// Freeze implements raftnode.StateMachine.
func (m *machine) Freeze() (raftnode.Snapshot, error) {
	if m.broken != nil {
		return nil, m.broken
	}
	// A log that cannot be shortened may take no further entry.
	if m.dropped != 0 && !m.repair(errDropped, m.dropped) {
		return nil, errDropped
	}
	if m.seen < m.ahead {
		// Raft would label the snapshot with a lower index than its state has, so a restore would
		// apply entries twice.
		return nil, errors.New("the state is ahead of the log after a repair")
	}
	m.engine.recordSaved()
	return localSnapshot{m.engine.freeze(), &m.engine.snapshotTables}, nil
}

// Restore implements raftnode.StateMachine.
func (m *machine) Restore(content io.ReadCloser, decoded raftnode.Decoder) error {
	applied, restored, err := m.decode(content, decoded)
	if err != nil {
		m.broken = fmt.Errorf("restore snapshot: %w", err)
		if errors.Is(err, stream.ErrCodec) && !errors.Is(err, raftsnap.ErrCorrupt) && !errors.Is(err, formats.ErrNewer) {
			m.broken = fmt.Errorf("%w: %s", m.broken, formats.Remedy)
		}
		return m.broken
	}
	m.see(applied)
	m.broken = nil
	if applied >= m.ahead { // never replace a repaired state with an older one
		m.replace(applied, restored)
	} else {
		restored.Release()
	}
	return content.Close()
}

// replace installs a new state. applied is the index of the last command that the state contains.
func (m *machine) replace(applied uint64, state *stream.Machine) {
	e := m.engine
	if invariants.Enabled {
		invariants.Check(applied >= e.Applied(), "the applied index never decreases")
	}
	e.restored.Store(applied)
	e.stateLock.change(applied, func() bool {
		e.replica.Restore(state)
		e.owner.SetApplied(applied)
		return true
	}, e.freeze)
	e.recordSaved()
	if applied >= m.dropped {
		m.dropped = 0
		m.retry.Succeed()
		e.dropping.Store(false)
	}
	e.reportSplit()
}

// stateSnapshot is a frozen state with the index of its last command. It is encoded as that index,
// in 8 bytes little-endian, followed by the state.
type stateSnapshot struct {
	applied uint64
	state   *stream.Snapshot
}

const appliedBytes = 8

// Applied implements raftnode.Snapshot.
func (f stateSnapshot) Applied() uint64 { return f.applied }

// WriteLocal writes a local snapshot, which refers to this node's index tables.
func (f stateSnapshot) WriteLocal(w io.Writer) error {
	if err := binary.Write(w, binary.LittleEndian, f.applied); err != nil {
		return err
	}
	return f.state.WriteLocal(w)
}

// WriteTo writes a portable snapshot, which does not refer to this node's index tables.
func (f stateSnapshot) WriteTo(w io.Writer) (int64, error) {
	if err := binary.Write(w, binary.LittleEndian, f.applied); err != nil {
		return 0, err
	}
	n, err := f.state.WriteTo(w)
	return appliedBytes + n, err
}

// decode returns the applied index and the state of a snapshot. It reads content only if decoded is
// nil.
func (m *machine) decode(content io.Reader, decoded raftnode.Decoder) (applied uint64, state *stream.Machine, err error) {
	if r, ok := decoded.(*decoder); ok {
		return r.applied, r.state, nil
	}
	buffered := bufio.NewReaderSize(content, decoderBuffer)
	local := isLocal(buffered)
	if applied, state, err = decodeSnapshot(m.engine.options.index(), buffered); err == nil && local {
		frozen := state.Freeze()
		defer frozen.Release()
		m.engine.snapshotTables.stored("", frozen.Tables())
	}
	return applied, state, err
}

// decodeSnapshot reads a local or a portable snapshot. A local snapshot needs the stream index that
// holds its tables. For a portable one, index may be nil.
func decodeSnapshot(index *stream.Index, content io.Reader) (applied uint64, state *stream.Machine, err error) {
	if err = binary.Read(content, binary.LittleEndian, &applied); err != nil {
		return 0, nil, err
	}
	if state, err = index.ReadSnapshot(content); err != nil {
		return 0, nil, err
	}
	state.At(applied)
	return applied, state, nil
}

// Release implements raftnode.Snapshot.
func (f stateSnapshot) Release() { f.state.Release() }

// decoder decodes a snapshot while it is being received, so that a corrupted or unsupported one is
// rejected before it is stored. Once stored, it would be this node's newest snapshot, and the next
// start would fail on it.
type decoder struct {
	tables  *snapshotTables
	to      *io.PipeWriter
	done    chan struct{} // closed when the fields below are set
	applied uint64
	state   *stream.Machine
	err     error
}

const decoderBuffer = 64 << 10

// NewDecoder implements raftnode.StateMachine.
func (m *machine) NewDecoder() raftnode.Decoder {
	from, to := io.Pipe()
	r := &decoder{tables: &m.engine.snapshotTables, to: to, done: make(chan struct{})}
	go func() {
		defer close(r.done)
		buffered := bufio.NewReaderSize(from, decoderBuffer)
		if !m.engine.installsLocal.Load() {
			r.err = refuseLocal(buffered)
		}
		if r.err == nil {
			r.applied, r.state, r.err = decodeSnapshot(m.engine.options.index(), buffered)
		}
		if r.err == nil {
			r.err = expectEOF(buffered)
		}
		if r.err != nil {
			r.Discard()
		}
		_ = from.CloseWithError(r.err)
	}()
	return r
}

var errTrailingData = errors.New("something follows the end of the snapshot")

func expectEOF(r io.Reader) error {
	switch _, err := io.ReadFull(r, make([]byte, 1)); {
	case err == nil:
		return errTrailingData
	case errors.Is(err, io.EOF):
		return nil
	default:
		return err
	}
}

// Write implements io.Writer. It fails as soon as the content cannot be decoded.
func (r *decoder) Write(b []byte) (int, error) { return r.to.Write(b) }

// Freeze implements raftnode.Decoder.
func (r *decoder) Freeze() raftnode.Snapshot {
	return localSnapshot{stateSnapshot{r.applied, r.state.Freeze()}, r.tables}
}

// Discard implements raftnode.Decoder.
func (r *decoder) Discard() {
	if r.state != nil {
		r.state.Release()
	}
}

// Finish implements raftnode.Decoder.
func (r *decoder) Finish(cause error) error {
	_ = r.to.CloseWithError(cause)
	<-r.done
	return r.err
}

// Digest is a SHA-256 hash of a group's replicated state. It serves to compare replicas, and is
// unrelated to a stream's digest. Two replicas with the same Applied index have the same Sum,
// unless they have diverged.
//
// SHA-256 was chosen because it is in the standard library, is familiar to operators, and runs as
// fast as a disk on current processors.
type Digest struct {
	Applied uint64 // index of the newest command in the state
	Bytes   int64  // length of the hashed data, which is the state in its portable snapshot form
	Sum     [sha256.Size]byte
}

// Digest waits for the first command whose index is at least minIndex, and hashes the state as it
// is right after that command. So replicas that are given the same future index hash the same
// state, even while writes continue. If minIndex is already applied, Digest hashes the current
// state. It does not block proposals.
//
// waitCtx limits the wait: if it ends, Digest hashes the current state instead. ctx limits the
// hashing: if it ends, Digest returns its cause.
func (e *Engine) Digest(ctx, waitCtx context.Context, minIndex uint64) (Digest, error) {
	f := e.stateLock.await(waitCtx, minIndex, e.freeze)
	defer f.Release()
	d := Digest{Applied: f.applied}
	sum := interruptible{ctx, sha256.New()}
	var err error
	if d.Bytes, err = f.state.WriteTo(sum); err != nil {
		return Digest{}, err
	}
	sum.Hash.Sum(d.Sum[:0])
	return d, nil
}

// freeze returns the current state and its applied index. The caller holds stateLock.
func (e *Engine) freeze() stateSnapshot {
	return stateSnapshot{applied: e.Applied(), state: e.replica.Freeze()}
}

// interruptible is a hash whose Write fails once ctx has ended, which aborts the encoding of a
// large state.
type interruptible struct {
	ctx context.Context
	hash.Hash
}

func (i interruptible) Write(b []byte) (int, error) {
	if i.ctx.Err() != nil {
		return 0, context.Cause(i.ctx)
	}
	return i.Hash.Write(b)
}

// stateLock makes sure that a snapshot of the state comes with the matching applied index. The lock
// is held while the state and the index are updated, and while a caller takes a snapshot of both.
type stateLock struct {
	mu      iolock.Mutex // applying an entry may read the index
	waiters map[*indexWaiter]struct{}
}

// indexWaiter is a caller of stateLock.await that waits for the applied index to reach "from".
type indexWaiter struct {
	from uint64
	got  chan stateSnapshot // buffered for one snapshot
}

// change calls a function under the lock, which must advance the state to the given index and
// report whether it succeeded. If so, each caller of await that waits for that index or an earlier
// one gets a snapshot of the new state.
func (i *stateLock) change(index uint64, change func() bool, freeze func() stateSnapshot) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if !change() {
		return
	}
	for a := range i.waiters {
		if a.from <= index {
			a.got <- freeze()
			delete(i.waiters, a)
		}
	}
}

// await waits until the applied index is at least minIndex, and returns a snapshot of the state at
// that moment. If ctx ends first, it returns a snapshot of the current state. The caller releases
// the snapshot.
func (i *stateLock) await(ctx context.Context, minIndex uint64, freeze func() stateSnapshot) stateSnapshot {
	i.mu.Lock()
	now := freeze()
	if now.applied >= minIndex || ctx.Err() != nil {
		i.mu.Unlock()
		return now
	}
	now.Release()
	a := &indexWaiter{from: minIndex, got: make(chan stateSnapshot, 1)}
	if i.waiters == nil {
		i.waiters = map[*indexWaiter]struct{}{}
	}
	i.waiters[a] = struct{}{}
	i.mu.Unlock()
	select {
	case f := <-a.got:
		return f
	case <-ctx.Done():
		return i.cancelWait(a, freeze)
	}
}

// cancelWait removes a waiter that has given up, and returns a snapshot of the current state. If
// stateLock.change has just sent the waiter a snapshot, cancelWait returns that snapshot instead.
func (i *stateLock) cancelWait(a *indexWaiter, freeze func() stateSnapshot) stateSnapshot {
	i.mu.Lock()
	defer i.mu.Unlock()
	if _, waits := i.waiters[a]; !waits {
		return <-a.got
	}
	delete(i.waiters, a)
	return freeze()
}
