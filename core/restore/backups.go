package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"ursula/core/cold"
	"ursula/core/cold/backup/complete"
	"ursula/core/cold/deletion"
	"ursula/core/cold/manifest"
	"ursula/core/cold/objcheck"
	"ursula/core/cold/rootcheck"
	"ursula/core/objstore"
	"ursula/core/stream/slot"
)

// openBackup reads the newest complete backup of a name, or else the one with that datedName. If
// orPartial is set, it reads what is left of a backup with a damaged part, and of the newest one
// if none is complete.
func (s *source) openBackup(ctx context.Context, name string, orPartial bool) error {
	ids, err := manifest.Backups(ctx, s.backend, 1)
	if err != nil {
		return err
	}
	dated := slices.DeleteFunc(slices.Clone(ids), func(id manifest.BackupID) bool { return datedName(id) != name })
	named, err := s.withName(ctx, ids, name)
	if err != nil {
		return err
	}
	var withAllSlots, others []manifest.BackupID
	for _, id := range slices.Backward(slices.Concat(dated, named)) {
		switch err := s.readParts(ctx, id); {
		case orPartial && errors.Is(err, manifest.ErrDamaged):
			if failed := s.readRemains(ctx, id); !errors.Is(failed, complete.ErrLacksPart) {
				return failed
			}
			return err
		case !errors.Is(err, complete.ErrLacksPart):
			return err
		case len(s.lacks) > 0:
			withAllSlots = append(withAllSlots, id)
		default:
			others = append(others, id)
		}
	}
	if partial := slices.Concat(withAllSlots, others); orPartial && len(partial) > 0 {
		if err := s.readRemains(ctx, partial[0]); !errors.Is(err, complete.ErrLacksPart) {
			return err
		}
	}
	return fmt.Errorf("%w: %s is not in the store, or lacks parts; %s", manifest.ErrNoBackup, name, otherBackups(ids, name))
}

// withName returns those of the backups that have a name, oldest first; see orderBackups.
func (s *source) withName(ctx context.Context, ids []manifest.BackupID, name string) (named []manifest.BackupID, err error) {
	named = slices.DeleteFunc(slices.Clone(ids), func(id manifest.BackupID) bool { return id.Name != name })
	if len(named) > 1 {
		named, err = orderBackups(ctx, s.backend, named)
		slices.Reverse(named)
	}
	return named, err
}

// readRemains reads the readable parts of a backup. Slots that none of them has go to the groups
// whose parts are lost, without streams. The error wraps complete.ErrLacksPart if no part is left,
// or if the parts do not say whose the other slots are.
func (s *source) readRemains(ctx context.Context, id manifest.BackupID) error {
	parts, failures := make([]*manifest.BackupPart, s.found), make([]error, s.found)
	err := eachGroup(s.found, func(g int) error {
		parts[g], failures[g] = manifest.ReadBackup(ctx, s.backend, id, uint32(g))
		if manifest.IsLost(failures[g]) {
			return nil
		}
		return inPart(fmt.Sprint("group ", g), failures[g])
	})
	if err != nil {
		return err
	}
	s.backup, s.parts = id, slices.DeleteFunc(parts, func(p *manifest.BackupPart) bool { return p == nil })
	if len(s.parts) == 0 {
		return complete.ErrLacksPart
	}
	s.lacks, s.roots, s.damagedParts = complete.Lacking(s.id, s.parts), s.rootsOf(s.parts), make(map[uint32]error)
	for g, err := range failures {
		if errors.Is(err, manifest.ErrDamaged) {
			s.lacks, s.damagedParts[uint32(g)] = append(s.lacks, uint32(g)), err
		}
	}
	s.lacks = slices.Compact(slices.Sorted(slices.Values(s.lacks)))
	s.assignLostSlots()
	if err := s.divide(); err != nil {
		return fmt.Errorf("%w: %w", complete.ErrLacksPart, err)
	}
	return nil
}

