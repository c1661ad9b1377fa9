package raftgroup

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"slices"
	"sync"
	"syscall"
	"time"

	"ursula/core/base/buggify"
	"ursula/core/base/formats"
	"ursula/core/replication/group"
	"ursula/core/stream"
)

// This file repairs a damaged stream index, the on-disk tables that hold the state of idle streams.
// Such damage loses stream entries, but no Raft log entry and no vote, so the replica can stay a
// member of its group.
//
// Before the replica applies the next log entry, it makes one attempt to repair its state. If the
// attempt fails, the replica skips ("drops") all committed log entries, until it succeeds in
// copying the state from a peer.
//
// The peer may have applied more log entries than this replica. Adopting the peer's state is safe
// anyway, because all those entries are committed. When Raft later delivers them, this replica does
// not apply them again. See core/replication/group/DESIGN.md for the reasons.

// Repair provides the sources from which a replica repairs a damaged stream index.
type Repair struct {
	// Peer fetches the group's state from the given node, in the format of Engine.WriteState. The
	// state must include the log up to the index "from". Optional.
	Peer func(ctx context.Context, node string, from uint64) (io.ReadCloser, error)
	// Checkpoint reads the group's checkpoint from the object store, and calls the add function for
	// each stream entry. Optional.
	Checkpoint func(ctx context.Context, add func(entry []byte) error) error
	// Done is called after a successful repair. It must not block. Optional.
	Done func()
}

var errRepairing = errors.New("the replica is repairing its index")

// repairPause cancels requests for a Raft snapshot while the stream index is being repaired. A
// repair blocks the state machine, so Engine.snapshot would block until the repair ends. That would
// also delay the snapshots of other groups, because the goroutine that calls Engine.snapshot serves
// those groups too.
type repairPause struct {
	mu     sync.Mutex
	on     bool
	cancel context.CancelCauseFunc // cancels the current snapshot request; there is at most one
}

func (p *repairPause) begin() (end func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.on = true
	if p.cancel != nil {
		p.cancel(errRepairing)
	}
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.on = false
	}
}

func (p *repairPause) active() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.on
}

// limit returns the context for a snapshot request. The context is canceled at once if a repair is
// running, and otherwise as soon as a repair starts.
func (p *repairPause) limit(ctx context.Context) (context.Context, context.CancelCauseFunc) {
	p.mu.Lock()
	defer p.mu.Unlock()
	ctx, p.cancel = context.WithCancelCause(ctx)
	if p.on {
		p.cancel(errRepairing)
	}
	return ctx, p.cancel
}

// stateWait is how long WriteState waits for the replica to reach the requested index.
const stateWait = 5 * time.Second

// WriteState writes this replica's state to w, so that another member can repair its index from it.
// It first waits until the replica has applied minIndex. The format is a self-contained snapshot
// (stateSnapshot.WriteTo) followed by its CRC32C.
func (e *Engine) WriteState(ctx context.Context, minIndex uint64, w io.Writer) error {
	waiting, cancel := context.WithTimeout(ctx, stateWait)
	defer cancel()
	f := e.stateLock.await(waiting, minIndex, e.freeze)
	defer f.Release()
	if f.applied < minIndex {
		return fmt.Errorf("this replica has applied index %d, not %d", f.applied, minIndex)
	}
	sum, buffered := crc32.New(crc32.MakeTable(crc32.Castagnoli)), bufio.NewWriterSize(w, decoderBuffer)
	if _, err := f.WriteTo(io.MultiWriter(buffered, sum)); err != nil {
		return err
	}
	return errors.Join(binary.Write(buffered, binary.LittleEndian, sum.Sum32()), buffered.Flush())
}

