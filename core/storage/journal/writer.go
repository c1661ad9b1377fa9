package journal

import (
	"errors"
	"sync"
)

// Writer appends to one shard. Its methods may be called concurrently.
//
// There is no writing goroutine. An appender that finds no leader becomes the leader: it
// writes one frame for all waiting appenders, and then hands the lead to the first one that
// arrived in the meantime.
type Writer struct {
	journal *Journal
	shard   int

	mu      sync.Mutex
	changed sync.Cond // the queue shrank or the lead was given up
	queue   []*batch
	queued  int64 // bytes in queue
	leading bool
	closed  bool
	frames  uint64 // done so far, successful or not
	room    room

	// Owned by the leader.
	current  *segment
	offset   int64
	sequence uint64
	buffer   []byte
	batches  []*batch
	crowded  bool // the last frame held several batches
}

// batch is one Append that waits.
type batch struct {
	records   []Record
	size      int64 // inside a frame
	rolls     bool  // it has no records, and asks for a new segment
	positions []Position
	err       error
	wake      chan bool // capacity 1: false when done, true to lead first
}

func newWriter(j *Journal, shard int, first *segment) *Writer {
	w := &Writer{journal: j, shard: shard, current: first, offset: headerSize}
	w.changed.L = &w.mu
	w.room.segment, w.room.free = first.number, w.freeBytes()
	w.room.wanted = true
	w.room.prepared = make(chan struct{})
	return w
}

// Limit returns how many bytes the records of one Append may take together, by
// RecordSize, without a segment of their own.
func (w *Writer) Limit() int64 { return w.journal.options.SegmentBytes - segmentOverhead }

// Append makes records durable and returns where they lie. They are contiguous
// and in order, and either all or none of them are kept. After an error none are
// kept, except after a failed disk operation, whose outcome is unknown. Payloads must
// not change until Append returns. The error is ErrTooLarge, ErrNoSpace, ErrClosed or
// the failure that OnFatal got.
func (w *Writer) Append(records []Record) ([]Position, error) {
	if len(records) == 0 {
		return nil, nil
	}
	b := &batch{records: records, wake: make(chan bool, 1)}
	for _, r := range records {
		b.size += RecordSize(len(r.Payload))
	}
	if b.size > MaxSegmentBytes-segmentOverhead {
		return nil, ErrTooLarge
	}
	leads, err := w.enqueue(b)
	if err != nil {
		return nil, err
	}
	if leads || <-b.wake {
		w.lead()
	}
	return b.positions, b.err
}

// enqueue waits for room in the queue and reports whether the caller must lead.
func (w *Writer) enqueue(b *batch) (leads bool, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.queued > 0 && w.queued+b.size > w.journal.options.QueueBytes && w.usable() == nil {
		w.changed.Wait()
	}
	if err := w.usable(); err != nil {
		return false, err
	}
	w.queue = append(w.queue, b)
	w.queued += b.size
	leads = !w.leading
	w.leading = true
	return leads, nil
}

// AwaitSync returns when no frame is being written, or the one being written now is done.
// New records would have to wait for that frame anyway, so a caller can use the time to
// collect more of them.
func (w *Writer) AwaitSync() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for begun := w.frames; w.leading && w.frames == begun && w.usable() == nil; {
		w.changed.Wait()
	}
}

func (w *Writer) usable() error {
	if w.closed {
		return ErrClosed
	}
	return w.journal.failed()
}

// interrupt wakes appenders that wait for room in the queue, after the journal failed.
func (w *Writer) interrupt() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.changed.Broadcast()
	w.journal.poke()
}

// shut refuses new appends and waits for the current ones.
func (w *Writer) shut() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.closed = true
	w.changed.Broadcast()
	for w.leading {
		w.changed.Wait()
	}
}

// finish closes a writer's segments after its last append, and after tend has
// returned.
func (w *Writer) finish() error {
	j := w.journal
	if err := j.discard(w.room.spare); err != nil {
		return err
	}
	if w.offset == headerSize {
		return j.discard(w.current)
	}
	if err := w.seal(); err != nil {
		return err
	}
	j.registry.retired(w.current, w.offset+sealSize)
	return j.trim(w.current)
}

// discard removes a segment that holds no frame. Nil is none.
func (j *Journal) discard(s *segment) error {
	if s == nil {
		return nil
	}
	j.registry.drop(s)
	return errors.Join(s.file.Close(), j.fs.Remove(s.name))
}
