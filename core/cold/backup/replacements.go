package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"ursula/core/cold"
	"ursula/core/cold/audit"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/cold/objcheck"
	"ursula/core/cold/rootcheck"
	"ursula/core/objstore"
)

// readsPerBatch is how many objects a replacementCheck reads between two reports of progress.
const readsPerBatch = 16

// findings is what the reads of a replacementCheck have shown. The checks of a deletion treat them
// like reports of nodes.
type findings struct {
	damage   []cold.DamageNote
	withheld []string            // keys of the objects of backups that the store does not deliver
	verified []manifest.BackupID // the backups that have passed, on which the deletion may count
}

// replacementCheck reads the objects that have to replace those of a backup that an operator
// deletes. Like rotation, it leaves out the objects that the backup needs itself.
//
// Only one goroutine may call run at a time. A further call skips the objects that have passed.
type replacementCheck struct {
	manager *Manager
	deleted manifest.BackupID
	passed  map[coldobject.ID]bool
	read    atomic.Int64 // len(passed), for other goroutines

	own   olderNeeds // of the deleted backup
	found findings
}

// run verifies the next newer backup that passes, or else the current state. For the newest backup,
// it also verifies the next older one that passes.
func (c *replacementCheck) run(ctx context.Context) (_ findings, err error) {
	c.found = findings{}
	all, err := c.manager.finished(ctx)
	if err != nil {
		return findings{}, err
	}
	position := slices.IndexFunc(all, func(s Status) bool { return s.id() == c.deleted })
	if position < 0 {
		return findings{}, nil // another request has deleted it
	}
	if c.own, err = readOlder(ctx, c.manager.Store, c.deleted); err != nil {
		return findings{}, fmt.Errorf("read backup %s: %w", c.deleted.Name, err)
	}
	newer, older := all[:position], all[position+1:]
	slices.Reverse(newer)
	err = c.verifyFirst(ctx, newer)
	if err == nil && len(c.found.verified) == 0 {
		err = c.verifyState(ctx)
	}
	if err == nil && len(newer) == 0 {
		err = c.verifyFirst(ctx, older)
	}
	return c.found, err
}

// verifyFirst verifies backups until one passes.
func (c *replacementCheck) verifyFirst(ctx context.Context, backups []Status) error {
	for _, s := range backups {
		if !s.Complete() {
			continue
		}
		passes, err := c.verifyBackup(ctx, s.id())
		if err != nil && !rootcheck.IsFault(err) {
			return fmt.Errorf("backup %s: %w", s.Name, err)
		}
		if passes {
			c.found.verified = append(c.found.verified, s.id())
			return nil
		}
	}
	return nil
}

func (c *replacementCheck) verifyBackup(ctx context.Context, id manifest.BackupID) (passes bool, _ error) {
	store := c.manager.Store
	if damage, err := c.manager.damageOfParts(ctx, id, nil); damage != "" || err != nil {
		return false, err
	}
	parts, err := manifest.ReadBackupParts(ctx, store, id)
	if err != nil {
		return false, err
	}
	passes = len(parts) > 0
	for _, part := range parts {
		faults, unread, err := c.verifyRoot(ctx, true, func() (*manifest.Root, error) {
			current, err := manifest.ReadBackup(ctx, store, id, part.Root.Group)
			if err != nil {
				return nil, err
			}
			return &current.Root, nil
		})
		if err != nil {
			return false, err
		}
		for _, fault := range faults {
			if !manifest.IsLost(fault) {
				c.found.withheld = append(c.found.withheld, fault.Key)
			}
		}
		passes = passes && len(faults) == 0 && unread == nil
	}
	return passes, nil
}

// verifyState verifies the current checkpoints. It refuses the deletion if it cannot tell which
// bytes are in danger.
func (c *replacementCheck) verifyState(ctx context.Context) error {
	groups, err := c.manager.groupIDs(ctx)
	if err != nil {
		return err
	}
	for _, group := range groups {
		faults, unread, err := c.verifyRoot(ctx, false, func() (*manifest.Root, error) {
			return manifest.ReadRoot(ctx, c.manager.Store, group)
		})
		if errors.Is(err, objstore.ErrNotFound) {
			continue // the group has no checkpoint yet
		} else if err != nil && !rootcheck.IsFault(err) {
			return fmt.Errorf("the checkpoint of group %d: %w", group, err)
		}
		for _, fault := range faults {
			if !manifest.IsLost(fault) {
				unread = cmp.Or(unread, fault.Err)
			}
		}
		if why := cmp.Or(err, unread); why != nil {
			return audit.LastCopy("the checkpoint of group %d cannot be read (%v), and backup %s may have its bytes", group, why, c.deleted.Name)
		}
	}
	return nil
}

