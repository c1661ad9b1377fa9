// Package moving migrates objects from one store to another while both are in use.
//
// A Store writes to the current store, and reads from both. Run copies each object of the former
// store to the current one. The former store is left unchanged, so an operator who chose the new
// one by mistake can go back. Copied and deleted objects are only hidden there, until the process
// exits; Purge deletes them on request.
//
// Invariants: a live object is always in at least one of the stores, and a read finds it; Run hides
// an object only after the current store has a complete, verified copy; Run does not finish before
// the current store has every object that the state references.
//
// The package does not know what objects contain, or which store is faster. Objects must be
// immutable, and keys must never be reused. DESIGN.md covers races and crashes.
package moving

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"ursula/core/base/pacer"
	"ursula/core/cold"
	"ursula/core/cold/deletion"
	"ursula/core/objstore"
)

// Options configure a Store. Current, Former, Moves and MaxObject are required.
type Options struct {
	Current objstore.Store
	Former  objstore.Store
	// FormerFirst makes reads try the former store first, because it is faster.
	FormerFirst bool
	// Pacer paces the copies. Optional.
	Pacer *pacer.Pacer

	// Owns reports whether a key belongs to the former store itself. Other keys below its prefix,
	// such as those of a nested store, are neither copied nor deleted. Nil accepts all keys.
	Owns func(key string) bool
	// Moves reports whether an object is to be migrated.
	Moves func(key string) bool
	// MaxObject is the size of the largest object, in bytes. Run holds one in memory.
	MaxObject int64
	// Backups is the key prefix of named backups. While the former store has any, all its objects
	// are copied, even deleted ones.
	Backups string
	// BackupPrefixes are the key prefixes of what completes the named backups. They are copied in
	// this order, after the objects.
	BackupPrefixes []string
	// Deleted reports whether a key belongs to a deleted backup. It must know every deletion that
	// has begun, even in another process. Such a key is not copied, and is removed from the current
	// store before Run returns. Optional.
	Deleted func(ctx context.Context, key string) (bool, error)
	// First selects the objects to copy first, so that nodes that migrate to the same store start
	// with different ones. Optional.
	First func(key string) bool
	// Needed reports whether other nodes may still use the former store. While they do, Run copies
	// objects, but neither hides them nor finishes. It must not block. Nil means that no other node
	// uses the store.
	Needed func() bool
	// Report is told of each object that seems lost; see audit.Auditor.Report. Optional.
	Report func(cold.Damage)

	// StartDelay delays Run. If an earlier process was leaving the current store, its last
	// deletions may still be in flight.
	StartDelay time.Duration

	Logger *slog.Logger // nil discards
}

func (o Options) needed() bool { return o.Needed != nil && o.Needed() }

func (o Options) report(d cold.Damage) {
	if o.Report != nil {
		o.Report(d)
	}
}

// Store is an objstore.Store over two stores. It is safe for concurrent use.
type Store struct {
	options Options
	former  *formerView // alias of options.Former
	done    atomic.Bool // the migration is complete
	same    atomic.Bool // both stores are the same
	count   counters
}

var _ objstore.Copies = (*Store)(nil)

// New returns a Store. The caller must close the underlying stores.
func New(o Options) *Store {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.First == nil {
		o.First = func(string) bool { return true }
	}
	if o.Deleted == nil {
		o.Deleted = func(context.Context, string) (bool, error) { return false, nil }
	}
	former := &formerView{Store: o.Former}
	o.Former = former
	return &Store{options: o, former: former}
}

// Put implements objstore.Store.
func (b *Store) Put(ctx context.Context, key string, parts ...[]byte) error {
	return b.options.Current.Put(ctx, key, parts...)
}

// Get implements objstore.Store.
func (b *Store) Get(ctx context.Context, key string, dst []byte, offset int64) (n int, err error) {
	err = b.read(ctx, func(store objstore.Store) error {
		n, err = store.Get(ctx, key, dst, offset)
		return err
	})
	return n, err
}

// Stat implements objstore.Store.
func (b *Store) Stat(ctx context.Context, key string) (object objstore.Object, err error) {
	err = b.read(ctx, func(store objstore.Store) error {
		object, err = store.Stat(ctx, key)
		return err
	})
	return object, err
}

// read tries the stores in turn. It returns ErrNotFound only if all of them do, because a failing
// store may have the object.
func (b *Store) read(ctx context.Context, ask func(objstore.Store) error) error {
	var missing, failure error
	for _, store := range b.readOrder() {
		switch err := ask(store); {
		case err == nil, err == io.EOF, ctx.Err() != nil:
			return err
		case errors.Is(err, objstore.ErrNotFound):
			missing = err
		case failure == nil:
			failure = err
		}
	}
	if failure != nil {
		return failure
	}
	return missing
}

