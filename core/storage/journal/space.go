package journal

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"time"

	"ursula/core/base/stats"
)

// SegmentInfo describes one segment, for the choice of groups to snapshot or to move.
type SegmentInfo struct {
	Number     uint64
	Generation uint64 // number of the Open that wrote the segment, counted from 1
	Shard      int    // index of the writer within its generation
	Bytes      int64  // size on disk
	Live       int64  // bytes of records that are not released yet
	Released   int64  // bytes of the other records
	Closed     bool   // takes no more records
}

// Segments lists the segments, oldest first. Segments are removed in this order
// within a shard, and only after all segments of earlier generations. So to free space,
// release the live records of the first closed segment.
func (j *Journal) Segments() []SegmentInfo {
	j.registry.mu.Lock()
	defer j.registry.mu.Unlock()
	infos := make([]SegmentInfo, 0, len(j.registry.segments))
	for _, s := range j.registry.sorted() {
		infos = append(infos, SegmentInfo{
			Number: s.number, Generation: s.generation, Shard: int(s.shard),
			Bytes: s.size, Live: s.live, Released: s.garbage, Closed: s.closed,
		})
	}
	return infos
}

// Ends returns, by number, where the synced frames end in each segment that takes more. After a
// crash, a Tail that begins earlier has lost some.
func (j *Journal) Ends() map[uint64]int64 {
	j.registry.mu.Lock()
	defer j.registry.mu.Unlock()
	ends := make(map[uint64]int64)
	for _, s := range j.registry.segments {
		if end := s.synced.Load(); end > 0 && !s.closed {
			ends[s.number] = end
		}
	}
	return ends
}

// Held returns the bytes of all segments on disk, including spares, and the bytes of live records.
func (j *Journal) Held() (disk, live int64) {
	j.registry.mu.Lock()
	defer j.registry.mu.Unlock()
	for _, s := range j.registry.segments {
		disk += s.size
		live += s.live
	}
	return disk, live
}

// Short reports whether the last attempt to create a segment found the disk full. Releasing records
// helps. The condition clears by itself once there is free space.
func (j *Journal) Short() bool {
	return slices.ContainsFunc(j.writers, func(w *Writer) bool { return w.short.Load() })
}

func (j *Journal) segmentsChanged() {
	if j.options.OnSegment != nil {
		j.options.OnSegment()
	}
}

// Release marks records as obsolete: replay may leave them out, but only if it leaves out
// all older records of the group as well. Release each record at most once. It never waits.
func (j *Journal) Release(positions ...Position) {
	if j.registry.obsolete(positions) {
		j.signal()
	}
}

// ReadAt reads and verifies one record. The payload aliases dst if that is large enough. It returns
// ErrReleased if the record's segment was removed. It may be called concurrently, and holds no lock
// while it reads.
func (j *Journal) ReadAt(p Position, dst []byte) (Record, error) {
	s, err := j.registry.acquire(p.Segment)
	if err != nil {
		return Record{}, err
	}
	defer j.registry.release(s)
	f, err := s.open(j.fs)
	if errors.Is(err, fs.ErrNotExist) && !j.registry.has(s) { // removed before its first reader
		return Record{}, ErrReleased
	}
	if err != nil {
		return Record{}, readFailed(s.name, p, err)
	}
	if uint32(cap(dst)) < p.Length {
		dst = make([]byte, p.Length)
	}
	dst = dst[:p.Length]
	if _, err := f.ReadAt(dst, int64(p.Offset)); err != nil {
		return Record{}, readFailed(s.name, p, err)
	}
	r, err := verifyRecord(dst)
	if err != nil {
		return Record{}, &CorruptionError{File: s.name, Offset: int64(p.Offset), Err: err}
	}
	return r, nil
}

// readFailed returns the error for a record that was not read. Only a segment that is missing or
// too short proves damage.
func readFailed(name string, p Position, err error) error {
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, io.EOF) {
		return &CorruptionError{File: name, Offset: int64(p.Offset), Err: err}
	}
	return fmt.Errorf("journal: %s cannot be read at offset %d: %w; check the disk, and start the node again", name, p.Offset, err)
}

