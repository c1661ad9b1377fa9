package repair

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/cold/objcheck"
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

	proven map[string][]provenPart // by key; see proveWhole
}

func repairGroup(ctx context.Context, g *group) error {
	g.tried, g.whole, g.proven = make(map[string]bool), make(map[string]bool), make(map[string][]provenPart)
	renew, err := g.putBackAll(ctx)
	if err == nil {
		err = g.proveWhole(ctx)
	}
	if err != nil {
		return err
	}
	if renew && g.DryRun {
		g.report(Event{Kind: Renewed, Key: g.rootName()})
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
	return g.eachBatch(ctx, func(ranges []Range) error { return g.rebuild(ctx, ranges) })
}

// reportLeft reports all that a group lacks.
func reportLeft(ctx context.Context, g *group) error {
	streams, rootLost := false, false
	err := g.eachObjectPage(ctx, func(page *ObjectPage) error {
		rootLost = rootLost || page.RootLost
		for _, o := range page.Objects {
			streams = streams || o.Bytes > 0
			g.unproven.report(o.Key, g.report)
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
		lost := losses{group: g}
		for i := range ranges {
			if err := lost.add(ctx, &ranges[i], ranges[i].From, ranges[i].To); err != nil {
				return err
			}
		}
		return lost.flush(ctx)
	})
}

func (g *group) rootName() string { return fmt.Sprint("the checkpoint of group ", g.id) }

// reportUnlessRenewable predicts the fate of an object without a copy. Only a backup cannot do
// without it.
func (g *group) reportUnlessRenewable(o Object) {
	if len(o.Backups) > 0 {
		g.unproven.report(o.Key, g.report)
		g.report(Event{Kind: LostObject, Key: o.Key, Backups: o.Backups, Unreachable: o.Unreachable})
	}
}

func (g *group) eachObjectPage(ctx context.Context, visit func(*ObjectPage) error) error {
	for q := (Query{Group: g.id, Suspects: g.Suspects, DryRun: g.DryRun}); ; {
		page, err := g.cluster.Objects(ctx, q)
		if err == nil {
			for _, key := range page.Needed {
				g.needed.Store(key, true)
			}
			g.reportUnreadable(&page)
			err = visit(&page)
		}
		if q.After = page.Next; err != nil || page.Next == "" {
			return err
		}
	}
}

// reportUnreadable reports what the leader could not read, once for each key.
func (g *group) reportUnreadable(page *ObjectPage) {
	var events []Event
	for _, u := range page.Unchecked { // first, because release 0.10 repeats their keys in Archived
		e := Event{Kind: Unchecked, Key: u.Key, Err: errors.New(u.Reason)}
		if u.Backup != "" {
			e.Backups = []string{u.Backup}
		}
		events = append(events, e)
	}
	for _, key := range page.Archived {
		events = append(events, Event{Kind: Archived, Key: key})
	}
	for _, e := range events {
		if _, known := g.unreadable.LoadOrStore(e.Key, true); !known {
			g.report(e)
		}
	}
}

// putBackAll puts back each object that has a whole copy. It lists again while it puts back objects
// of backups, since those may name others. It reports whether the root must be written anew.
func (g *group) putBackAll(ctx context.Context) (renew bool, _ error) {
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
			return false, err
		}
	}
	return renew, nil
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
		match, settled := search.Same, false
		if err == nil && !isPart(o.Key) {
			match, err = f.Match(ctx, i, origin, o.Key)
		}
		if err == nil && match != search.Unrelated {
			settled, err = g.offer(ctx, f.places, i, o, stored.Size, match)
		}
		if err != nil || settled {
			return err
		}
	}
	return nil
}

func isPart(key string) bool {
	_, _, ok := manifest.ParseBackupKey(key)
	return ok
}

// offer hands the copy in one of the places to the cluster if it is intact and may be used, and
// reports whether that settles the object.
func (g *group) offer(ctx context.Context, places []search.Place, at int, o Object, size int64, match search.Match) (settled bool, _ error) {
	place, memory := places[at], size
	if match != search.Same {
		memory = min(2*size, bytesAtOnce) // see hasRival
	}
	if err := g.memory.Acquire(ctx, memory); err != nil {
		return false, err
	}
	defer g.memory.Release(memory)
	content, err := readIntact(ctx, place.Store, o.Key, size)
	if content == nil {
		return false, err
	}
	if place.Partial && len(o.Backups) == 0 && payloadSize(ctx, o.Key, content) != o.Bytes {
		// The rest was deleted, and may have been erased. The needed bytes return as ranges.
		return false, nil
	}
	if match != search.Same && !g.provenWhole(ctx, o.Key, content) {
		if name := copyName(o.Key, content); !slices.Contains(g.Accept, name) {
			rivals, err := hasRival(ctx, places, at, o.Key, content)
			if err == nil {
				g.unproven.add(Event{Kind: Acceptable, Key: o.Key, Source: place.Name, Copy: name, Rivals: rivals})
			}
			return false, err
		}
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
	if g.DryRun && (isPart(o.Key) || o.Hides) {
		g.report(Event{Kind: Unpredicted, Key: o.Key, Backups: o.Backups})
	}
	return true, nil
}

// readIntact returns an object, or nil if it is missing or damaged.
func readIntact(ctx context.Context, store objstore.Store, key string, size int64) ([]byte, error) {
	var damage error
	content, err := objcheck.Load(ctx, store, key, size, func(content []byte) error {
		if backup, group, ok := manifest.ParseBackupKey(key); ok {
			_, damage = manifest.DecodeBackup(backup, group, content)
		} else {
			id, _ := coldobject.ParseAnyKey(key)
			damage = coldobject.Verify(ctx, id, content)
		}
		return damage
	})
	if damage != nil && errors.Is(err, damage) {
		return nil, ctx.Err()
	}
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

// payloadSize returns the number of bytes that an intact cold object has of streams and tables.
func payloadSize(ctx context.Context, key string, content []byte) (size int64) {
	id, _ := coldobject.ParseAnyKey(key)
	index, err := coldobject.ReadIndex(ctx, coldobject.Memory(content), id, int64(len(content)))
	if err != nil {
		return -1
	}
	for _, e := range index.Entries() {
		size += int64(e.To - e.From)
	}
	return size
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