// readState reads what WriteState wrote.
func readState(index *stream.Index, r io.Reader) (applied uint64, state *stream.Machine, err error) {
	sum, buffered := crc32.New(crc32.MakeTable(crc32.Castagnoli)), bufio.NewReaderSize(r, decoderBuffer)
	if err := refuseLocal(buffered); err != nil {
		return 0, nil, err
	}
	if applied, state, err = decodeSnapshot(index, io.TeeReader(buffered, sum)); err != nil {
		return 0, nil, err
	}
	var sent uint32
	if err = binary.Read(buffered, binary.LittleEndian, &sent); err == nil && sent != sum.Sum32() {
		err = errors.New("the state's checksum does not match")
	}
	if err != nil {
		state.Release()
		return 0, nil, err
	}
	return applied, state, nil
}

var errDropped = fmt.Errorf("%w: the replica waits for the state of another node", stream.ErrIndex)

// longRepair is how long the group's writes wait for the repair of its leader.
const longRepair = 2 * time.Second

// resignUntil makes the node resign after each longRepair if another voter can lead, until done is
// closed. Once is not enough, because a replica under repair can win an election, or be given the
// leadership.
func (e *Engine) resignUntil(done <-chan struct{}) {
	for {
		select {
		case <-done:
			return
		case <-time.After(longRepair):
		}
		if len(e.otherVoters()) > 0 {
			e.owner.Resign()
		}
	}
}

// repair tries to repair the state, so that the log entry at index can be applied. It reports
// whether it succeeded. What happens after a failure depends on the group:
//   - If the group has other voters, repair drops the entry (see drop). A later repair can copy a
//     peer's state that includes the entry.
//   - If this node is the only voter, repair marks the machine as broken.
func (m *machine) repair(cause error, index uint64) bool {
	e, o := m.engine, &m.engine.options
	e.owner.AwaitStart()
	if m.dropped != 0 && (m.retry.Paused(time.Now()) || e.owner.Elected()) {
		m.drop(index)
		return false
	}
	problem, remedy := "is damaged", formats.Remedy
	if errno, ok := errors.AsType[syscall.Errno](cause); ok && !errors.Is(errno, fs.ErrNotExist) {
		problem, remedy = "cannot be read", "a failed read proves no damage, so check the disk and start the node again"
	}
	if m.dropped == 0 {
		o.Logger.Error("the stream index "+problem+"; the replica pauses until it is repaired", "group", o.Group, "error", cause)
	}
	var resigning sync.WaitGroup
	done := make(chan struct{})
	resigning.Go(func() { e.resignUntil(done) })
	defer resigning.Wait()
	defer close(done)
	defer e.repairPause.begin()()
	defer o.Pacer.Hurry()()
	source, err := m.repairFrom(e.otherVoters())
	switch {
	case err == nil:
		o.Logger.Info("the stream index is repaired", "group", o.Group, "from", source)
		e.mustSave.Store(true)
		if o.Repair.Done != nil {
			o.Repair.Done()
		}
		return true
	case e.closing.Err() != nil:
		m.broken = group.ErrShutdown
		e.owner.Fail(m.broken)
	case len(e.otherVoters()) == 0: // the voters may have changed during the attempt
		m.broken = fmt.Errorf("%w; it cannot be repaired (%w): %s", cause, err, remedy)
		e.owner.Fail(m.broken)
		o.OnFatal(fmt.Errorf("group %d: %w", o.Group, m.broken))
	default:
		o.Logger.Warn("cannot repair the stream index yet", "group", o.Group, "error", err)
		m.retry.Fail(time.Now())
		m.drop(index)
	}
	return false
}

func (e *Engine) otherVoters() []string {
	return slices.DeleteFunc(e.Voters(), func(id string) bool { return id == e.options.NodeID })
}

// drop records that the committed entry at index was skipped, because the stream index could not be
// repaired. The state now lacks that entry, so this node resigns if it leads. From now on, a repair
// must copy a peer's state that includes the entry.
func (m *machine) drop(index uint64) {
	m.dropped = index
	m.engine.dropping.Store(true)
	m.engine.owner.Resign()
}