// assignLostSlots gives each group without a part the slots that it began with, unless others have
// all of them. Children come first, because they have taken slots from their parents.
func (s *source) assignLostSlots() {
	given, covered := make(map[uint32]*slot.Share), make(map[uint32]bool)
	for _, part := range s.parts {
		s.claim(part.Root.Group).EachSlot(func(of uint32) { covered[of] = true })
		for _, child := range complete.Children(&part.Root) {
			given[child.Group] = &child.Share
		}
	}
	for _, g := range slices.Backward(s.lacks) {
		for int(g) >= len(s.roots) {
			s.roots = append(s.roots, &manifest.Root{Group: uint32(len(s.roots)), Share: new(slot.Share)})
		}
		s.id.ShareOf(g, given[g]).EachSlot(func(of uint32) {
			if !covered[of] {
				covered[of], s.roots[g].Share = true, given[g]
			}
		})
	}
}

// fallback returns the dated name of the open backup if a newer one has the requested name, and
// otherwise "". openBackup skips a backup that lacks parts, because an interrupted copy leaves one.
func (s *source) fallback(ctx context.Context, name string) (string, error) {
	ids, err := manifest.Backups(ctx, s.backend, 1)
	if err == nil {
		ids, err = s.withName(ctx, ids, name)
	}
	if len(ids) > 0 && ids[len(ids)-1].Request != s.backup.Request {
		return datedName(s.backup), nil
	}
	return "", err
}

// checkNotOnlyBackups returns ErrOnlyBackups if the store has backups, but no trace of a cluster.
// The groups of such a store are not lost: they were never there.
func (s *source) checkNotOnlyBackups(ctx context.Context) error {
	if used, err := s.usedByCluster(ctx, false); used || err != nil {
		return err
	}
	ids, err := manifest.Backups(ctx, s.backend, 1)
	if err != nil || len(ids) == 0 {
		return err
	}
	return fmt.Errorf("%w: name one with --backup: %s", ErrOnlyBackups, newestNames(ids, ""))
}

// otherBackups names the newest backups with another name. No command lists those that a store had
// at an earlier time.
func otherBackups(ids []manifest.BackupID, except string) string {
	if names := newestNames(ids, except); names != "" {
		return "other backups: " + names
	}
	return "found no other backup"
}

// newestNames lists the names of the newest backups, apart from one name.
func newestNames(ids []manifest.BackupID, except string) string {
	const most = 40
	newestFirst := func(a, b manifest.BackupID) int { return strings.Compare(b.Request, a.Request) }
	var names []string
	for _, id := range slices.SortedStableFunc(slices.Values(ids), newestFirst) {
		if id.Name != except && !slices.Contains(names, id.Name) {
			names = append(names, id.Name)
		}
	}
	if len(names) > most {
		names = append(names[:most], fmt.Sprintf("and %d older", len(names)-most))
	}
	return strings.Join(names, ", ")
}

// readParts reads a backup. The error wraps complete.ErrLacksPart if it is incomplete.
func (s *source) readParts(ctx context.Context, id manifest.BackupID) (err error) {
	s.backup, s.lacks = id, nil
	s.parts, err = manifest.ReadBackupParts(ctx, s.backend, id)
	if err == nil {
		s.roots = s.rootsOf(s.parts)
		err = s.divide()
	}
	switch {
	case err == nil:
		s.lacks = complete.Lacking(s.id, s.parts)
		return complete.Check(s.id, s.parts)
	case errors.Is(err, objstore.ErrNotFound), errors.Is(err, errSlotsUncovered):
		return fmt.Errorf("%w: %w", complete.ErrLacksPart, err)
	}
	return err
}

// backups returns the backups whose objects a restored cluster keeps, by name and age: those whose
// parts have all slots, and the one that is restored. One with a damaged, archived or denied part
// comes without parts.
func (s *source) backups(ctx context.Context) (all []*source, err error) {
	minParts := s.id.Groups
	if len(s.lacks) > 0 {
		minParts = 1
	}
	found, err := manifest.Backups(ctx, s.backend, minParts)
	for rest := found; len(rest) > 0; { // a listing has the backups of a name in a row
		named, err := s.withName(ctx, rest, rest[0].Name)
		if err != nil {
			return nil, err
		}
		rest = rest[copy(rest, named):]
	}
	for _, id := range found {
		b := &source{backend: s.backend, id: s.id, found: s.found, sizes: s.sizes}
		err := b.readParts(ctx, id)
		if id == s.backup && isPartial(err) {
			b.lacks = s.lacks
		}
		switch {
		case err == nil, len(b.lacks) > 0, errors.Is(err, manifest.ErrDamaged), objcheck.IsWithheld(err):
			all = append(all, b)
		case !errors.Is(err, complete.ErrLacksPart):
			return nil, err
		}
	}
	return all, err
}

