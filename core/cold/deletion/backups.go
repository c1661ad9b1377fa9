package deletion

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"ursula/core/cold/backup/complete"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/cold/objcheck"
	"ursula/core/objstore"
	"ursula/core/stream"
)

type partID struct {
	backup manifest.BackupID
	group  uint32
}

// partNeeds is what the tables of a backup's part say.
type partNeeds struct {
	tables digest // a part can be replaced while the backup is written
	// objects holds the part's RootNeeds.Objects. For another group's part, it holds only those
	// that the checked group has created.
	objects numbers
}

// errUnread means that a gate check has no time left for the tables of a part.
var errUnread = errors.New("the part's tables are not read yet")

// readBackups reads the backups that the store or the state has.
func (i *gateCheck) readBackups(ctx context.Context) error {
	parts, err := listParts(ctx, i.Documents)
	if err != nil {
		return err
	}
	maps.DeleteFunc(i.parts, func(p partID, _ partNeeds) bool { return !slices.Contains(parts[p.backup], p.group) })
	// If some must wait, the newest go first. They may need the most candidates, and the newest
	// one's age is a metric.
	for _, id := range slices.SortedFunc(maps.Keys(parts), func(a, b manifest.BackupID) int { return cmp.Compare(b.Request, a.Request) }) {
		groups := parts[id]
		if err := i.readBackup(ctx, id, groups); err != nil {
			return fmt.Errorf("backup %s: %w", id.Name, err)
		}
		if i.request.Backups[id] != 0 {
			i.checkComplete(ctx, Parts{id, len(groups)})
		}
	}
	var anywhere map[manifest.BackupID][]uint32 // a change of store copies the parts last
	for id, to := range i.request.Backups {
		if to == 0 {
			delete(i.found.Backups, id)
		}
		if to == 0 || slices.Contains(parts[id], i.request.Group) {
			continue
		}
		if anywhere == nil && !i.predating[id] {
			anywhere, err = listParts(objstore.ListAll(ctx), i.Objects)
		}
		if err == nil { // a former store that does not answer must not stop deletions
			i.found.Backups[id] = Backup{Damaged: i.lacksPart(ctx, id, anywhere[id])}
		}
		if !i.predating[id] { // the part is lost, or not copied yet
			i.keepUpTo(to, Veto{Group: i.request.Group, Backup: id.Name})
		}
	}
	return nil
}

// checkComplete records whether all groups have written their parts of a backup, and lacked no
// object then.
func (i *gateCheck) checkComplete(ctx context.Context, p Parts) {
	whole, known := i.request.Complete[p]
	if !known && p.Count >= i.Identity.Groups {
		verdict, err := complete.Judge(ctx, i.Documents, i.Identity, p.Backup)
		if err != nil || verdict.Parts == nil {
			return // another group's part must not stop deletions
		}
		p.Count, whole = len(verdict.Parts), verdict.Good()
	}
	i.found.Complete[p] = whole
}

// listParts returns the groups that have a part in each backup, in order. The map is not nil, even
// after an error.
func listParts(ctx context.Context, store objstore.Store) (map[manifest.BackupID][]uint32, error) {
	parts := make(map[manifest.BackupID][]uint32)
	for object, err := range store.List(ctx, manifest.BackupsPrefix) {
		if err != nil {
			return parts, err
		}
		if id, group, ok := manifest.ParseBackupKey(object.Key); ok {
			parts[id] = append(parts[id], group)
		}
	}
	return parts, nil
}

// lacksPart reports whether the group has certainly written a part that is not among those of the
// given groups. A group that was split off later has the bound of an ancestor's part, or 1 from a
// restore. A deletion may have removed that part already. So while a group with a lower number has
// no part, only a parent's part that names this group is proof.
func (i *gateCheck) lacksPart(ctx context.Context, id manifest.BackupID, groups []uint32) bool {
	if i.predating[id] || i.request.Backups[id] == 1 || slices.Contains(groups, i.request.Group) {
		return false
	}
	if int(i.request.Group) < i.Identity.Groups {
		return true
	}
	isSelf := func(child stream.MovedSlots) bool { return child.Group == i.request.Group }
	named, lower := false, make(map[uint32]bool)
	for _, group := range groups {
		part, err := manifest.ReadBackup(ctx, i.Documents, id, group)
		if err != nil || part.To == i.request.Backups[id] {
			i.predating[id] = err == nil
			return false
		}
		named = named || slices.ContainsFunc(complete.Children(&part.Root), isSelf)
		if group < i.request.Group {
			lower[group] = true
		}
	}
	return named || len(lower) == int(i.request.Group)
}

