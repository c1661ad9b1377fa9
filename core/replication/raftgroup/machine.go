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
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"ursula/core/base/backoff"
	"ursula/core/replication/group"
	"ursula/core/stream"
)

// machine is Raft's view of the replica: it only delegates. Raft calls it from
// one goroutine.
type machine struct {
	engine *Engine
	// arrived is the snapshot that was received and is to be restored next, nil for none.
	arrived atomic.Pointer[decoder]
	// broken is why the state no longer follows the log. It ends everything:
	// later entries would be applied to the wrong state, and a snapshot of it
	// would replace the log that could still make it right.
	broken error
	// ahead is the index of a state that a repair has taken from a peer, and seen that of the last entry from Raft.
	ahead, seen uint64
	// dropped is the last entry that was not applied because a repair had failed, or 0. The next attempt is not before retry.
	dropped uint64
	retry   backoff.Gate
}

var (
	_ raft.FSM                = (*machine)(nil)
	_ raft.ConfigurationStore = (*machine)(nil)
)

// Apply implements raft.FSM. It answers with []stream.Result, or an error.
func (m *machine) Apply(log *raft.Log) any {
	if log.Type != raft.LogCommand {
		return nil
	}
	if m.broken != nil {
		return m.broken
	}
	e := m.engine
	timings := e.batcher.Timings(log.Data)
	timings.Index(log.Index)
	timings.Reached(group.Committed)
	if e.options.Committed != nil {
		e.options.Committed()
	}
	m.seen = log.Index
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
		m.broken = fmt.Errorf("group %d, index %d: %w: if a later version of this program has run here, start that one again",
			m.engine.options.Group, log.Index, err)
		e.leadership.fail(m.broken)
		e.options.OnFatal(m.broken)
		return m.broken
	}
	e.reportSplit()
	return results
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
	e.progress.begun.Store(log.Index)
	e.stateLock.change(log.Index, func() bool {
		if results, err = e.replica.ApplyEntry(log.Index, log.Term, log.Data, timings); err == nil {
			e.progress.set(log.Index)
		}
		return err == nil
	}, e.freeze)
	return results, err
}

// Snapshot implements raft.FSM.
func (m *machine) Snapshot() (raft.FSMSnapshot, error) {
	if m.broken != nil {
		return nil, m.broken
	}
	if m.dropped != 0 {
		return nil, errDropped
	}
	if m.seen < m.ahead { // who restores the snapshot would apply entries twice
		return nil, errors.New("the state is ahead of the log after a repair")
	}
	return m.engine.freeze(), nil
}

// StoreConfiguration implements raft.ConfigurationStore: a change of members is
// committed.
func (m *machine) StoreConfiguration(_ uint64, c raft.Configuration) {
	m.engine.alone.Store(onlyServer(c, m.engine.options.NodeID))
}

func onlyServer(c raft.Configuration, id string) bool {
	return len(c.Servers) == 1 && c.Servers[0].ID == raft.ServerID(id)
}

// Restore implements raft.FSM. Raft hides the cause of a failure at the start;
// broken keeps it for Open.
func (m *machine) Restore(content io.ReadCloser) error {
	applied, restored, err := m.received(content)
	if err != nil {
		m.broken = fmt.Errorf("restore snapshot: %w", err)
		return m.broken
	}
	if m.seen, m.broken = applied, nil; applied >= m.ahead { // the state must not go back
		m.replace(applied, restored)
	} else {
		restored.Release()
	}
	return content.Close()
}

// replace replaces the state by one that has the commands up to an index.
func (m *machine) replace(applied uint64, state *stream.Machine) {
	e := m.engine
	e.progress.restored.Store(applied)
	e.stateLock.change(applied, func() bool {
		e.replica.Restore(state)
		e.progress.set(applied)
		return true
	}, e.freeze)
	if applied >= m.dropped {
		m.dropped = 0
		m.retry.Succeed()
		e.dropping.Store(false)
	}
	e.reportSplit()
}

// stateSnapshot is a snapshot on its way to the store: the index of the last command in
// it, 8 bytes little-endian, and the state.
type stateSnapshot struct {
	applied uint64
	state   *stream.Snapshot
}

const appliedBytes = 8

// Persist implements raft.FSMSnapshot. Raft itself closes or cancels the sink.
func (f stateSnapshot) Persist(sink raft.SnapshotSink) error {
	if s, ok := sink.(*incomingSnapshot); ok {
		s.own, s.tables = true, f.state.Tables()
	}
	return f.writeLocal(sink)
}

