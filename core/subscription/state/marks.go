package state

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"ursula/core/stream"
	"ursula/core/subscription/wake"
)

// keptFinished is the number of finished streams that keep their links when the others are
// replaced, which happens when there are twice as many. So clients see the cursors of recent jobs,
// and marks are written in batches.
const keptFinished = 128

// Marks are the loaded marks of a subscription's finished streams, with their staged changes.
type Marks struct {
	stored wake.Blocks // an empty block for one that does not exist
	blocks wake.Blocks // the blocks with the staged changes applied
}

// Load supplies a stored block, which is empty if it does not exist.
func (f Marks) Load(number uint64, block wake.Block) {
	f.stored[number], f.blocks[number] = block, block
}

// Loaded reports whether a block is loaded.
func (f Marks) Loaded(number uint64) bool {
	_, loaded := f.stored[number]
	return loaded
}

// sets returns the staged changes of the blocks.
func (f Marks) sets(id string) (sets []stream.MetadataSet) {
	for _, number := range slices.Sorted(maps.Keys(f.blocks)) {
		switch block := f.blocks[number]; block {
		case f.stored[number]:
		case wake.Block{}:
			sets = append(sets, stream.MetadataSet{Key: BlockKey(id, number)})
		default:
			sets = append(sets, stream.MetadataSet{Key: BlockKey(id, number), Value: block.Encode()})
		}
	}
	return sets
}

// mark stages the mark of a finished stream.
func (m *Machine) mark(info stream.Info) {
	mark := wake.MarkAt(info, info.Tail)
	if m.Marks.blocks[mark.Block] == (wake.Block{}) {
		m.Head.Blocks++
	}
	m.Marks.blocks.Add(mark)
	m.Changed = true
}

// Unmark stages the removal of marks. It needs their blocks.
func (m *Machine) Unmark(marks wake.Blocks) {
	for number, remove := range marks {
		before := m.Marks.blocks[number]
		after := before.Without(remove)
		if after == before {
			continue
		}
		if after == (wake.Block{}) {
			m.Head.Blocks--
		}
		m.Marks.blocks[number], m.Changed = after, true
	}
}

// Retirable returns the finished streams whose links marks should replace: if there are many, or
// links are scarce. The holder of a lease expects the streams that it was shown, unless it asks for
// a new list.
func (m *Machine) Retirable(views []wake.View) (infos []stream.Info) {
	for _, view := range views {
		if view.Finished() {
			infos = append(infos, view.Info)
		}
	}
	keep := keptFinished
	if 2*m.Head.Links > m.node.MaxLinks || m.Head.Overflow {
		keep = 0
	}
	if len(infos) <= 2*keep {
		return nil
	}
	slices.SortFunc(infos, func(a, b stream.Info) int { // newest first
		return cmp.Or(cmp.Compare(b.Created, a.Created), cmp.Compare(b.ID, a.ID))
	})
	return infos[keep:]
}

// Retire replaces the links of finished streams by marks, and returns the views that keep their
// links. It needs the streams' marks.
func (m *Machine) Retire(views []wake.View, finished []stream.Info) []wake.View {
	for _, info := range finished {
		m.drop(info.Name.Path())
		m.mark(info)
	}
	return slices.DeleteFunc(views, func(view wake.View) bool {
		link, staged := m.Links.Staged[view.Path]
		return staged && link == nil
	})
}

// maxBackfillBlocks bounds the blocks that the creation of a subscription commits, and so the size
// of its command.
const maxBackfillBlocks = 100_000

// Backfill links the streams that the pattern of a new subscription selects. They are linked at
// their tails, because their earlier bytes do not matter. So closed ones are finished, and most of
// these get marks.
type Backfill struct {
	closed []stream.Info // get links if the open streams leave space
	listed int
}

// Visit takes one existing stream.
func (b *Backfill) Visit(m *Machine, info stream.Info) error {
	b.listed++
	switch path := info.Name.Path(); {
	case m.Links.Staged[path] != nil || !m.Head.Config.Selects(path):
	case !info.Closed:
		return m.add(wake.LinkAtTail(path, false, info))
	case len(b.closed) < 2*keptFinished:
		b.closed = append(b.closed, info)
	case m.Head.Blocks >= maxBackfillBlocks:
		return fmt.Errorf("%w: the pattern selects too many closed streams", ErrLimit)
	default:
		m.mark(info)
	}
	return nil
}

// Finish follows the last Visit. reached are the stamps of the listing.
func (b *Backfill) Finish(m *Machine, reached wake.Stamps) error {
	for _, info := range b.closed {
		path := info.Name.Path()
		// A split may list a stream twice.
		if m.Links.Staged[path] == nil && m.add(wake.LinkAtTail(path, false, info)) != nil {
			m.mark(info)
		}
	}
	if m.Head.Blocks > 0 {
		if err := m.node.Memory.Reserve(int64(m.Head.Blocks)*stream.MetadataMemory(BlockKey(m.Head.ID, 0), wake.Block{}.Encode()), 0); err != nil {
			return err
		}
	}
	if b.listed >= minBookmarked && len(reached) > 0 {
		m.setBookmark(wake.Bookmark{Stamps: reached, Blocks: m.Head.Blocks})
	}
	return nil
}
