package audit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"ursula/core/cold"
	"ursula/core/replication/forward"
	"ursula/core/stream"
)

// Cluster reads the metadata entries of all groups, including those without a replica on this node.
type Cluster interface {
	// Each calls do concurrently for every group.
	Each(ctx context.Context, do func(ctx context.Context, group uint32) error) error
	// Metadata returns a group's entries whose keys have the prefix. The read is linearizable.
	Metadata(ctx context.Context, group uint32, prefix string) ([]forward.Entry, error)
}

// List returns the list of damage of the whole cluster, sorted by group and key. After a split,
// several groups may have a note of one object. List fails if a group has no leader.
func List(ctx context.Context, c Cluster) (all []cold.DamageNote, err error) {
	var mu sync.Mutex
	err = c.Each(ctx, func(ctx context.Context, group uint32) error {
		notes, err := ListGroup(ctx, c, group)
		mu.Lock()
		defer mu.Unlock()
		all = append(all, notes...)
		return err
	})
	slices.SortFunc(all, func(a, b cold.DamageNote) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.EntryKey(), b.EntryKey()))
	})
	return all, err
}

// ListGroup returns one group's part of the list of damage.
func ListGroup(ctx context.Context, c Cluster, group uint32) (notes []cold.DamageNote, err error) {
	entries, err := c.Metadata(ctx, group, cold.DamageNotes)
	for _, e := range entries {
		note, err := cold.ReadDamageNote(group, e.Value, e.Version)
		if err != nil {
			return notes, fmt.Errorf("metadata entry %s: %w", e.Key, err)
		}
		notes = append(notes, note)
	}
	return notes, err
}

// ErrLastCopy refuses an operation that would remove the last good copy of damaged data.
var ErrLastCopy = errors.New("the last good copy of damaged data is at stake")

// LastCopy returns an ErrLastCopy that says what is at stake, and what to do.
func LastCopy(format string, args ...any) error {
	return fmt.Errorf("%w: %s: run ursula ctl cold repair first, or add --accept-loss to give the data up",
		ErrLastCopy, fmt.Sprintf(format, args...))
}

// Objects returns the missing or damaged objects that this node's replicas knew of about a second
// ago, sorted by key. It leaves out the bad copies of other members, and does not wait for a
// replica. The caller must not modify the result.
func (a *Auditor) Objects() []cold.Damage {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.view
}

// refreshView updates and returns the result of Objects.
func (a *Auditor) refreshView(o *Options) (all []cold.Damage) {
	a.refreshing.Lock()
	defer a.refreshing.Unlock()
	for _, r := range o.Groups.Replicas() {
		for _, n := range r.Damage() {
			if o.canRead(n) {
				all = append(all, n.Damage)
			}
		}
	}
	slices.SortFunc(all, func(x, y cold.Damage) int { return cmp.Compare(x.Key, y.Key) })
	all = slices.CompactFunc(all, func(x, y cold.Damage) bool { return x.Key == y.Key })
	a.mu.Lock()
	defer a.mu.Unlock()
	a.view = all
	return all
}

// canRead reports whether a note is about a copy that this node can read.
func (o *Options) canRead(n cold.DamageNote) bool { return n.Member == "" || n.Member == o.Self }

// Record adds damage that a group's leader has proven to the list, and waits for that. What it
// cannot commit stays in the replica's cold.Unrecorded. It fails only before Run.
func (a *Auditor) Record(ctx context.Context, notes []cold.DamageNote) error {
	o := a.options.Load()
	if o == nil {
		return errors.New("the node does not keep the list of damage yet")
	}
	o.record(ctx, notes)
	a.refreshView(o)
	return nil
}

// RecordAll is like Auditor.Record, but fails if a note for which the list has room is not
// committed, so that other members might not know of it. It needs only Groups and Commit.
func (o *Options) RecordAll(ctx context.Context, notes []cold.DamageNote) error {
	if uncommitted := o.record(ctx, notes); uncommitted > 0 {
		return fmt.Errorf("%d objects could not be added to the list of damage", uncommitted)
	}
	return nil
}

