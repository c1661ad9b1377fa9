package subscription

import (
	"context"
	"errors"
	"maps"
	"slices"

	"ursula/core/stream"
	"ursula/core/subscription/wake"
)

// backlog is the streams that a subscription's pattern selects and that may need a link. It is a value: a reconciliation
// returns the next one, and the scheduler keeps the old one after an error.
type backlog struct {
	of      identity
	paths   []string // oldest first; not changed in place
	bytes   int64    // memory of the paths
	paused  bool     // there is no memory for paths, so no listing runs until they are linked
	listing *listing // under way; it finds further paths
	relist  bool     // another listing must begin, because paths or reports were dropped
	blocks  int      // that the subscription had after the last listing
}

// identity tells a subscription from an earlier one with the same id. It has all that decides which streams need a link.
type identity struct {
	created int64
	hash    string
	closes  bool
}

func identityOf(head wake.Subscription) identity {
	return identity{head.Created, head.Hash, head.Closes}
}

// linkBatch is the number of dirty streams that are linked without waiting for the end of a wake, and that are read in one call.
const linkBatch = 1024

// listStep is the number of streams after which a listing lets other reconciliations run.
const listStep = 4096

// minPrunedBlocks is the number of new blocks below which no listing is begun to find the marks of deleted streams.
const minPrunedBlocks = 64

func (b backlog) empty() bool { return len(b.paths) == 0 && b.listing == nil && !b.relist }

// wantsListing reports whether a listing has to go on. It pauses while enough paths wait for room.
func (b backlog) wantsListing() bool {
	return (b.listing != nil || b.relist) && len(b.paths) < linkBatch && (!b.paused || len(b.paths) == 0)
}

// shed returns the backlog with only its oldest path, which shows when there is room again.
func (b backlog) shed() backlog {
	b.paths, b.bytes = []string{b.paths[0]}, pathMemory(b.paths[0])
	b.listing, b.relist, b.paused = nil, true, true
	return b
}

// adopt returns the backlog of a subscription as it was just read. A listing also removes the marks of deleted streams. One
// begins when the blocks have doubled, so its cost is constant for each stream.
func (b backlog) adopt(head wake.Subscription, in dirty) backlog {
	if of := identityOf(head); b.of != of {
		b = backlog{of: of, relist: true}
	}
	grown := b.listing == nil && head.Blocks >= 2*b.blocks+minPrunedBlocks
	b.relist = (b.relist || grown || in.scope == selected) && head.Config.Pattern != ""
	return b
}

// listing is a pass over the streams of a pattern. It runs in steps between the commits of the subscription, because one
// compare-and-set that spanned it would never succeed.
type listing struct {
	cursor Cursor
	marks  wake.Blocks // when it began
	unseen wake.Blocks // the marks whose streams it has not found so far; all steps share the map
}

// list takes one step of a listing, and adds the streams that need a link to the backlog. After the last step it returns
// the marks of deleted streams: their streams existed before the listing, which has every stream that lives throughout.
func (d *draft) list(ctx context.Context, b backlog) (next backlog, deleted wake.Blocks, err error) {
	if b.listing == nil {
		marks, err := d.allBlocks(ctx)
		if err != nil {
			return b, nil, err
		}
		b.listing, b.relist, b.paused = &listing{marks: marks, unseen: maps.Clone(marks)}, false, false
	}
	if err := d.allowance.expect(ctx, listingWork); err != nil {
		return b, nil, err
	}
	if err := d.readAll(ctx); err != nil {
		return b, nil, err
	}
	l := *b.listing
	b.listing, b.paths = &l, slices.Clip(b.paths)
	for listed := 0; listed < listStep && len(b.paths) < linkBatch; {
		var infos []stream.Info
		if infos, l.cursor, err = d.streams.List(ctx, inBucket(d.head, wake.Prefix(d.head.Config.Pattern)), l.cursor); err != nil {
			return b, nil, wrap("list streams", err)
		}
		for _, info := range infos {
			if d.visit(&l, info) {
				b.paths = append(b.paths, info.Name.Path())
			}
		}
		if listed += len(infos); len(l.cursor) == 0 {
			b.listing = nil
			return b, l.unseen, nil
		}
	}
	return b, nil, nil
}

// visit records that a listing has found a stream, and reports whether that may need a link. The links have been read.
func (d *draft) visit(l *listing, info stream.Info) bool {
	path := info.Name.Path()
	if !d.head.Config.Selects(path) {
		return false
	}
	for mark := range wake.Marks(info) {
		l.unseen.Remove(mark)
	}
	i, linked := slices.BinarySearchFunc(d.stored, wake.Link{Path: path}, byPath)
	_, needed := d.newLink(l.marks, path, info)
	return needed && (!linked || d.stored[i].Stream != info.ID)
}

