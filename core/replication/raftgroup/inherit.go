package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"ursula/core/base/buggify"
	"ursula/core/stream"
)

// childSnapshots is the snapshot store of a group that was created by a split. Until the child has stored a snapshot
// of its own, the store lists its initial state as a snapshot that ends at the split entry. That state is in memory,
// and durable only as part of the parent group.
type childSnapshots struct {
	raft.SnapshotStore
	half *stream.Child // describes the split; has no state
}

// firstID is the id under which the initial state is listed until it is stored.
const firstID = "split"

var errNotStored = errors.New("the state that the group began with is not on disk yet")

// meta describes the first snapshot. The split entry counts as its configuration entry.
func (s *childSnapshots) meta() *raft.SnapshotMeta {
	h := s.half
	m := &raft.SnapshotMeta{
		Version: raft.SnapshotVersionMax, ID: firstID, Index: h.Index, Term: h.Term, ConfigurationIndex: h.Index,
	}
	for _, id := range h.Voters {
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

// Open implements raft.SnapshotStore. Reading the first snapshot fails until it is stored. The local state machine
// does not read it, because it gets the state directly, and a follower that needs it has to wait.
func (s *childSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if id != firstID {
		return s.SnapshotStore.Open(id)
	}
	return s.meta(), io.NopCloser(notStored{}), nil
}

type notStored struct{}

func (notStored) Read([]byte) (int, error) { return 0, errNotStored }

// store puts the first snapshot on disk, unless there is a newer one.
func (s *childSnapshots) store(state *stream.Snapshot, t raft.Transport, named *snapshotTables) error {
	if stored, err := s.SnapshotStore.List(); err != nil || len(stored) > 0 {
		return err
	}
	m := s.meta()
	sink, err := s.Create(m.Version, m.Index, m.Term, m.Configuration, m.ConfigurationIndex, t)
	if err != nil {
		return err
	}
	return named.store(stateSnapshot{s.half.Index, state}, sink)
}

// loadChildState initializes a child of a split from Options.Half, unless that is outdated, and returns the state
// for Raft to restore. The engine keeps only the description of the split, so that the state's index tables can be
// deleted later.
func (e *Engine) loadChildState() (*decoder, error) {
	o := &e.options
	half := o.Half
	if half != nil {
		o.Half = half.WithoutState()
	}
	if outdated, err := o.childStateOutdated(); err != nil || outdated {
		e.stored.Store(err == nil)
		return nil, err
	}
	state, err := half.Machine()
	if err != nil {
		return nil, fmt.Errorf("state that the group begins with: %w", err)
	}
	if err := raiseTerm(o.Stable, o.Half.Term); err != nil {
		return nil, err
	}
	if err := o.Stable.SetUint64([]byte(firstKey), o.Half.Index); err != nil {
		return nil, fmt.Errorf("note where the log begins: %w", err)
	}
	o.Snapshots = &childSnapshots{o.Snapshots, o.Half}
	return &decoder{applied: o.Half.Index, state: state}, nil
}

// childStateOutdated reports whether the group must not start from Options.Half: it is nil, or this node has a
// snapshot of the group, or has released an earlier replica of it. The last case matters because the parent may
// report its split again after a restart, and initial voters that have since left the group must not start it a
// second time.
func (o *Options) childStateOutdated() (bool, error) {
	if o.Half == nil {
		return true, nil
	}
	if newest, err := o.Snapshots.List(); err != nil || len(newest) > 0 {
		return true, err
	}
	at, err := releasedAt(o.Stable)
	return at != (End{}), err
}

// firstKey is the stable key for the index of the split entry. The node acknowledges that entry to the child's
// leader, although only the parent's log has it until the first snapshot is stored. LogEnd therefore counts it.
const firstKey = "First"

// raiseTerm raises the stored term to at least term, so that the next leader gets a later one.
func raiseTerm(stable raft.StableStore, term uint64) error {
	known, err := stableUint64(stable, termKey)
	if err != nil {
		return err
	}
	if known >= term {
		return nil
	}
	return SetTerm(stable, term)
}

// firstSnapshotDelay postpones a child's first snapshot, so that requests which waited for its election get the disk
// first.
const firstSnapshotDelay = 100 * time.Millisecond

// storeFirst stores a child's first snapshot. It waits for the election first, which is more urgent for clients. It
// retries until it succeeds or the engine is closed.
func (e *Engine) storeFirst(first *childSnapshots, state *stream.Snapshot) {
	if id, changed := e.Leader(); id == "" {
		select {
		case <-changed:
		case <-time.After(e.options.Timers.Election):
		case <-e.leadership.closed:
			return
		}
	}
	for pause := firstSnapshotDelay; ; pause = e.options.Timers.Commit {
		select {
		case <-e.leadership.closed:
			return
		case <-time.After(pause):
		}
		buggify.Delay("raftgroup: before a child's first snapshot is stored")
		err := first.store(state, e.options.Transport, &e.snapshotTables)
		if err == nil {
			e.stored.Store(true)
			return
		}
		e.options.Logger.Warn("cannot store the state that the group began with", "group", e.options.Group, "error", err)
	}
}

// Stored reports whether this node can restore the group without the state of its parent group. It is false for an
// empty replica.
func (e *Engine) Stored() bool { return e.stored.Load() && e.raft.LastIndex() > 0 }

// LeadFirst makes this node the first leader of a child of a split. It campaigns only once a majority of the voters
// has opened the group. An earlier vote request would be lost, and Raft would repeat it only after the election
// timeout.
func (e *Engine) LeadFirst(ctx context.Context) error {
	for h := e.options.Half; h != nil && e.raft.CurrentTerm() <= h.Term; {
		others, need := e.quorum()
		if need <= 0 || e.options.Verify(ctx, e.raft.CurrentTerm(), others, need) == nil {
			buggify.Delay("raftgroup: before a child's first campaign")
			e.Campaign()
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-e.leadership.closed:
			return nil
		case <-time.After(initialRetryDelay):
		}
	}
	return nil
}

// reportSplit calls Options.Split if the replica has a new child state.
func (e *Engine) reportSplit() {
	half := e.replica.Child()
	if half == e.lastChild {
		return
	}
	if e.lastChild = half; half != nil && e.options.Split != nil {
		e.options.Split(half)
	}
}