// verifyRoot reads the objects that a root needs and the deleted backup does not, and records the
// lost ones. unread is the fault of tables that hide further objects. err includes that of load.
func (c *replacementCheck) verifyRoot(
	ctx context.Context, ofBackup bool, load func() (*manifest.Root, error),
) (faults []*rootcheck.Fault, unread, err error) {
	needs, err := c.needsOf(ctx, load)
	if err != nil {
		return nil, nil, err
	}
	if faults, err = c.readObjects(ctx, needs); err != nil {
		return nil, nil, err
	}
	if !sharesWithheldTable(ctx, c.manager.Store, needs, c.own.of(needs.Group)) {
		unread = needs.Unread
	}
	if len(faults) == 0 {
		return nil, unread, nil
	}
	readAll := len(faults) < cold.MaxDamageNotes
	// The reads may take hours, in which the root changes and its objects are rightly deleted.
	if needs, err = c.needsOf(ctx, load); err != nil {
		return nil, nil, err
	}
	faults = slices.DeleteFunc(faults, func(f *rootcheck.Fault) bool { return needs.Unread == nil && !needs.Has(f.Key) })
	if err := c.record(ctx, cold.DamageNote{Group: needs.Group, BackupOnly: ofBackup}, faults); err != nil {
		return nil, nil, err
	}
	if !readAll {
		return nil, nil, audit.LastCopy("group %d has too many unreadable objects to check, and backup %s may have their bytes",
			needs.Group, c.deleted.Name)
	}
	return faults, unread, nil
}

// needsOf fails in an outage.
func (c *replacementCheck) needsOf(ctx context.Context, load func() (*manifest.Root, error)) (rootcheck.Needs, error) {
	root, err := load()
	if err != nil {
		return rootcheck.Needs{}, err
	}
	needs := rootcheck.ReadNeeds(ctx, c.manager.Store, root)
	if needs.Unread != nil && !rootcheck.IsFault(needs.Unread) {
		return rootcheck.Needs{}, needs.Unread
	}
	return needs, nil
}

// readObjects stops once it has as many faults as a group can list.
func (c *replacementCheck) readObjects(ctx context.Context, needs rootcheck.Needs) (all []*rootcheck.Fault, _ error) {
	var keys []string
	for _, key := range c.own.lacks(needs.RootNeeds, 0) {
		if id, _ := coldobject.ParseAnyKey(key); !c.passed[id] {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	keys = slices.Compact(keys) // an object may have both tables and bytes of streams
	for batch := range slices.Chunk(keys, readsPerBatch) {
		faults, err := rootcheck.Faults(ctx, c.manager.Store, batch, rootcheck.Whole)
		if err != nil {
			return nil, err
		}
		for _, key := range batch {
			if !slices.ContainsFunc(faults, func(f *rootcheck.Fault) bool { return f.Key == key }) {
				id, _ := coldobject.ParseAnyKey(key)
				c.passed[id] = true
			}
		}
		c.read.Store(int64(len(c.passed)))
		if all = append(all, faults...); len(all) >= cold.MaxDamageNotes {
			break
		}
	}
	return all, nil
}

// record adds the lost objects to the findings and to the list of damage, where a repair and the
// alerts find them. note has the fields that they share.
func (c *replacementCheck) record(ctx context.Context, note cold.DamageNote, faults []*rootcheck.Fault) error {
	var notes []cold.DamageNote
	for _, fault := range faults {
		if !manifest.IsLost(fault) {
			continue
		}
		note.Damage = cold.Damage{Key: fault.Key, Anywhere: objcheck.Of(fault) == objcheck.Damaged}
		// With the place of the damage, each later check takes one request.
		if located, err := note.Check(ctx, c.manager.Store); manifest.IsLost(err) {
			note.Damage = located
		}
		notes = append(notes, note)
	}
	c.found.damage = append(c.found.damage, notes...)
	if len(notes) == 0 || c.manager.Record == nil {
		return nil
	}
	return c.manager.Record(ctx, notes)
}

// groupIDs returns the ids of all groups, in order.
func (m *Manager) groupIDs(ctx context.Context) (ids []uint32, _ error) {
	var mu sync.Mutex
	err := m.Groups.Each(ctx, func(_ context.Context, group uint32) error {
		mu.Lock()
		defer mu.Unlock()
		ids = append(ids, group)
		return nil
	})
	slices.Sort(ids)
	return ids, err
}
