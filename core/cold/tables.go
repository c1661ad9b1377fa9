package cold

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"ursula/core/base/backoff"
	"ursula/core/base/pacer"
	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/cold/objcheck"
	"ursula/core/objstore"
	"ursula/core/stream"
)

// maxDeltas is the maximum number of delta tables in a manifest.Root. A delta table has the stream
// entries that changed since the previous table. The limit bounds the cost of looking up a stream,
// which reads from the full table and from every delta table.
const maxDeltas = 8

// tableName marks a range of a cold object that holds a manifest table instead of stream data. It
// is used as the range's stream name. No real stream has this name, because stream names always
// contain a slash.
const tableName = "table"

// keptTables returns how many of a root's tables the next root keeps, counted from the oldest. The
// next checkpoint merges the other tables into its new table.
//
// A root has one full table, followed by delta tables with changes. All tables are kept until there
// are maxDeltas delta tables. Then keptTables selects tables to merge, starting with the newest and
// going backwards. It stops at the first table that is larger than all newer tables together, and
// also larger than one block. That table and all older ones are kept. So a large full table is
// rewritten only after the changes have grown to its size.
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

// typicalRow is about how many bytes a table takes for a stream.
const typicalRow = 140

// partBytes returns the size at which a part of a table gets an object of its own.
func (u *uploader) partBytes() uint64 { return uint64(max(u.objectBytes, manifest.BlockSize)) }

// isLong reports whether reading or rewriting the tables is a long job (see maxLong).
func (cp *checkpointer) isLong(tables []manifest.Table) bool {
	var size uint64
	for i := range tables {
		size += tables[i].Size()
	}
	return size > cp.uploads.partBytes()
}

// maxProbes is how many objects hasTables checks at a time. A large table has hundreds.
const maxProbes = 8

// hasTables reports whether all objects that hold the root's tables exist. If one is missing, the
// next checkpoint cannot build on these tables, and must write a full table.
//
// After an error that proves no loss, hasTables assumes that the object exists. That
// is harmless, because no checkpoint can be written anyway while the store is down.
func (cp *checkpointer) hasTables(ctx context.Context, r *replica) bool {
	objects := tablesOf(&r.published.root)
	return r.jobs.call(func() error {
		var probes errgroup.Group
		probes.SetLimit(maxProbes)
		for _, object := range objects {
			probes.Go(func() error {
				key := coldobject.ID{Group: r.ID(), Object: object}.Key()
				if err := objcheck.Probe(ctx, cp.store, key); objcheck.Of(err).Lost() {
					return err
				}
				return nil
			})
		}
		return probes.Wait()
	}) == nil
}

// hasRottenTable reports whether one of the root's tables is on the list of damage, or fails a read
// now. It reads one block of each table, a different one for each checkpoint, and only if the group
// has changed. So all of a small table is checked before a checkpoint builds on it.
func (cp *checkpointer) hasRottenTable(ctx context.Context, r *replica) bool {
	p := r.published
	if listed := corruptKeys(r.Damage()); len(listed) > 0 &&
		slices.ContainsFunc(p.root.Keys(), func(key string) bool { return slices.Contains(listed, key) }) {
		p.metadata = unknownVersion // the damaged object may be the one with the metadata entries
		return true
	}
	// An idle group is ahead of its root, by the commands that followed the cut.
	if applied := r.Applied(); applied == p.root.Applied || applied == p.sampled || r.isFinal() {
		return false
	}
	p.sampled = r.Applied()
	var samples []manifest.Table
	for _, t := range p.root.Tables {
		if n := len(t.Blocks); n > 0 {
			samples = append(samples, manifest.Table{Blocks: t.Blocks[p.begun%n:][:1]})
		}
	}
	// Every result counts: a read that fails at once must not hide the damage that another finds.
	errs := make([]error, len(samples))
	r.jobs.unlocked(func() {
		var reads sync.WaitGroup // a root has at most maxDeltas + 1 tables
		for i := range samples {
			reads.Go(func() {
				for _, err := range manifest.Rows(objstore.ReadOnce(ctx), cp.store, r.ID(), samples[i:i+1]) {
					errs[i] = err
					return // the first row needs the whole block
				}
			})
		}
		reads.Wait()
	})
	for _, err := range errs {
		cp.options.Reader.report(err)
	}
	return slices.ContainsFunc(errs, coldobject.IsCorrupt)
}

// tableBuilder uploads a cut (an immutable view of the group's state): first its unflushed bytes,
// and then a table with its stream entries.
//
// A small table goes into the last object with bytes, which saves a request. A larger one is
// detached from the bytes: those are committed first, and each part of the table gets an object of
// its own. Such objects are never committed, so the group can flush while they are written.
type tableBuilder struct {
	layout     layout
	extents    map[stream.Name][]stream.Extent // extents of the cut's unflushed bytes
	endStoring func()                          // releases replica.storing
	// first is the object for the first part; 0 unless the table is detached.
	first  uint64
	writer manifest.TableWriter
	table  manifest.Table
}

