// Package audit keeps a list of the cold objects and manifest roots that a node needs and that are
// missing or damaged in the object store.
//
// Reads, compaction and backups report suspects. A suspect becomes a finding once it has failed two
// checks in a row while a group needs it: a replica can lag behind a deletion. A finding stays
// until the object is readable again or nothing needs it. The auditor also samples the groups that
// the node leads, three requests at a time. It never writes to the store.
package audit

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
)

const (
	checkEvery  = time.Second
	maxSuspects = 1024  // further ones are ignored until there is room
	maxFindings = 10000 // the same
	batch       = 16    // objects or roots that are checked in one step
)

// Groups are the node's replicas. No method waits.
type Groups interface {
	// Led returns the groups that the node leads, in order.
	Led() []uint32
	// Checkpointed reports whether this process has seen the root of a group in the store.
	Checkpointed(group uint32) bool
	// Objects returns the cold objects that the streams of a group need.
	Objects(group uint32) []coldobject.ID
	// Refers reports whether a stream of any replica needs an object.
	Refers(id coldobject.ID) bool
	// TakeDamage returns the places where reads have found damage since the last call.
	TakeDamage() []cold.Damage
}

// Options say what is audited. All but Roots are required.
type Options struct {
	Groups  Groups
	Objects objstore.Store       // as reads see them
	Roots   objstore.Conditional // nil without a manifest; there are no samples then
	Every   time.Duration        // between samples, and between checks of the findings
	Log     *slog.Logger
}

// Auditor holds suspects and findings. The zero value is ready, and methods may be called concurrently.
type Auditor struct {
	mu       sync.Mutex
	suspects map[string]suspect
	objects  map[string]cold.Damage // findings
	doubted  map[uint32]bool        // groups whose root is to be checked
	roots    map[uint32]bool        // findings
}

type suspect struct {
	cold.Damage
	failed bool // the first check
}

// NotFound reports that a read did not find a key. Keys of anything but cold objects are ignored.
func (a *Auditor) NotFound(key string) { a.suspect(cold.Damage{Key: key}) }

// Conflict reports that a conditional write lost. Keys of anything but roots are ignored.
func (a *Auditor) Conflict(key string) {
	if group, ok := manifest.ParseRootKey(key); ok {
		a.mu.Lock()
		defer a.mu.Unlock()
		set(&a.doubted, group, true)
	}
}

func (a *Auditor) suspect(d cold.Damage) {
	if _, ok := coldobject.ParseAnyKey(d.Key); !ok {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	_, suspected := a.suspects[d.Key]
	if _, found := a.objects[d.Key]; !found && !suspected && len(a.suspects) < maxSuspects {
		set(&a.suspects, d.Key, suspect{Damage: d})
	}
}

// Objects returns the missing or damaged objects, sorted by key.
func (a *Auditor) Objects() []cold.Damage {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.SortedFunc(maps.Values(a.objects), func(x, y cold.Damage) int { return strings.Compare(x.Key, y.Key) })
}

// Resume takes over what Objects returned in an earlier process.
func (a *Auditor) Resume(objects []cold.Damage) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, d := range objects[:min(len(objects), maxFindings)] {
		set(&a.objects, d.Key, d)
	}
}

// Roots returns the groups whose root is missing or damaged, in order.
func (a *Auditor) Roots() []uint32 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Sorted(maps.Keys(a.roots))
}

// Run checks suspects and findings until ctx ends.
func (a *Auditor) Run(ctx context.Context, o Options) {
	c := checker{Auditor: a, Options: o}
	often, rarely := time.NewTicker(checkEvery), time.NewTicker(o.Every)
	defer often.Stop()
	defer rarely.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-often.C:
			c.checkSuspects(ctx)
		case <-rarely.C:
			c.recheckObjects(ctx)
			c.checkRoots(ctx)
		}
	}
}

func set[K comparable, V any](m *map[K]V, key K, value V) {
	if *m == nil {
		*m = make(map[K]V)
	}
	(*m)[key] = value
}
