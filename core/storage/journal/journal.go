// Package journal is a write-ahead log for many groups. Each shard appends to one segment file at a
// time, with group commit.
//
// Writer.Append returns when its records are on disk. A caller that finds no
// sync under way writes one frame with the records of all waiting callers; later
// callers form the next frame. There is no timer, and at most one frame per shard
// is unsynced at any time.
//
// Invariants:
//   - The records of one Append are contiguous, in order, and all or none of
//     them survive a crash.
//   - A segment gets its first frame only once the previous segment's seal is durable. So an
//     invalid frame is discarded as a torn tail only at the very end of a shard's last segment.
//     Anywhere else it is damage to acknowledged records, and Open returns a CorruptionError.
//   - Every Open writes fresh segments with higher numbers. A group belongs to
//     one writer until the next Open, so replay in segment order is replay in
//     append order, whatever the number of shards was.
//   - Segments are removed in order: one that could hold an older record of the same group goes
//     first. So replay always delivers a suffix of the history, and a record need not be kept
//     merely because it overrides an older one.
//   - After a failed write or sync nothing is acknowledged any more.
//   - What Open has replayed is on disk when it returns.
//
// Records are opaque: the journal knows neither logs nor streams. DESIGN.md lists its assumptions
// about disks and the rejected designs; docs/internals/formats/journal.md describes the format.
package journal

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"ursula/core/base/formats"
	"ursula/core/base/pacer"
	"ursula/core/storage/vfs"
)

// Replay receives every recovered record, in append order within its group. It returns the
// positions that the record makes obsolete, including its own if it need not be kept. The payload
// is valid only during the call. An error aborts Open.
type Replay func(Record, Position) (obsolete []Position, err error)

// Journal is an open journal. All methods may be called concurrently.
type Journal struct {
	options  Options
	fs       vfs.FS
	lock     io.Closer
	registry *registry
	writers  []*Writer

	generation    uint64
	firstSegments uint64 // the number of the last segment that Open has made
	lastNumber    uint64 // owned by Open, then by maintain

	work    chan struct{} // wakes maintain when something changed
	stop    chan struct{}
	stopped chan struct{}

	failure atomic.Pointer[error]
	fatal   sync.Once

	query atomic.Pointer[freeQuery] // the one in progress for reservations

	count Stats
}

// Open locks the directory, replays its records and prepares a fresh segment for each shard. It
// returns a CorruptionError if acknowledged records are damaged, and vfs.ErrLocked if the directory
// is in use.
func Open(o Options, replay Replay) (*Journal, error) {
	o, err := o.withDefaults()
	if err != nil {
		return nil, err
	}
	if err := vfs.MakeDir(o.FS, o.Dir); err != nil {
		return nil, fmt.Errorf("journal: make directory: %w", err)
	}
	lock, err := o.FS.Lock(filepath.Join(o.Dir, lockName))
	if err != nil {
		return nil, fmt.Errorf("journal: %w", err)
	}
	j := newJournal(o, lock)
	if err := j.start(replay); err != nil {
		j.closeFiles()
		return nil, err
	}
	go j.maintain()
	j.signal()
	return j, nil
}

// Trim frees the preallocated space that a crash has left in the segments. Open does that too, so
// Trim is only for callers that need disk space before Open. It reads the whole journal. beforeCut
// is as in Options.
func Trim(files vfs.FS, dir string, beforeCut func(Tail) error) error {
	lock, err := files.Lock(filepath.Join(dir, lockName))
	if err != nil {
		return fmt.Errorf("journal: %w", err)
	}
	j := newJournal(Options{FS: files, Dir: dir, BeforeCut: beforeCut}, lock)
	if err = j.recover(func(Record, Position) ([]Position, error) { return nil, nil }); err == nil {
		j.reclaim()
	}
	return errors.Join(err, j.failed(), j.closeFiles())
}

func newJournal(o Options, lock io.Closer) *Journal {
	return &Journal{
		options:  o,
		fs:       o.FS,
		lock:     lock,
		registry: newRegistry(),
		work:     make(chan struct{}, 1),
		stop:     make(chan struct{}),
		stopped:  make(chan struct{}),
	}
}