// newLink is wake.Blocks.Link, but a stream also needs a link if only its close is pending.
func (d *draft) newLink(marks wake.Blocks, path string, info stream.Info) (link wake.Link, needed bool) {
	link, needed = marks.Link(path, info)
	return link, needed || wake.View{Link: link, Info: info, Closes: d.head.Closes}.Pending()
}

// discover links the streams of the backlog and then the dirty ones, as far as there is room. It returns the others.
func (d *draft) discover(ctx context.Context, b backlog, in dirty) (backlog, error) {
	var waiting []string
	d.full = false
	for paths := range slices.Chunk(b.paths, linkBatch) {
		if !d.full { // at a limit, it is enough to know that one waits
			var err error
			if paths, err = d.linkNew(ctx, paths); err != nil {
				return b, err
			}
		}
		waiting = append(waiting, paths...)
	}
	refused, err := d.linkNew(ctx, slices.Sorted(maps.Keys(in.paths)))
	if err != nil {
		return b, err
	}
	fresh := make(map[string]bool, len(refused))
	for _, path := range refused {
		fresh[path] = true
	}
	waiting = slices.DeleteFunc(waiting, func(path string) bool {
		_, changed := in.paths[path]
		stays := fresh[path]
		delete(fresh, path) // it keeps its place
		return changed && !stays
	})
	for _, path := range refused {
		switch {
		case !fresh[path]:
		case len(waiting) < d.maxLinks:
			waiting = append(waiting, path)
		default:
			b.relist = true
		}
	}
	b.paths, b.bytes = waiting, 0
	for _, path := range waiting {
		b.bytes += pathMemory(path)
	}
	return b, nil
}

// linkNew links the streams among paths that the pattern selects and that have neither a link nor a mark. They are newer than
// the subscription, so all their bytes are pending. It returns those for which there is no room.
func (d *draft) linkNew(ctx context.Context, paths []string) (refused []string, err error) {
	paths = slices.DeleteFunc(slices.Clone(paths), func(path string) bool { return !d.head.Config.Selects(path) })
	if err := d.fenceReplaced(ctx, paths); err != nil {
		return nil, err
	}
	if paths, err = d.unlinked(ctx, paths); err != nil {
		return nil, err
	}
	for _, path := range paths {
		link, needed := d.newLink(d.finished.blocks, path, d.tails[path])
		if !needed || d.staged[path] != nil { // a path may come twice
			continue
		}
		if errors.Is(d.add(link), ErrLimit) {
			refused = append(refused, path)
		}
	}
	return refused, nil
}

// fenceReplaced forces a commit if a stream has the link of its predecessor. That link stays for the holder of the lease, and
// the next check of all links updates it. But a change under way may have read the predecessor, and must not drop the link.
func (d *draft) fenceReplaced(ctx context.Context, paths []string) error {
	links, err := d.named(ctx, paths)
	if err == nil {
		err = d.readTails(ctx, paths)
	}
	for _, link := range links {
		if info := d.tails[link.Path]; info.Name != "" && info.ID != link.Stream {
			d.changed = true
		}
	}
	return err
}

// unlinked returns the paths that have no link, and reads the tails and marks of their streams. Marks are read after links, so
// a stream is found in one of them even if a mark replaces its link meanwhile.
func (d *draft) unlinked(ctx context.Context, paths []string) (found []string, err error) {
	if err := d.readLinks(ctx, paths); err != nil {
		return nil, err
	}
	for _, path := range paths {
		_, linked, err := d.link(ctx, path)
		if err != nil {
			return nil, err
		}
		if !linked {
			found = append(found, path)
		}
	}
	if err := d.readTails(ctx, found); err != nil {
		return nil, err
	}
	infos := make([]stream.Info, len(found))
	for i, path := range found {
		infos[i] = d.tails[path]
	}
	return found, d.readMarks(ctx, infos...)
}

// catchUp links the new streams that the scheduler knows of and has not linked yet, for a claim or a webhook request. If a listing
// has not begun, it takes the first step, which is all of it for most patterns.
func (m *Manager) catchUp(ctx context.Context, d *draft) (err error) {
	b, in := m.unjudged(d.head.ID)
	if b = b.adopt(d.head, in); b.wantsListing() && b.listing == nil {
		if b, _, err = d.list(ctx, b); err != nil {
			return err
		}
	}
	_, err = d.discover(ctx, b, in)
	return err
}

// unjudged returns a subscription's backlog and dirty streams, including all reports before the call. The backlog's listing
// belongs to the reconciliations.
func (m *Manager) unjudged(id string) (b backlog, all dirty) {
	m.tell(func(s *scheduler) {
		s.collect()
		if e, ok := s.entries[id]; ok {
			b = e.backlog
			all.merge(e.judging)
			all.merge(e.dirty)
		}
	})
	return b, all
}
