package manifest

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"sync"
	"sync/atomic"

	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
)

// Reader looks up streams without Raft. All methods may be called concurrently.
type Reader struct {
	roots   objstore.Conditional
	objects objstore.Store
	blocks  *coldobject.Reader
	store   Identity

	mu    sync.Mutex
	known map[uint32]*known
}

// known is the newest root of a group that a Reader has seen, nil at first.
type known struct {
	root    atomic.Pointer[Root]
	loading chan struct{} // holds one: who reads the root
}

// NewReader returns a reader of a store's roots and, perhaps through a cache, of its cold objects.
func NewReader(roots objstore.Conditional, objects objstore.Store, store Identity) *Reader {
	return &Reader{roots: roots, objects: objects, blocks: coldobject.NewReader(), store: store, known: make(map[uint32]*known)}
}

// Root returns the newest root of a group that the reader knows, unless that is stale: then
// it reads the root anew, once for all who wait for it. The caller must not change the root.
func (r *Reader) Root(ctx context.Context, group uint32, stale *Root) (*Root, error) {
	k := r.of(group)
	if root := k.root.Load(); root != stale {
		return root, nil
	}
	select {
	case k.loading <- struct{}{}:
		defer func() { <-k.loading }()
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
		r.known[group] = &known{loading: make(chan struct{}, 1)}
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
	data, err := readBlock(ctx, r.objects, r.blocks, group, at)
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

// readAhead is how many bytes of blocks Each gets in one request, unless a block is larger.
const readAhead = 1 << 20

// Each calls fn for each stream that a root describes, in the order of names, with the
// newest entry. fn may keep the entry, but that keeps up to a MiB around it in memory. Each
// itself holds about a MiB of each table. It stops at the first error, of the object store or of
// fn.
func Each(ctx context.Context, objects objstore.Store, root *Root, fn func(name string, entry []byte) error) error {
	for row, err := range Rows(ctx, objects, root.Group, root.Tables) {
		if err == nil && row.Entry != nil {
			err = fn(row.Name, row.Entry)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Row is a stream's entry in a table, or nil for a tombstone.
type Row struct {
	Name  string
	Entry []byte
}

// Rows merges tables of a group, oldest first, and returns the newest row of each name in order. An error ends the sequence.
func Rows(ctx context.Context, objects objstore.Store, group uint32, tables []Table) iter.Seq2[Row, error] {
	return func(yield func(Row, error) bool) {
		var err error
		cursors, reader := make([]*cursor, len(tables)), coldobject.NewReader()
		for i := 0; i < len(tables) && err == nil; i++ {
			cursors[i] = &cursor{objects: objects, reader: reader, group: group, blocks: tables[i].Blocks}
			err = cursors[i].next(ctx)
		}
		for err == nil {
			newest := first(cursors)
			if newest == nil || !yield(Row{newest.name, newest.entry}, nil) {
				return
			}
			err = pass(ctx, cursors, newest.name)
		}
		yield(Row{}, err)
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
	reader  *coldobject.Reader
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
		if c.rest, err = readBlock(ctx, c.objects, c.reader, c.group, c.take()); err != nil {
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
