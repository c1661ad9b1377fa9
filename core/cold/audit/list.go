package audit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"ursula/core/cold"
	"ursula/core/cold/coldobject"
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

// Notes is the part of the list of damage that is in the node's replicas.
type Notes interface {
	// Damage returns the notes of all replicas. It does not block.
	Damage() []cold.DamageNote
	// Referring returns the groups whose replicas reference an object. It does not block.
	Referring(id coldobject.ID) []uint32
	// Commit proposes a command to a group, and waits for the result.
	Commit(ctx context.Context, group uint32, c *stream.Command) error
}

// publish adds the findings that were proven since its last success to the list. A finding goes to
// the group that owns the object, and to each one that shares it.
func (c *checker) publish(ctx context.Context) {
	if c.Notes == nil || len(c.proven) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	listed, sizes := make(map[string][]uint32), make(map[uint32]int)
	for _, n := range c.Notes.Damage() {
		listed[n.EntryKey()] = append(listed[n.EntryKey()], n.Group)
		sizes[n.Group]++
	}
	for _, key := range slices.Sorted(maps.Keys(c.proven)) {
		note, done := cold.DamageNote{Damage: c.proven[key]}, true
		if c.Own != nil {
			note.Member = c.Self
		}
		id, _ := coldobject.ParseAnyKey(key)
		for _, note.Group = range slices.Compact(append([]uint32{id.Group}, c.Notes.Referring(id)...)) {
			if sizes[note.Group] >= cold.MaxDamageNotes || slices.Contains(listed[note.EntryKey()], note.Group) {
				continue
			}
			sizes[note.Group]++
			err := c.Notes.Commit(ctx, note.Group, note.Add())
			done = done && (err == nil || errors.Is(err, stream.ErrMetadataConflict))
		}
		if done {
			delete(c.proven, key)
		}
		if ctx.Err() != nil {
			return
		}
	}
}

// adopt makes findings of the notes that this node has to recheck, and returns those notes. A
// member rechecks its own copies, and a group's leader the store. The result also has the notes of
// former members, which are no findings.
func (c *checker) adopt() (notes []cold.DamageNote) {
	if c.Notes == nil {
		return nil
	}
	led := c.Groups.Led()
	for _, n := range c.Notes.Damage() {
		switch leads := slices.Contains(led, n.Group); {
		case c.rechecks(n) && (leads || n.Member != ""):
			c.Resume([]cold.Damage{n.Damage})
			notes = append(notes, n)
		case leads && (c.Peers == nil || !slices.Contains(c.Peers(), n.Member)):
			notes = append(notes, n)
		}
	}
	return notes
}

// rechecks reports whether a note is about a copy that this node can read.
func (c *checker) rechecks(n cold.DamageNote) bool { return n.Member == "" || n.Member == c.Self }

// retract removes those of the adopted notes from the list that are no findings.
func (c *checker) retract(ctx context.Context, notes []cold.DamageNote) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	for _, n := range notes {
		c.mu.Lock()
		_, found := c.objects[n.Key]
		full := len(c.objects) >= maxFindings // the note may not have been adopted
		c.mu.Unlock()
		if (!c.rechecks(n) || !found && !full) && ctx.Err() == nil {
			// After a failure, the next round finds the note again.
			_ = c.Notes.Commit(ctx, n.Group, n.Remove())
		}
	}
}
