package restore

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
)

// takeOver starts the new epoch in the store. If the old cluster wrote a checkpoint after the
// plan was prepared, it fills the directory again. It returns the plan that counts.
func (p *Plan) takeOver(ctx context.Context) (*Plan, error) {
	s := p.store
	if err := p.Check(ctx); err != nil { // filling the directory took time
		return nil, err
	}
	if err := p.keepPresent(ctx); err != nil {
		return nil, err
	}
	if err := s.repairIdentity(ctx); err != nil {
		return nil, err
	}
	if err := manifest.Succeed(ctx, s.bucket, s.id, p.Store); err != nil {
		return nil, err
	}
	changed, err := p.claimRoots(ctx)
	if err != nil || !changed {
		return p, err
	}
	again, err := Prepare(ctx, s.bucket, p.options)
	if err != nil {
		return nil, err
	}
	again.Store, again.kept, again.Kept = p.Store, cmp.Or(p.kept, again.kept), cmp.Or(p.Kept, again.Kept)
	if err := errors.Join(again.CheckLosses(), again.keepBackups(ctx)); err != nil {
		return nil, err
	}
	if err := again.keepPresent(ctx); err != nil {
		return nil, err
	}
	return again, again.fill(ctx)
}

// claimRoots fences the old leaders, and reports whether any root is newer than the plan.
func (p *Plan) claimRoots(ctx context.Context) (changed bool, err error) {
	listed := &source{bucket: p.store.bucket, id: p.Store}
	if err := listed.list(ctx); err != nil { // groups may have split until now
		return false, err
	}
	for g := range uint32(max(listed.found, len(p.groups))) {
		if errors.Is(p.present.unreadable[g], manifest.ErrDamaged) {
			if err := setAside(ctx, listed.bucket, rootKey(g)); err != nil {
				return false, fmt.Errorf("group %d: %w", g, err)
			}
		}
		claimed, err := manifest.NewWriter(listed.bucket, p.Store, g).Claim(ctx, 0)
		if err != nil {
			return false, fmt.Errorf("group %d: %w", g, err)
		}
		read := p.present.root(g)
		changed = changed || int(g) >= len(p.groups) ||
			!bytes.Equal(claimed.State, read.State) || !slices.Equal(claimed.Keys(), read.Keys())
	}
	return changed, nil
}

func rootKey(group uint32) string { return coldobject.Prefix(group) + "root.json" }

// setAside renames a damaged document, so that a new one can be written.
func setAside(ctx context.Context, b objstore.Conditional, key string) error {
	content, _, err := b.Read(ctx, key, manifest.MaxRoot)
	if err != nil {
		return err
	}
	if err := b.Put(ctx, strings.TrimSuffix(key, ".json")+"-damaged.json", content); err != nil {
		return err
	}
	return b.Delete(ctx, key)
}

// keepPresent saves the store's roots as a named backup, if the plan does not continue them.
func (p *Plan) keepPresent(ctx context.Context) error {
	for _, part := range p.keptParts() {
		if err := manifest.WriteBackup(ctx, p.store.bucket, p.kept, part); err != nil {
			return fmt.Errorf("backup %s: %w", p.Kept, err)
		}
	}
	return nil
}

// keepBackups has the new cluster keep the objects of all named backups, the one of Report.Kept too.
func (p *Plan) keepBackups(ctx context.Context) error {
	p.store.roots = make([]*manifest.Root, len(p.groups)) // each group gets notes
	if err := p.store.keepBackups(ctx); err != nil {
		return err
	}
	parts := p.keptParts()
	for g := 0; parts != nil && g < len(p.groups); g++ {
		note := cold.BackupNote{BackupID: p.kept, To: 1}
		if g < len(parts) {
			note.To = parts[g].To
		}
		p.store.notes[g] = append(p.store.notes[g], note)
	}
	return nil
}

// keptParts returns the parts of the backup that Report.Kept names.
func (p *Plan) keptParts() (parts []*manifest.BackupPart) {
	if p.Kept == "" {
		return nil
	}
	for _, root := range p.present.roots {
		parts = append(parts, &manifest.BackupPart{Root: *root, To: max(root.Metadata, 1)})
	}
	for id := range p.store.sizes {
		if int(id.Group) < len(parts) {
			parts[id.Group].To = max(parts[id.Group].To, id.Object)
		}
	}
	return parts
}
