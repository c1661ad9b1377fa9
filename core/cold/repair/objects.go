package repair

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"golang.org/x/sync/errgroup"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/cold/search"
	"ursula/core/objstore"
)

// group is the work on one group in one round. It keeps the keys of the objects that the group
// lacks.
type group struct {
	*run
	id uint32

	tried map[string]bool
	mu    sync.Mutex
	whole map[string]bool // the objects that were put back, or would be
	left  []Object        // the others
}

func repairGroup(ctx context.Context, g *group) error {
	if err := g.putBackAll(ctx); err != nil {
		return err
	}
	streams := false
	for _, o := range g.left {
		g.sought.Store(o.Key, true)
		streams = streams || o.Bytes > 0
		if g.DryRun {
			g.reportUnlessRenewable(o)
		} else if err := g.salvage(ctx, o); err != nil {
			return err
		}
	}
	if !streams {
		return nil
	}
	return g.rebuildAll(ctx)
}

// reportLeft reports all that a group lacks.
func reportLeft(ctx context.Context, g *group) error {
	streams, rootLost := false, false
	err := g.eachObjectPage(ctx, func(page *ObjectPage) error {
		rootLost = rootLost || page.RootLost
		for _, o := range page.Objects {
			streams = streams || o.Bytes > 0
			if o.Root || len(o.Backups) > 0 {
				g.report(Event{Kind: LostObject, Key: o.Key, Backups: o.Backups, Unreachable: o.Unreachable})
			}
		}
		return nil
	})
	if rootLost {
		g.report(Event{Kind: LostObject, Key: g.rootName()})
	}
	if err != nil || !streams {
		return err
	}
	return g.eachRangePage(ctx, func(ranges []Range) error {
		lost := spans{kind: LostBytes, report: g.report}
		for i := range ranges {
			lost.add(&ranges[i], ranges[i].From, ranges[i].To, "")
		}
		lost.flush()
		return nil
	})
}

func (g *group) rootName() string { return fmt.Sprint("the checkpoint of group ", g.id) }

// reportUnlessRenewable predicts the fate of an object without a copy. Only a backup cannot do
// without it.
func (g *group) reportUnlessRenewable(o Object) {
	if len(o.Backups) > 0 {
		g.report(Event{Kind: LostObject, Key: o.Key, Backups: o.Backups, Unreachable: o.Unreachable})
	}
}

func (g *group) eachObjectPage(ctx context.Context, visit func(*ObjectPage) error) error {
	for q := (Query{Group: g.id, Suspects: g.Suspects}); ; {
		page, err := g.cluster.Objects(ctx, q)
		if err == nil {
			for _, key := range page.Needed {
				g.needed.Store(key, true)
			}
			err = visit(&page)
		}
		if q.After = page.Next; err != nil || page.Next == "" {
			return err
		}
	}
}

