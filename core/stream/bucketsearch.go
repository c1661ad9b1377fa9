package stream

// maxExamined bounds the work of a bucketSearch, which may have to skip many expired or
// soft-deleted streams. After this many streams, it stops and assumes that the bucket is not empty.
// That is the safe answer: at worst, the deletion of an empty bucket is refused.
const maxExamined = 1024

// bucketSearch looks for a stream that keeps a bucket's fence from being closed at now: a visible
// stream or a pending fork.
type bucketSearch struct {
	bucket string
	now    int64
	seen   int
	found  bool
}

// The names of the bucket's streams are those in [first, end).
func (b *bucketSearch) first() Name { return Name(b.bucket + "/") }
func (b *bucketSearch) end() Name   { return Name(b.bucket + "0") }

// visit examines the next entry in the order of the names, and reports whether the search goes on.
func (b *bucketSearch) visit(s *state) bool {
	if s.name >= b.end() {
		return false
	}
	if s.absent {
		return true
	}
	b.seen++
	b.found = s.pending || s.readable(b.now) == nil && !s.name.isInternal() || b.seen == maxExamined
	return !b.found
}

// countsStreamsOf reports whether a bucket has streams that are not recorded as expired or deleted.
func (m *Machine) countsStreamsOf(bucket string) bool {
	a, ok := tree(&m.accounts).Get(bucket)
	return ok && a.streams != 0
}

// bucketHasStreams reports whether a bucket has visible streams or pending forks at now. It reads
// the index only beyond the names that FetchBuckets has loaded.
//
// For example, the index has a million tombstones and then the streams b/x and b/y. FetchBuckets
// stops at b/x, and loads it. The search finds b/x in the cache. If an earlier command has deleted
// b/x since, the search continues in the index after that name, and finds b/y.
func (m *Machine) bucketHasStreams(bucket string, now int64) bool {
	if !m.countsStreamsOf(bucket) {
		return false
	}
	t, search := &m.streams, bucketSearch{bucket: bucket, now: now}
	rest := search.first()
	if loaded, ok := t.loadedBefore[bucket]; ok {
		withoutRefRows(t.ascendCached, rest, func(s *state) bool { return s.name < loaded && search.visit(s) })
		rest = loaded
	}
	if !search.found && rest < search.end() {
		t.ascendStreams(rest, search.visit)
	}
	return search.found
}

// bucketScan is the part of a Fetch that searches the buckets whose fences a log entry closes.
type bucketScan struct {
	from         *streamSet
	searches     []bucketSearch
	loadedBefore map[string]Name // see streamSet.loadedBefore
}

// ClosesFences reports whether f is for a log entry that closes the fence of a bucket with streams.
// Load the result of Machine.FetchBuckets before applying the entry. Otherwise the command skips
// the bucket's tombstones itself, and cannot roll back if the index is damaged.
func (f *Fetch) ClosesFences() bool { return f != nil && len(f.closing) > 0 }

// FetchBuckets returns a Fetch for the streams that the closing of fences will examine. entry is a
// result of FetchEntry. Like Apply, it must not run concurrently with any other method.
func (m *Machine) FetchBuckets(entry *Fetch) *Fetch {
	if m.streams.disk == nil {
		return nil
	}
	m.generation++
	from := m.streams.frozen()
	return &Fetch{disk: from.disk, refs: from.refs, buckets: &bucketScan{from: from, searches: entry.closing}}
}

// read makes the searches, and adds to f the streams that they find in the index.
func (b *bucketScan) read(f *Fetch) error {
	b.loadedBefore = make(map[string]Name)
	for _, search := range b.searches {
		if _, repeated := b.loadedBefore[search.bucket]; repeated {
			continue
		}
		loaded := search.end()
		b.from.ascendStreams(search.first(), func(s *state) bool {
			_, cached := tree(&b.from.cache).Get(s.name)
			if !cached && !s.absent && s.name < search.end() {
				f.found = append(f.found, s)
			}
			more := search.visit(s)
			if search.found {
				loaded = s.name + "\x00" // the next name
			}
			return more
		})
		b.loadedBefore[search.bucket] = loaded
	}
	return b.from.err()
}
