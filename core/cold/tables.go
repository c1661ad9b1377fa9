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

// maxDeltas is the maximum number of delta tables in a root. A delta table has the stream entries that changed since
// the previous table. A lookup reads each of them, and the full table.
const maxDeltas = 8

// tableName marks a range of a cold object that holds a manifest table instead of stream data. It is used as the
// range's stream name. No real stream has this name, because stream names always contain a slash.
const tableName = "table"

// keptTables returns how many of a root's tables, counted from the oldest, the next root keeps. The remaining tables
// are merged into the next checkpoint's new table. A root has one full table, followed by delta tables with changes.
//
// While the root has fewer than maxDeltas delta tables, all tables are kept. Otherwise the newest table is merged, and
// keptTables goes on to older ones. It stops at the first table that is larger than one block, and also larger than all
// newer tables together. A large full table is thus merged only after the changes have grown to its size.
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

// storeCut uploads the cut's unflushed bytes and a new table, and returns that table. The table has the cut's stream
// entries. It also has the entries of the older tables in the merged argument, which it replaces. If the cut and an
// older table both have an entry for a stream, the cut's entry wins.
func (cp *checkpointer) storeCut(ctx context.Context, r *replica, cut *stream.Cut, merged []manifest.Table) (manifest.Table, error) {
	t := tableBuilder{layout: layout{uploads: cp.uploads, replica: r}}
	next, stop := iter.Pull2(manifest.Rows(objstore.ReadOnce(ctx), cp.store, r.ID(), merged))
	defer stop()
	old, err, more := next()
	// copyOld copies entries from the older tables into the new one. If all is true, it copies all remaining entries.
	// Otherwise it copies those that sort before the given name. It drops the old entry for that name itself, because
	// the cut has a newer one.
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

// tableBuilder writes a manifest table. It buffers the table's blocks, and uploads them as a separate object whenever
// they are enough to fill one. The blocks that remain at the end go into the checkpoint's last object, together with
// any stream data in it.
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

// place moves the table's buffered blocks into the object that l is filling, and records their locations.
func (t *tableBuilder) place(l *layout) {
	if blocks, size, part := t.writer.Finish(); size > 0 {
		part.Place(l.append(Chunk{Name: tableName, To: size, Parts: blocks}))
		t.table.Blocks = append(t.table.Blocks, part.Blocks...)
	}
}
