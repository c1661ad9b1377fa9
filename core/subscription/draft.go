package subscription

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"ursula/core/stream"
	"ursula/core/subscription/state"
	"ursula/core/subscription/wake"
)

// draft loads a state.Machine with what its rules need, within the memory allowance of one
// operation. It reads each link, tail and block once.
type draft struct {
	state.Machine
	store     *store
	allowance *allowance

	unconfirmed bool // the record is from this node's replica, and may be stale
}

// read loads the links in the set and their tails, and returns the links.
func (d *draft) read(ctx context.Context, in state.Dirty) (links []wake.Link, err error) {
	if in.Scope >= state.Linked {
		if err := d.readAll(ctx); err != nil {
			return nil, err
		}
		links = d.Links.All()
	} else {
		named := slices.Sorted(maps.Keys(in.Paths))
		if err := d.readLinks(ctx, named); err != nil {
			return nil, err
		}
		for _, path := range named {
			if link, ok := d.Links.Get(path); ok {
				links = append(links, link)
			}
		}
	}
	paths := make([]string, 0, len(links))
	for _, link := range links {
		paths = append(paths, link.Path)
	}
	if err := d.readTails(ctx, paths); err != nil {
		return nil, err
	}
	for _, link := range links {
		if d.Tails[link.Path].ID == link.Stream {
			continue
		}
		if tail, expired := d.store.expiries.gone(link.Stream, d.store.options.now()); expired {
			d.ExpiredTails[link.Stream] = tail
		}
	}
	return links, nil
}

// readLinks reads the links of paths that the draft lacks. For more than a batch that may be most
// links, it reads all.
func (d *draft) readLinks(ctx context.Context, paths []string) error {
	if _, all := d.Links.Loaded(); all || len(paths) > max(state.LinkBatch, d.Head.Links/2) {
		return d.readAll(ctx)
	}
	for batch := range slices.Chunk(paths, state.LinkBatch) {
		var missing, keys []string
		for _, path := range batch {
			if d.Links.Needs(path) {
				missing, keys = append(missing, path), append(keys, state.LinkKey(d.Head.ID, path))
			}
		}
		if len(keys) == 0 {
			continue
		}
		if err := d.allowance.use(ctx, int64(len(keys))*(linkWork+wake.MaxError)); err != nil {
			return err
		}
		values, err := d.getAll(ctx, keys)
		if err != nil {
			return wrap("read links", err)
		}
		for i, path := range missing {
			if values[i] == nil {
				d.Links.Load(path, nil)
				continue
			}
			link, err := wake.DecodeLink(path, values[i])
			if err != nil {
				return err
			}
			d.Links.Load(path, &link)
		}
	}
	return nil
}

// readAll reads all stored links, once.
func (d *draft) readAll(ctx context.Context) error {
	if _, all := d.Links.Loaded(); all {
		return nil
	}
	links := int64(d.Head.Links)
	// The tails of the links are usually read next.
	if err := d.allowance.expect(ctx, links*(linkWork+2*streamWork)); err != nil {
		return err
	}
	d.allowance.used += links * linkWork
	prefix := state.LinkKey(d.Head.ID, "")
	var stored []wake.Link
	var decodeErr error
	err := d.visitAll(ctx, prefix, func(key string, value []byte, _ uint64) bool {
		link, err := wake.DecodeLink(strings.TrimPrefix(key, prefix), value)
		stored, decodeErr = append(stored, link), err
		d.allowance.used += int64(len(link.Attempt.Error))
		return decodeErr == nil
	})
	if err = errors.Join(err, decodeErr); err == nil {
		d.Links.LoadAll(stored)
	}
	return wrap("list links", err)
}

