package manifest

import (
	"context"

	"ursula/core/objstore"
)

// readAhead is how many bytes of blocks Each gets in one request, unless a block is larger.
const readAhead = 1 << 20

// Each calls fn for each stream that a root describes, in the order of names, with the
// newest entry. fn may keep the entry, but that keeps up to a MiB around it in memory. Each
// itself holds about a MiB of each table. It stops at the first error, of the bucket or of
// fn.
func Each(ctx context.Context, objects objstore.Store, root *Root, fn func(name string, entry []byte) error) error {
	cursors := make([]*cursor, 0, len(root.Tables))
	for _, t := range root.Tables {
		c := &cursor{objects: objects, group: root.Group, blocks: t.Blocks}
		if err := c.next(ctx); err != nil {
			return err
		}
		cursors = append(cursors, c)
	}
	for {
		newest := first(cursors)
		if newest == nil {
			return nil
		}
		name, entry := newest.name, newest.entry
		if entry != nil {
			if err := fn(name, entry); err != nil {
				return err
			}
		}
		if err := pass(ctx, cursors, name); err != nil {
			return err
		}
	}
}

// first returns the cursor at the first name, of several the newest, or nil at the end.
func first(cursors []*cursor) (found *cursor) {
	for _, c := range cursors {
		if !c.done && (found == nil || c.name <= found.name) {
			found = c
		}
	}
	return found
}

// pass moves all cursors past a name.
func pass(ctx context.Context, cursors []*cursor, name string) error {
	for _, c := range cursors {
		if !c.done && c.name == name {
			if err := c.next(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// cursor goes through one table.
type cursor struct {
	entries
	objects objstore.Store
	group   uint32
	blocks  []Block // not read yet
	done    bool
}

func (c *cursor) next(ctx context.Context) (err error) {
	for !c.entries.next() {
		if c.err != nil || len(c.blocks) == 0 {
			c.done = true
			return c.err
		}
		if c.rest, err = readBlock(ctx, c.objects, c.group, c.take()); err != nil {
			return err
		}
	}
	return nil
}

// take returns the next blocks that lie behind one another, as one.
func (c *cursor) take() Block {
	taken := c.blocks[0]
	for c.blocks = c.blocks[1:]; len(c.blocks) > 0; c.blocks = c.blocks[1:] {
		b := c.blocks[0]
		if !taken.precedes(b) || uint64(taken.Length)+uint64(b.Length) > readAhead {
			break
		}
		taken.Length += b.Length
	}
	return taken
}