// isPartial reports whether an error of readParts says that a part is missing or damaged.
func isPartial(err error) bool {
	return errors.Is(err, complete.ErrLacksPart) || errors.Is(err, manifest.ErrDamaged)
}

// keepBackups notes all backups of the store, so that the new store deletes nothing that they need.
// The restored state may be older than some of them. next is the backup that the caller will add,
// or zero.
//
// A group has one note for each name, so a backup with the name of a newer one is noted under
// another: see rename.
func (s *source) keepBackups(ctx context.Context, next manifest.BackupID) error {
	all, err := s.backups(ctx)
	s.notes, s.shadowed = make(map[int][]cold.BackupNote), nil
	for i, b := range all {
		id := b.backup
		if id != next && (id.Name == next.Name || i+1 < len(all) && all[i+1].backup.Name == id.Name) {
			id.Name, s.shadowed = datedName(id), append(s.shadowed, b)
		}
		s.note(id, b.parts)
		if len(b.lacks) > 0 { // or the new cluster would list it as complete
			s.notes[0][i].BackupDamage = manifest.BackupDamage{Missing: len(b.lacks), FirstMissing: manifest.BackupKey(id, b.lacks[0])}
			for g := range s.roots { // a lost part may be found again, and may name further groups
				if !slices.ContainsFunc(b.parts, func(p *manifest.BackupPart) bool { return int(p.Root.Group) == g }) {
					s.notes[g][i].To = s.bound()
				}
			}
		}
	}
	return err
}

// nameUnfinished returns the names of the backups that keepBackups has not noted, because they lack
// parts. The operator deletes them by name, so one that shares its name with a noted backup, or
// with next, is renamed.
func (s *source) nameUnfinished(ctx context.Context, next manifest.BackupID) (names []string, err error) {
	stored, err := manifest.Backups(ctx, s.backend, 1)
	if err != nil {
		return nil, err
	}
	taken := map[string]bool{next.Name: true}
	// An interrupted rename leaves parts of a noted backup under its other name. Dated names
	// identify both.
	known := map[string]bool{datedName(next): true}
	for _, n := range s.notes[0] {
		taken[n.Name], known[datedName(n.BackupID)] = true, true
	}
	for _, id := range stored {
		if known[datedName(id)] || known[id.Name] || taken[datedName(id)] {
			continue
		}
		name := id.Name
		if taken[name] {
			parts, err := manifest.ReadBackupParts(ctx, s.backend, id)
			if manifest.IsLost(err) || objcheck.IsWithheld(err) {
				continue // it cannot be renamed, and its name would delete the other backup
			} else if err != nil {
				return nil, err
			}
			name = datedName(id)
			s.shadowed = append(s.shadowed, &source{backend: s.backend, backup: id, parts: parts})
		}
		names = append(names, name)
	}
	return names, nil
}

// note gives each group a note of a backup. parts are sorted by group, and nil if they cannot be
// read.
func (s *source) note(id manifest.BackupID, parts []*manifest.BackupPart) {
	for g := range s.roots {
		note := cold.BackupNote{BackupID: id, To: 1}
		switch i, ok := slices.BinarySearchFunc(parts, g, func(p *manifest.BackupPart, g int) int { return int(p.Root.Group) - g }); {
		case ok:
			// A restore of release 0.6 may have stored a bound below the object with the metadata
			// entries.
			note.To, note.BackupDamage = max(parts[i].To, parts[i].Root.Metadata, 1), parts[i].BackupDamage
		case parts == nil || i < len(parts):
			// Only a group above all parts is known to be younger, and to share no objects with
			// them.
			note.To = s.bound()
		}
		s.notes[g] = append(s.notes[g], note)
	}
}