// Stats counts what the journal did since Open.
type Stats struct {
	Frames   stats.Counter // each frame is one write and one sync
	Records  stats.Counter
	Bytes    stats.Counter // total size of frames
	Segments int           // segments on disk now
}

// Stats returns the counts so far.
func (j *Journal) Stats() Stats {
	s := stats.Snapshot(&j.count)
	j.registry.mu.Lock()
	defer j.registry.mu.Unlock()
	s.Segments = len(j.registry.segments)
	return s
}

// writerSpace describes a writer's preallocated space. Writer.mu guards it.
type writerSpace struct {
	segment  uint64        // number of the segment that takes the next frame
	free     int64         // bytes of records that still fit into the current segment
	capacity int64         // capacity of the current segment
	spare    *segment      // follows the current one
	minBytes int64         // bytes of records that the spare must hold; usually 0
	expected frameSizes    // sizes of the frames that the spare will take
	wanted   bool          // maintain must prepare a spare
	spareErr error         // why the last attempt failed; see setSpareErr
	tried    time.Time     // when the last attempt failed
	prepared chan struct{} // closed when the attempt under way ends
}

// Reserve checks that n bytes of records, by RecordSize, fit without using the reserve for appends
// that must not fail. If the disk is known to be full, it returns ErrNoSpace and triggers a
// recheck. It waits for no write and allocates nothing: it is an admission check for work that will
// append soon.
func (w *Writer) Reserve(n int64) error { return w.reserve(n, 1) }

// ReserveAccepted is Reserve for work that was already accepted, which may use half of the reserve.
func (w *Writer) ReserveAccepted(n int64) error { return w.reserve(n, 2) }

// reserve checks that n bytes fit while 1/parts of the reserve stays free.
func (w *Writer) reserve(n, parts int64) error {
	if n <= w.Limit() && !w.short.Load() {
		// Every request comes here, so the usual case takes no lock.
		return nil
	}
	if ahead, err := w.hasPreallocated(n, parts); ahead || err != nil || n <= w.Limit() {
		return err
	}
	// The append may need an oversized segment, so check the disk's free space.
	if free, known := w.journal.queryFree(); known {
		if err := w.journal.fits(n, free); err != nil {
			return fmt.Errorf("%w: %w", ErrNoSpace, err)
		}
	}
	return nil
}

// hasPreallocated reports whether n more bytes and 1/parts of the reserve fit into the preallocated
// space. If they do not and the disk is known to be full, it returns ErrNoSpace.
func (w *Writer) hasPreallocated(n, parts int64) (bool, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.preallocated() >= n+w.queued+w.reserveBytes()/parts {
		return true, nil
	}
	if w.space.spareErr != nil {
		w.retrySpareIfDue()
		return false, w.noSpace()
	}
	return false, nil
}

// freeTimeout is how long a reservation waits for vfs.FS.Free.
const freeTimeout = 100 * time.Millisecond

// freeQuery is one call of vfs.FS.Free.
type freeQuery struct {
	deadline time.Time
	done     chan struct{} // closed when the result is set
	bytes    int64
	err      error
}

// queryFree returns the free bytes of the disk, unless that fails or hangs. Concurrent callers
// share a query.
func (j *Journal) queryFree() (bytes int64, known bool) {
	q := j.query.Load()
	for ; q == nil; q = j.query.Load() {
		if own := (&freeQuery{deadline: time.Now().Add(freeTimeout), done: make(chan struct{})}); j.query.CompareAndSwap(nil, own) {
			go func() {
				own.bytes, own.err = j.fs.Free(j.options.Dir)
				j.query.Store(nil)
				close(own.done)
			}()
			q = own
			break
		}
	}
	select {
	case <-q.done:
		return q.bytes, q.err == nil
	case <-time.After(time.Until(q.deadline)):
		return 0, false
	}
}

// Segment returns the number of the segment that takes the next frame.
func (w *Writer) Segment() uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.space.segment
}

// publishSpace publishes the leader's position. The caller holds w.mu.
func (w *Writer) publishSpace() {
	w.space.segment, w.space.free, w.space.capacity = w.current.number, w.freeBytes(), int64(w.current.capacity)
}

