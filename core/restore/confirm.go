package restore

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"ursula/core/cold/backup/complete"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
)

// maxAttempts bounds how often a call reads the roots to confirm losses. Later attempts read only
// new objects.
const maxAttempts = 8

// ErrOutpaced says that a call could not tell lost objects from those that the cluster has
// replaced.
var ErrOutpaced = errors.New("the cluster replaces objects faster than they can be read: use a named backup, or raise --cold-grace")

var errDeletedMeanwhile = fmt.Errorf("%w: it was deleted while it was read", manifest.ErrNoBackup)

// liveStore is a store that a cluster may be using. A grace period after the cluster has replaced a
// root, it deletes the objects that only that root needed. So a missing object is a loss only if a
// root needs it after it was found missing.
type liveStore struct {
	objstore.Conditional
	missing sync.Map     // keys of the cold objects that were not found
	misses  atomic.Int64 // number of keys in missing
}

// Stat implements objstore.Store.
func (s *liveStore) Stat(ctx context.Context, key string) (objstore.Object, error) {
	object, err := s.Conditional.Stat(ctx, key)
	s.note(key, err)
	return object, err
}

// Get implements objstore.Store.
func (s *liveStore) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	n, err := s.Conditional.Get(ctx, key, dst, offset)
	s.note(key, err)
	return n, err
}

func (s *liveStore) note(key string, err error) {
	if _, cold := coldobject.ParseAnyKey(key); !cold || !errors.Is(err, objstore.ErrNotFound) {
		return
	}
	_, known := s.missing.LoadOrStore(key, nil)
	if !known {
		s.misses.Add(1)
	}
}

// confirm repeats an attempt until its losses are proven: it has missed no further object, or the
// roots that it returns are still current. Each attempt but the first must read the roots again.
func (s *liveStore) confirm(ctx context.Context, attempt func(first bool) ([]*manifest.Root, error)) error {
	for i := range maxAttempts {
		known := s.misses.Load()
		roots, err := attempt(i == 0)
		if err != nil || s.misses.Load() == known {
			return err
		}
		if replaced, err := s.replaced(ctx, roots); err != nil || !replaced {
			return err
		}
	}
	return ErrOutpaced
}

// replaced reports whether any of the roots has a readable successor.
func (s *liveStore) replaced(ctx context.Context, roots []*manifest.Root) (bool, error) {
	for _, root := range roots {
		switch now, err := manifest.ReadRoot(ctx, s, root.Group); {
		case err == nil && now.Nonce != root.Nonce:
			return true, nil
		case err != nil && !isFinding(err):
			return false, err
		}
	}
	return false, nil
}

// confirmBackup returns errDeletedMeanwhile if the backup that was read has lost a part since. A
// group deletes its part before the objects, so otherwise the objects that were missed until now
// are lost.
func (s *source) confirmBackup(ctx context.Context) error {
	now := &source{backend: s.backend, id: s.id, found: s.found}
	switch err := now.readParts(ctx, s.backup); {
	case len(s.lacks) > 0 && len(now.parts) >= len(s.parts):
		return nil
	case errors.Is(err, complete.ErrLacksPart):
		return errDeletedMeanwhile
	case isFinding(err):
		return nil
	default:
		return err
	}
}

// toConfirm ends an attempt of liveStore.confirm. A plan for a backup has no roots that could be
// replaced.
func (p *Plan) toConfirm(ctx context.Context) ([]*manifest.Root, error) {
	if p.store.parts == nil {
		return p.present.roots, nil
	}
	if len(p.Losses) == 0 {
		return nil, nil
	}
	return nil, p.store.confirmBackup(ctx)
}

// refresh replaces the plan with one for the current roots. Objects that were copied already are
// not copied again.
func (p *Plan) refresh(ctx context.Context) error {
	p.groups = nil // frees their memory
	next, err := prepareLive(ctx, p.live, p.options)
	if err != nil {
		return err
	}
	if next.store.id == p.store.id {
		next.objects.copied = p.objects.copied
	}
	next.Copied, next.Refreshed = p.Copied, true
	// next has found this plan's claim, or a rival's.
	next.target, next.Replaces = p.target, p.Replaces
	p.Close()
	*p = *next
	return nil
}
