package manifest

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"
	"sync/atomic"

	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
)

// Reader looks up streams in the object store's manifest, without asking a node. All methods may be
// called concurrently.
type Reader struct {
	roots   objstore.Conditional
	objects objstore.Store
	blocks  *coldobject.Reader
	store   StoreIdentity

	mu    sync.Mutex
	cache map[uint32]*cachedRoot
}

// cachedRoot is a Reader's cache of one group's root. Its root field is nil until the first fetch
// has succeeded.
type cachedRoot struct {
	root    atomic.Pointer[Root]
	loading chan struct{} // semaphore, held while the root is fetched
}

// NewReader returns a Reader for the object store that has the given identity. It reads the groups'
// roots through the roots argument, which must not be a cache, and their tables through the objects
// argument, which may be one.
func NewReader(roots objstore.Conditional, objects objstore.Store, store StoreIdentity) *Reader {
	return &Reader{roots: roots, objects: objects, blocks: coldobject.NewReader(), store: store, cache: make(map[uint32]*cachedRoot)}
}

// Root returns a group's root, from the cache if possible. To replace a cached root that turned out
// to be outdated, pass it as staleRoot; otherwise pass nil. Concurrent callers share one fetch. The
// caller must not modify the root. Root and Lookup fetch nothing with a context of
// objstore.CachedOnly.
func (r *Reader) Root(ctx context.Context, group uint32, staleRoot *Root) (*Root, error) {
	k := r.of(group)
	if root := k.root.Load(); root != staleRoot {
		return root, nil
	}
	if objstore.IsCachedOnly(ctx) {
		return nil, objstore.ErrNotCached
	}
	select {
	case k.loading <- struct{}{}:
		defer func() { <-k.loading }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if root := k.root.Load(); root != staleRoot {
		return root, nil
	}
	root, err := ReadRoot(ctx, r.roots, group)
	if err != nil {
		return nil, unavailable(err)
	}
	k.root.Store(root)
	return root, nil
}

func (r *Reader) of(group uint32) *cachedRoot {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.cache[group] == nil {
		r.cache[group] = &cachedRoot{loading: make(chan struct{}, 1)}
	}
	return r.cache[group]
}

// Lookup returns the newest entry of a stream in a group, and the root that it used. The error
// wraps ErrNoEntry if the root has no such stream. It wraps ErrMoved if the group did not own the
// stream's slot at the checkpoint.
//
// If an object that holds a table is missing, the cached root may be outdated, so Lookup retries
// once with a fresh root. If an object is still missing, Lookup fails with objstore.ErrUnavailable,
// and never with ErrNoEntry.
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

// find searches all tables concurrently. An error in one table is ignored if a newer table has the
// name.
func (r *Reader) find(ctx context.Context, root *Root, slot uint32, name string) ([]byte, error) {
	if !r.store.ShareOf(root.Group, root.Share).Has(slot) {
		return nil, fmt.Errorf("%w: %s is not in group %d", ErrMoved, name, root.Group)
	}
	answers := make([]lookupResult, len(root.Tables))
	var asked sync.WaitGroup
	for i, t := range root.Tables {
		if block, ok := t.find(name); ok {
			asked.Go(func() { answers[i] = r.findInBlock(ctx, root.Group, block, name) })
		}
	}
	asked.Wait()
	for _, a := range slices.Backward(answers) {
		switch {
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

// lookupResult is the result of a lookup in one table. If the name was found but the entry is nil,
// the table has a tombstone for it.
type lookupResult struct {
	entry []byte
	found bool
	err   error
}

func (r *Reader) findInBlock(ctx context.Context, group uint32, at Block, name string) lookupResult {
	data, err := readBlock(ctx, r.objects, r.blocks, group, at)
	if err != nil {
		return lookupResult{err: err}
	}
	block := entries{rest: data}
	entry, found := block.find(name)
	return lookupResult{entry: entry, found: found, err: block.err}
}

func noEntry(name string) error { return fmt.Errorf("%w: %s", ErrNoEntry, name) }

// unavailable converts objstore.ErrNotFound to ErrUnavailable, so that callers do not mistake a
// missing root or object for a missing stream.
func unavailable(err error) error {
	if errors.Is(err, objstore.ErrNotFound) {
		return fmt.Errorf("%w: %v", objstore.ErrUnavailable, err)
	}
	return err
}

// requestBytes is how many bytes of a table the function Each fetches with one request, unless a
// single block is larger.
const requestBytes = 1 << 20

// requestsAhead is how many requests EachAhead shares among the tables of a root, by their sizes.
// A restore takes about 20 ms for the entries of one request, and S3 may take 80 ms to answer it.
const requestsAhead = 4

// Each calls fn with the newest entry of each stream in a root, in name order. fn may retain the
// entry, but doing so keeps a buffer of up to 1 MiB alive. The iteration itself buffers about 1 MiB
// per table. It stops at the first error from the object store or from fn.
func Each(ctx context.Context, objects objstore.Store, root *Root, fn func(name string, entry []byte) error) error {
	return eachEntry(Rows(ctx, objects, root.Group, root.Tables), fn)
}

// EachAhead is like Each, but fetches the next blocks while fn works. It buffers at most another
// 1 MiB per table, plus 4 MiB.
func EachAhead(ctx context.Context, objects objstore.Store, root *Root, fn func(name string, entry []byte) error) error {
	return eachEntry(mergeRows(ctx, objects, root.Group, root.Tables, requestsAhead), fn)
}

func eachEntry(rows iter.Seq2[Row, error], fn func(name string, entry []byte) error) error {
	for row, err := range rows {
		if err == nil && row.Entry != nil {
			err = fn(row.Name, row.Entry)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Row is a stream's name and its encoded entry in a table. Entry is nil for a tombstone.
type Row struct {
	Name  string
	Entry []byte
}

// Rows merges the given tables of a group, which must be ordered oldest first. It yields the newest
// Row of each stream, in name order. An error ends the sequence.
func Rows(ctx context.Context, objects objstore.Store, group uint32, tables []Table) iter.Seq2[Row, error] {
	return mergeRows(ctx, objects, group, tables, 0)
}

// mergeRows is Rows with some requests ahead, of which each table gets its share, rounded up.
func mergeRows(ctx context.Context, objects objstore.Store, group uint32, tables []Table, ahead uint64) iter.Seq2[Row, error] {
	return func(yield func(Row, error) bool) {
		var running sync.WaitGroup
		defer running.Wait()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()

		var err error
		cursors, reader, total := make([]*cursor, len(tables)), coldobject.NewReader(), max(sizeOfAll(tables), 1)
		for i := 0; i < len(tables) && err == nil; i++ {
			share := (ahead*tables[i].Size() + total - 1) / total
			cursors[i] = &cursor{
				objects: objects,
				reader:  reader,
				group:   group,
				blocks:  tables[i].Blocks,
				ahead:   int(share),
				running: &running,
			}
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

func sizeOfAll(tables []Table) (size uint64) {
	for _, t := range tables {
		size += t.Size()
	}
	return size
}

// first returns the cursor (table iterator) that is at the smallest stream name. If several are at
// that name, it returns the one for the newest table. It returns nil if all cursors have reached
// their end.
func first(cursors []*cursor) (found *cursor) {
	for _, c := range cursors {
		if !c.done && (found == nil || c.name <= found.name) {
			found = c
		}
	}
	return found
}

// pass moves the cursors past the given stream name: each cursor that is at this name goes to its
// next entry.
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

// cursor iterates over one table.
type cursor struct {
	entries
	objects objstore.Store
	reader  *coldobject.Reader
	group   uint32
	blocks  []Block // blocks not requested yet
	done    bool

	ahead     int             // how many requests may run before their blocks are needed
	requested []chan response // those requests, in the order of their blocks
	running   *sync.WaitGroup
}

type response struct {
	data []byte
	err  error
}

func (c *cursor) next(ctx context.Context) (err error) {
	for !c.entries.next() {
		if c.err != nil || len(c.blocks)+len(c.requested) == 0 {
			c.done = true
			return c.err
		}
		if c.rest, err = c.read(ctx); err != nil {
			return err
		}
	}
	return nil
}

// read returns the next blocks, and requests those after them.
func (c *cursor) read(ctx context.Context) ([]byte, error) {
	if c.ahead == 0 {
		return readBlock(ctx, c.objects, c.reader, c.group, c.take())
	}
	for len(c.requested) <= c.ahead && len(c.blocks) > 0 {
		block, answer := c.take(), make(chan response, 1)
		c.requested = append(c.requested, answer)
		c.running.Go(func() {
			data, err := readBlock(ctx, c.objects, c.reader, c.group, block)
			answer <- response{data, err}
		})
	}
	oldest := <-c.requested[0]
	c.requested = c.requested[1:]
	return oldest.data, oldest.err
}

// take consumes the next contiguous blocks, up to requestBytes bytes, and returns them as one
// block.
func (c *cursor) take() Block {
	taken := c.blocks[0]
	for c.blocks = c.blocks[1:]; len(c.blocks) > 0; c.blocks = c.blocks[1:] {
		b := c.blocks[0]
		if !taken.precedes(b) || uint64(taken.Length)+uint64(b.Length) > requestBytes {
			break
		}
		taken.Length += b.Length
	}
	return taken
}