// readTails reads the tails of streams in one call, because each call may ask other nodes. The
// draft keeps the result; later appends are reported.
func (d *draft) readTails(ctx context.Context, paths []string) error {
	var names []stream.Name
	var work int64
	for _, path := range paths {
		if _, known := d.Tails[path]; known {
			continue
		}
		name, err := nameOf(d.Head, path)
		if err != nil {
			return err
		}
		names, work = append(names, name), work+workFor(path)
	}
	if len(names) == 0 {
		return nil
	}
	if err := d.allowance.use(ctx, work); err != nil {
		return err
	}
	infos, err := d.store.streams.Tails(ctx, names)
	for i, info := range infos {
		d.Tails[names[i].Path()] = info
		d.store.expiries.note(info)
	}
	return wrap("read tails", err)
}

// readUnlinked reads the links of paths, and the tails and marks of those without one. Marks are
// read after links, so a stream is found in one of them even if a mark replaces its link meanwhile.
func (d *draft) readUnlinked(ctx context.Context, paths []string) error {
	if err := d.readLinks(ctx, paths); err != nil {
		return err
	}
	var found []string
	for _, path := range paths {
		if _, ok := d.Links.Get(path); !ok {
			found = append(found, path)
		}
	}
	if err := d.readTails(ctx, found); err != nil {
		return err
	}
	infos := make([]stream.Info, len(found))
	for i, path := range found {
		infos[i] = d.Tails[path]
	}
	return d.readMarks(ctx, infos...)
}

// readMarks reads the blocks in which streams may have marks.
func (d *draft) readMarks(ctx context.Context, infos ...stream.Info) error {
	var numbers []uint64
	for _, info := range infos {
		for mark := range wake.Marks(info) {
			numbers = append(numbers, mark.Block)
		}
	}
	return d.readBlocks(ctx, numbers)
}

// readBlocks reads the blocks that the draft lacks, in one call.
func (d *draft) readBlocks(ctx context.Context, numbers []uint64) (err error) {
	slices.Sort(numbers)
	numbers = slices.DeleteFunc(slices.Compact(numbers), d.Marks.Loaded)
	values := make([][]byte, len(numbers))
	if len(numbers) > 0 && d.Head.Blocks > 0 && d.Version != 0 {
		keys := make([]string, len(numbers))
		for i, number := range numbers {
			keys[i] = state.BlockKey(d.Head.ID, number)
		}
		if values, err = d.getAll(ctx, keys); err != nil {
			return wrap("read marks", err)
		}
	}
	for i, number := range numbers {
		var block wake.Block
		if values[i] != nil {
			if block, err = wake.DecodeBlock(values[i]); err != nil {
				return err
			}
		}
		d.Marks.Load(number, block)
	}
	return nil
}

// allBlocks returns all stored marks.
func (d *draft) allBlocks(ctx context.Context) (wake.Blocks, error) {
	blocks, prefix := make(wake.Blocks), state.BlocksKey(d.Head.ID)
	if d.Head.Blocks == 0 {
		return blocks, nil
	}
	var decodeErr error
	err := d.store.metadata.List(ctx, Home(d.Head.ID), prefix, func(key string, value []byte, _ uint64) bool {
		if key == state.BookmarkKey(d.Head.ID) {
			return true
		}
		number, err := strconv.ParseUint(strings.TrimPrefix(key, prefix), 16, 64)
		if err != nil {
			decodeErr = fmt.Errorf("%w: key %q", wake.ErrRecord, key)
			return false
		}
		blocks[number], decodeErr = wake.DecodeBlock(value)
		return decodeErr == nil
	})
	return blocks, wrap("list marks", errors.Join(err, decodeErr))
}

// bookmark returns the stored bookmark. It is zero if there is none that can be read, and all
// streams are then listed.
func (d *draft) bookmark(ctx context.Context) (wake.Bookmark, error) {
	record, _, err := d.store.metadata.Get(ctx, Home(d.Head.ID), state.BookmarkKey(d.Head.ID))
	b, _ := wake.DecodeBookmark(record)
	return b, wrap("read bookmark", err)
}

// list calls Streams.List for the pattern.
func (d *draft) list(ctx context.Context, from Cursor) ([]stream.Info, Cursor, error) {
	infos, next, err := d.store.streams.List(ctx, inBucket(d.Head, wake.Prefix(d.Head.Config.Pattern)), from)
	return infos, next, wrap("list streams", err)
}
