// Package deletion is the only code that deletes from an object store.
//
// A group's leader selects garbage by its own records, and deletes it through a Gate, which has a
// veto. In a store with a manifest, the veto rests on a gate check of what the store really has
// (GateChecker). All other deletions are explicit operations, which are in explicit.go.
//
// Invariants: a Gate deletes nothing that the state references, or that a root or a backup needed
// at the last gate check; an unreadable root, or a part that is unreadable or not read yet,
// protects every object that it might need; a group whose state needs a missing object deletes
// nothing (a hold).
//
// An absent backup part protects objects only if it is the group's own, and the state has its bound
// (manifest.BackupPart.To). Any other absent part looks like one that is not written yet or already
// deleted, and protects nothing.
//
// The package knows nothing of pins, grace periods or schedules. ../DESIGN.md has the reasons and
// the bounds.
package deletion

import (
	"context"
	"errors"
	"slices"

	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
)

// The refusals of a Gate.
var (
	// ErrNeeded refuses an object that the state refers to. Only a bug selects such an object.
	ErrNeeded = errors.New("the object is still referenced")
	// ErrKept refuses an object during a hold, or one that no gate check has cleared.
	ErrKept = errors.New("the object is not known to be unneeded")
)

// State is a replica of a group.
type State interface {
	ID() uint32
	// Term is the term in which the replica leads, or 0.
	Term() uint64
	// Refers reports whether the state references an object, also on behalf of a group that was
	// split from it.
	Refers(object uint64) bool
}

// Gate deletes the cold objects of one group. It is not safe for concurrent use.
type Gate struct {
	store       objstore.Store
	state       State
	hasManifest bool

	last     Findings
	accepted []string // sorted keys of the missing objects that cause no hold
}

// NewGate returns the gate of a group. With a manifest, Delete refuses everything until the first
// call of Update.
func NewGate(store objstore.Store, state State, hasManifest bool) *Gate {
	return &Gate{store: store, state: state, hasManifest: hasManifest}
}

// Update replaces what the gate knows about the store. The zero Findings clear nothing, and drop
// all accepted losses.
func (g *Gate) Update(f Findings) {
	g.last = f
	// An object that has come back can be lost again.
	g.accepted = slices.DeleteFunc(g.accepted, func(key string) bool { return !has(f.Missing, key) })
}

// Clone returns a gate with the same findings, which another goroutine may use while g is updated.
func (g *Gate) Clone() *Gate {
	clone := *g
	clone.accepted = slices.Clone(g.accepted)
	return &clone
}

// Findings returns the argument of the last call of Update. The caller must not change it.
func (g *Gate) Findings() *Findings { return &g.last }

// Hold returns the number of missing objects that stop all deletions, or 0.
func (g *Gate) Hold() int { return max(len(g.last.Missing)-len(g.accepted), 0) }

// AcceptLoss ends the hold. The loss of a further object starts another one.
func (g *Gate) AcceptLoss() { g.accepted = slices.Clone(g.last.Missing) }

// Accepts reports whether the loss of a missing object is accepted.
func (g *Gate) Accepts(key string) bool { return has(g.accepted, key) }

// Clears reports whether the last gate check allows the deletion of an object.
func (g *Gate) Clears(key string) bool {
	return !g.hasManifest || g.Hold() == 0 && g.last.cleared[key]
}

// Delete deletes garbage or an orphan, unless it fails with ErrNeeded or ErrKept.
func (g *Gate) Delete(ctx context.Context, key string) error {
	if !g.Clears(key) {
		return ErrKept
	}
	return g.Discard(ctx, key)
}

// Discard is Delete for an object that the caller has just numbered and tried to upload, and has
// named in no proposal and no root. It does not wait for a gate check, because the remains may
// fill the store.
func (g *Gate) Discard(ctx context.Context, key string) error {
	id, ok := coldobject.ParseAnyKey(key)
	if !ok || id.Group != g.state.ID() || g.Hold() > 0 {
		return ErrKept
	}
	if key != id.Key() || !g.state.Refers(id.Object) {
		return g.store.Delete(ctx, key)
	}
	if term := g.state.Term(); term == 0 || !g.state.Refers(id.Object) || term != g.state.Term() {
		return ErrKept // only a leader's state is up to date
	}
	return ErrNeeded
}

func has(sorted []string, key string) bool {
	_, found := slices.BinarySearch(sorted, key)
	return found
}
