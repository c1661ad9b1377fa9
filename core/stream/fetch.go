package stream

import (
	"bytes"
	"math"
	"slices"
	"strings"
)

// Fetch loads stream entries from the index into the cache before they are needed. The machine is
// not blocked meanwhile, so only the requests that need these entries wait for the disk. There are
// three steps:
//   - Machine.Fetch prepares the Fetch.
//   - Fetch.Read does the I/O.
//   - Machine.Admit puts the entries into the cache.
//
// A Fetch is only an optimization. If the machine needs an entry that is not cached, it reads the
// entry itself, and blocks while it does. A nil Fetch has nothing to read.
type Fetch struct {
	disk  *layers
	refs  tableRefs
	names []Name // read with their internal streams
	bare  []Name // read without them
	found []*state
	due   *dueScan
	split *Command // see UnpreparedSplit

	closing []bucketSearch // see ClosesFences
	buckets *bucketScan
}

// Fetch prepares to load the stream entries that an operation on the named stream needs: the
// stream's own entry, and those of its internal streams (see internalStreams). It returns nil if
// they are all cached.
func (m *Machine) Fetch(name Name) *Fetch { return m.fetch(nil, name) }

// FetchEntry is like Machine.Fetch, but for all streams that the commands of a log entry need.
func (m *Machine) FetchEntry(entry []byte) (f *Fetch) {
	if m.streams.disk == nil {
		return nil
	}
	_ = EachInBatch(entry, func(c *Command) { // the error is reported when the entry is applied
		f = m.fetchCommand(f, c)
		if c.Op == OpSplit && !m.Prepared(c.Group, c.AllSlots) {
			f = m.orNewFetch(f)
			f.split = &Command{Group: c.Group, AllSlots: c.AllSlots}
		}
		if c.Op == OpBucket && c.Fence == FenceClosed && m.countsStreamsOf(c.Bucket) {
			f = m.orNewFetch(f)
			f.closing = append(f.closing, bucketSearch{bucket: strings.Clone(c.Bucket), now: c.Now})
		}
	})
	return f
}

// UnpreparedSplit returns the arguments for Machine.BeginPreparation if f is for a log entry with a
// split that the machine has not prepared. Prepare it before applying the entry. Otherwise the
// split reads the whole index itself, and cannot roll back if that is damaged.
func (f *Fetch) UnpreparedSplit() (child uint32, all, ok bool) {
	if f == nil || f.split == nil {
		return 0, false, false
	}
	return f.split.Group, f.split.AllSlots, true
}

// namesAhead is the number of names at which FetchAhead takes no further log entry. Many more might
// be evicted before they are needed.
const namesAhead = 256

// FetchAhead is like Machine.Fetch, but for the streams of the first of several log entries that
// will be applied soon. It does not replace FetchEntry.
func (m *Machine) FetchAhead(entries [][]byte) (f *Fetch) {
	for _, entry := range entries {
		// The error is reported when the entry is applied.
		_ = EachInBatch(entry, func(c *Command) { f = m.fetchCommand(f, c) })
		if f != nil && len(f.names)+len(f.bare) >= namesAhead {
			break
		}
	}
	return f
}

func (m *Machine) fetchCommand(f *Fetch, c *Command) *Fetch {
	f = m.fetch(m.fetch(f, c.Name), m.neededRefRow(c))
	for i := range c.Appends {
		f = m.fetch(f, c.Appends[i].Name)
	}
	if c.Flush != nil {
		f = m.fetchRanges(f, c.Flush)
	}
	return f
}

// FetchFlush is like Machine.Fetch, but for all streams that have a range in a flush. It leaves out
// their internal streams, which a flush does not look up.
func (m *Machine) FetchFlush(flush *Flush) *Fetch { return m.fetchRanges(nil, flush) }

func (m *Machine) fetchRanges(f *Fetch, flush *Flush) *Fetch {
	if m.streams.disk == nil {
		return f
	}
	for i := range flush.Ranges {
		name := flush.Ranges[i].Name
		if i > 0 && name == flush.Ranges[i-1].Name { // a stream's ranges are adjacent
			continue
		}
		if _, cached := tree(&m.streams.cache).Get(name); cached {
			m.streams.large.use(name)
		} else {
			f = m.orNewFetch(f)
			f.bare = append(f.bare, name)
		}
	}
	return f
}

// fetch adds a stream to the entries that f will read, together with the internal streams that
// belong to it. It skips entries that are already cached. If f is nil and there is something to
// read, it returns a new Fetch.
func (m *Machine) fetch(f *Fetch, name Name) *Fetch {
	if m.streams.disk == nil || name == "" {
		return f
	}
	if s, cached := tree(&m.streams.cache).Get(name); cached {
		m.streams.large.use(name)
		for _, internal := range s.internalStreams() {
			f = m.fetch(f, internal)
		}
		return f
	}
	f = m.orNewFetch(f)
	f.names = append(f.names, name)
	return f
}

func (m *Machine) orNewFetch(f *Fetch) *Fetch {
	if f != nil {
		return f
	}
	return &Fetch{disk: m.streams.disk, refs: m.streams.disk.retain()}
}

// Release releases the index tables that f holds. Call it if you will not call Read, which releases
// them itself.
func (f *Fetch) Release() {
	if f != nil {
		f.refs.release()
	}
}

// internalStreams returns the names of the internal streams that a command on s may also change.
// They hold the stream snapshot of s, its fold, and the copy of the inherited bytes if s is a fork.
func (s *state) internalStreams() (names []Name) {
	if s.extra != nil && s.extra.snapshot != nil {
		names = append(names, s.name.Snapshot())
	}
	if s.extra != nil && s.extra.fold.HasContent() {
		names = append(names, s.name.Fold())
	}
	if s.fork != nil {
		names = append(names, s.name.forkCopy())
	}
	return names
}