// start recovers the old generations and begins a new one.
func (j *Journal) start(replay Replay) error {
	if err := j.recover(replay); err != nil {
		return err
	}
	j.reclaim() // after a crash on a full disk, only trimming the old segments can free space
	if err := j.failed(); err != nil {
		return err
	}
	j.generation++
	capacity := j.firstCapacity()
	for shard := range j.options.Shards {
		s, err := j.createSegment(shard, capacity, frameSizes{})
		if err != nil {
			return fmt.Errorf("journal: first segment: %w", err)
		}
		j.writers = append(j.writers, newWriter(j, shard, s))
	}
	j.firstSegments = j.lastNumber
	return nil
}

// firstCapacity returns the size of each shard's first segment. Together they use at most half of
// the free space, which leaves some for the rest of startup.
func (j *Journal) firstCapacity() int64 {
	capacity := min(firstSegmentBytes, j.options.SegmentBytes)
	free, err := j.fs.Free(j.options.Dir)
	if err != nil || free == 0 {
		// Try anyway: the disk may have blocks reserved for privileged users.
		return capacity
	}
	share := free / 2 / int64(j.options.Shards) / blockBytes * blockBytes
	return min(capacity, max(share, MinSegmentBytes))
}

// Writer returns the writer of a shard, counted from 0.
func (j *Journal) Writer(shard int) *Writer { return j.writers[shard] }

// Close waits for current appends, seals the segments and unlocks the
// directory. Later appends return ErrClosed. Call it once.
func (j *Journal) Close() error {
	if j.writers == nil { // opened read-only
		return j.closeFiles()
	}
	for _, w := range j.writers {
		w.drain()
	}
	close(j.stop)
	<-j.stopped
	var errs []error
	if j.failed() == nil {
		for _, w := range j.writers {
			errs = append(errs, w.finish())
		}
		errs = append(errs, j.fs.SyncDir(j.options.Dir))
	}
	errs = append(errs, j.closeFiles())
	return errors.Join(errs...)
}

func (j *Journal) closeFiles() error {
	j.registry.mu.Lock()
	all := j.registry.sorted()
	clear(j.registry.segments)
	j.registry.mu.Unlock()
	for _, s := range all {
		j.registry.forget(s)
	}
	return j.lock.Close()
}

// fail puts the journal into its permanent failed state, and returns the first failure.
func (j *Journal) fail(err error) error {
	err = fmt.Errorf("journal: disk failed: %w", err)
	j.failure.CompareAndSwap(nil, &err)
	j.fatal.Do(func() {
		for _, w := range j.writers {
			w.interrupt()
		}
		if j.options.OnFatal != nil {
			j.options.OnFatal(err)
		}
	})
	return j.failed()
}

