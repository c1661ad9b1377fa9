// Package audit keeps the list of damage: the cold objects and roots (checkpoint descriptions, see
// manifest.Root) that a node needs but that are missing or damaged in the object store. It never
// writes to the store.
//
// When a read, a compaction or a backup cannot read an object, that object becomes a suspect. The
// auditor checks each suspect. If a group needs the object (see cold.Need) and two checks in a row
// fail, it commits a cold.DamageNote to that group. One check is not enough, because a lagging
// replica may still reference an object that was rightly deleted. A note stays until the object is
// readable again or no longer needed.
//
// The notes are the only record of damaged objects. One that cannot be committed waits in its
// replica's cold.Unrecorded.
//
// The auditor also spot-checks the groups that the node leads. Each spot check reads one group's
// root and two of the group's objects.
package audit

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/stream"
)

const (
	checkEvery  = time.Second
	maxSuspects = 1024 // further suspects are ignored while the limit is reached
	batch       = 16   // objects or roots that are checked in one step
)

// Groups gives access to the node's replicas. No method blocks.
type Groups interface {
	// Led returns the groups that the node leads, in order.
	Led() []uint32
	// Checkpointed reports whether this process knows of any checkpoint of the group having been
	// written. If it knows of none, a missing root does not count as lost, because the root may
	// never have existed.
	Checkpointed(group uint32) bool
	// Objects returns the cold objects that the streams of a group need.
	Objects(group uint32) []coldobject.ID
	// Replicas returns the node's replicas, in order.
	Replicas() []Replica
	// TakeDamage returns the places where reads have found damage since the last call.
	TakeDamage() []cold.Damage
}

// Replica is a group's replica on this node. No method blocks.
type Replica interface {
	cold.Referrer
	// Damage is cold.Group.Damage.
	Damage() []cold.DamageNote
	Unrecorded() *cold.Unrecorded
}

// Options configure an audit. Groups, Objects, Commit, Every and Log are required.
type Options struct {
	Groups  Groups
	Objects objstore.Store       // the store that reads use
	Roots   objstore.Conditional // nil without a manifest, which disables spot checks
	Every   time.Duration        // interval of spot checks, and of rechecks of confirmed losses
	Log     *slog.Logger
	// CatchUp waits until the replicas that refer to an object are up to date.
	CatchUp func(ctx context.Context, key string) error
	// Lost is called after each check with the cold objects that are confirmed to be lost. It must
	// not block.
	Lost func(map[coldobject.ID]bool)

	// Commit proposes a command to a group, and waits for the result.
	Commit func(ctx context.Context, group uint32, c *stream.Command) error

	Self  string          // this member's id
	Peers func() []string // the other members; nil on a standalone node
	Own   objstore.Store  // this member's copies, if each member keeps its own
}

// Auditor tracks the objects that are suspected to be missing or damaged, and the roots that are.
// The zero value is ready, and methods may be called concurrently.
type Auditor struct {
	options    atomic.Pointer[Options] // nil before Run
	refreshing sync.Mutex              // keeps an older view from replacing a newer one

	mu           sync.Mutex
	view         []cold.Damage // see Objects
	suspects     map[string]suspect
	unlisted     int             // former suspects whose damage is proven, and about to be listed
	suspectRoots map[uint32]bool // groups whose root is to be checked
	roots        map[uint32]bool // groups whose root is confirmed missing or damaged
	// rechecked is closed after the round that Recheck waits for; nil if nobody waits.
	rechecked chan struct{}
}

type suspect struct {
	cold.Damage
	failed bool // the first check has failed
}

// NotFound notifies the auditor that a read did not find a key. It ignores keys that are not those
// of cold objects.
func (a *Auditor) NotFound(key string) { a.Report(cold.Damage{Key: key}) }

// Conflict notifies the auditor that a conditional write of the given key failed with a conflict.
// If the key is that of a group's root, the auditor will check that root, because the conflict may
// mean that it was deleted or overwritten. Other keys are ignored.
func (a *Auditor) Conflict(key string) {
	if group, ok := manifest.ParseRootKey(key); ok {
		a.mu.Lock()
		defer a.mu.Unlock()
		set(&a.suspectRoots, group, true)
	}
}

// Report notifies the auditor of damage to an object with stream bytes or tables, or to this
// member's copy of one. The auditor repeats the read before it lists the damage, and removes the
// entry by itself. Report does not block.
func (a *Auditor) Report(d cold.Damage) {
	if _, ok := coldobject.ParseAnyKey(d.Key); !ok {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	s, suspected := a.suspects[d.Key]
	// A check for absence would not find damage.
	suspected = suspected && (d.Missing() || !s.Missing())
	if !suspected && len(a.suspects) < maxSuspects {
		set(&a.suspects, d.Key, suspect{Damage: d})
	}
}

// Suspects counts the objects that were reported, and are neither cleared nor on the list yet. A
// caller that must miss no damage calls it before it reads the list. It returns 0 before Run.
func (a *Auditor) Suspects() int {
	o := a.options.Load()
	if o == nil {
		return 0
	}
	a.takeReports(o.Groups) // Run may be in a long check
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.suspects) + a.unlisted
}

// takeReports makes suspects of the objects in which reads have found damage.
func (a *Auditor) takeReports(groups Groups) {
	for _, d := range groups.TakeDamage() {
		a.Report(d)
	}
}

// Roots returns the groups whose root is missing or damaged, in order.
func (a *Auditor) Roots() []uint32 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Sorted(maps.Keys(a.roots))
}

// Run performs the audit until ctx is done. Every second, it checks the objects that are suspected
// to be missing or damaged. At the interval o.Every, it rechecks the confirmed losses, checks
// suspect roots, and spot-checks one of the groups that this node leads.
func (a *Auditor) Run(ctx context.Context, o Options) {
	a.options.Store(&o)
	c := checker{Auditor: a, Options: o}
	often, rarely := time.NewTicker(checkEvery), time.NewTicker(o.Every)
	defer often.Stop()
	defer rarely.Stop()
	for {
		if lost := a.refreshView(&o); o.Lost != nil {
			o.Lost(idsOf(lost))
		}
		select {
		case <-ctx.Done():
			return
		case <-often.C:
			c.recordUnrecorded(ctx)
			c.checkSuspects(ctx)
			c.recheckIfAsked(ctx)
		case <-rarely.C:
			c.recheck(ctx)
		}
	}
}

// Recheck has Run check the confirmed losses within a second, and waits for that. Call it after a
// repair.
func (a *Auditor) Recheck(ctx context.Context) error {
	a.mu.Lock()
	if a.rechecked == nil {
		a.rechecked = make(chan struct{})
	}
	done := a.rechecked
	a.mu.Unlock()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func set[K comparable, V any](m *map[K]V, key K, value V) {
	if *m == nil {
		*m = make(map[K]V)
	}
	(*m)[key] = value
}
