package raftgroup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"ursula/core/base/invariants"
	"ursula/core/base/pacer"
	"ursula/core/storage/raftsnap"
	"ursula/core/stream"
)

// Snapshots adapts a raftsnap.Store to raft.SnapshotStore. It stores Raft's snapshot metadata as JSON in the store's
// opaque metadata.
type Snapshots struct {
	store *raftsnap.Store
	// described is the metadata of the snapshot that was written or listed last. With it, a header that gets damaged
	// hinders neither the log nor the snapshot that would replace the file.
	described atomic.Pointer[raft.SnapshotMeta]
}

var _ raft.SnapshotStore = (*Snapshots)(nil)

// NewSnapshots returns the adapter over store.
func NewSnapshots(store *raftsnap.Store) *Snapshots { return &Snapshots{store: store} }

// Create implements raft.SnapshotStore.
func (s *Snapshots) Create(version raft.SnapshotVersion, index, term uint64,
	configuration raft.Configuration, configurationIndex uint64, _ raft.Transport,
) (raft.SnapshotSink, error) {
	meta := raft.SnapshotMeta{
		Version: version, Index: index, Term: term,
		Configuration: configuration, ConfigurationIndex: configurationIndex,
	}
	encoded, err := json.Marshal(meta)
	if err != nil {
		return nil, fmt.Errorf("describe snapshot: %w", err)
	}
	w, err := s.store.Create(index, encoded)
	if err != nil {
		return nil, err
	}
	meta.ID = w.ID()
	return &sink{Writer: w, snapshots: s, meta: meta}, nil
}

// List implements raft.SnapshotStore. It lists only the newest snapshot. If it listed more and the newest were damaged,
// Raft would restore an older one, although the log entries that follow the older one have been deleted.
func (s *Snapshots) List() ([]*raft.SnapshotMeta, error) {
	for missing := ""; ; {
		ids, err := s.store.List()
		if err != nil || len(ids) == 0 {
			return nil, err
		}
		if meta := s.described.Load(); meta != nil && meta.ID == ids[0] {
			return []*raft.SnapshotMeta{meta}, nil
		}
		meta, content, err := s.Open(ids[0])
		if errors.Is(err, fs.ErrNotExist) && ids[0] != missing {
			missing = ids[0]
			continue // a newer snapshot may have just replaced it
		}
		if err != nil {
			return nil, err
		}
		s.described.Store(meta)
		return []*raft.SnapshotMeta{meta}, content.Close()
	}
}

// Open implements raft.SnapshotStore.
func (s *Snapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	encoded, size, content, err := s.store.Open(id)
	if err != nil {
		return nil, nil, err
	}
	meta := &raft.SnapshotMeta{}
	if err := json.Unmarshal(encoded, meta); err != nil {
		return nil, nil, errors.Join(fmt.Errorf("snapshot %s: description: %w", id, err), content.Close())
	}
	meta.ID, meta.Size = id, size
	return meta, content, nil
}

// sink is a snapshot that Raft writes.
type sink struct {
	*raftsnap.Writer
	snapshots *Snapshots
	meta      raft.SnapshotMeta
}

// Write implements raft.SnapshotSink.
func (s *sink) Write(b []byte) (int, error) {
	n, err := s.Writer.Write(b)
	s.meta.Size += int64(n)
	return n, err
}

// Close implements raft.SnapshotSink.
func (s *sink) Close() error {
	err := s.Commit()
	if isStored(err) {
		s.snapshots.described.Store(new(s.meta))
	}
	return err
}

// isStored reports whether a snapshot is durable and listed, given the result of closing its sink.
func isStored(err error) bool { return err == nil || errors.Is(err, raftsnap.ErrLeftover) }

// Cancel implements raft.SnapshotSink.
func (s *sink) Cancel() error { return s.Abort() }

// snapshotStore wraps the snapshot store that Raft uses, and adds four things:
//   - It keeps the error of the last Open call, so that Engine.start can report why Raft failed to start. Raft itself
//     only logs that error.
//   - It counts how often a snapshot is sent, to detect a stuck follower (see renew).
//   - It validates snapshots that arrive from the leader (see incomingSnapshot).
//   - It keeps those apart from the replica's own snapshots (see snapshotOrder).
type snapshotStore struct {
	raft.SnapshotStore
	order          *snapshotOrder
	check          *selfCheck
	tail           *tailLog
	votes          *voteStore
	arrived        *atomic.Pointer[decoder] // points to machine.arrived
	snapshotTables *snapshotTables
	index          *stream.Index
	self           raft.ServerID
	pacer          *pacer.Pacer
	cannotSend     func(index uint64, cause error) // see Engine.cannotSend

	mu        sync.Mutex
	failed    error
	installed raft.SnapshotMeta // of the snapshot that arrived last
	sender    *raft.Raft        // nil until Raft has started
	sent      string            // id of the snapshot that was sent last
	sendCount int
}

