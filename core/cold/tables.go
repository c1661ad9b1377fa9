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

// maxDeltas is how many tables of changes a root has beside the full one. A reader looks into
// each of them.
const maxDeltas = 8

// tableName is the name of a manifest's table among the ranges of a cold object. Streams have
// a slash in theirs.
const tableName = "table"

// keptTables returns how many of a root's tables, from the oldest on, the next root keeps. The next table replaces the
// others. A table goes when the newer ones together are as large, so a checkpoint rewrites all entries only after as many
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

// hasTables reports whether the objects with a root's tables exist. If the store does not answer, so does the checkpoint.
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

// storeCut writes the bytes of a cut that are only in memory, and a table with its entries. The table also has the
// rows of some earlier ones, as far as the cut does not replace them.
func (cp *checkpointer) storeCut(ctx context.Context, r *replica, cut *stream.Cut, merged []manifest.Table) (manifest.Table, error) {
	t := tableBuilder{layout: layout{uploads: cp.uploads, replica: r}}
	next, stop := iter.Pull2(manifest.Rows(objstore.ReadOnce(ctx), cp.store, r.ID(), merged))
	defer stop()
	old, err, more := next()
	// copyOld adds the earlier rows before a name, or all of them, and skips that of the name.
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
		var places []stream.Place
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

// tableBuilder writes a table. A large one goes to objects of its own as it grows, and the rest behind the bytes of the streams.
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

// place lays out the blocks so far.
func (t *tableBuilder) place(l *layout) {
	if blocks, size, part := t.writer.Finish(); size > 0 {
		part.Place(l.append(Chunk{Name: tableName, To: size, Parts: blocks}))
		t.table.Blocks = append(t.table.Blocks, part.Blocks...)
	}
}
