package restore

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"ursula/core/cold"
	"ursula/core/cold/deletion"
	"ursula/core/cold/manifest"
	"ursula/core/node/datadir"
	"ursula/core/objstore"
	"ursula/core/stream"
)

// takeOver starts the new epoch in the store. If the old cluster wrote a checkpoint, a backup or a
// heartbeat after the plan was prepared, it fills the directory again. It returns the plan that
// counts.
func (p *Plan) takeOver(ctx context.Context, seed *datadir.Seed) (*Plan, error) {
	s := p.store
	if err := p.Check(ctx); err != nil { // filling the directory took time
		return nil, err
	}
	if err := s.checkNotTakenOver(ctx); err != nil {
		return nil, err
	}
	if err := p.keepPresent(ctx); err != nil {
		return nil, err
	}
	if err := s.repairIdentity(ctx); err != nil {
		return nil, err
	}
	if err := manifest.ReplaceIdentity(ctx, s.backend, s.id, p.Store); err != nil {
		return nil, err
	}
	changed, err := p.claimRoots(ctx)
	if err == nil && !changed {
		changed, err = p.missesBackup(ctx)
	}
	if err == nil && !changed {
		changed, err = p.missesHeartbeat(ctx)
	}
	if err != nil || !changed {
		return p, err
	}
	again, err := prepare(ctx, s.backend, p.options, p.scratch)
	if err != nil {
		return nil, err
	}
	again.Store, again.kept, again.Kept = p.Store, cmp.Or(p.kept, again.kept), cmp.Or(p.Kept, again.Kept)
	again.Renamed = p.Renamed
	if err := errors.Join(again.CheckLosses(), again.keepBackups(ctx)); err != nil {
		return nil, err
	}
	if err := again.supply(ctx); err != nil {
		return nil, err
	}
	if err := again.keepPresent(ctx); err != nil {
		return nil, err
	}
	return again, again.fill(ctx, seed)
}

// checkNotTakenOver returns errRival if the store has another identity than s.id. It precedes the
// writes of a takeover that are not conditional, such as those of objects and backups.
func (s *source) checkNotTakenOver(ctx context.Context) error {
	switch id, err := manifest.ReadIdentity(ctx, s.backend); {
	case manifest.IsLost(err): // see repairIdentity
	case err != nil:
		return fmt.Errorf("read the store's identity: %w", err)
	case id != s.id:
		return errRival
	}
	return nil
}

// claimRoots fences the old leaders, and reports whether any root is newer than the plan.
func (p *Plan) claimRoots(ctx context.Context) (changed bool, err error) {
	listed := &source{backend: p.store.backend, id: p.Store}
	if err := listed.list(ctx); err != nil { // groups may have split until now
		return false, err
	}
	// Listing takes time, and setAside would remove a rival's root in place of a damaged one.
	if err := listed.checkNotTakenOver(ctx); err != nil {
		return false, err
	}
	for g := range uint32(max(listed.found, len(p.groups))) {
		if errors.Is(p.present.unreadable[g], manifest.ErrDamaged) {
			if err := setAside(ctx, listed.backend, manifest.RootKey(g)); err != nil {
				return false, fmt.Errorf("group %d: %w", g, err)
			}
		}
		claimed, err := manifest.NewWriter(listed.backend, p.Store, g).Claim(ctx, 0)
		if err != nil {
			return false, fmt.Errorf("group %d: %w", g, err)
		}
		read := p.present.root(g)
		changed = changed || int(g) >= len(p.groups) ||
			!bytes.Equal(claimed.State, read.State) || !slices.Equal(claimed.Keys(), read.Keys())
	}
	return changed, nil
}

// missesBackup reports whether the store has a complete backup for which the plan has no note.
func (p *Plan) missesBackup(ctx context.Context) (bool, error) {
	all, err := p.store.backups(ctx)
	return slices.ContainsFunc(all, func(b *source) bool {
		return !slices.ContainsFunc(p.store.notes[0], func(n cold.BackupNote) bool { return n.BackupID == b.backup })
	}), err
}

// missesHeartbeat reports whether the store has a newer heartbeat than the plan. It may list
// further deletions.
func (p *Plan) missesHeartbeat(ctx context.Context) (bool, error) {
	h, _, err := readHeartbeat(ctx, p.store.backend)
	return h != nil && h.Store == p.Store.Store && h.Nonce != p.present.heartbeat.Nonce, err
}

// setAside renames a damaged document, so that a new one can be written.
func setAside(ctx context.Context, b objstore.Conditional, key string) error {
	content, err := readVerbatim(ctx, b, key, manifest.MaxRoot)
	if err != nil {
		return err
	}
	if err := b.Put(ctx, deletion.DamagedKey(key), content); err != nil {
		return err
	}
	return deletion.DamagedDocument(ctx, b, key)
}