// Open implements raft.SnapshotStore. It does not fail for a snapshot that has arrived and waits to be restored. That
// snapshot already replaces the log, so Raft must not give up, and the state machine takes its state from memory.
func (w *snapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	index := w.order.newest.Load()
	meta, content, err := w.SnapshotStore.Open(id)
	w.renew(id)                                        // only after Open, because renew may take a new snapshot, which deletes this one
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // a missing one was replaced after Raft listed it
		w.cannotSend(index, err)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if err != nil && id == w.installed.ID && w.arrived.Load() != nil {
		meta, content, err = new(w.installed), io.NopCloser(unreadable{err}), nil
	}
	if w.failed = err; err == nil {
		w.check.committed(meta.ConfigurationIndex, meta.Configuration)
		content = openSnapshot{content, sync.OnceValue(content.Close)}
	}
	return meta, content, err
}

// unreadable is the content of a snapshot that can be restored from memory, but not sent.
type unreadable struct{ err error }

func (u unreadable) Read([]byte) (int, error) { return 0, u.err }

func (w *snapshotStore) cause() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.failed
}

// setSender sets the Raft instance that sends the snapshots, once it has started.
func (w *snapshotStore) setSender(r *raft.Raft) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.sender = r
}

// renew takes a new snapshot if some follower seems unable to use the snapshot id. The sign of that is that the leader
// has sent the snapshot more times than it has followers. renew is called whenever Raft opens a snapshot, usually to
// send it. That send still uses the old snapshot.
//
// A follower of release 0.4 or earlier, which lacks Engine.skipCompacted, gets stuck like this:
//  1. It already has a later snapshot, from a former leader. So it does not install this leader's snapshot.
//  2. The leader goes on to send the entries after its own snapshot. That request names the snapshot's last entry as
//     the previous entry.
//  3. The follower's log no longer has that entry, so the follower rejects the request. The leader then sends the same
//     snapshot again.
//
// New snapshots resolve this, because eventually one of them is at least as recent as the follower's.
func (w *snapshotStore) renew(id string) {
	w.mu.Lock()
	r := w.sender
	w.mu.Unlock()
	if r == nil || r.State() != raft.Leader || !w.countSend(id, r) {
		return
	}
	_ = w.order.take(r) // if it fails, a later send tries again
}

// countSend counts one send of the given snapshot. If the snapshot has now been sent more times than the leader has
// followers, countSend resets the count and returns true. A true result means that some follower was sent the snapshot
// twice, and may be stuck (see renew).
func (w *snapshotStore) countSend(id string, r *raft.Raft) bool {
	f := r.GetConfiguration()
	if f.Error() != nil {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.sent != id {
		w.sent, w.sendCount = id, 0
	}
	w.sendCount++
	if members := len(f.Configuration().Servers); members == 1 || w.sendCount < members {
		return false // with one member, Raft opens a snapshot only to restore it, never to send it
	}
	w.sendCount = 0
	return true
}

// heldError rejects a leader's snapshot because this replica already has all of the snapshot's entries. Either the
// entries arrived by normal replication while the snapshot was in transit, or the leader resent the snapshot after a
// lost response.
//
// Installing such a snapshot would make Raft delete the whole log, including acknowledged entries after the snapshot.
// Transports turn this error into a success for the leader, since the logs match up to the snapshot's index.
type heldError struct{ index uint64 }

func (e heldError) Error() string {
	return fmt.Sprintf("the snapshot up to index %d is held already", e.index)
}

// Held marks this error for transports, so that they report success to the leader (see heldError).
func (heldError) Held() bool { return true }

// Create implements raft.SnapshotStore.
func (w *snapshotStore) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration,
	configurationIndex uint64, t raft.Transport,
) (raft.SnapshotSink, error) {
	sink, err := w.SnapshotStore.Create(version, index, term, configuration, configurationIndex, t)
	if err != nil {
		return nil, err
	}
	meta := raft.SnapshotMeta{
		Version: version, ID: sink.ID(), Index: index, Term: term, Configuration: configuration, ConfigurationIndex: configurationIndex,
	}
	return &incomingSnapshot{SnapshotSink: sink, meta: meta, store: w, unhurry: func() {}}, nil
}

// incomingSnapshot is the sink to which Raft writes a snapshot. Despite its name, it handles this node's own snapshots
// as well as the leader's:
//   - A snapshot that this node takes itself is written unchanged. stateSnapshot.Persist tells the sink that this is
//     the case, by setting the field "own".
//   - A snapshot from the leader is self-contained. The sink decodes it as it arrives, and Close stores the
//     decoded state in a form that refers to this node's stream index.
type incomingSnapshot struct {
	raft.SnapshotSink
	meta     raft.SnapshotMeta
	store    *snapshotStore
	unhurry  func() // ends the hurry of a voter that receives a snapshot
	own      bool
	tables   []stream.Table // the tables that this node's own snapshot refers to
	received *decoder       // nil until the first byte from the leader
}