func (f stateSnapshot) writeLocal(w io.Writer) error {
	if err := binary.Write(w, binary.LittleEndian, f.applied); err != nil {
		return err
	}
	return f.state.WriteLocal(w)
}

// WriteTo writes the portable form.
func (f stateSnapshot) WriteTo(w io.Writer) (int64, error) {
	if err := binary.Write(w, binary.LittleEndian, f.applied); err != nil {
		return 0, err
	}
	n, err := f.state.WriteTo(w)
	return appliedBytes + n, err
}

// received returns what content holds, which was read already if it has just arrived.
func (m *machine) received(content io.Reader) (applied uint64, state *stream.Machine, err error) {
	if r := m.arrived.Swap(nil); r != nil {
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

// decodeSnapshot reads a snapshot in either form. index may be nil.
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

// Release implements raft.FSMSnapshot.
func (f stateSnapshot) Release() { f.state.Release() }

// decoder reads a snapshot while it arrives. What this build cannot
// read, or what arrived as something else than was sent, is refused before the store shows
// it: as the newest snapshot it would be taken for what this node has, and the next start
// would stop at it.
type decoder struct {
	to      *io.PipeWriter
	done    chan struct{} // closed when the rest is set
	applied uint64
	state   *stream.Machine
	err     error
}

const decoderBuffer = 64 << 10

func newDecoder(index *stream.Index) *decoder {
	from, to := io.Pipe()
	r := &decoder{to: to, done: make(chan struct{})}
	go func() {
		defer close(r.done)
		buffered := bufio.NewReaderSize(from, decoderBuffer)
		if r.err = refuseLocal(buffered); r.err == nil {
			r.applied, r.state, r.err = decodeSnapshot(index, buffered)
		}
		if r.err == nil {
			r.err = expectEOF(buffered)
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

// Write implements io.Writer. It fails as soon as the content makes no sense.
func (r *decoder) Write(b []byte) (int, error) { return r.to.Write(b) }

// finish returns what was wrong with the whole content, cause if it is not whole.
func (r *decoder) finish(cause error) error {
	_ = r.to.CloseWithError(cause)
	<-r.done
	return r.err
}

// Digest sums up the replicated state of a group. Replicas with equal Applied have
// equal sums, or do not follow the same log any more.
//
// SHA-256, because there is nothing to choose: it is in the standard library, current
// processors compute it at the speed of a disk, and an operator who compares it by
// hand knows it.
type Digest struct {
	Applied uint64 // index of the newest command in the state
	Bytes   int64  // length of what was summed up: the group's snapshot
	Sum     [sha256.Size]byte
}

// Digest sums up the state as of the first command whose index is at least from. It
// waits for that until the context waiting ends, and then takes the state as it is. Replicas that
// are asked for the same future index so sum up the same state while writes go on.
// Proposals do not wait for it. The error is the cause of ctx.
func (e *Engine) Digest(ctx, waiting context.Context, from uint64) (Digest, error) {
	f := e.stateLock.await(waiting, from, e.freeze)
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

// freeze is called with instant held.
func (e *Engine) freeze() stateSnapshot {
	return stateSnapshot{applied: e.progress.get(), state: e.replica.Freeze()}
}

// interruptible is a hash that takes no more once ctx has ended: nobody is left to
// be told the sum.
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

// stateLock keeps the state and the index of its newest command together: it is locked
// while both change, and while a snapshot of both is taken.
type stateLock struct {
	mu      sync.Mutex
	waiters map[*indexWaiter]struct{}
}

// indexWaiter is somebody who waits for an index.
type indexWaiter struct {
	from uint64
	got  chan stateSnapshot // takes one
}

// change moves the state on to an index, and hands it to those that wait for that index. change reports whether it succeeded.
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

// await returns the state as of the first index from on, or as it is when ctx ends. The caller releases it.
func (i *stateLock) await(ctx context.Context, from uint64, freeze func() stateSnapshot) stateSnapshot {
	i.mu.Lock()
	now := freeze()
	if now.applied >= from || ctx.Err() != nil {
		i.mu.Unlock()
		return now
	}
	now.Release()
	a := &indexWaiter{from: from, got: make(chan stateSnapshot, 1)}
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

// cancelWait takes the state as it is, unless what was waited for came at that moment.
func (i *stateLock) cancelWait(a *indexWaiter, freeze func() stateSnapshot) stateSnapshot {
	i.mu.Lock()
	defer i.mu.Unlock()
	if _, waits := i.waiters[a]; !waits {
		return <-a.got
	}
	delete(i.waiters, a)
	return freeze()
}
