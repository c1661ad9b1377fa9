package audit

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"ursula/core/base/formats"
	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/cold/objcheck"
	"ursula/core/objstore"
)

// checker holds the state of Run's goroutine.
type checker struct {
	*Auditor
	Options
	turn int // round-robin counter that selects the next group to spot-check

	// needs caches what groups need, until a recheck finds no note. Unless a group is in current,
	// its root must be read again.
	needs   map[uint32]*cold.Needs
	current map[uint32]needsRead
}

// checkTimeout bounds the check of one object or root.
const checkTimeout = 10 * time.Second

// searchTimeout bounds a check that may have to read all of an object.
const searchTimeout = time.Minute

// needsTimeout bounds the reading of a group's backups.
const needsTimeout = 5 * time.Minute

func (c *checker) recheck(ctx context.Context) {
	c.recheckObjects(ctx)
	c.refreshView(&c.Options)
	c.checkRoots(ctx)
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

func idsOf(objects []cold.Damage) (ids map[coldobject.ID]bool) {
	for _, d := range objects {
		if id, ok := coldobject.ParseKey(d.Key); ok {
			set(&ids, id, true)
		}
	}
	return ids
}

// needsRead is the result of cold.ReadNeeds.
type needsRead struct {
	needs *cold.Needs
	err   error
}

func (c *checker) checkSuspects(ctx context.Context) {
	c.takeReports(c.Groups)
	known := c.Auditor.Objects()
	c.mu.Lock()
	for _, d := range known {
		if !d.Missing() || c.suspects[d.Key].Missing() {
			delete(c.suspects, d.Key)
		}
	}
	suspects := slices.Collect(maps.Values(c.suspects))
	c.mu.Unlock()
	clear(c.current)
	var proven []cold.DamageNote
	for _, s := range suspects[:min(len(suspects), batch)] {
		// An error drops the suspect; the next failed read reports it again.
		notes, _ := c.lost(ctx, s.Damage, nil)
		c.mu.Lock()
		delete(c.suspects, s.Key)
		if len(notes) > 0 && !s.failed {
			c.suspects[s.Key] = suspect{notes[0].Damage, true}
		} else if len(notes) > 0 {
			c.unlisted++
		}
		c.mu.Unlock()
		if len(notes) > 0 && s.failed {
			c.Log.Error("a cold object that streams need is missing or damaged", "object", s.Key, "backups_only", notes[0].BackupOnly)
			proven = append(proven, notes...)
		}
	}
	c.record(ctx, proven)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unlisted = 0
}

// recheckObjects removes the notes of objects that are readable again or no longer needed. To limit
// the requests to the store, it stops reading objects once a batch of them is still lost or
// unreadable.
func (c *checker) recheckObjects(ctx context.Context) {
	byKey, obsolete, sizes := c.ownNotes()
	if clear(c.current); len(byKey) == 0 {
		c.needs = nil
	}
	keys, reads := slices.Sorted(maps.Keys(byKey)), batch
	rand.Shuffle(len(keys), func(i, j int) { keys[i], keys[j] = keys[j], keys[i] })
	var proven []cold.DamageNote
	for _, key := range keys {
		notes, read := byKey[key], reads > 0
		// A check for absence would not find damage.
		d := notes[max(0, slices.IndexFunc(notes, func(n cold.DamageNote) bool { return !n.Missing() }))].Damage
		var due []cold.DamageNote
		var err error
		if read {
			due, err = c.lost(ctx, d, notes)
		} else {
			due = c.needed(ctx, d, notes)
		}
		if objcheck.IsWithheld(err) {
			reads--
			continue
		} else if err != nil {
			break
		}
		if len(due) == 0 {
			c.Log.Info("a lost cold object is readable again or no longer needed", "object", key)
		} else if read {
			proven, reads = append(proven, due...), reads-1
		}
		for _, n := range notes {
			switch i := slices.IndexFunc(due, func(m cold.DamageNote) bool { return m.Group == n.Group }); {
			case i < 0, n.Listed() && due[i].BackupOnly && !due[i].Fits(sizes[n.Group]-1, cold.MaxDamageNotes):
				obsolete = append(obsolete, n)
				sizes[n.Group]--
			case !n.Listed() && !read:
				proven = append(proven, due[i]) // what needs it may have changed
			}
		}
	}
	c.retract(ctx, obsolete)
	c.record(ctx, proven)
}

// lost returns the notes that are due if an object is needed, and is damaged or missing. They have
// the damage as it is now. An error means that the check was inconclusive.
func (c *checker) lost(ctx context.Context, d cold.Damage, known []cold.DamageNote) ([]cold.DamageNote, error) {
	if len(c.needed(ctx, d, known)) == 0 {
		return nil, nil
	}
	timeout := checkTimeout
	if d.Anywhere {
		timeout = searchTimeout
	}
	reading, cancel := context.WithTimeout(objstore.ReadOnce(ctx), timeout)
	defer cancel()
	d, err := c.read(reading, d)
	if !manifest.IsLost(err) {
		return nil, err
	}
	// The object may have been deleted rightly since the replicas or the root were read.
	if clear(c.current); c.CatchUp != nil {
		if err := c.CatchUp(reading, d.Key); err != nil {
			return nil, err
		}
	}
	return c.needed(ctx, d, known), nil
}

// needed returns a note for each group that needs an object, and for the owner of one that streams
// need. Roots and backups cost requests, so it reads only those of the groups that have one of the
// known notes, and of the owner if this node leads it. A group whose needs cannot all be read keeps
// a known note, and does not hold up the others.
func (c *checker) needed(ctx context.Context, d cold.Damage, known []cold.DamageNote) (due []cold.DamageNote) {
	id, _ := coldobject.ParseAnyKey(d.Key)
	streams := false
	for _, r := range c.Groups.Replicas() {
		need := cold.Need{Streams: cold.StreamsNeed(r, d.Key)}
		if !need.Streams && (r.ID() == id.Group && slices.Contains(c.Groups.Led(), id.Group) || hasGroup(known, r.ID())) {
			needs, err := c.needsOf(ctx, r)
			if needs != nil {
				need = needs.Of(d.Key)
			}
			i := slices.IndexFunc(known, func(n cold.DamageNote) bool { return n.Group == r.ID() })
			if err != nil && !need.Any() && i >= 0 {
				due = append(due, cold.DamageNote{Damage: d, Group: r.ID(), BackupOnly: needs != nil || known[i].BackupOnly})
			}
		}
		if streams = streams || need.Streams; need.Any() {
			due = append(due, cold.DamageNote{Damage: d, Group: r.ID(), BackupOnly: need.BackupOnly()})
		}
	}
	if streams && !hasGroup(due, id.Group) {
		due = append(due, cold.DamageNote{Damage: d, Group: id.Group})
	}
	return due
}

func hasGroup(notes []cold.DamageNote, group uint32) bool {
	return slices.ContainsFunc(notes, func(n cold.DamageNote) bool { return n.Group == group })
}

// needsOf is cold.ReadNeeds, with a cache.
func (c *checker) needsOf(ctx context.Context, r Replica) (*cold.Needs, error) {
	if read, ok := c.current[r.ID()]; ok {
		return read.needs, read.err
	}
	ctx, cancel := context.WithTimeout(ctx, needsTimeout)
	defer cancel()
	needs, err := cold.ReadNeeds(ctx, c.Options.Objects, c.Options.Roots, r, c.needs[r.ID()])
	if needs != nil {
		set(&c.needs, r.ID(), needs)
	}
	set(&c.current, r.ID(), needsRead{needs, err})
	return needs, err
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
		if outage := err != nil && !objcheck.IsWithheld(err); !outage && group != next {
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
		} else if manifest.IsLost(err) {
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