// addBytes packs a cut's unflushed bytes into objects. The last ones may not be uploaded yet when
// it returns.
func (t *tableBuilder) addBytes(ctx context.Context, cut *stream.Cut) (err error) {
	t.extents = make(map[stream.Name][]stream.Extent)
	cut.EachUnflushed(func(s stream.Changed) bool {
		t.extents[s.Name], err = t.layout.add(ctx, &s)
		return err == nil
	})
	return err
}

// detach commits the rest of the cut's bytes, and lets the group flush again. The table's first
// object is numbered before that, so it divides the objects that the root needs from later ones
// (see deletion.Manifest.Endangered).
func (t *tableBuilder) detach(ctx context.Context) error {
	if t.first != 0 {
		return nil
	}
	if err := t.layout.store(ctx); err != nil {
		return err
	}
	t.first = t.layout.replica.NextObject()
	t.endStoring()
	return nil
}

// addEntries writes the table, and uploads all that is left.
//
// The argument named "merged" lists the older tables that the new one replaces. The new table
// combines their stream entries with those of the cut. If both have an entry for a stream, the
// cut's entry wins.
func (t *tableBuilder) addEntries(ctx context.Context, cut *stream.Cut, merged []manifest.Table) error {
	if err := t.layout.replica.jobs.call(func() error { return t.merge(ctx, cut, merged) }); err != nil {
		return err
	}
	if t.first != 0 {
		return t.storePart(ctx)
	}
	if blocks, size, part := t.writer.Finish(); size > 0 {
		part.Place(t.layout.append(Chunk{Name: tableName, To: size, Parts: blocks}))
		t.table = part
	}
	return t.layout.store(ctx)
}

// merge adds the entries for addEntries. It runs without the lock of the jobs.
func (t *tableBuilder) merge(ctx context.Context, cut *stream.Cut, merged []manifest.Table) error {
	next, stop := iter.Pull2(manifest.Rows(objstore.ReadOnce(ctx), t.layout.uploads.store, t.layout.replica.ID(), merged))
	defer stop()
	old, err, more := next()
	// copyOld copies the entries that sort before the given name from the older tables into the new
	// one. If the older tables have an entry for exactly that name, copyOld skips it, because the
	// cut has a newer one. If the argument "all" is true, it copies all remaining entries instead.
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
		copyOld(s.Name, false)
		switch {
		case err != nil:
		case s.Gone:
			err = t.add(ctx, string(s.Name), nil)
		case t.extents[s.Name] == nil && s.HasUnflushed():
			err = fmt.Errorf("the unflushed bytes of %s are in no object", s.Name)
		default:
			entry = s.Entry(entry[:0], t.extents[s.Name])
			err = t.add(ctx, string(s.Name), entry)
		}
		return err == nil
	})
	copyOld("", readErr == nil)
	return errors.Join(err, readErr)
}

// add adds an entry, and uploads the buffered blocks if they fill an object. It runs without the
// lock of the jobs.
func (t *tableBuilder) add(ctx context.Context, name string, entry []byte) (err error) {
	pacer.From(ctx).Yield()
	t.writer.Add(name, entry)
	if t.writer.Size() >= t.layout.uploads.partBytes() {
		t.layout.replica.jobs.locked(func() {
			if err = t.detach(ctx); err == nil {
				err = t.storePart(ctx)
			}
		})
	}
	return err
}

// partAttempts limits the uploads of one part of a table. Without retries, a store that fails one
// request in a hundred would seldom get a table of hundreds of objects.
const partAttempts = 4

// storePart uploads the buffered blocks of a detached table as an object. Each attempt has a new
// number, because the deletion of a failed upload may take effect late. So the first part, whose
// number is fixed, has only one.
func (t *tableBuilder) storePart(ctx context.Context) error {
	blocks, size, part := t.writer.Finish()
	if size == 0 {
		return nil
	}
	r, isFirst := t.layout.replica, len(t.table.Blocks) == 0
	for attempt := 1; ; attempt++ {
		object := t.first
		if !isFirst {
			object = r.NextObject()
		}
		err := t.layout.storeDrafts(ctx, draft{object, []Chunk{{Name: tableName, To: size, Parts: blocks}}})
		if err == nil {
			part.Place(object, 0)
			t.table.Blocks = append(t.table.Blocks, part.Blocks...)
			return nil
		}
		if isFirst || attempt == partAttempts || errors.Is(err, errTermEnded) {
			return err
		}
		pause := time.Until(r.puts.Until)
		if r.jobs.call(func() error { return backoff.Sleep(ctx, pause) }) != nil || ctx.Err() != nil {
			return err
		}
	}
}