// Heal reports whether the replica's stream index needs a repair. It does not repair the index
// itself: a repair runs when Raft delivers a committed log entry, and after a failure also before
// each snapshot. So if Heal returns true, the caller should propose a command.
//
// A replica that has dropped entries cannot be repaired once it is the only voter. Heal then
// reports a fatal error, because a restart replays those entries.
func (e *Engine) Heal() (damaged bool) {
	// A running repair may still succeed.
	if slices.Equal(e.Voters(), []string{e.options.NodeID}) && !e.repairPause.active() && e.dropping.Load() {
		e.options.OnFatal(fmt.Errorf("group %d: %w, but no other voter is left: start the node again", e.options.Group, errDropped))
	}
	return e.dropping.Load() || e.replica.Err() != nil
}

// NeedsEntries reports whether the replica can take no snapshot until it is given further log
// entries. It needs one to begin a repair, and afterwards all that the copied state includes.
func (e *Engine) NeedsEntries() bool {
	if e.dropping.Load() || e.repairPause.active() {
		return false
	}
	return e.aheadOfLog.Load() || e.replica.Err() != nil
}

// StopRepairs cancels a running repair, which may be blocking a proposal. Call it during shutdown,
// before waiting for proposers.
func (e *Engine) StopRepairs() { e.cancel() }

// repairFrom tries each peer, and then the object store. It returns a description of the source
// that succeeded.
func (m *machine) repairFrom(peers []string) (source string, err error) {
	sources := &m.engine.options.Repair
	var errs []error
	for _, peer := range peers {
		if sources.Peer == nil {
			break
		}
		if err = m.copyState(peer); err == nil {
			return "node " + peer, nil
		}
		errs = append(errs, fmt.Errorf("node %s: %w", peer, err))
	}
	if m.dropped != 0 {
		return "", errors.Join(append(errs, errors.New("no other voter has sent its state"))...)
	}
	if sources.Checkpoint == nil {
		return "", errors.Join(append(errs, errors.New("there is no checkpoint in an object store"))...)
	}
	for range rebuildAttempts {
		if err = m.rebuildIndex(); !errors.Is(err, stream.ErrIndex) {
			break
		}
	}
	if err != nil {
		return "", errors.Join(append(errs, fmt.Errorf("the object store: %w", err))...)
	}
	return "the object store", nil
}

// rebuildAttempts limits the attempts to rebuild the index. An attempt can fail because a
// concurrent group.Replica.Spill changes the index tables, or because a reader finds more damage
// meanwhile.
const rebuildAttempts = 3

// rebuildIndex replaces the damaged index tables with new ones. It builds them from the stream
// entries of the group's checkpoint, and from the intact tables that are newer than the damaged
// ones. It fails if that does not give exactly the entries of the original index, for example
// because the checkpoint is too old.
func (m *machine) rebuildIndex() error {
	e := m.engine
	frozen := e.replica.Freeze()
	defer frozen.Release()
	rebuilt, err := frozen.RebuildIndex(func(add func([]byte) error) error { return e.options.Repair.Checkpoint(e.closing, add) })
	if err != nil {
		return err
	}
	e.replica.Maintain(func(state *stream.Machine) { state.UseRebuiltIndex(rebuilt) })
	return e.replica.Err()
}

// copyState fetches the group's state from a peer, and replaces this replica's state with it.
func (m *machine) copyState(peer string) error {
	e := m.engine
	release, err := e.options.Memory.awaitSnapshot(e.closing, e.options.NodeID, e.replica.IndexBytes())
	if err != nil {
		return err
	}
	defer release()
	from := max(e.Applied(), m.dropped)
	content, err := e.options.Repair.Peer(e.closing, peer, from)
	if err != nil {
		return err
	}
	defer content.Close()
	applied, state, err := readState(e.options.index(), content)
	if err != nil {
		return err
	}
	if applied < from || state.Group() != e.options.Group {
		defer state.Release()
		return fmt.Errorf("it sent group %d at index %d", state.Group(), applied)
	}
	buggify.Delay("raftgroup: between reading a peer's state and adopting it")
	m.ahead = applied
	m.see(m.seen)
	m.replace(applied, state)
	return nil
}
