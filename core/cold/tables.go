package cold

import (
	"context"
	"errors"
	"iter"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/stream"
)

// maxDeltas is the maximum number of delta tables in a root, besides the full table. A lookup reads each of them.
const maxDeltas = 8

// tableName is the range name of a manifest table in a cold object. It cannot collide with a stream name, which
// contains a slash.
const tableName = "table"

// keptTables returns how many of a root's oldest tables the next root keeps. The others are merged into the new table.
// A table is merged once the newer ones together are as large as it is, so all entries are rewritten only after as many
// have changed.
func keptTables(tables []manifest.Table) int {
	if len(tables) <= maxDeltas {
		return len(tables)
	}
	kept, newer := len(tables)-1, tables[len(tables)-1].Size()
	for kept > 0 && tables[kept-1].Size() <= max(newer, manifest.BlockSize) {
		kept--
		newer += tables[kept].Size()
	}
	return kept
}

// hasTables reports whether the objects with a root's tables exist. It ignores other errors: if the store is down, the
// checkpoint fails anyway.
func (cp *checkpointer) hasTables(ctx context.Context, root *manifest.Root) bool {
	for _, object := range tablesOf(root) {
		key := coldobject.ID{Group: root.Group, Object: object}.Key()
		objstore.Forget(cp.store, key) // a cache may remember an object that is gone
		if _, err := cp.store.Stat(ctx, key); errors.Is(err, objstore.ErrNotFound) {
			return false
		}
	}
	return true
}

// storeCut uploads a cut's unflushed bytes and a table with its entries. The table also includes the rows of the merged
// tables that the cut does not replace.
func (cp *checkpointer) storeCut(ctx context.Context, r *replica, cut *stream.Cut, merged []manifest.Table) (manifest.Table, error) {
	t := tableBuilder{layout: layout{uploads: cp.uploads, replica: r}}
	next, stop := iter.Pull2(manifest.Rows(objstore.ReadOnce(ctx), cp.store, r.ID(), merged))
	defer stop()
	old, err, more := next()
	// copyOld adds the merged tables' rows that sort before name, or all remaining rows. It skips the row of name
	// itself.
	copyOld := func(name stream.Name, all bool) {
		for more && err == nil && (all || old.Name <= string(name)) {
			if old.Name != string(name) {
				err = t.add(ctx, old.Name, old.Entry)
			}
			if err == nil {
				old, err, more = next()
			}
		}
	}
	var entry []byte
	readErr := cut.Each(func(s stream.Changed) bool {
		var places []stream.Extent
		switch copyOld(s.Name, false); {
		case err != nil:
		case s.Gone:
			err = t.add(ctx, string(s.Name), nil)
		default:
			if places, err = t.layout.add(ctx, &s); err == nil {
				entry = s.Entry(entry[:0], places)
				err = t.add(ctx, string(s.Name), entry)
			}
		}
		return err == nil
	})
	if copyOld("", readErr == nil); err != nil || readErr != nil {
		return manifest.Table{}, errors.Join(err, readErr)
	}
	t.place(&t.layout)
	return t.table, t.layout.store(ctx)
}

// tableBuilder writes a table. Whenever the pending blocks fill an object, they are uploaded separately. The remainder
// shares an object with the streams' bytes.
type tableBuilder struct {
	layout layout
	writer manifest.TableWriter
	table  manifest.Table
}

func (t *tableBuilder) add(ctx context.Context, name string, entry []byte) error {
	t.writer.Add(name, entry)
	if int64(t.writer.Size()) < max(t.layout.uploads.objectBytes, manifest.BlockSize) {
		return nil
	}
	own := layout{uploads: t.layout.uploads, replica: t.layout.replica}
	t.place(&own)
	return own.store(ctx)
}

// place appends the pending blocks to l and records their locations.
func (t *tableBuilder) place(l *layout) {
	if blocks, size, part := t.writer.Finish(); size > 0 {
		part.Place(l.append(Chunk{Name: tableName, To: size, Parts: blocks}))
		t.table.Blocks = append(t.table.Blocks, part.Blocks...)
	}
}
