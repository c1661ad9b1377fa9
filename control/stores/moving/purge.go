package moving

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/deletion"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
)

// ErrNeeded says that a purge could destroy the only copy of something.
var ErrNeeded = errors.New("the store is still needed")

const purgeConcurrency = 16

// Purge deletes the objects, manifest documents and named backups of a former store after its
// migration.
type Purge struct {
	Options
	// Last is the key of the store's identity. It is deleted last, so that an interrupted purge can
	// verify the owner again.
	Last string
	// WithBackups allows deleting named backups that the current store does not have.
	WithBackups bool
	// AcceptLoss allows deleting the last good copy of damaged data.
	AcceptLoss bool
	// Damage is the cluster's list of damage.
	Damage []cold.DamageNote
	// Verified carries the check of the copies from one Run to the next. If it is nil, each Run
	// checks all.
	Verified *Verified
	// Slice is how long one Run keeps checking copies, and how long it keeps deleting.
	Slice time.Duration
}

// Run returns how many objects it deleted and how many are left; call it again until none is left.
// It deletes nothing and fails with ErrNeeded unless the current store is a different store, has
// every object that the state references, and has no damaged copy of a good original.
func (p Purge) Run(ctx context.Context, c Catalog) (deleted, left int, err error) {
	stages, sizes, err := p.stages(ctx)
	left = len(slices.Concat(stages...))
	if err != nil || left == 0 {
		return 0, left, err
	}
	if p.needed() {
		return 0, left, fmt.Errorf("%w: a member uses it, still copies objects, or does not answer", ErrNeeded)
	}
	former, err := deletion.BeginPurge(ctx, p.Former, p.Current)
	if errors.Is(err, deletion.ErrSameStore) {
		return 0, left, fmt.Errorf("%w: it is the current store under another name", ErrNeeded)
	} else if err != nil {
		return 0, left, err
	}
	if err := p.check(ctx, c, stages[0]); err != nil {
		return 0, left, err
	}
	if !p.AcceptLoss {
		if err := p.checkDamage(ctx, c, sizes); err != nil {
			return 0, left, err
		}
		if done, err := p.verify(ctx, c, sizes); !done {
			return 0, left, err
		}
	}
	end := time.Now().Add(p.Slice)
	for _, keys := range stages {
		for batch := range slices.Chunk(keys, purgeConcurrency) {
			var deletions errgroup.Group
			for _, key := range batch {
				deletions.Go(func() error { return former.Purge(ctx, key) })
			}
			if err := deletions.Wait(); err != nil {
				return deleted, left, err
			}
			deleted, left = deleted+len(batch), left-len(batch)
			if !time.Now().Before(end) {
				return deleted, left, nil
			}
		}
	}
	return deleted, left, nil
}

// stages lists the keys in the order of deletion. Backups and manifest documents precede the
// objects that they reference, so that a partly purged store does not look restorable. It also
// returns the sizes of the cold objects.
func (p Purge) stages(ctx context.Context) ([][]string, map[string]int64, error) {
	sizes := make(map[string]int64)
	var backups, records, objects, last []string
	for object, err := range p.listFormer(ctx, "") {
		switch key := object.Key; {
		case err != nil:
			return nil, nil, err
		case key == p.Last:
			last = append(last, key)
		case p.isBackup(key):
			backups = append(backups, key)
		case p.Moves(key):
			objects = append(objects, key)
		case manifest.IsStoreKey(key), deletion.IsProbe(key):
			records = append(records, key)
		}
		if _, ok := coldobject.ParseAnyKey(object.Key); ok {
			sizes[object.Key] = object.Size
		}
	}
	return [][]string{backups, records, objects, last}, sizes, nil
}

func (p Purge) check(ctx context.Context, c Catalog, backups []string) error {
	b := New(p.Options)
	for _, prefix := range c.Prefixes() {
		if missing, err := b.missing(ctx, c, prefix); err != nil {
			return err
		} else if len(missing) > 0 {
			return fmt.Errorf("%w: the current store lacks %d objects, such as %s", ErrNeeded, len(missing), missing[0])
		}
	}
	if p.WithBackups {
		return nil
	}
	for _, key := range backups {
		if _, err := p.Current.Stat(ctx, key); errors.Is(err, objstore.ErrNotFound) {
			return fmt.Errorf("%w: it has a named backup (%s) that the current store lacks: copy the backup elsewhere "+
				"if you need it, then add --with-backups", ErrNeeded, key)
		} else if err != nil {
			return err
		}
	}
	return nil
}