// partOf returns the unrecorded notes of a group, and the listed ones by entry key. Both are
// empty without a replica on this node; a later recheck repeats a failed commit to such a group.
func (o *Options) partOf(group uint32) part {
	p := part{new(cold.Unrecorded), make(map[string]cold.DamageNote)}
	for _, r := range o.Groups.Replicas() {
		if r.ID() != group {
			continue
		}
		p.unrecorded = r.Unrecorded()
		for _, n := range r.Damage() {
			if n.Listed() {
				p.listed[n.EntryKey()] = n
			}
		}
	}
	return p
}

type part struct {
	unrecorded *cold.Unrecorded
	listed     map[string]cold.DamageNote
}

// record commits the notes that the list lacks. Each one is unrecorded until then, so that the node
// acts on it even while a commit hangs. It gives up only when commits make no progress, because a
// cold.Unrecorded has room for few of the notes of a large loss. It returns the number of notes
// that fit into the list, and whose commit has failed.
func (o *Options) record(ctx context.Context, notes []cold.DamageNote) (uncommitted int) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stalled := time.AfterFunc(checkTimeout, cancel)
	defer stalled.Stop()
	parts := make(map[uint32]part)
	var due []cold.DamageNote
	for _, n := range notes {
		if _, ok := parts[n.Group]; !ok {
			parts[n.Group] = o.partOf(n.Group)
		}
		if o.Own != nil {
			n.Member = o.Self
		}
		p := parts[n.Group]
		// A note of absence is replaced, because its recheck would not find damage.
		if old, listed := p.listed[n.EntryKey()]; listed && (n.Missing() || !old.Missing()) {
			p.unrecorded.Remove(n)
		} else {
			n.Version, due = old.Version, append(due, n)
			p.unrecorded.Add(n)
		}
	}
	for _, n := range due {
		p := parts[n.Group]
		fits := n.Listed() || n.Fits(len(p.listed), cold.MaxDamageNotes)
		if fits && o.add(ctx, n) {
			p.listed[n.EntryKey()] = n
			p.unrecorded.Remove(n)
			stalled.Reset(checkTimeout)
			continue
		}
		p.unrecorded.Add(n) // the notes before it may have made room
		if fits {
			uncommitted++
		}
	}
	return uncommitted
}

// add commits a note, and reports whether the list has it.
func (o *Options) add(ctx context.Context, n cold.DamageNote) bool {
	if ctx.Err() != nil {
		return false
	}
	err := o.Commit(ctx, n.Group, n.Add())
	return err == nil || errors.Is(err, stream.ErrMetadataConflict)
}

// recordUnrecorded tries again to commit the unrecorded notes.
func (o *Options) recordUnrecorded(ctx context.Context) {
	var notes []cold.DamageNote
	for _, r := range o.Groups.Replicas() {
		notes = append(notes, r.Unrecorded().With(nil)...)
	}
	o.record(ctx, notes)
}

// ownNotes returns the notes that this node rechecks, by key: a member those of its own copies, and
// a group's leader those of the store. It also returns the notes of former members in the groups
// that it leads, and the number of listed notes by group.
func (o *Options) ownNotes() (byKey map[string][]cold.DamageNote, former []cold.DamageNote, sizes map[uint32]int) {
	led := o.Groups.Led()
	for _, r := range o.Groups.Replicas() {
		leads := slices.Contains(led, r.ID())
		for _, n := range r.Damage() {
			if n.Listed() {
				set(&sizes, n.Group, sizes[n.Group]+1)
			}
			switch {
			case o.canRead(n) && (leads || n.Member != "" || !n.Listed()):
				set(&byKey, n.Key, append(byKey[n.Key], n))
			case leads && (o.Peers == nil || !slices.Contains(o.Peers(), n.Member)):
				former = append(former, n)
			}
		}
	}
	return byKey, former, sizes
}

// retract removes notes. After a failure, the next recheck finds them again.
func (o *Options) retract(ctx context.Context, notes []cold.DamageNote) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	for _, n := range notes {
		if !n.Listed() {
			o.partOf(n.Group).unrecorded.Remove(n)
		} else if ctx.Err() == nil {
			_ = o.Commit(ctx, n.Group, n.Remove())
		}
	}
}