// held reports whether a snapshot from the leader is redundant, because this replica already has all of its entries
// (see heldError), in its log or in its newest snapshot. held runs on Raft's main loop, so no entry is appended
// concurrently. A compaction may run, so the log comes first: what it no longer has is in a snapshot by then.
//
// A failed read is an error, because the log may have the entry, and acknowledged ones after it.
func (s *incomingSnapshot) held() (bool, error) {
	var entry raft.Log
	switch err := s.store.tail.GetLog(s.meta.Index, &entry); {
	case err == nil:
		return entry.Term == s.meta.Term, nil
	case s.store.order.newest.Load() >= s.meta.Index:
		return true, nil
	case errors.Is(err, raft.ErrLogNotFound):
		return false, nil
	default:
		return false, fmt.Errorf("compare the log with a snapshot: %w", err)
	}
}

// Write implements raft.SnapshotSink.
func (s *incomingSnapshot) Write(b []byte) (int, error) {
	if s.own {
		return s.SnapshotSink.Write(b)
	}
	if s.received == nil {
		if err := s.store.votes.requireTerm(); err != nil {
			return 0, err
		}
		held, err := s.held()
		if err != nil {
			return 0, err
		}
		if held {
			invariants.Mark("raftgroup: a follower has all entries of a leader's snapshot")
			return 0, heldError{s.meta.Index}
		}
		if err := s.store.votes.engine.mayChangeVoters(); err != nil {
			return 0, err
		}
		if s.received = newDecoder(s.store.index); votes(s.meta.Configuration, s.store.self) {
			s.unhurry = s.store.pacer.Hurry()
		}
	}
	if _, err := s.received.Write(b); err != nil {
		return 0, fmt.Errorf("read snapshot: %w", err)
	}
	return len(b), nil
}

// Close implements raft.SnapshotSink.
func (s *incomingSnapshot) Close() error {
	defer s.unhurry()
	if s.own {
		return s.closeOwn()
	}
	if s.received == nil {
		s.received = newDecoder(s.store.index)
	}
	if err := s.received.finish(io.EOF); err != nil {
		return errors.Join(fmt.Errorf("read snapshot: %w", err), s.SnapshotSink.Cancel())
	}
	frozen := stateSnapshot{s.received.applied, s.received.state.Freeze()}
	defer frozen.Release()
	err := s.store.order.storeReceived(s.meta.Index, func() error { return s.store.snapshotTables.store(frozen, s.SnapshotSink) })
	if !isStored(err) { // a stored snapshot replaces the log, so Raft must go on to restore it
		return err
	}
	invariants.Mark("raftgroup: a follower installs a leader's snapshot")
	s.store.mu.Lock()
	s.store.installed = s.meta
	s.store.mu.Unlock()
	s.received.alone = onlyServer(s.meta.Configuration, string(s.store.self))
	s.store.arrived.Store(s.received)
	return s.store.tail.replace(snapshotEntry(&s.meta))
}

func (s *incomingSnapshot) closeOwn() error {
	err := s.store.order.storeOwn(s.meta.Index, func() error { return s.store.snapshotTables.commit(s.SnapshotSink, s.tables) })
	if errors.Is(err, errOvertaken) {
		return errors.Join(err, s.SnapshotSink.Cancel())
	}
	return err
}

// Cancel implements raft.SnapshotSink.
func (s *incomingSnapshot) Cancel() error {
	defer s.unhurry()
	if s.received != nil {
		_ = s.received.finish(io.ErrUnexpectedEOF)
	}
	return s.SnapshotSink.Cancel()
}

// DiscardLog takes a snapshot and deletes all log entries before the given index, including those that Compact would
// keep for slow followers. The index must have been applied. The entry at the index stays, so the log does not become
// empty.
func (e *Engine) DiscardLog(ctx context.Context, index uint64) error {
	if err := e.Compact(ctx); err != nil {
		return err
	}
	newest, err := e.options.Snapshots.List()
	if err != nil {
		return err
	}
	if len(newest) == 0 || newest[0].ID == firstID || newest[0].Index < index {
		return errors.New("the newest snapshot does not reach the entries to discard")
	}
	// Delete directly from the underlying log store. The tailLog wrapper could mistake this call for Raft deleting the
	// whole log to install a snapshot. Bypassing it is safe, because committed entries that a durable snapshot covers
	// may be deleted at any time.
	if err := e.options.Logs.DeleteRange(0, max(index, 1)-1); err != nil {
		return fmt.Errorf("discard the log before %d: %w", index, err)
	}
	return nil
}