func (j *Journal) failed() error {
	if err := j.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// Limits and defaults.
const (
	DefaultSegmentBytes = 64 << 20
	MinSegmentBytes     = 4 << 10
	MaxSegmentBytes     = 1 << 30
	MaxShards           = 1 << 12

	defaultQueueBytes = 16 << 20
	maxReserveBytes   = 1 << 20
	segmentOverhead   = headerSize + frameHeaderSize + sealSize // overhead with a single frame
	// firstSegmentBytes is how much must be zeroed before startup continues.
	firstSegmentBytes = 1 << 20
	// maxFrameBytes limits a frame, unless a single Append is larger.
	maxFrameBytes = 4 << 20
)

// Options configure a Journal. FS, Dir and Shards are required.
type Options struct {
	FS     vfs.FS
	Dir    string
	Shards int

	// SegmentBytes is the size of a segment, DefaultSegmentBytes when zero. A larger Append gets a
	// segment that fits it.
	SegmentBytes int64
	// KeepFree returns how many bytes must stay free on the disk for work that lets the
	// journal release records, such as snapshots. Optional.
	KeepFree func() int64
	// Headroom returns how many more bytes must stay free before Reserve admits new work, for
	// freeing other files on the disk. It counts only with KeepFree. Optional.
	Headroom func() int64
	// QueueBytes limits the bytes queued for a shard's next frame, 16 MiB when zero. Append blocks
	// while the queue is full.
	QueueBytes int64
	// ReserveBytes is the space that Reserve withholds for appends that must not fail. The default
	// is 1 MiB or a quarter of a segment, whichever is less. After a start on a full disk the
	// reserve may be smaller.
	ReserveBytes int64
	// RetryAfter is how long after a failure to create a spare segment Reserve triggers a retry:
	// 500 ms when zero, at once when negative.
	RetryAfter time.Duration
	// OnFatal is called once, when a disk operation failed for another reason
	// than lack of space. All later appends fail, so the process should end. It runs
	// on a goroutine of the journal or of an appender, and must not call Close.
	OnFatal func(error)
	// OnSegment is called when a writer switches to its next segment, and when the disk has no
	// space for another one: it may be time to release records. It must not block. Optional.
	OnSegment func()
	// OnSync is called after each frame, with its size and the time that write
	// and sync took, on the goroutine of an appender.
	OnSync func(bytes int, took time.Duration)
	// Fits is called before Open reads a segment into memory, with its size and the number of live
	// records so far. Its error makes Open fail. Optional.
	Fits func(segment, records int64) error
	// BeforeCut is called before Open cuts off the tail of a segment without a seal, which may be
	// damage to acknowledged records. Its error makes Open fail. Optional.
	BeforeCut func(Tail) error
	// Pacer is notified of every write, and paces the zeroing of spare segments. Optional.
	Pacer *pacer.Pacer
	// Phase, from 0 to 1, is the share by which each shard's first spare is smaller than the later
	// ones. Replicas fill their journals alike, so with different phases they prepare their
	// segments at different times.
	Phase float64
	// Rand is the source of segment salts, crypto/rand when nil.
	Rand io.Reader
}

func (o Options) withDefaults() (Options, error) {
	o.SegmentBytes = cmp.Or(o.SegmentBytes, DefaultSegmentBytes)
	o.QueueBytes = cmp.Or(o.QueueBytes, defaultQueueBytes)
	o.ReserveBytes = cmp.Or(o.ReserveBytes, min(maxReserveBytes, o.SegmentBytes/4))
	o.RetryAfter = cmp.Or(o.RetryAfter, 500*time.Millisecond)
	if o.Rand == nil {
		o.Rand = rand.Reader
	}
	if o.Shards < 1 || o.Shards > MaxShards {
		return o, fmt.Errorf("journal: %d shards: want 1 to %d", o.Shards, MaxShards)
	}
	if o.SegmentBytes < MinSegmentBytes || o.SegmentBytes > MaxSegmentBytes || o.SegmentBytes%alignment != 0 {
		return o, fmt.Errorf("journal: segments of %d bytes: want a multiple of %d from %d to %d",
			o.SegmentBytes, alignment, MinSegmentBytes, MaxSegmentBytes)
	}
	return o, nil
}

var (
	// ErrNoSpace means that the disk is too full for the records. Appends succeed again once space
	// is freed.
	ErrNoSpace = errors.New("journal: no space left on disk")
	// ErrTooLarge says that records do not fit into one segment together.
	ErrTooLarge = errors.New("journal: records do not fit into a segment")
	// ErrClosed says that the journal was closed.
	ErrClosed = errors.New("journal: closed")
	// ErrReleased means that a record's segment has been removed.
	ErrReleased = errors.New("journal: record was released")

	errChecksum = errors.New("checksum does not match")
	errBounds   = errors.New("length exceeds what surrounds it")
	errMagic    = errors.New("not a journal segment")
	errVersion  = errors.New("unknown format version")
)

// CorruptionError means that acknowledged bytes are missing or changed. An I/O error on a read is
// not corruption.
type CorruptionError struct {
	File   string
	Offset int64
	Err    error
}

// Error describes the damage and its remedies.
func (e *CorruptionError) Error() string {
	return fmt.Sprintf("journal: %s is damaged at offset %d: %v; records after it were acknowledged, "+
		"so it is not cut off: %s", e.File, e.Offset, e.Err, formats.Remedy)
}

// Unwrap returns the cause.
func (e *CorruptionError) Unwrap() error { return e.Err }

// OpenReadOnly replays a journal without changing its directory. The journal has no
// writers: only ReadAt and Close may be called. The caller keeps other processes out.
//
// Replay stops at the first damage. The error is then a *CorruptionError, and the journal is
// returned with it, so that the records before the damage can be read.
func OpenReadOnly(files vfs.FS, dir string, replay Replay) (*Journal, error) {
	names, err := files.List(dir)
	if err != nil {
		return nil, fmt.Errorf("journal: %w", err)
	}
	j := newJournal(Options{FS: files, Dir: dir}, io.NopCloser(nil))
	r := &recovery{journal: j, replay: replay, last: make(map[chain]*opened)}
	for _, name := range names {
		number, ok := parseSegmentName(name)
		if !ok {
			continue
		}
		_, _, err := r.read(number)
		if _, damaged := errors.AsType[*CorruptionError](err); damaged {
			return j, err
		}
		if err != nil {
			return nil, errors.Join(err, j.closeFiles())
		}
	}
	return j, nil
}
