// Package audit keeps the list of damage: the cold objects and roots (checkpoint descriptions, see
// manifest.Root) that a node needs but that are missing or damaged in the object store. It never
// writes to the store.
//
// When a read, a compaction or a backup cannot read an object, that object becomes a suspect. The
// auditor checks each suspect. If a group needs the object and two checks in a row fail, the
// suspect becomes a finding (a confirmed loss). One check is not enough, because a lagging replica
// may still reference an object that was rightly deleted. A finding stays until the object is
// readable again or no longer needed.
//
// Each finding is also recorded in the state of the groups that need the object (cold.DamageNote),
// where their leaders and List read it. Finders call Auditor.Report.
//
// The auditor also spot-checks the groups that the node leads. Each spot check reads one group's
// root and two of the group's objects.
package audit

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"ursula/core/base/formats"
	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
)

const (
	checkEvery  = time.Second
	maxSuspects = 1024  // further suspects are ignored while the limit is reached
	maxFindings = 10000 // further confirmed losses are not recorded while the limit is reached
	batch       = 16    // objects or roots that are checked in one step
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
	// Refers reports whether any stream in one of this node's replicas references the object.
	Refers(id coldobject.ID) bool
	// TakeDamage returns the places where reads have found damage since the last call.
	TakeDamage() []cold.Damage
}

// Options configure an audit. Groups, Objects, Every and Log are required.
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

	Notes Notes           // if nil, findings stay on this node
	Self  string          // this member's id
	Peers func() []string // the other members; nil on a standalone node
	Own   objstore.Store  // this member's copies, if each member keeps its own
}

// Auditor tracks the objects and roots that are suspected or confirmed to be missing or damaged.
// The zero value is ready, and methods may be called concurrently.
type Auditor struct {
	mu           sync.Mutex
	suspects     map[string]suspect
	objects      map[string]cold.Damage // objects confirmed missing or damaged
	suspectRoots map[uint32]bool        // groups whose root is to be checked
	roots        map[uint32]bool        // groups whose root is confirmed missing or damaged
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

// Resume restores the list of missing or damaged objects, as the Objects method returned it before
// a restart.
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

// Run performs the audit until ctx is done. Every second, it checks the objects that are suspected
// to be missing or damaged. At the interval o.Every, it rechecks the confirmed losses, checks
// suspect roots, and spot-checks one of the groups that this node leads.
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
			c.publish(ctx)
			c.recheckIfAsked(ctx)
		case <-rarely.C:
			c.recheck(ctx)
		}
		if o.Lost != nil {
			o.Lost(a.lostIDs())
		}
	}
}

