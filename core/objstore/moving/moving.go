// Package moving lets the objects of one store move to another while both are in use.
//
// A Bucket puts objects into the present store, reads them where they are, and deletes
// them in both. Its Run copies each object of the former store to the present one, removes
// it there, and ends for good when nothing is left. With a former store wrapped in Preserve,
// these removals only hide objects; Purge deletes them later, on request.
//
// Invariants: an object that somebody can ask for is in one of the stores at every moment,
// and a read finds it; Run removes an object only after the present store has it, whole and
// verified; it does not end before the present store has all that the state names; a store
// with named backups loses nothing.
//
// The package does not know what objects contain, or which store is near. Objects must
// never change, and no key may be used twice. DESIGN.md beside this file goes through the
// races and crashes.
package moving

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"ursula/core/objstore"
)

// Options configure a Bucket. Present, Former, Moves and MaxObject are required.
type Options struct {
	Present objstore.Store
	Former  objstore.Store
	// FormerFirst has reads ask the former store first, because it is the nearer one.
	FormerFirst bool

	// Owns reports whether a key belongs to the former store itself. Other keys below its prefix,
	// such as those of a nested store, are neither copied nor deleted. Nil accepts all keys.
	Owns func(key string) bool
	// Moves says that a key is of an object that moves.
	Moves func(key string) bool
	// Records says that a key is of a record about the former store itself. They do not
	// move, and go last. What is neither stays where it is. Nil is none.
	Records func(key string) bool
	// MaxObject is the size of the largest object, in bytes. Run holds one in memory.
	MaxObject int64
	// Backups begins the keys of named backups. While there are any in the former
	// store, nothing is deleted there.
	Backups string
	// Along are beginnings of keys that are copied when the objects are there: what the named
	// backups consist of, in the order in which it is to arrive.
	Along []string
	// First says that an object moves before the others: where several nodes have copies
	// to move to the same store, each begins with other ones. Nil has no preference.
	First func(key string) bool
	// Needed says that other nodes may still count on the former store: Run copies and
	// does not remove. It must not wait. Nil says that no other node uses that store.
	Needed func() bool

	// Settle is how long Run waits before it begins. Where an earlier process moved objects
	// the other way, its last deletions may still be on their way to the present store.
	Settle time.Duration

	Logger *slog.Logger // nil discards
}

// Store is a objstore.Store over two stores. Its methods may be called concurrently with
// each other and with Run.
type Store struct {
	options Options
	over    atomic.Bool // nothing is left in the former store
	same    atomic.Bool // it is the present store
	count   counters
}

var _ objstore.Copies = (*Store)(nil)

// New returns a Bucket. Closing the stores is the caller's.
func New(o Options) *Store {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.First == nil {
		o.First = func(string) bool { return true }
	}
	if o.Records == nil {
		o.Records = func(string) bool { return false }
	}
	return &Store{options: o}
}

// Put implements objstore.Store.
func (b *Store) Put(ctx context.Context, key string, parts ...[]byte) error {
	return b.options.Present.Put(ctx, key, parts...)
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

// read asks one store after the other. Only if all of them say so, there is no object: a
// store that fails may have it.
func (b *Store) read(ctx context.Context, ask func(objstore.Store) error) error {
	var missing, failure error
	for _, store := range b.order() {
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

// order is where reads look. An object moves from the former store to the present one:
// after a look there in this order it cannot have been missed. A look in the other order
// can miss it, and is repeated where it began.
func (b *Store) order() []objstore.Store {
	present, former := b.options.Present, b.options.Former
	switch {
	case b.over.Load():
		return []objstore.Store{present}
	case b.options.FormerFirst:
		return []objstore.Store{former, present}
	}
	return []objstore.Store{present, former, present}
}

// Forget implements objstore.Copies.
func (b *Store) Forget(key string) {
	forget(b.options.Present, key)
	forget(b.options.Former, key)
}

// Ahead implements objstore.Copies.
func (b *Store) Ahead(ctx context.Context, key string, offset, length int64) {
	objstore.Source{Bucket: b.options.Present, Key: key}.Ahead(ctx, offset, length)
}

func forget(store objstore.Store, key string) {
	if copies, ok := store.(objstore.Copies); ok {
		copies.Forget(key)
	}
}

// Delete implements objstore.Store. The former store goes first: Run looks there after it
// has put an object into the present one, and takes that back if the object is gone.
func (b *Store) Delete(ctx context.Context, key string) error {
	if !b.over.Load() {
		if err := b.deleteFormer(ctx, key); err != nil {
			return err
		}
	}
	return b.options.Present.Delete(ctx, key)
}

func (b *Store) deleteFormer(ctx context.Context, key string) error {
	if b.options.Backups != "" && strings.HasPrefix(key, b.options.Backups) {
		return b.options.Former.Delete(ctx, key) // this is what kept the others
	}
	kept, err := b.kept(ctx)
	if err != nil || kept {
		return err
	}
	return b.options.Former.Delete(ctx, key)
}

// kept says that nothing may be deleted in the former store now: others use it, or it has
// named backups.
func (b *Store) kept(ctx context.Context) (bool, error) {
	if b.options.Needed != nil && b.options.Needed() {
		return true, nil
	}
	return b.pinned(ctx)
}

// pinned says that the former store has named backups, which may need any of its objects.
func (b *Store) pinned(ctx context.Context) (bool, error) {
	if b.options.Backups == "" {
		return false, nil
	}
	for _, err := range b.options.listFormer(ctx, b.options.Backups) {
		return err == nil, err
	}
	return false, nil
}
