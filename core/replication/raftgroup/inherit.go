package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"ursula/core/stream"
)

// childSnapshots is the snapshot store of a group that another one split off. Until the group has a
// snapshot of its own, the store shows what the group began with, as a snapshot that ends with
// the entry of the split. That is in memory, and on disk with the other group.
type childSnapshots struct {
	raft.SnapshotStore
	half *stream.Half // without its state
}

// firstID is the id of the snapshot that is not stored yet.
const firstID = "split"

var errNotStored = errors.New("the state that the group began with is not on disk yet")

// meta describes the first snapshot. The entry of the split made the configuration.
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

// Open implements raft.SnapshotStore. The first snapshot has no content yet: at the start the
// machine has its state already, and a follower that lacks it waits until it is stored.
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

// loadChildState has the group begin with Options.Half, if that is not outdated. It returns the state for
// Raft to restore. The engine keeps only the description of the split, so that the state's tables can be deleted.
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

// childStateOutdated reports whether the group does not begin with Options.Half: there is none, or this node
// has a newer state, or had one when it released its replica. The old group may tell of its split
// again after a restart. Voters of that time, who have left the group, must not begin anew.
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

// firstKey is the stable key of the index of the entry of the split. The node acknowledges that entry to the new group's
// leader, and has it in the old group's log only until the first snapshot is stored (LogEnd).
const firstKey = "First"

// raiseTerm has the group know of the term in which it was split off: the next leader's is later.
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

// firstSnapshotDelay is how long the first snapshot waits for the requests that waited for a leader. They need the same disk.
const firstSnapshotDelay = 100 * time.Millisecond

// storeFirst stores the first snapshot once the group has a leader: clients wait for that. It
// repeats what fails until the engine is closed.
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
		err := first.store(state, e.options.Transport, &e.snapshotTables)
		if err == nil {
			e.stored.Store(true)
			return
		}
		e.options.Logger.Warn("cannot store the state that the group began with", "group", e.options.Group, "error", err)
	}
}

// Stored reports whether this node can restore the group without the one that it was split from. A replica that is empty
// still cannot.
func (e *Engine) Stored() bool { return e.stored.Load() && e.raft.LastIndex() > 0 }

// LeadFirst makes this node the first leader of a group that was split off. It campaigns once a
// majority of the voters has opened the group: before, its request would be lost, and repeated
// only after the election timeout.
func (e *Engine) LeadFirst(ctx context.Context) error {
	for h := e.options.Half; h != nil && e.raft.CurrentTerm() <= h.Term; {
		others, need := e.quorum()
		if need <= 0 || e.options.Verify(ctx, e.raft.CurrentTerm(), others, need) == nil {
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

// reportSplit passes on what a split gave away.
func (e *Engine) reportSplit() {
	half := e.replica.Half()
	if half == e.lastChild {
		return
	}
	if e.lastChild = half; half != nil && e.options.Split != nil {
		e.options.Split(half)
	}
}