// spareUrgency is the urgency of preparing the writer's spare. It reaches 1 when the current
// segment is half full.
func (w *Writer) spareUrgency() float64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch r := &w.space; {
	case w.closed:
		return 1
	case !r.wanted:
		return 0
	case r.minBytes > 0, r.spareErr != nil, r.capacity < w.journal.options.SegmentBytes/4:
		return 1
	default:
		return 2 * float64(r.capacity-r.free) / float64(r.capacity)
	}
}

// preallocated is the size of the largest Append that needs no more space from the disk.
func (w *Writer) preallocated() int64 {
	if w.space.spare != nil {
		return max(int64(w.space.spare.capacity)-segmentOverhead, w.space.free)
	}
	return w.space.free
}

// reserveBytes is the size of the reserve. A smaller first segment without a spare is all reserve:
// accepted work, such as a new leader's first entry, must find room in it.
func (w *Writer) reserveBytes() int64 {
	if w.space.spare != nil {
		return w.journal.options.ReserveBytes
	}
	return min(w.journal.options.ReserveBytes, w.space.capacity)
}

// retrySpareIfDue requests a spare unless the last attempt failed within Options.RetryAfter. The
// caller holds w.mu.
func (w *Writer) retrySpareIfDue() {
	if !w.space.wanted && time.Since(w.space.tried) >= w.journal.options.RetryAfter {
		w.requestSpare()
	}
}

// retrySpare requests a spare if the last attempt failed.
func (w *Writer) retrySpare() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.space.spareErr != nil && !w.space.wanted {
		w.requestSpare()
	}
}

func (w *Writer) requestSpare() {
	w.space.wanted = true
	w.space.prepared = make(chan struct{})
	w.journal.signal()
}

// setSpareErr records the outcome of an attempt to make a spare. The caller holds w.mu.
func (w *Writer) setSpareErr(err error) {
	w.space.spareErr = err
	w.short.Store(err != nil)
}

func (w *Writer) noSpace() error { return fmt.Errorf("%w: %w", ErrNoSpace, w.space.spareErr) }

// freeBytes is the space left for records in the current segment, excluding a frame header and the
// seal.
func (w *Writer) freeBytes() int64 {
	return int64(w.current.capacity) - w.offset - frameHeaderSize - sealSize
}

// ensureSpace switches to the spare segment unless size bytes fit into the current one.
func (w *Writer) ensureSpace(size int64) error {
	if size <= w.freeBytes() {
		return nil
	}
	return w.advance(size)
}

// advance seals the current segment, and switches to one that can hold size bytes of records.
func (w *Writer) advance(size int64) error {
	next, err := w.takeSpare(size)
	if err != nil {
		return err
	}
	if err := w.seal(); err != nil {
		return w.journal.fail(err)
	}
	w.journal.registry.markClosed(w.current, w.offset+sealSize)
	w.journal.signal()
	w.current, w.offset, w.written = next, headerSize, blockBytes
	w.journal.segmentsChanged()
	return nil
}

// takeSpare waits for a spare that can hold size bytes of records. It gives up when an attempt for
// that size fails.
func (w *Writer) takeSpare(size int64) (*segment, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for asked := false; !w.space.spare.canHold(size); asked = w.awaitSpare(size) {
		if err := w.journal.failed(); err != nil {
			return nil, err
		}
		if asked && w.space.spareErr != nil {
			return nil, w.noSpace()
		}
	}
	next := w.space.spare
	w.space.spare, w.space.expected = nil, w.sizes
	w.requestSpare()
	return next, nil
}

// awaitSpare waits for one attempt to create a spare. It reports whether it requested that attempt
// itself; one that was already in progress may be for a smaller size. The caller holds w.mu.
func (w *Writer) awaitSpare(size int64) (asked bool) {
	w.space.minBytes = size
	defer func() { w.space.minBytes = 0 }()
	asked = !w.space.wanted
	if asked {
		w.requestSpare()
	}
	attempt := w.space.prepared
	w.mu.Unlock()
	<-attempt
	w.mu.Lock()
	return asked
}

// seal writes the last frame of a segment.
func (w *Writer) seal() error {
	if _, err := w.current.file.WriteAt(encodeSeal(w.current.salt, w.sequence), w.offset); err != nil {
		return err
	}
	return w.current.file.Sync()
}