// keepPresent stores the backups as the plan has noted them. It renames those whose name is taken,
// and saves the store's roots as a backup if the plan does not continue them.
func (p *Plan) keepPresent(ctx context.Context) error {
	for _, b := range p.store.shadowed {
		if err := b.rename(ctx); err != nil {
			return fmt.Errorf("rename backup %s: %w", b.backup.Name, err)
		}
	}
	for _, part := range p.keptParts() {
		if err := manifest.WriteBackup(ctx, p.store.backend, p.kept, part); err != nil {
			return fmt.Errorf("backup %s: %w", p.Kept, err)
		}
	}
	return nil
}

// keepBackups has the new cluster keep the objects of all named backups, the one of Report.Kept
// too.
func (p *Plan) keepBackups(ctx context.Context) error {
	p.nameKept()
	p.store.roots = make([]*manifest.Root, len(p.groups)) // each group gets notes
	if err := p.store.keepBackups(ctx, p.kept); err != nil {
		return err
	}
	if parts := p.keptParts(); parts != nil {
		p.store.note(p.kept, parts)
	}
	unfinished, err := p.store.nameUnfinished(ctx, p.kept)
	if err != nil {
		return err
	}
	p.Unfinished = unfinished
	for _, b := range p.store.shadowed {
		if name := datedName(b.backup); !slices.Contains(p.Renamed, name) {
			p.Renamed = append(p.Renamed, name)
		}
	}
	return nil
}

// keptParts returns the parts of the backup that Report.Kept names.
func (p *Plan) keptParts() (parts []*manifest.BackupPart) {
	if p.Kept == "" {
		return nil
	}
	for _, root := range p.present.roots {
		part := &manifest.BackupPart{Root: *root, To: p.store.bound()}
		vanished := root.Store == "" && p.present.heartbeat.Lists(root.Group)
		if vanished {
			// Without these slots, the backup would count as incomplete, and none of it could be
			// restored.
			part.Root.Share = p.present.heartbeat.Groups[root.Group].Share
		}
		if vanished || p.present.unreadable[root.Group] != nil {
			part.BackupDamage = manifest.BackupDamage{Missing: 1, FirstMissing: manifest.RootKey(root.Group)}
		}
		parts = append(parts, part)
	}
	return parts
}

// present is the newest state in a store, as far as it can be read.
type present struct {
	roots       []*manifest.Root   // by group; without a State if the group has no checkpoint
	unreadable  map[uint32]error   // why the root of a group is lost
	heartbeat   manifest.Heartbeat // empty if there is none
	saved       map[uint32]bool    // see reserveSavedChildren
	damagedBeat bool               // the heartbeat cannot be read
	incarnation uint64             // the greatest that the roots know
}

// readPresent reads the heartbeat and the roots. It then looks for further roots, because a running
// cluster may have split a group meanwhile.
func readPresent(ctx context.Context, s *source) (p present, err error) {
	heartbeat, _, err := readHeartbeat(ctx, s.backend)
	if err != nil {
		return p, err
	}
	p.damagedBeat = heartbeat != nil && heartbeat.Store == ""
	if heartbeat != nil && heartbeat.Store == s.id.Store {
		p.heartbeat = *heartbeat
	}
	p.unreadable, p.saved = make(map[uint32]error), s.reserveSavedChildren(heartbeat)
	for len(p.roots) < s.found {
		for g := len(p.roots); g < s.found; g++ {
			if err := p.readRoot(ctx, s, uint32(g)); err != nil {
				return p, err
			}
		}
		if _, err := s.backend.Stat(ctx, manifest.RootKey(uint32(s.found))); err == nil {
			s.found++
		} else if !errors.Is(err, objstore.ErrNotFound) {
			return p, err
		}
	}
	return p, nil
}

func (p *present) readRoot(ctx context.Context, s *source, g uint32) error {
	root, err := manifest.ReadRoot(ctx, s.backend, g)
	if errors.Is(err, objstore.ErrNotFound) {
		root, err = &manifest.Root{Group: g}, s.checkNeverHadRoot(g)
	}
	var counters *stream.Machine
	if err == nil {
		counters, err = countersOf(root)
	}
	switch {
	case err == nil:
		p.incarnation, s.term = max(p.incarnation, counters.Newest()), max(s.term, root.Term, root.AsCheckpointed().Term)
	case errors.Is(err, objstore.ErrTooLarge): // setAside would fail only after the takeover
		return err
	case manifest.IsLost(err):
		root, p.unreadable[g] = &manifest.Root{Group: g}, err
	default:
		return err
	}
	p.roots = append(p.roots, root)
	return nil
}

// root returns the root of a group, an empty one if the store has none.
func (p *present) root(g uint32) *manifest.Root {
	if int(g) < len(p.roots) {
		return p.roots[g]
	}
	return &manifest.Root{Group: g}
}

// hasState reports whether any group has a checkpoint.
func (p *present) hasState() bool {
	return slices.ContainsFunc(p.roots, func(r *manifest.Root) bool { return r.State != nil })
}

// countersOf returns the state of a root without its streams and metadata entries.
func countersOf(root *manifest.Root) (*stream.Machine, error) {
	r, err := stream.NewRebuild(nil, root.State, nil)
	if err != nil {
		return nil, err
	}
	return r.Machine(nil), nil
}