// datedName is the name of a backup with the time of its request. It is truncated to the maximum
// length of a name.
func datedName(id manifest.BackupID) string { return fmt.Sprintf("%.47s-%.16s", id.Name, id.Request) }

// rename gives a backup its datedName. It can be repeated. A backup with a damaged part stays as it
// is, and its note keeps all objects.
func (s *source) rename(ctx context.Context) error {
	id := manifest.BackupID{Name: datedName(s.backup), Request: s.backup.Request}
	for _, part := range s.parts {
		if err := manifest.WriteBackup(ctx, s.backend, id, part); err != nil {
			return err
		}
	}
	for _, part := range s.parts {
		if err := deletion.BackupPart(ctx, s.backend, s.backup, part.Root.Group); err != nil {
			return err
		}
	}
	return nil
}

// lostParts describes what a restore of the backup loses with the parts that it lacks.
func (s *source) lostParts() (losses []error) {
	for _, g := range s.lacks {
		const settings = "the settings of the cluster and its buckets, and the buckets without streams"
		what := "its state, which has no streams"
		switch hasSlots := !s.claim(g).Empty(); {
		case hasSlots && g == 0:
			what = "all of its streams, " + settings
		case hasSlots:
			what = "all of its streams"
		case g == 0:
			what = settings
		case s.damagedParts[g] != nil && !slices.Contains(complete.Lacking(s.id, s.parts), g):
			what = "any streams that it had" // the part that names its slots is lost too
		}
		why := cmp.Or(s.damagedParts[g], objstore.ErrNotFound)
		losses = append(losses, fmt.Errorf("group %d: %s: %s: %w", g, what, manifest.BackupKey(s.backup, g), why))
	}
	return losses
}

// StoredBackup is a named backup as the store has it.
type StoredBackup struct {
	manifest.BackupID
	// Partial means that some groups have no part: the backup is being made or deleted, or was
	// interrupted.
	Partial    bool
	Unreadable error    // a part or one of its tables is damaged
	Withheld   error    // a part or one of its tables is archived or denied
	Missing    []string // sorted keys of the objects that it needs and the store lacks
}

// ListBackups returns the backups in a store, by name and time. It reads their tables, and no bytes
// of streams.
func ListBackups(ctx context.Context, b objstore.Conditional) ([]StoredBackup, error) {
	s := &source{backend: b}
	if err := s.identify(ctx); err != nil {
		return nil, err
	}
	ids, err := manifest.Backups(ctx, b, 1)
	if err != nil {
		return nil, err
	}
	// All parts are read before the objects are listed: a part that is newer than the listing would
	// seem to lack objects.
	all, parts := make([]StoredBackup, len(ids)), make([][]*manifest.BackupPart, len(ids))
	for i, id := range ids {
		verdict, err := complete.Judge(ctx, b, s.id, id)
		if err != nil && !objcheck.IsWithheld(err) {
			return nil, err
		}
		all[i] = StoredBackup{BackupID: id, Withheld: err, Partial: verdict.Partial != nil, Unreadable: verdict.Damaged}
		if !all[i].Partial {
			parts[i] = verdict.Parts
		}
	}
	checker := rootcheck.New(b)
	for i := range all {
		for _, part := range parts[i] {
			report, err := checker.Check(ctx, &part.Root)
			missing := report.Missing
			switch err = cmp.Or(err, report.Unread); {
			case err == nil, errors.Is(err, objstore.ErrNotFound) && len(missing) > 0:
			case manifest.IsLost(err):
				all[i].Unreadable, missing = err, nil
			case objcheck.IsWithheld(err):
				all[i].Withheld = err
			default:
				return nil, err
			}
			if complete.LacksRoot(part) {
				missing = append(missing, part.FirstMissing)
			}
			all[i].Missing = append(all[i].Missing, missing...)
		}
		slices.Sort(all[i].Missing)
		all[i].Missing = slices.Compact(all[i].Missing)
	}
	return all, nil
}
