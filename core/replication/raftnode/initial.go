package raftnode

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"ursula/core/base/buggify"
)

// Initial is a state in memory from which a group starts, such as the child of a split. The node
// stores it in the background.
type Initial struct {
	End    End // the log continues after this entry
	Voters []string
	State  Decoder         // the argument of StateMachine.Restore
	Freeze func() Snapshot // returns the state to store, which the node does not release
}

// useInitial prepares the stores for a start from initial, which may be nil.
func (n *Node) useInitial(initial *Initial) error {
	if initial == nil {
		n.stored.Store(true)
		return nil
	}
	o := &n.options
	if err := raiseTerm(o.Stable, initial.End.Term); err != nil {
		return err
	}
	if err := o.Stable.SetUint64([]byte(firstKey), initial.End.Index); err != nil {
		return fmt.Errorf("note where the log begins: %w", err)
	}
	o.Snapshots = &childSnapshots{o.Snapshots, initial.End, initial.Voters}
	n.arrived.Store(&decodedSnapshot{state: initial.State})
	return nil
}

// childSnapshots is the snapshot store of a child, which is a group that was created by a split.
//
// A child starts from an initial state that it gets from its parent group, and at first has that
// state only in memory. Raft, however, accepts an initial state only in the form of a snapshot. So
// until the child has stored a real snapshot, this store pretends to have one, which ends at the
// index of the split's entry in the parent's log. If the node restarts during that time, the child
// gets its initial state from the parent again.
type childSnapshots struct {
	raft.SnapshotStore
	end    End
	voters []string
}

// firstID is the id of the snapshot that childSnapshots pretends to have until a real one is on
// disk.
const firstID = "split"

var errNotStored = errors.New("the state that the group began with is not on disk yet")

// meta returns Raft's snapshot metadata for the child's initial state. It uses the index of the
// split's entry in the parent's log twice: as the snapshot's last index, and as the index of the
// configuration that names the child's voters.
func (s *childSnapshots) meta() *raft.SnapshotMeta {
	m := &raft.SnapshotMeta{
		Version: raft.SnapshotVersionMax, ID: firstID, Index: s.end.Index, Term: s.end.Term, ConfigurationIndex: s.end.Index,
	}
	for _, id := range s.voters {
		m.Configuration.Servers = append(m.Configuration.Servers, raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(id)})
	}
	return m
}

// List implements raft.SnapshotStore.
func (s *childSnapshots) List() ([]*raft.SnapshotMeta, error) {
	stored, err := s.SnapshotStore.List()
	if err != nil || len(stored) > 0 {
		return stored, err
	}
	return []*raft.SnapshotMeta{s.meta()}, nil
}

// Open implements raft.SnapshotStore. The snapshot with the id firstID is not on disk, so Open
// returns its metadata with a reader that always fails. Raft opens that snapshot for two purposes:
//   - To restore this node's state machine. That works, because the state machine takes the state
//     from memory.
//   - To send it to a follower. That fails, so the follower has to wait until the real snapshot is
//     on disk.
func (s *childSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if id != firstID {
		return s.SnapshotStore.Open(id)
	}
	return s.meta(), io.NopCloser(unreadable{errNotStored}), nil
}

// store writes the child's initial state to disk as a snapshot, unless a snapshot is already
// stored. The store lists only durable snapshots, so a failed attempt is repeated in full.
func (s *childSnapshots) store(state Snapshot, t raft.Transport) error {
	if stored, err := s.SnapshotStore.List(); err != nil || len(stored) > 0 {
		return err
	}
	m := s.meta()
	sink, err := s.Create(m.Version, m.Index, m.Term, m.Configuration, m.ConfigurationIndex, t)
	if err != nil {
		return err
	}
	return storeSnapshot(state, sink)
}

// firstKey is a key in the stable store of a group that was created by a split. Its value is the
// index of the split's entry in the parent's log, which is where the child's log starts.
//
// The function LogEnd needs this value until the child stores its first snapshot. Until then, the
// child may have neither log entries nor a snapshot on disk. Yet this node already tells the
// child's leader that the local log reaches the split's index. If LogEnd reported a lower index
// after a restart, that would look like a disk rollback.
const firstKey = "First"

// firstSnapshotDelay postpones a child's first snapshot, so that its disk writes do not slow down
// the requests that were waiting for the child's first election.
const firstSnapshotDelay = 100 * time.Millisecond

// storeFirst writes the initial state of a split's child to disk, as the child's first snapshot. It
// first gives the child time to elect a leader, because clients are waiting for that and not for
// the snapshot. It retries until it succeeds or the node is closed.
func (n *Node) storeFirst(first *childSnapshots, state Snapshot) {
	if id, changed := n.Leader(); id == "" {
		select {
		case <-changed:
		case <-time.After(n.options.Timers.Election):
		case <-n.leadership.closed:
			return
		}
	}
	for pause := firstSnapshotDelay; ; pause = n.options.Timers.Commit {
		select {
		case <-n.leadership.closed:
			return
		case <-time.After(pause):
		}
		err := first.store(state, n.options.Transport)
		if err == nil {
			n.stored.Store(true)
			return
		}
		n.options.Logger.Warn("cannot store the state that the group began with", "group", n.options.Group, "error", err)
	}
}

// CampaignAfter tries to make this node the first leader after the term of a split. It waits until
// a majority of the voters has opened the child group, and only then campaigns. A vote request to a
// node that has not opened the group would be lost, and Raft would repeat the request only after
// the election timeout.
func (n Owner) CampaignAfter(ctx context.Context, term uint64) error {
	for n.raft.CurrentTerm() <= term {
		others, need := n.configuration.quorum()
		if need <= 0 || n.options.Verify(ctx, n.raft.CurrentTerm(), others, need) == nil {
			buggify.Delay("raftgroup: before a child's first campaign")
			n.Campaign()
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-n.leadership.closed:
			return nil
		case <-time.After(initialRetryDelay):
		}
	}
	return nil
}
