package manifest

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"ursula/core/objstore"
)

// Reader looks up streams without Raft. All methods may be called concurrently.
type Reader struct {
	roots   objstore.Conditional
	objects objstore.Store
	store   Identity

	mu    sync.Mutex
	known map[uint32]*known
}

// known is the newest root of a group that a Reader has seen, nil at first.
type known struct {
	root atomic.Pointer[Root]
	turn chan struct{} // holds one: who reads the root
}

// NewReader returns a reader of a store's roots and, perhaps through a cache, of its cold objects.
func NewReader(roots objstore.Conditional, objects objstore.Store, store Identity) *Reader {
	return &Reader{roots: roots, objects: objects, store: store, known: make(map[uint32]*known)}
}

// Root returns the newest root of a group that the reader knows, unless that is stale: then
// it reads the root anew, once for all who wait for it. The caller must not change the root.
func (r *Reader) Root(ctx context.Context, group uint32, stale *Root) (*Root, error) {
	k := r.of(group)
	if root := k.root.Load(); root != stale {
		return root, nil
	}
	select {
	case k.turn <- struct{}{}:
		defer func() { <-k.turn }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if root := k.root.Load(); root != stale {
		return root, nil
	}
	root, err := ReadRoot(ctx, r.roots, group)
	if err != nil {
		return nil, unavailable(err)
	}
	k.root.Store(root)
	return root, nil
}

func (r *Reader) of(group uint32) *known {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.known[group] == nil {
		r.known[group] = &known{turn: make(chan struct{}, 1)}
	}
	return r.known[group]
}

// Lookup returns the newest entry of a stream in a group, and the root that led there. The
// error wraps ErrNoEntry when the root has no such stream, and ErrMoved when the group had
// not the stream's slot then. An object that is missing is never taken for that: Lookup reads
// the root once more, and then the error wraps objstore.ErrUnavailable.
func (r *Reader) Lookup(ctx context.Context, group, slot uint32, name string) (entry []byte, root *Root, err error) {
	if root, err = r.Root(ctx, group, nil); err != nil {
		return nil, nil, err
	}
	entry, err = r.find(ctx, root, slot, name)
	if errors.Is(err, objstore.ErrNotFound) {
		if root, err = r.Root(ctx, group, root); err != nil {
			return nil, nil, err
		}
		entry, err = r.find(ctx, root, slot, name)
	}
	return entry, root, unavailable(err)
}

// find asks all tables at the same time. A table that fails does not matter when a newer
// one has the name.
func (r *Reader) find(ctx context.Context, root *Root, slot uint32, name string) ([]byte, error) {
	if !r.store.ShareOf(root.Group, root.Share).Has(slot) {
		return nil, fmt.Errorf("%w: %s is not in group %d", ErrMoved, name, root.Group)
	}
	answers := make([]answer, len(root.Tables))
	var asked sync.WaitGroup
	for i, t := range root.Tables {
		if block, ok := t.find(name); ok {
			asked.Go(func() { answers[i] = r.ask(ctx, root.Group, block, name) })
		}
	}
	asked.Wait()
	for i := len(answers) - 1; i >= 0; i-- {
		switch a := answers[i]; {
		case a.err != nil:
			return nil, a.err
		case a.entry != nil:
			return a.entry, nil
		case a.found:
			return nil, noEntry(name)
		}
	}
	return nil, noEntry(name)
}

// answer is what one table says of a name: a found one without an entry was deleted.
type answer struct {
	entry []byte
	found bool
	err   error
}

func (r *Reader) ask(ctx context.Context, group uint32, at Block, name string) answer {
	data, err := readBlock(ctx, r.objects, group, at)
	if err != nil {
		return answer{err: err}
	}
	block := entries{rest: data}
	entry, found := block.find(name)
	return answer{entry: entry, found: found, err: block.err}
}

func noEntry(name string) error { return fmt.Errorf("%w: %s", ErrNoEntry, name) }

// unavailable keeps a missing root or object from being taken for a missing stream.
func unavailable(err error) error {
	if errors.Is(err, objstore.ErrNotFound) {
		return fmt.Errorf("%w: %v", objstore.ErrUnavailable, err)
	}
	return err
}