func (c *checker) recheck(ctx context.Context) {
	notes := c.adopt()
	c.recheckObjects(ctx)
	c.retract(ctx, notes)
	c.checkRoots(ctx)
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

func (c *checker) recheckIfAsked(ctx context.Context) {
	c.mu.Lock()
	done := c.rechecked
	c.rechecked = nil
	c.mu.Unlock()
	if done == nil {
		return
	}
	defer close(done)
	lost := len(c.Auditor.Roots())
	c.recheck(ctx)
	for len(c.Auditor.Roots()) < lost { // one round checks only some roots
		lost = len(c.Auditor.Roots())
		c.checkRoots(ctx)
	}
}

func (a *Auditor) lostIDs() (ids map[coldobject.ID]bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for key := range a.objects {
		if id, ok := coldobject.ParseKey(key); ok {
			set(&ids, id, true)
		}
	}
	return ids
}

func set[K comparable, V any](m *map[K]V, key K, value V) {
	if *m == nil {
		*m = make(map[K]V)
	}
	(*m)[key] = value
}

// checkTimeout bounds the check of one object or root.
const checkTimeout = 10 * time.Second

// searchTimeout bounds a check that may have to read all of an object.
const searchTimeout = time.Minute

// checker holds the state of Run's goroutine.
type checker struct {
	*Auditor
	Options
	turn int // round-robin counter that selects the next group to spot-check

	proven map[string]cold.Damage // findings that the list may still lack
}

func (c *checker) checkSuspects(ctx context.Context) {
	for _, d := range c.Groups.TakeDamage() {
		c.Report(d)
	}
	c.mu.Lock()
	suspects := slices.Collect(maps.Values(c.suspects))
	c.mu.Unlock()
	for _, s := range suspects[:min(len(suspects), batch)] {
		// An error drops the suspect; the next failed read reports it again.
		lost, _ := c.lost(ctx, &s.Damage)
		c.mu.Lock()
		delete(c.suspects, s.Key)
		switch {
		case lost && !s.failed:
			c.suspects[s.Key] = suspect{s.Damage, true}
		case lost && len(c.objects) < maxFindings:
			set(&c.objects, s.Key, s.Damage)
			set(&c.proven, s.Key, s.Damage)
		}
		c.mu.Unlock()
		if lost && s.failed {
			c.Log.Error("a cold object that streams need is missing or damaged", "object", s.Key)
		}
	}
}

// recheckObjects checks the objects that are recorded as lost, and forgets those that are readable
// again or no longer needed.
//
// Checking an object that a stream still references costs a request to the store. To limit these
// requests, a call skips referenced objects once it has found 16 objects (the constant batch) to be
// still lost. Objects that no stream references are never skipped, because the check may show that
// they are no longer needed and can be forgotten.
func (c *checker) recheckObjects(ctx context.Context) {
	findings, requests := c.Auditor.Objects(), 0
	rand.Shuffle(len(findings), func(i, j int) { findings[i], findings[j] = findings[j], findings[i] })
	for _, d := range findings {
		if id, _ := coldobject.ParseKey(d.Key); requests >= batch && c.Groups.Refers(id) {
			continue
		}
		lost, err := c.lost(ctx, &d)
		if err != nil {
			return
		}
		if lost {
			requests++
			set(&c.proven, d.Key, d)
			continue
		}
		c.mu.Lock()
		delete(c.objects, d.Key)
		delete(c.proven, d.Key)
		c.mu.Unlock()
		c.Log.Info("a lost cold object is readable again or no longer needed", "object", d.Key)
	}
}

// lost reports whether an object is needed and is damaged or missing. If so, it sets d to the
// damage as it is now. An error means that the check was inconclusive.
func (c *checker) lost(ctx context.Context, d *cold.Damage) (bool, error) {
	timeout := checkTimeout
	if d.Anywhere {
		timeout = searchTimeout
	}
	ctx, cancel := context.WithTimeout(objstore.ReadOnce(ctx), timeout)
	defer cancel()
	id, _ := coldobject.ParseAnyKey(d.Key)
	if needed, err := c.needed(ctx, id, d.Key); !needed {
		return false, err
	}
	now, err := c.read(ctx, *d)
	if !cold.IsLost(err) {
		return false, err
	}
	*d = now
	return c.stillNeeded(ctx, id, d.Key)
}

// stillNeeded calls c.needed again after the replicas have caught up.
func (c *checker) stillNeeded(ctx context.Context, id coldobject.ID, key string) (bool, error) {
	if c.CatchUp == nil {
		return true, nil
	}
	if err := c.CatchUp(ctx, key); err != nil {
		return false, err
	}
	return c.needed(ctx, id, key)
}

// needed reports whether this node needs an object. It does in two cases:
//   - a stream in one of the node's replicas has data in the object;
//   - the node leads the object's group, and the object holds tables or metadata entries of that
//     group's checkpoint.
func (c *checker) needed(ctx context.Context, id coldobject.ID, key string) (bool, error) {
	if key == id.Key() && c.Groups.Refers(id) {
		return true, nil
	}
	if c.Options.Roots == nil || !slices.Contains(c.Groups.Led(), id.Group) {
		return false, nil
	}
	root, err := manifest.ReadRoot(ctx, c.Options.Roots, id.Group)
	if manifest.IsLost(err) {
		return false, nil
	}
	return err == nil && slices.Contains(root.Keys(), key), err
}

// read repeats the read that found damage; see cold.Damage.Check. A damaged copy of this member
// counts even if another member can serve the read. An absent one does not, since members fetch
// their copies in the background.
func (c *checker) read(ctx context.Context, d cold.Damage) (cold.Damage, error) {
	if c.Own != nil && !d.Missing() {
		if now, err := d.Check(ctx, c.Own); !errors.Is(err, objstore.ErrNotFound) {
			return now, err
		}
	}
	return d.Check(ctx, c.Options.Objects)
}

// checkRoots looks for missing or damaged roots among the groups that this node leads. Each call
// spot-checks one group, taking the groups in turn. It also checks a limited number of suspect
// roots. A group's root is suspect if any of these holds:
//   - a conditional write of the root failed with a conflict;
//   - this process has not checkpointed the group yet, so no successful write shows that the root
//     is intact;
//   - an earlier check found the root missing or damaged.
func (c *checker) checkRoots(ctx context.Context) {
	if c.Options.Roots == nil {
		return
	}
	led := c.Groups.Led()
	c.mu.Lock()
	maps.DeleteFunc(c.roots, func(group uint32, _ bool) bool { return !slices.Contains(led, group) })
	due := slices.DeleteFunc(slices.Clone(led), func(group uint32) bool {
		return !c.suspectRoots[group] && !c.roots[group] && c.Groups.Checkpointed(group)
	})
	clear(c.suspectRoots)
	c.mu.Unlock()
	if len(led) == 0 {
		return
	}
	c.turn++
	next := led[c.turn%len(led)]
	root, err := c.checkRoot(ctx, next)
	if root != nil {
		c.sample(ctx, root)
	}
	rand.Shuffle(len(due), func(i, j int) { due[i], due[j] = due[j], due[i] })
	for _, group := range due[:min(len(due), batch)] {
		if err == nil && group != next {
			_, err = c.checkRoot(ctx, group)
		}
	}
}

// checkRoot reads a group's root, and records in c.roots whether the root is lost (missing or
// damaged). It returns the root, or nil if the root is unreadable. An error means that the check
// was inconclusive.
func (c *checker) checkRoot(ctx context.Context, group uint32) (*manifest.Root, error) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	// Ask before the read, because the first root may be written meanwhile.
	written := c.Groups.Checkpointed(group)
	root, err := manifest.ReadRoot(ctx, c.Options.Roots, group)
	if errors.Is(err, formats.ErrNewer) {
		c.Log.Error("the manifest root of a group has a newer format; the group gets no checkpoints", "group", group, "error", err)
	} else if err != nil && !manifest.IsLost(err) {
		return nil, err
	}
	lost := manifest.IsLost(err) && (written || !errors.Is(err, objstore.ErrNotFound))
	c.mu.Lock()
	known := c.roots[group]
	delete(c.roots, group)
	if lost {
		set(&c.roots, group, true)
	}
	c.mu.Unlock()
	if lost && !known {
		c.Log.Error("the manifest root of a group is missing or damaged; the group cannot be restored", "group", group, "error", err)
	}
	return root, nil
}

