package subscription

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"ursula/core/base/feature"
	"ursula/core/stream"
	"ursula/core/subscription/wake"
)

// marksLevel is the feature version from which marks replace the links of finished streams. A member of an earlier
// release would take a stream without a link for a new one.
const marksLevel = feature.Identity

// keptFinished is the number of finished streams that keep their links when the others are replaced, which happens when
// there are twice as many. So clients see the cursors of recent jobs, and marks are written in batches.
const keptFinished = 128

// finished is the part of a subscription's marks that a draft has read or changed.
type finished struct {
	stored wake.Blocks // as read; an empty block for one that does not exist
	blocks wake.Blocks // with the staged changes
}

// readBlocks reads the blocks that the draft lacks, in one call.
func (d *draft) readBlocks(ctx context.Context, numbers []uint64) error {
	slices.Sort(numbers)
	numbers = slices.DeleteFunc(slices.Compact(numbers), func(number uint64) bool {
		_, known := d.finished.stored[number]
		return known
	})
	values := make([][]byte, len(numbers))
	if len(numbers) > 0 && d.head.Blocks > 0 && d.version != 0 {
		keys := make([]string, len(numbers))
		for i, number := range numbers {
			keys[i] = blockKey(d.head.ID, number)
		}
		var err error
		if values, err = d.metadata.GetAll(ctx, Home(d.head.ID), keys); err != nil {
			return wrap("read marks", err)
		}
	}
	for i, number := range numbers {
		var block wake.Block
		if values[i] != nil {
			var err error
			if block, err = wake.DecodeBlock(values[i]); err != nil {
				return err
			}
		}
		d.finished.stored[number], d.finished.blocks[number] = block, block
	}
	return nil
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

// allBlocks returns all stored marks.
func (d *draft) allBlocks(ctx context.Context) (wake.Blocks, error) {
	blocks, prefix := make(wake.Blocks), blocksKey(d.head.ID)
	if d.head.Blocks == 0 {
		return blocks, nil
	}
	var damage error
	err := d.metadata.List(ctx, Home(d.head.ID), prefix, func(key string, value []byte, _ uint64) bool {
		number, err := strconv.ParseUint(strings.TrimPrefix(key, prefix), 16, 64)
		if err != nil {
			damage = fmt.Errorf("%w: key %q", wake.ErrRecord, key)
			return false
		}
		blocks[number], damage = wake.DecodeBlock(value)
		return damage == nil
	})
	return blocks, wrap("list marks", errors.Join(err, damage))
}

// mark stages the marks of finished streams.
func (d *draft) mark(ctx context.Context, infos ...stream.Info) error {
	if err := d.readMarks(ctx, infos...); err != nil {
		return err
	}
	for _, info := range infos {
		if info.Tail == 0 && !d.extended() {
			continue // the mark of an empty stream covers only its close
		}
		mark := wake.MarkAt(info, info.Tail)
		if d.finished.blocks[mark.Block] == (wake.Block{}) {
			d.head.Blocks++
		}
		d.finished.blocks.Add(mark)
		d.changed = true
	}
	return nil
}

// unmark stages the removal of marks.
func (d *draft) unmark(ctx context.Context, marks wake.Blocks) error {
	if err := d.readBlocks(ctx, slices.Collect(maps.Keys(marks))); err != nil {
		return err
	}
	for number, remove := range marks {
		before := d.finished.blocks[number]
		after := before.Without(remove)
		if after == before {
			continue
		}
		if after == (wake.Block{}) {
			d.head.Blocks--
		}
		d.finished.blocks[number], d.changed = after, true
	}
	return nil
}

// sets returns the staged changes of the blocks.
func (f finished) sets(id string) (sets []stream.MetadataSet) {
	for _, number := range slices.Sorted(maps.Keys(f.blocks)) {
		switch block := f.blocks[number]; block {
		case f.stored[number]:
		case wake.Block{}:
			sets = append(sets, stream.MetadataSet{Key: blockKey(id, number)})
		default:
			sets = append(sets, stream.MetadataSet{Key: blockKey(id, number), Value: block.Encode()})
		}
	}
	return sets
}

// retire replaces the links of finished streams by marks, if there are many or the subscription needs the room. The holder of
// a lease expects the streams that it was shown, unless it asks for a new list.
func (d *draft) retire(ctx context.Context, views []wake.View) error {
	var infos []stream.Info
	for _, view := range views {
		if view.Finished() {
			infos = append(infos, view.Info)
		}
	}
	keep := keptFinished
	if 2*d.head.Links > d.maxLinks || d.head.Overflow {
		keep = 0
	}
	if len(infos) <= 2*keep || d.metadata.Level() < marksLevel {
		return nil
	}
	slices.SortFunc(infos, func(a, b stream.Info) int { // newest first
		return cmp.Or(cmp.Compare(b.Created, a.Created), cmp.Compare(b.ID, a.ID))
	})
	for _, info := range infos[keep:] {
		d.drop(info.Name.Path())
	}
	return d.mark(ctx, infos[keep:]...)
}

// maxBackfillBlocks bounds the blocks that the creation of a subscription commits, and so the size of its command.
const maxBackfillBlocks = 100_000

// backfill links the streams that the pattern of a new subscription selects. They are linked at their tails, because their
// past does not matter. So closed ones are finished, and most of these get marks. If their past is wanted, they are left to be
// found like newer streams.
func (d *draft) backfill(ctx context.Context) error {
	if d.head.Config.Pattern == "" || d.head.Config.FromBeginning {
		return nil
	}
	if err := d.allowance.expect(ctx, listingWork); err != nil {
		return err
	}
	marking := d.metadata.Level() >= marksLevel
	var closed []stream.Info
	visit := func(path string, info stream.Info) error {
		switch _, linked := d.staged[path]; {
		case linked || !d.head.Config.Selects(path):
			return nil
		case !info.Closed || !marking:
			if err := d.allowance.use(ctx, workFor(path)); err != nil {
				return err
			}
			return d.add(wake.LinkAtTail(path, false, info))
		case len(closed) < 2*keptFinished:
			closed = append(closed, info)
			return nil
		case d.head.Blocks >= maxBackfillBlocks:
			return fmt.Errorf("%w: the pattern selects too many closed streams", ErrLimit)
		}
		return d.mark(ctx, info)
	}
	var failure error
	err := d.streams.Each(ctx, inBucket(d.head, wake.Prefix(d.head.Config.Pattern)), func(info stream.Info) bool {
		failure = visit(info.Name.Path(), info)
		return failure == nil
	})
	if err = errors.Join(err, failure); err != nil {
		return wrap("list streams", err)
	}
	for _, info := range closed {
		path := info.Name.Path()
		if _, linked := d.staged[path]; linked { // a split had it listed twice
			continue
		}
		if d.add(wake.LinkAtTail(path, false, info)) != nil {
			err = errors.Join(err, d.mark(ctx, info))
		}
	}
	if err != nil || d.head.Blocks == 0 {
		return err
	}
	return d.promise(int64(d.head.Blocks)*stream.MetadataMemory(blockKey(d.head.ID, 0), wake.Block{}.Encode()), 0)
}
