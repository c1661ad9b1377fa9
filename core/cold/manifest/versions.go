package manifest

import (
	"context"
	"sort"

	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
)

// RowVersion is a stream's row in one of several tables.
type RowVersion struct {
	Table int    // the table's position
	Entry []byte // nil for a tombstone
}

// EachVersion is like Rows, but also reports the rows that newer tables hide. It calls fn with all
// rows of each name that sorts after the given one, oldest first, until fn returns false. The slice
// is valid only during that call.
func EachVersion(ctx context.Context, objects objstore.Store, group uint32, tables []Table, after string, fn func(string, []RowVersion) bool) error {
	cursors, reader := make([]*cursor, len(tables)), coldobject.NewReader()
	for i, t := range tables {
		cursors[i] = &cursor{objects: objects, reader: reader, group: group, blocks: t.Blocks[max(t.BlockOf(after), 0):]}
		if err := cursors[i].next(ctx); err != nil {
			return err
		}
	}
	var versions []RowVersion
	for next := first(cursors); next != nil; next = first(cursors) {
		versions = versions[:0]
		for i, c := range cursors {
			if !c.done && c.name == next.name {
				versions = append(versions, RowVersion{i, c.entry})
			}
		}
		if next.name > after && !fn(next.name, versions) {
			return nil
		}
		if err := pass(ctx, cursors, next.name); err != nil {
			return err
		}
	}
	return nil
}

// BlockOf returns the position of the only block that can contain the given name, or -1.
func (t *Table) BlockOf(name string) int {
	return sort.Search(len(t.Blocks), func(i int) bool { return t.Blocks[i].First > name }) - 1
}
