package raftgroup

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
)

// End is the last entry of a log.
type End struct{ Term, Index uint64 }

// before reports whether a log that ends here may lack what one that ends at o has.
func (e End) before(o End) bool {
	return e.Term < o.Term || e.Term == o.Term && e.Index < o.Index
}

// since returns the later of two ends.
func (e End) since(o End) End {
	if e.before(o) {
		return o
	}
	return e
}

// releasedKey is the stable key of Release, beside those of Raft.
const releasedKey = "Released"

// Release notes, durably, that the node drops this replica. at comes from MayRelease; if the replica has later entries of
// the same leader, the last of them counts. Delete the log and the snapshots afterwards, but not the other stable values:
// Raft's term and vote stay. A replica that is opened on these stores later votes for nobody who may lack that entry.
func (e *Engine) Release(at End) error {
	last, _, err := tail(e.options.Logs, e.options.Snapshots)
	if err != nil {
		return err
	}
	return setReleased(e.options.Stable, at.since(End{last.Term, last.Index}))
}

func setReleased(stable raft.StableStore, at End) error {
	value := binary.BigEndian.AppendUint64(nil, at.Term)
	if err := stable.Set([]byte(releasedKey), binary.BigEndian.AppendUint64(value, at.Index)); err != nil {
		return fmt.Errorf("note where the replica was released: %w", err)
	}
	return nil
}

// releasedAt returns what Release noted last, the zero End if it was never called.
func releasedAt(stable raft.StableStore) (at End, err error) {
	value, err := stable.Get([]byte(releasedKey))
	if len(value) != 16 {
		if err != nil && err.Error() != "not found" {
			return at, fmt.Errorf("read where the replica was released: %w", err)
		}
		return at, nil
	}
	return End{binary.BigEndian.Uint64(value), binary.BigEndian.Uint64(value[8:])}, nil
}

// Clear deletes a log that is not open. Do it before the snapshots: a log does not go on without the snapshot before it.
func Clear(logs raft.LogStore) error { return clearLog(logs) }

// Forget makes the stores of a group that is not open, and cannot be, those of a released replica.
func Forget(o *Options) error {
	at, err := releasedAt(o.Stable)
	if err != nil {
		return err
	}
	last, _, err := tail(o.Logs, o.Snapshots)
	if err != nil {
		return err
	}
	if err := setReleased(o.Stable, at.since(End{last.Term, last.Index})); err != nil {
		return err
	}
	return clearLog(o.Logs)
}

// Why a replica does not vote yet. The candidate may lack entries that this node has acknowledged and forgotten, perhaps on
// another disk.
var (
	errEmpty    = errors.New("this replica is empty")
	errReleased = errors.New("an earlier replica was released here, and this one does not have all that the group had committed by then")
)

// mayVote returns nil if this replica may vote in a term: it is ready, or the candidate has what is missing here. Raft's main
// loop calls it, after judge if another node is the candidate.
func (e *Engine) mayVote(term uint64) error {
	err := e.Ready()
	c := &e.candidate
	if !errors.Is(err, errReleased) || c.Term != term || e.raft.State() == raft.Candidate {
		return err
	}
	if (End{c.LastLogTerm, c.LastLogIndex}).before(e.releasedEnd()) {
		return err
	}
	return nil
}

// Ready returns nil if this replica may vote: it is not empty, and has everything that the group had committed when this
// node released an earlier replica. Founders begin with an entry, and other nodes get a vote when they have the log.
func (e *Engine) Ready() error {
	if e.ready.Load() {
		return nil
	}
	last, _, err := tail(e.options.Logs, e.options.Snapshots)
	switch {
	case err != nil:
		return err
	case last.Index == 0:
		return errEmpty
	case (End{last.Term, last.Index}).before(e.releasedEnd()):
		return errReleased
	}
	e.ready.Store(true)
	return nil
}

// releasedEnd is what releasedAt returned at the start, or where the first leader's log ended if this replica was empty then
// (newcomerLog).
func (e *Engine) releasedEnd() (at End) {
	if p := e.released.Load(); p != nil {
		at = *p
	}
	return at
}

// remember has a new replica respect what a released one has promised. It returns the stable store for Raft.
func (e *Engine) remember() (raft.StableStore, error) {
	stable := e.options.Stable
	at, err := releasedAt(stable)
	if err != nil || at == (End{}) {
		return &voteStore{StableStore: stable, engine: e}, err
	}
	e.released.Store(&at)
	term, err := number(stable, termKey)
	if err != nil {
		return nil, err
	}
	if term < at.Term { // a leader of an earlier term may still count this node
		if err := SetTerm(stable, at.Term); err != nil {
			return nil, fmt.Errorf("set term: %w", err)
		}
	}
	return &voteStore{StableStore: stable, engine: e}, nil
}

// Released reports whether the node has given up a replica of the group, whose stable store this is.
func Released(stable raft.StableStore) (bool, error) {
	at, err := releasedAt(stable)
	return at != (End{}), err
}
