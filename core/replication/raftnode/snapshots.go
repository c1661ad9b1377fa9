package raftnode

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"sync"

	"github.com/hashicorp/raft"

	"ursula/core/base/invariants"
	"ursula/core/storage/raftsnap"
)

// IsStored reports whether a snapshot is durable and listed, given the result of closing its sink.
func IsStored(err error) bool { return err == nil || errors.Is(err, raftsnap.ErrLeftover) }

// snapshotStore wraps the snapshot store that Raft uses, and adds four things:
//   - It keeps the error of the last Open call, so that Node.start can report why Raft failed to
//     start. Raft itself only logs that error.
//   - It counts how often a snapshot is sent, to detect a stuck follower (see renew).
//   - It validates snapshots that arrive from the leader (see snapshotSink).
//   - It keeps those apart from the replica's own snapshots (see snapshotOrder).
type snapshotStore struct {
	raft.SnapshotStore
	node *Node

	mu        sync.Mutex
	failed    error
	installed raft.SnapshotMeta // metadata of the snapshot that arrived last
	sender    *raft.Raft        // nil until Raft has started
	sent      string            // id of the snapshot that was sent last
	sendCount int
}

// Open implements raft.SnapshotStore. It does not fail for a snapshot that has arrived and waits to
// be restored. That snapshot already replaces the log, so Raft must not give up, and the state
// machine takes its state from memory.
func (w *snapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	index := w.node.snapshotOrder.newest.Load()
	meta, content, err := w.SnapshotStore.Open(id)
	// This follows Open, because renew may take a new snapshot, which deletes this one.
	w.renew(id)
	// A missing snapshot was replaced after Raft listed it.
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		w.node.cannotSend(index, err)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if err != nil && id == w.installed.ID && w.node.arrived.Load() != nil {
		meta, content, err = new(w.installed), io.NopCloser(unreadable{err}), nil
	}
	w.failed = err
	if err == nil {
		w.node.check.committed(meta.ConfigurationIndex, meta.Configuration)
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

// renew takes a new snapshot if some follower seems unable to use the snapshot id. The sign of that
// is that the leader has sent the snapshot more times than it has followers. renew is called
// whenever Raft opens a snapshot, usually to send it. That send still uses the old snapshot.
//
// A damaged snapshot is replaced in this way. A leader that still commits would otherwise keep it
// until the next compaction, and leave the follower behind (see Node.cannotSend).
func (w *snapshotStore) renew(id string) {
	w.mu.Lock()
	r := w.sender
	w.mu.Unlock()
	if r == nil || r.State() != raft.Leader || !w.countSend(id, r) {
		return
	}
	_ = w.node.snapshotOrder.take(r) // if it fails, a later send tries again
}

// countSend counts one send of the given snapshot. If the snapshot has now been sent more times
// than the leader has followers, countSend resets the count and returns true.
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

// heldError rejects a leader's snapshot because this replica already has all of the snapshot's
// entries. Either the entries arrived by normal replication while the snapshot was in transit, or
// the leader resent the snapshot after a lost response.
//
// Installing such a snapshot would make Raft delete the whole log, including acknowledged entries
// after the snapshot. Transports turn this error into a success for the leader, since the logs
// match up to the snapshot's index.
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
	return &snapshotSink{SnapshotSink: sink, meta: meta, store: w, resumePacing: func() {}}, nil
}

// snapshotSink is the sink to which Raft writes a snapshot. The leader's is decoded as it arrives,
// and Close stores the decoded state in its local form. This node's own is written directly to the
// underlying sink (see ownSnapshot).
type snapshotSink struct {
	raft.SnapshotSink
	meta         raft.SnapshotMeta
	store        *snapshotStore
	resumePacing func()   // resumes pacing, which is off while a voter receives a snapshot
	own          Snapshot // nil for a snapshot from the leader
	received     Decoder  // nil until the first byte from the leader
}

// held reports whether a snapshot from the leader is redundant, because this replica already has
// all of its entries (see heldError), in its log or in its newest snapshot. held runs on Raft's
// main loop, so no entry is appended concurrently. A compaction may run, so the log comes first:
// what it no longer has is in a snapshot by then.
//
// A failed read is an error, because the log may have the entry, and acknowledged ones after it.
func (s *snapshotSink) held() (bool, error) {
	var entry raft.Log
	switch err := s.store.node.tail.GetLog(s.meta.Index, &entry); {
	case err == nil:
		return entry.Term == s.meta.Term, nil
	case s.store.node.snapshotOrder.newest.Load() >= s.meta.Index:
		return true, nil
	case errors.Is(err, raft.ErrLogNotFound):
		return false, nil
	default:
		return false, fmt.Errorf("compare the log with a snapshot: %w", err)
	}
}

// Write implements raft.SnapshotSink.
func (s *snapshotSink) Write(b []byte) (int, error) {
	if s.received == nil {
		if err := s.store.node.votes.requireTerm(); err != nil {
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
		if err := s.store.node.configuration.mayChangeVoters(); err != nil {
			return 0, err
		}
		s.received = s.store.node.options.Machine.NewDecoder()
		if votes(s.meta.Configuration, raft.ServerID(s.store.node.options.NodeID)) {
			s.resumePacing = s.store.node.options.Pacer.Hurry()
		}
	}
	if _, err := s.received.Write(b); err != nil {
		return 0, fmt.Errorf("read snapshot: %w", err)
	}
	return len(b), nil
}

// Close implements raft.SnapshotSink.
func (s *snapshotSink) Close() error {
	defer s.resumePacing()
	if s.own != nil {
		return s.closeOwn()
	}
	if s.received == nil {
		s.received = s.store.node.options.Machine.NewDecoder()
	}
	if err := s.received.Finish(io.EOF); err != nil {
		return errors.Join(fmt.Errorf("read snapshot: %w", err), s.SnapshotSink.Cancel())
	}
	frozen := s.received.Freeze()
	defer frozen.Release()
	err := s.store.node.snapshotOrder.storeReceived(s.meta.Index, func() error { return storeSnapshot(frozen, s.SnapshotSink) })
	if !IsStored(err) { // a stored snapshot replaces the log, so Raft must go on to restore it
		s.received.Discard()
		return err
	}
	invariants.Mark("raftgroup: a follower installs a leader's snapshot")
	s.store.mu.Lock()
	s.store.installed = s.meta
	s.store.mu.Unlock()
	s.store.node.arrived.Store(&decodedSnapshot{s.received, onlyServer(s.meta.Configuration, s.store.node.options.NodeID)})
	return s.store.node.tail.replace(snapshotEntry(&s.meta))
}

func (s *snapshotSink) closeOwn() error {
	err := s.store.node.snapshotOrder.storeOwn(s.meta.Index, func() error { return s.own.Commit(s.SnapshotSink) })
	if errors.Is(err, errOvertaken) {
		return errors.Join(err, s.SnapshotSink.Cancel())
	}
	return err
}

// Cancel implements raft.SnapshotSink.
func (s *snapshotSink) Cancel() error {
	defer s.resumePacing()
	if s.received != nil {
		_ = s.received.Finish(io.ErrUnexpectedEOF)
	}
	return s.SnapshotSink.Cancel()
}
