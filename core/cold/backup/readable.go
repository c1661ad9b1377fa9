package backup

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"ursula/core/cold"
	"ursula/core/cold/audit"
	"ursula/core/cold/rootcheck"
)

// finished returns the backups whose parts are all written, the newest first.
func (m *Manager) finished(ctx context.Context) ([]Status, error) {
	all, err := m.Backups(ctx)
	for i := range all {
		all[i].countSavedParts()
	}
	all = slices.DeleteFunc(all, func(s Status) bool { return !s.Complete() && !s.Damaged() })
	slices.SortFunc(all, func(a, b Status) int { return cmp.Compare(b.Request, a.Request) })
	return all, err
}

// checkLastReadable returns an audit.ErrLastCopy if the named backup is readable, and all newer
// ones are not. For the newest backup, the same holds of all older ones. It knows the findings and
// what CheckedBackups knows, but stops at the first readable backup.
func (m *Manager) checkLastReadable(ctx context.Context, name string, found findings) error {
	if m.Store == nil {
		return nil
	}
	all, err := m.finished(ctx)
	if err != nil {
		return err
	}
	own := slices.IndexFunc(all, func(s Status) bool { return s.Name == name })
	if own < 0 || len(all) == 1 {
		return nil
	}
	damage, err := m.knownDamage(ctx)
	if err != nil {
		return err
	}
	damage = append(damage, found.damage...)
	withheld := slices.Concat(m.reportedWithheld(), found.withheld)
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	rivals := all[:own] // the backups that can replace it
	if own == 0 {
		rivals = all[1:]
	}
	var unreadable string // describes the newest rival
	for _, s := range rivals {
		why, err := m.whyUnreadable(ctx, s, damage, withheld)
		if why == "" {
			return err
		}
		unreadable = cmp.Or(unreadable, fmt.Sprintf("%s cannot be restored (%s)", s.Name, why))
	}
	if why, err := m.whyUnreadable(ctx, all[own], damage, withheld); why != "" || err != nil {
		return err
	}
	return audit.LastCopy("backup %s is the last readable one, and %s", name, unreadable)
}

// whyUnreadable returns what is known to keep a backup from being restored in full, or "". An error
// means that nothing is known.
func (m *Manager) whyUnreadable(ctx context.Context, s Status, damage []cold.DamageNote, withheld []string) (string, error) {
	if s.Damaged() {
		return "damaged: it lacks " + s.FirstMissing, nil
	}
	id := s.id()
	why, err := m.damageOfParts(ctx, id, damage)
	if why == "" && err == nil {
		err = m.checkObjects(ctx, id, withheld)
	}
	if rootcheck.IsFault(err) {
		return err.Error(), nil
	} else if err != nil {
		return "", fmt.Errorf("cannot check whether backup %s is readable (--accept-loss skips the check): %w", s.Name, err)
	}
	return why, nil
}