// readOrder returns the stores to try. Objects move from the former store to the current one, so a
// read in that order cannot miss one. A read in the opposite order can, and therefore tries the
// current store a second time.
func (b *Store) readOrder() []objstore.Store {
	current, former := b.options.Current, b.options.Former
	switch {
	case b.done.Load():
		return []objstore.Store{current}
	case b.options.FormerFirst:
		return []objstore.Store{former, current}
	}
	return []objstore.Store{current, former, current}
}

// Forget implements objstore.Copies.
func (b *Store) Forget(key string) {
	objstore.Forget(b.options.Current, key)
	objstore.Forget(b.former.Store, key)
}

// ReadAhead implements objstore.Copies.
func (b *Store) ReadAhead(paged bool) objstore.ReadAhead {
	return objstore.NewReadAhead(b.options.Current, paged)
}

// Delete implements objstore.Store. It records the tombstone first: Run checks for one after each
// copy, and repeats the deletion.
func (b *Store) Delete(ctx context.Context, key string) error {
	if err := cmp.Or(objstore.CheckKey(key), ctx.Err()); err != nil {
		return err
	}
	if !b.done.Load() && (b.options.isBackup(key) || !b.mustKeepFormer(ctx)) {
		b.former.deleted.Delete(key)
	}
	return b.options.Current.Delete(ctx, key)
}

func (o Options) isBackup(key string) bool {
	return o.Backups != "" && strings.HasPrefix(key, o.Backups)
}

// mustKeepFormer reports whether nothing may be hidden in the former store now: other nodes use it,
// it has named backups, or it fails. A failure must not stop deletions in the current store,
// because the former one may be permanently lost.
func (b *Store) mustKeepFormer(ctx context.Context) bool {
	if b.options.needed() {
		return true
	}
	pinned, err := b.formerHasBackups(ctx)
	return pinned || err != nil
}

// formerHasBackups reports whether the former store has named backups, which may need any of its
// objects.
func (b *Store) formerHasBackups(ctx context.Context) (bool, error) {
	if b.options.Backups == "" {
		return false, nil
	}
	for _, err := range b.options.listFormer(ctx, b.options.Backups) {
		return err == nil, err
	}
	return false, nil
}

// List implements objstore.Store for the objects of both stores. Callers list in order to delete,
// so it omits the former store while mustKeepFormer holds, except with objstore.ListAll.
func (b *Store) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) {
		if b.done.Load() || !objstore.IsListAll(ctx) && b.mustKeepFormer(ctx) {
			b.options.Current.List(ctx, prefix)(yield)
			return
		}
		merge(b.options.Current.List(ctx, prefix), b.options.Former.List(ctx, prefix))(yield)
	}
}

// listFormer lists the former store's own objects and the probes in it.
func (o Options) listFormer(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) {
		for object, err := range o.Former.List(ctx, prefix) {
			if (err != nil || o.Owns == nil || o.Owns(object.Key) || deletion.IsProbe(object.Key)) && !yield(object, err) {
				return
			}
		}
	}
}

// merge merges two sorted listings, without duplicates.
func merge(one, other iter.Seq2[objstore.Object, error]) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) {
		next, stop := iter.Pull2(other)
		defer stop()
		second, err, more := next()
		for first, failure := range one {
			for ; failure == nil && more && (err != nil || second.Key < first.Key); second, err, more = next() {
				if !yield(second, err) || err != nil {
					return
				}
			}
			if more && second.Key == first.Key {
				second, err, more = next()
			}
			if !yield(first, failure) || failure != nil {
				return
			}
		}
		for ; more; second, err, more = next() {
			if !yield(second, err) || err != nil {
				return
			}
		}
	}
}

// formerView hides the former store's objects that were deleted or copied during the migration. It
// keeps their keys in memory.
type formerView struct {
	objstore.Store
	deleted deletion.Tombstones
	copied  sync.Map // keys
}

func (r *formerView) hides(key string) bool {
	_, copied := r.copied.Load(key)
	return copied || r.deleted.Has(key)
}

// visible returns ErrNotFound for a hidden key.
func (r *formerView) visible(ctx context.Context, key string) error {
	if r.hides(key) && ctx.Err() == nil {
		return fmt.Errorf("%s: %w", key, objstore.ErrNotFound)
	}
	return ctx.Err()
}

// Get implements objstore.Store.
func (r *formerView) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	if err := r.visible(ctx, key); err != nil {
		return 0, err
	}
	return r.Store.Get(ctx, key, dst, offset)
}

// Stat implements objstore.Store.
func (r *formerView) Stat(ctx context.Context, key string) (objstore.Object, error) {
	if err := r.visible(ctx, key); err != nil {
		return objstore.Object{}, err
	}
	return r.Store.Stat(ctx, key)
}

// List implements objstore.Store.
func (r *formerView) List(ctx context.Context, prefix string) iter.Seq2[objstore.Object, error] {
	return func(yield func(objstore.Object, error) bool) {
		for object, err := range r.Store.List(ctx, prefix) {
			if (err != nil || !r.hides(object.Key)) && !yield(object, err) {
				return
			}
		}
	}
}