// putBackAll puts back each object that has a whole copy. It lists again while it puts back objects
// of backups, since those may name others.
func (g *group) putBackAll(ctx context.Context) error {
	g.tried, g.whole = make(map[string]bool), make(map[string]bool)
	renew := false
	for again := true; again; {
		again, renew, g.left = false, false, nil
		err := g.eachObjectPage(ctx, func(page *ObjectPage) error {
			fresh, err := g.putBackPage(ctx, page)
			renew = renew || page.RootLost
			for i, o := range page.Objects {
				if !g.whole[o.Key] {
					g.left, renew = append(g.left, o), renew || o.Root
				} else if fresh[i] && len(o.Backups) > 0 {
					again = !g.DryRun
				}
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	if renew && g.DryRun {
		g.report(Event{Kind: Renewed, Key: g.rootName()})
	}
	return nil
}

// putBackPage tries the objects of a page that were not tried before, and returns which those are.
func (g *group) putBackPage(ctx context.Context, page *ObjectPage) (fresh []bool, _ error) {
	all, running := errgroup.WithContext(ctx)
	all.SetLimit(objectsAtOnce)
	fresh = make([]bool, len(page.Objects))
	for i, o := range page.Objects {
		if g.tried[o.Key] || running.Err() != nil {
			continue
		}
		g.tried[o.Key], fresh[i] = true, true
		g.Progress.Lacking.Add(1)
		all.Go(func() error {
			return g.sources.use(running, func(f *finder) error { return g.putBack(running, f, page.Origin, o) })
		})
	}
	return fresh, all.Wait()
}

// putBack puts back the first copy of an object that is proven and intact.
func (g *group) putBack(ctx context.Context, f *finder, origin *search.Origin, o Object) error {
	for i, place := range f.places {
		stored, err := place.Store.Stat(ctx, o.Key)
		if err == nil && o.Size != 0 && stored.Size != o.Size {
			// If the object is only truncated, it has no index for a search either.
			noteNamesake(place, o.Key)
			continue
		}
		if errors.Is(err, objstore.ErrNotFound) || err == nil && stored.Size > MaxObject {
			continue
		}
		// The key of a backup's part is random, and the leader compares the part with its own note.
		same := isPart(o.Key)
		if err == nil && !same {
			same, err = f.SameObject(ctx, i, origin, o.Key)
		}
		if err == nil && same {
			same, err = g.offer(ctx, place, o, stored.Size)
		}
		if err != nil || same {
			return err
		}
	}
	return nil
}

func isPart(key string) bool {
	_, _, ok := manifest.ParseBackupKey(key)
	return ok
}

// offer hands a copy to the cluster if it is intact, and reports whether that settles the object.
func (g *group) offer(ctx context.Context, place search.Place, o Object, size int64) (settled bool, _ error) {
	if err := g.memory.Acquire(ctx, size); err != nil {
		return false, err
	}
	defer g.memory.Release(size)
	content, err := readIntact(ctx, place.Store, o.Key, size)
	if content == nil {
		return false, err
	}
	outcome := Stored
	if !g.DryRun {
		outcome, err = g.cluster.Put(ctx, g.id, o.Key, content)
	}
	// A store that does not take a backup's part must not keep the streams from their repair.
	if errors.Is(err, ErrRefused) || err != nil && isPart(o.Key) && ctx.Err() == nil {
		noteNamesake(place, o.Key)
		g.report(Event{Kind: Rejected, Key: o.Key, Source: place.Name, Err: err})
		return false, nil
	} else if err != nil {
		return false, fmt.Errorf("put back %s: %w", o.Key, err)
	}
	g.mu.Lock()
	g.whole[o.Key] = true
	g.mu.Unlock()
	if outcome == Stored {
		g.Progress.Objects.Add(1)
		g.report(Event{Kind: PutBack, Key: o.Key, Source: place.Name})
	}
	if g.DryRun && isPart(o.Key) {
		g.report(Event{Kind: Unpredicted, Key: o.Key, Backups: o.Backups})
	}
	return true, nil
}

// readIntact returns an object, or nil if it is missing or damaged.
func readIntact(ctx context.Context, store objstore.Store, key string, size int64) ([]byte, error) {
	content := make([]byte, size)
	var damage error
	err := objstore.Confirm(key, func() ([]byte, bool, error) {
		if _, err := store.Get(ctx, key, content, 0); err != nil {
			return nil, false, err
		}
		if backup, group, ok := manifest.ParseBackupKey(key); ok {
			_, damage = manifest.DecodeBackup(backup, group, content)
		} else {
			id, _ := coldobject.ParseAnyKey(key)
			damage = coldobject.Verify(ctx, id, content)
		}
		return content, damage != nil, nil
	})
	if w, ok := store.(watched); ok && err != nil && damage != nil { // the responses keep differing
		err = w.outcome(ctx, key, err)
	}
	switch {
	case errors.Is(err, objstore.ErrNotFound), err == io.EOF:
		return nil, nil
	case err != nil || damage != nil:
		return nil, errors.Join(err, ctx.Err())
	}
	return content, nil
}

// salvage moves what is readable in a damaged object, so that only the rest needs a copy.
func (g *group) salvage(ctx context.Context, o Object) error {
	if !o.Damaged || o.Bytes == 0 {
		return nil
	}
	moved, err := g.cluster.Salvage(ctx, g.id, o.Key)
	if err != nil {
		return fmt.Errorf("salvage %s: %w", o.Key, err)
	}
	if moved > 0 {
		g.Progress.Bytes.Add(moved)
		g.report(Event{Kind: Salvaged, Key: o.Key, Bytes: moved})
	}
	return nil
}