// Lookups calls lookUp with each number from 0 to n-1, in any order or concurrently, and returns
// when all calls have ended. It may stop at an error, which it returns.
type Lookups func(n int, lookUp func(i int) error) error

// oneByOne is the simplest Lookups.
func oneByOne(n int, lookUp func(i int) error) error {
	for i := range n {
		if err := lookUp(i); err != nil {
			return err
		}
	}
	return nil
}

// Read reads the stream entries from disk, and releases the index tables. It may run concurrently
// with any method of the machine. The error wraps ErrIndex.
func (f *Fetch) Read() error { return f.ReadWith(oneByOne) }

// ReadWith is Read with the caller's way to run the lookups.
func (f *Fetch) ReadWith(run Lookups) error {
	if f == nil {
		return nil
	}
	defer f.Release()
	if f.due != nil {
		if err := f.due.read(f); err != nil {
			return err
		}
	}
	if f.buckets != nil {
		if err := f.buckets.read(f); err != nil {
			return err
		}
	}
	for names := f.names; len(names) > 0; {
		found, err := f.lookUp(names, run)
		if err != nil {
			return err
		}
		names = nil
		for _, s := range found {
			names = append(names, s.internalStreams()...)
		}
	}
	_, err := f.lookUp(f.bare, run)
	return err
}

// lookUp adds the entries of the named streams to f.found, and returns them. It reads each once,
// although many commands of a log entry may name it, as those for the forks of one source do.
func (f *Fetch) lookUp(names []Name, run Lookups) ([]*state, error) {
	if len(names) == 0 {
		return nil, nil
	}
	slices.Sort(names)
	distinct := slices.Compact(names)
	found := make([]*state, len(distinct))
	err := run(len(distinct), func(i int) (err error) {
		found[i], err = f.disk.get(distinct[i])
		return err
	})
	if err != nil {
		return nil, err
	}
	f.found = append(f.found, found...)
	return found, nil
}

// Admit puts the entries that f has read into the cache. It returns false, and does nothing, if the
// index has changed since f was prepared. Like Apply, it must not run concurrently with any other
// method.
func (m *Machine) Admit(f *Fetch) bool {
	if f == nil || f.disk != m.streams.disk {
		return false
	}
	for _, s := range f.found {
		if _, cached := tree(&m.streams.cache).Get(s.name); !cached {
			m.streams.admit(&m.local, s)
		}
	}
	if f.due != nil {
		m.local.scanned = f.due.scanned
	}
	if f.buckets != nil {
		m.streams.loadedBefore = f.buckets.loadedBefore
	}
	return true
}

// scanned lets FetchDue continue where its last search ended. FetchDue searches the index keys that
// sort streams by their expiry times, and scanned holds the key ranges that it has already
// searched.
//
// These ranges need no second search, because their streams were loaded into the cache, where
// Machine.Due tracks their deadlines. Machine.EndSpill may drop those streams from the cache again,
// so it makes the search start over.
type scanned struct {
	disk  *layers
	spans [3]keySpan
	// next is the earliest time at which a stream outside spans needs an OpExpire; 0 if there is
	// none.
	next int64
}

// keySpan is the range of index keys [from, to).
type keySpan struct{ from, to []byte }

// dueScan is a search of the index for streams that need an OpExpire.
type dueScan struct {
	scanned
	now, grace int64
	limit      int
}

// FetchDue returns a Fetch for up to limit streams in the index that need an OpExpire. They must be
// loaded before Machine.Due is called, because that method sees only cached streams.
func (m *Machine) FetchDue(now, grace int64, limit int) *Fetch {
	disk := m.streams.disk
	if disk == nil {
		return nil
	}
	scan := &dueScan{m.local.scanned, now, grace, limit}
	if scan.disk != disk {
		scan.scanned = scanned{disk: disk}
	}
	return &Fetch{disk: disk, refs: disk.retain(), due: scan}
}

// read searches the index for streams that need an OpExpire at d.now, and adds their names to f, up
// to d.limit names.
//
// It sets d.next to the time at which the index must be searched again. That is d.now if the limit
// cut the search short. Otherwise it is the time at which the next stream becomes due, or 0 if
// there is none.
func (d *dueScan) read(f *Fetch) error {
	d.next = 0
	for i, want := range [...]struct {
		kind byte
		// Keys with times in [from, to] are due now; a later key is due at its time plus delay.
		from, to, delay int64
	}{
		{keyDeadline, math.MinInt64, d.now, 0},
		{keyExpired, math.MinInt64, d.now - d.grace, d.grace},
		// These were recorded as expired at a future time: the clock has been set back since.
		{keyExpired, d.now + clockCorrection + 1, math.MaxInt64, 0},
	} {
		span, from := &d.spans[i], secondaryKey(want.kind, want.from, "")
		if bytes.Compare(from, span.from) < 0 || bytes.Compare(from, span.to) > 0 {
			*span = keySpan{from, from}
		}
		err := d.disk.merge(d.disk.stack, span.to, []byte{want.kind + 1}, func(key, value []byte, _ *layer) bool {
			switch at := timeOf(key); {
			case at > want.to:
				d.rescanAt(at + want.delay)
				return false
			case len(f.names) == d.limit:
				d.rescanAt(d.now)
				return false
			case len(value) > 0:
				f.names = append(f.names, nameOf(key))
			}
			span.to = append(bytes.Clone(key), 0)
			return true
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (d *dueScan) rescanAt(at int64) {
	if d.next == 0 || at < d.next {
		d.next = at
	}
}