// sample checks two random objects: it reads a block of one that the root references, and a byte of
// one that the group's streams reference.
func (c *checker) sample(ctx context.Context, root *manifest.Root) {
	var reads []cold.Damage
	if all := root.Keys(); len(all) > 0 {
		reads = append(reads, blockIn(root, all[rand.N(len(all))]))
	}
	if all := c.Groups.Objects(root.Group); len(all) > 0 {
		reads = append(reads, cold.Damage{Key: all[rand.N(len(all))].Key()})
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	for _, d := range slices.CompactFunc(reads, func(a, b cold.Damage) bool { return a.Key == b.Key }) {
		if _, err := c.read(ctx, d); errors.Is(err, objstore.ErrNotFound) {
			c.NotFound(d.Key)
		} else if cold.IsLost(err) {
			c.Report(d)
		}
	}
}

// blockIn returns the read of a random block of a root's tables in an object. If there is none, it
// reads the first byte.
func blockIn(root *manifest.Root, key string) cold.Damage {
	read, blocks := cold.Damage{Key: key}, 0
	id, _ := coldobject.ParseAnyKey(key)
	for _, t := range root.Tables {
		for _, b := range t.Blocks {
			if b.Object != id.Object {
				continue
			}
			if blocks++; rand.N(blocks) == 0 {
				read.Offset, read.Length = b.Offset, uint64(b.Length)
			}
		}
	}
	return read
}
