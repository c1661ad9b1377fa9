package raftnode

import (
	"errors"
	"io"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"ursula/core/base/invariants"
	"ursula/core/base/pacer"
)

// StateMachine is the state that a group replicates. Apply, Freeze and Restore are called from one
// goroutine.
type StateMachine interface {
	// Apply applies a committed entry, which may be an outline, and calls Owner.SetApplied.
	// Owner.Submit returns its result.
	Apply(*raft.Log) any
	Freeze() (Snapshot, error)
	// Restore replaces the state with the decoded one, or if that is nil, with the stored one. It
	// calls Owner.SetApplied too.
	Restore(stored io.ReadCloser, decoded Decoder) error
	NewDecoder() Decoder
	// AwaitExport returns once a stored snapshot of the given size may be exported to a follower.
	// Unless it fails, the caller calls release after the export.
	AwaitExport(follower string, size int64) (release func(), err error)
	// Export calls send with the portable form of a stored snapshot, and its size. It sets
	// unreadable before it begins to convert the snapshot, so that a failure before send counts as
	// damage.
	Export(stored io.Reader, size int64, job *pacer.Job, unreadable *atomic.Bool, send func(io.Reader, int64) error) error
}

// Snapshot is a frozen state.
type Snapshot interface {
	Applied() uint64                // returns the index of its last command
	WriteLocal(io.Writer) error     // writes the form that this node stores
	Commit(raft.SnapshotSink) error // closes the snapshot's sink; never called after Release
	Release()
}

// Decoder decodes a portable snapshot while it arrives.
type Decoder interface {
	io.Writer
	Finish(cause error) error // ends the input; cause is io.EOF if that is complete
	Freeze() Snapshot         // returns the state, once Finish has succeeded
	Discard()                 // releases that state, if it will not be restored
}

type decodedSnapshot struct {
	state Decoder
	alone bool // this node is the only member in the snapshot's configuration
}

// fsm adapts a StateMachine to Raft.
type fsm struct {
	StateMachine
	node       *Node
	restoreErr error // if a restore fails at startup, Raft returns an error without the cause
}

var _ raft.ConfigurationStore = (*fsm)(nil)

// StoreConfiguration implements raft.ConfigurationStore. Raft calls it when a membership change is
// committed.
func (m *fsm) StoreConfiguration(index uint64, c raft.Configuration) {
	m.node.check.committed(index, c)
	m.node.configuration.alone.Store(onlyServer(c, m.node.options.NodeID))
}

// Restore implements raft.FSM.
func (m *fsm) Restore(content io.ReadCloser) error {
	var decoded Decoder
	if r := m.node.arrived.Swap(nil); r != nil {
		// Raft does not call StoreConfiguration for a snapshot.
		m.node.configuration.alone.Store(r.alone)
		decoded = r.state
	}
	m.restoreErr = m.StateMachine.Restore(content, decoded)
	return m.restoreErr
}

// Snapshot implements raft.FSM.
func (m *fsm) Snapshot() (raft.FSMSnapshot, error) {
	frozen, err := m.Freeze()
	if err != nil {
		return nil, err
	}
	return ownSnapshot{frozen}, nil
}

// ownSnapshot is a snapshot that this node takes itself.
type ownSnapshot struct{ Snapshot }

// Persist implements raft.FSMSnapshot. Raft closes or cancels the sink afterwards.
func (f ownSnapshot) Persist(sink raft.SnapshotSink) error {
	s := sink.(*snapshotSink)
	invariants.Check(f.Applied() <= s.meta.Index, "a snapshot has no command after its last entry")
	s.own = f.Snapshot
	return f.WriteLocal(s.SnapshotSink)
}

// storeSnapshot writes a snapshot to sink, and then commits the sink, or cancels it after an error.
func storeSnapshot(f Snapshot, sink raft.SnapshotSink) error {
	if err := f.WriteLocal(sink); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return f.Commit(sink)
}
