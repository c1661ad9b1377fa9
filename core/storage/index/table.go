package index

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/sstable"

	"ursula/core/storage/vfs"
	"ursula/core/stream"
)

// table implements stream.Table.
type table struct {
	store    *Store
	id       uint64
	size     int64
	values   int64 // bytes before compression
	file     *file
	opened   sync.WaitGroup
	reader   *sstable.Reader // nil after a failure to open it
	paged    pagedFilter
	content  readable
	checksum *uint32 // CRC32C of the file; nil unless Store.Write has written it
	failure  atomic.Pointer[error]
}

// filter is the Bloom filter of a table, with ten bits for each row.
const filter = bloom.FilterPolicy(10)

// attach opens the table's sstable reader on f.
func (s *Store) attach(t *table, f vfs.File) error {
	size, err := f.Size()
	if err == nil && size != t.size {
		err = fmt.Errorf("it has %d bytes, not %d", size, t.size)
	}
	if err != nil {
		return errors.Join(err, f.Close())
	}
	s.mu.Lock()
	if s.cache == nil {
		s.cache = pebble.NewCache(s.o.CacheBytes)
		s.options.CacheOpts.CacheHandle = s.cache.NewHandle()
		s.options.Filters = map[string]sstable.FilterPolicy{filter.Name(): filter}
	}
	options, entry := s.options, t.file
	s.mu.Unlock()
	setNumber(&options.CacheOpts.FileNum, entry.serial)
	content := readable{f, size}
	if s.handles != nil {
		_ = f.Close() // it is synced, or was only read
		content.file = sharedFile{s.handles, s.path(t.id)}
	}
	t.reader, err = sstable.NewReader(context.Background(), content, options)
	if err != nil {
		return errors.Join(err, content.Close())
	}
	properties, err := t.reader.ReadPropertiesBlock(context.Background(), nil)
	if err != nil {
		err, t.reader = errors.Join(err, t.reader.Close()), nil
		return err
	}
	t.values = int64(properties.RawValueSize)
	t.content, t.paged = content, newPagedFilter(&properties, content)
	s.mu.Lock()
	defer s.mu.Unlock()
	entry.reader, entry.size = t.reader, size
	return nil
}

// setNumber sets a number whose type Pebble does not export.
func setNumber[T ~uint64](dst *T, n uint64) { *dst = T(n) }

// Retain implements stream.Table.
func (t *table) Retain() {
	t.store.mu.Lock()
	defer t.store.mu.Unlock()
	if t.file.refs == 0 {
		// A snapshot would name a file that is being deleted.
		panic("index: Retain of a released table")
	}
	t.file.refs++
}

// Release implements stream.Table.
func (t *table) Release() {
	t.store.mu.Lock()
	defer t.store.mu.Unlock()
	t.release()
}

// release is called with Store.mu held.
func (t *table) release() {
	if t.file.refs == 0 {
		panic("index: Release of a released table")
	}
	t.file.refs--
	if t.file.refs == 0 {
		t.file.close()
		t.store.o.Released()
	}
}

// enter is Store.enter for a read, which also retains the table.
func (t *table) enter() error {
	s := t.store
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || t.file.refs == 0 {
		return errClosed
	}
	s.users++
	t.file.refs++
	return nil
}

func (t *table) leave() {
	s := t.store
	s.mu.Lock()
	defer s.mu.Unlock()
	t.release()
	s.users--
	s.release()
}

// ID implements stream.Table.
func (t *table) ID() uint64 { return t.id }

// Size implements stream.Table.
func (t *table) Size() int64 { return t.size }

// ValueBytes implements stream.Table.
func (t *table) ValueBytes() int64 { return t.values }

// Err implements stream.Table.
func (t *table) Err() error {
	if err := t.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// Fail implements stream.Table.
func (t *table) Fail(cause error) error {
	err := fmt.Errorf("%s: %w", t.store.path(t.id), cause)
	if t.failure.CompareAndSwap(nil, &err) && !errors.Is(cause, errClosed) {
		t.store.o.Failed(err)
	}
	return t.Err()
}

// Get implements stream.Table.
func (t *table) Get(key []byte) (value []byte, found bool, err error) {
	t.store.count.Reads.Add(1)
	if t.excludes(key) {
		return nil, false, nil
	}
	c := t.cursor(nil)
	if c.rows != nil {
		if row := c.rows.SeekPrefixGE(key, key, 0); row != nil && bytes.Equal(row.K.UserKey, key) {
			value, found = bytes.Clone(row.InPlaceValue()), true
		}
	}
	return value, found, c.Close()
}

// excludes asks the paged filter. It leaves it to a cursor to report that the table has failed or
// is closed.
func (t *table) excludes(key []byte) bool {
	if t.paged.pages == 0 || t.Err() != nil || t.enter() != nil {
		return false
	}
	defer t.leave()
	return t.paged.excludes(key)
}

// Scan implements stream.Table.
func (t *table) Scan(from, to []byte) stream.Cursor {
	c := t.cursor(to)
	c.from = from
	return &c
}

// cursor implements stream.Cursor.
type cursor struct {
	table *table
	rows  sstable.Iterator // nil after a failure
	from  []byte
	begun bool
}

func (t *table) cursor(to []byte) (c cursor) {
	c.table = t
	if t.Err() != nil {
		return c
	}
	err := t.enter()
	if err == nil {
		c.rows, err = t.reader.NewIter(sstable.NoTransforms, nil, to, sstable.AssertNoBlobHandles)
		if err != nil {
			c.rows = nil
			t.leave()
		}
	}
	if err != nil {
		_ = t.Fail(err)
	}
	return c
}

// Next implements stream.Cursor.
func (c *cursor) Next() (key, value []byte, ok bool) {
	if c.rows == nil {
		return nil, nil, false
	}
	move := c.rows.Next
	if !c.begun {
		c.begun, move = true, c.rows.First
		if len(c.from) > 0 {
			move = bind(c.rows.SeekGE, c.from)
		}
	}
	if row := move(); row != nil {
		return row.K.UserKey, row.InPlaceValue(), true
	}
	_ = c.Close() // records any iteration error, for table.Err
	return nil, nil, false
}

// bind returns a seek without flags. Pebble does not export the types.
func bind[Flags ~uint8, Row any](seek func([]byte, Flags) Row, key []byte) func() Row {
	return func() Row { return seek(key, 0) }
}

// Close implements stream.Cursor.
func (c *cursor) Close() error {
	if c.rows != nil {
		if err := errors.Join(c.rows.Error(), c.rows.Close()); err != nil {
			_ = c.table.Fail(err)
		}
		c.rows = nil
		c.table.leave()
	}
	return c.table.Err()
}