// readBackup collects the vetoes of a backup with parts of the given groups, and checks this
// group's part.
func (i *gateCheck) readBackup(ctx context.Context, id manifest.BackupID, groups []uint32) error {
	noted := i.request.Backups[id]
	bound := cmp.Or(noted, i.request.Deleting[id], math.MaxUint64)
	for _, group := range groups {
		own, veto := group == i.request.Group, Veto{Group: group, Backup: id.Name}
		if !own && (!i.mayShare(group) || !i.mayNeed(partID{id, group}, bound)) {
			continue
		}
		part, err := manifest.ReadBackup(ctx, i.Documents, id, group)
		if own && err == nil {
			bound = part.To // it also covers the objects shared with descendants
		}
		limit := bound
		if err == nil && bound == math.MaxUint64 {
			// Another group's bound is a last resort, since it may be of a lower term.
			limit = part.To
		}
		var found Backup
		switch {
		case errors.Is(err, objstore.ErrNotFound):
			continue // it has just been deleted
		case err != nil:
			i.keepUpTo(bound, veto)
		case part.Root.State == nil && part.Missing > 0: // a placeholder for an unreadable root
			i.keepUpTo(limit, veto)
			found = Backup{To: part.To, Damaged: true}
		default:
			var objects []uint64
			objects, err = i.needsOf(ctx, partID{id, group}, &part.Root)
			if errors.Is(err, errUnread) {
				i.withhold(id, bound)
				continue
			} else if err != nil {
				i.keepUpTo(limit, veto)
			} else {
				veto.Known = own && part.To == noted
				i.keepNamed(&part.Root, objects, veto)
			}
			if own {
				// An outage does not count as damage.
				missing, _ := i.listing.MissingOf(ctx, group, objects, part.Root.Keys()...)
				found = Backup{To: part.To, Damaged: len(missing) > 0 || i.needsDamaged(&part.Root, objects)}
				if noted != 0 {
					i.found.addBackupDamage(missing, err)
				}
			}
		}
		if isOutage(err) && !objcheck.IsWithheld(err) { // the veto above covers a withheld object
			return err
		}
		if own {
			found.Damaged = found.Damaged || manifest.IsLost(err)
			i.found.Backups[id] = found
		}
	}
	return nil
}

// addBackupDamage records what a part lacks, and the error of reading its tables if that is damage.
func (f *Findings) addBackupDamage(missing []string, err error) {
	f.BackupsLack = append(f.BackupsLack, missing...)
	slices.Sort(f.BackupsLack)
	f.BackupsLack = slices.Compact(f.BackupsLack)
	if coldobject.IsCorrupt(err) {
		f.BackupsCorrupt = append(f.BackupsCorrupt, err)
	}
}

// needsDamaged reports whether a root with the given sorted RootNeeds.Objects needs an object on
// the list of damage.
func (i *gateCheck) needsDamaged(root *manifest.Root, objects []uint64) bool {
	return slices.ContainsFunc(i.request.Damaged, func(key string) bool {
		id, _ := coldobject.ParseAnyKey(key)
		_, found := slices.BinarySearch(objects, id.In(root.Group))
		return found || slices.Contains(root.Keys(), key)
	})
}

// mayNeed reports whether another group's part may need an undecided candidate. Most candidates are
// newer than most backups. The part is skipped for those only if it has been read before, and
// agrees with the bound.
func (i *gateCheck) mayNeed(p partID, bound uint64) bool {
	known, ok := i.parts[p]
	if !ok {
		return len(i.undecided) > 0
	}
	bound = max(bound, coldobject.Of(p.group, known.objects.highest).Object)
	for _, id := range i.undecided {
		if id.Object <= bound {
			return true
		}
	}
	return false
}

// needsOf returns partNeeds.objects. It fails with errUnread once the gate check has used up its
// allowance.
func (i *gateCheck) needsOf(ctx context.Context, p partID, root *manifest.Root) ([]uint64, error) {
	tables := i.stackOf(root).digest()
	if known, ok := i.parts[p]; ok && known.tables == tables {
		return slices.Collect(known.objects.all()), nil
	}
	delete(i.parts, p)
	if err := i.unreadable[p]; err != nil {
		return nil, err
	}
	if i.allowance <= 0 {
		return nil, errUnread
	}
	self, before := i.request.Group, i.reading
	objects, err := i.needed(ctx, root, func(object uint64) bool { return p.group == self || coldobject.Of(p.group, object).Group == self })
	if err != nil {
		// A failure does not use the allowance, or a damaged part could keep the others unread
		// forever.
		i.unreadable[p] = err
		return nil, err
	}
	i.allowance -= i.reading - before
	i.parts[p] = partNeeds{tables, numbersOf(objects)}
	return objects, nil
}

// withhold leaves the candidates that an unread backup may need to a later gate check. It relies on
// the bound only if that is the one which the group has committed for a backup of its own making.
func (i *gateCheck) withhold(id manifest.BackupID, bound uint64) {
	i.found.Unfinished = true
	trusted := bound == i.request.Backups[id] && bound > 1 && !IsSaved(id)
	for key, candidate := range i.undecided {
		if !trusted || candidate.Object <= bound {
			delete(i.found.cleared, key)
		}
	}
}
