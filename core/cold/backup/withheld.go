package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/deletion"
	"ursula/core/cold/manifest"
	"ursula/core/cold/objcheck"
	"ursula/core/cold/rootcheck"
	"ursula/core/objstore"
)

// maxProbes limits the data objects that are probed before the deletion of one backup, apart from
// those that nodes have reported. Each group has an equal share.
const maxProbes = 10_000

// readNeeds reads the parts of a backup, and their tables.
func readNeeds(ctx context.Context, store objstore.Conditional, id manifest.BackupID) ([]rootcheck.Needs, error) {
	parts, err := manifest.ReadBackupParts(ctx, store, id)
	if err != nil {
		return nil, err
	}
	var all []rootcheck.Needs
	for _, part := range parts {
		all = append(all, rootcheck.ReadNeeds(ctx, store, &part.Root))
	}
	return all, nil
}

// reportedWithheld returns the keys of Manager.Withheld.
func (m *Manager) reportedWithheld() []string {
	if m.Withheld == nil {
		return nil
	}
	return m.Withheld()
}

// doubtfulKeys returns the keys of the objects that are reported as withheld, or hold up rotation.
// The latter may never reach the list of damage: an auditor lists only what the replicas of its own
// node need.
func (s *Scheduler) doubtfulKeys() []string {
	return slices.Concat(s.Manager.reportedWithheld(), s.obstacles)
}

// noteObstacle remembers the object whose read has held up a rotation, and reports its damage. Each
// rotation probes it again, even if it is no longer among the newest, until a successor clears it.
func (s *Scheduler) noteObstacle(err error) {
	var damage cold.Damage
	if fault, ok := errors.AsType[*rootcheck.Fault](err); ok {
		damage = cold.Damage{Key: fault.Key, Index: true}
	} else if table, ok := errors.AsType[*coldobject.CorruptionError](err); ok {
		damage = cold.Damage{Key: table.Object, Anywhere: true}
	} else {
		return
	}
	if !slices.Contains(s.obstacles, damage.Key) {
		s.obstacles = append(s.obstacles, damage.Key)
	}
	// The store itself reports a missing object.
	if s.Report != nil && objcheck.Of(err) == objcheck.Damaged {
		s.Report(damage)
	}
}

// markWithheld sets Status.Withheld of the intact backups that need a withheld object. It begins
// with the newest, because there may be too little time for all.
func (m *Manager) markWithheld(ctx context.Context, all []Status) {
	reported := m.reportedWithheld()
	var intact []*Status
	for i := range all {
		if all[i].intact() {
			intact = append(intact, &all[i])
		}
	}
	slices.SortFunc(intact, func(a, b *Status) int { return cmp.Compare(b.Request, a.Request) })
	for _, s := range intact {
		err := m.checkObjects(ctx, s.id(), reported)
		if objcheck.IsWithheld(err) {
			s.Withheld = err.Error()
		} else if err != nil {
			s.Unchecked = err.Error()
		}
	}
}

// checkObjects returns an error if a backup needs one of the reported objects, and the store does
// not deliver it. Without keys, it reads nothing.
func (m *Manager) checkObjects(ctx context.Context, id manifest.BackupID, reported []string) error {
	if len(reported) == 0 {
		return nil
	}
	parts, err := readNeeds(ctx, m.Store, id)
	if err != nil {
		return err
	}
	for _, part := range parts {
		if part.Unread != nil {
			return part.Unread
		}
		needed := onlyIn(part.RootNeeds, deletion.RootNeeds{}, reported)
		if err := rootcheck.Require(ctx, m.Store, needed, rootcheck.Footer); err != nil {
			return err
		}
	}
	return nil
}

// successor is the newest backup with intact parts, during one rotation. It replaces an older
// backup only if the store delivers the objects that it needs and the older one does not.
//
// A withheld object that both need keeps both from being restored, so it is no reason to keep the
// older one. Otherwise one such object would fill the record, and so stop new backups.
type successor struct {
	id        manifest.BackupID
	store     objstore.Conditional
	parts     []rootcheck.Needs
	reported  []string        // see Scheduler.doubtfulKeys
	delivered map[string]bool // the keys that have passed a probe
}

func (s *Scheduler) readSuccessor(ctx context.Context, id manifest.BackupID) (*successor, error) {
	parts, err := readNeeds(ctx, s.Manager.Store, id)
	if err != nil {
		return nil, fmt.Errorf("read backup %s: %w", id.Name, err)
	}
	return &successor{
		id: id, store: s.Manager.Store, parts: parts, reported: s.doubtfulKeys(),
		delivered: make(map[string]bool),
	}, nil
}

// clears reports whether an object has passed a probe, or the successor is known not to need it.
func (n *successor) clears(key string) bool {
	mayNeed := func(part rootcheck.Needs) bool { return part.Unread != nil || part.Has(key) }
	return n.delivered[key] || !slices.ContainsFunc(n.parts, mayNeed)
}

// checkReplaces returns an error unless the successor replaces an older backup.
func (n *successor) checkReplaces(ctx context.Context, older manifest.BackupID) error {
	// What cannot be read of the older backup excuses no object, so an error only adds probes.
	olderParts, _ := readNeeds(ctx, n.store, older)
	olderNeeds := make(map[uint32]deletion.RootNeeds)
	for _, part := range olderParts {
		olderNeeds[part.Group] = part.RootNeeds
	}
	var keys []string
	for _, part := range n.parts {
		shared := olderNeeds[part.Group]
		if part.Unread != nil && !sharesWithheldTable(ctx, n.store, part, shared) {
			return part.Unread
		}
		keys = append(keys, onlyIn(part.RootNeeds, shared, slices.Concat(n.reported, part.Keys))...)
		keys = append(keys, newestOnlyIn(part.RootNeeds, shared, maxProbes/len(n.parts))...)
	}
	slices.Sort(keys)
	keys = slices.DeleteFunc(slices.Compact(keys), func(key string) bool { return n.delivered[key] })
	if err := rootcheck.Require(ctx, n.store, keys, rootcheck.Footer); err != nil {
		return err
	}
	for _, key := range keys {
		n.delivered[key] = true
	}
	return nil
}

// sharesWithheldTable reports whether a part cannot be read because of a withheld object that an
// older part needs too.
func sharesWithheldTable(ctx context.Context, store objstore.Store, part rootcheck.Needs, older deletion.RootNeeds) bool {
	if !objcheck.IsWithheld(part.Unread) {
		return false
	}
	for _, key := range part.Keys {
		if older.Has(key) && objcheck.IsWithheld(objcheck.Probe(ctx, store, key)) {
			return true
		}
	}
	return false
}

// onlyIn returns those of the keys that needs has, and other has not.
func onlyIn(needs, other deletion.RootNeeds, keys []string) (found []string) {
	for _, key := range keys {
		if needs.Has(key) && !other.Has(key) {
			found = append(found, key)
		}
	}
	return found
}

// newestOnlyIn returns the keys of the newest data objects that needs has, and other has not.
func newestOnlyIn(needs, other deletion.RootNeeds, limit int) (found []string) {
	for _, object := range slices.Backward(needs.Objects) {
		if len(found) == limit {
			break
		}
		if key := coldobject.Of(needs.Group, object).Key(); !other.Has(key) {
			found = append(found, key)
		}
	}
	return found
}
