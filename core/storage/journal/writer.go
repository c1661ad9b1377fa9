package journal

import (
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

// Writer appends to one shard. Its methods may be called concurrently.
//
// There is no writing goroutine. An appender that finds no leader becomes the leader: it
// writes one frame for all waiting appenders, and then hands the lead to the first one that
// arrived in the meantime.
type Writer struct {
	journal *Journal
	shard   int
	short   atomic.Bool // space.spareErr is not nil; readable without mu

	mu      sync.Mutex
	changed sync.Cond // the queue shrank or the lead was given up
	queue   []*batch
	queued  int64 // bytes in queue
	leading bool
	closed  bool
	frames  uint64 // done so far, successful or not
	space   writerSpace

	// phased means that Options.Phase has reduced a spare. Segment cannot tell, because a writer
	// asks for its next spare before it publishes its new segment. Owned by Journal.maintain.
	phased bool

	// Owned by the leader.
	current   *segment
	offset    int64
	written   int64 // end of the blocks that the header, frames and their padding have filled
	sizes     frameSizes
	sequence  uint64
	buffer    []byte
	batches   []*batch
	contended bool // the last frame held several batches
}

// batch is one queued Append.
type batch struct {
	records   []Record
	size      int64 // inside a frame
	rolls     bool  // the batch has no records, and asks for a new segment
	positions []Position
	err       error
	wake      chan bool // capacity 1: false when done, true to lead first
}

func newWriter(j *Journal, shard int, first *segment) *Writer {
	w := &Writer{journal: j, shard: shard, current: first, offset: headerSize, written: blockBytes}
	w.changed.L = &w.mu
	w.publishSpace()
	w.space.wanted = true
	w.space.prepared = make(chan struct{})
	return w
}

// Limit returns the size, by RecordSize, of the largest Append that fits into a regular segment.
func (w *Writer) Limit() int64 { return w.journal.options.SegmentBytes - segmentOverhead }

// Append makes records durable and returns their positions. They are contiguous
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
		b.size += RecordSize(r.length())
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

// enqueue queues b, blocking while the queue is full, and reports whether the caller must lead.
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

// interrupt wakes appenders that are blocked on a full queue, after the journal failed.
func (w *Writer) interrupt() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.changed.Broadcast()
	w.journal.signal()
}

// drain refuses new appends and waits for the current ones.
func (w *Writer) drain() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.closed = true
	w.changed.Broadcast()
	for w.leading {
		w.changed.Wait()
	}
}

// finish closes a writer's segments. Call it after the last append, and after maintain has
// returned.
func (w *Writer) finish() error {
	j := w.journal
	if err := j.discard(w.space.spare); err != nil {
		return err
	}
	if w.offset == headerSize {
		return j.discard(w.current)
	}
	if err := w.seal(); err != nil {
		return err
	}
	j.registry.markClosed(w.current, w.offset+sealSize)
	return j.trim(w.current)
}

// discard removes a segment that holds no frame. s may be nil.
func (j *Journal) discard(s *segment) error {
	if s == nil {
		return nil
	}
	j.registry.drop(s)
	return errors.Join(s.file.Close(), j.fs.Remove(s.name))
}

// lead writes one frame. The leader's own batch is first in the queue.
func (w *Writer) lead() {
	if w.contended {
		runtime.Gosched() // appenders that the last frame woke are about to append again
	}
	size := w.collect()
	w.contended = len(w.batches) > 1
	err := w.commit(size)
	w.finishFrame(err)
}

// collect takes the batches of the next frame from the queue: as many as fit into the
// segment, and at least the first one. A roll is taken alone.
func (w *Writer) collect() (size int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	limit := min(w.freeBytes(), maxFrameBytes)
	n := 0
	for n < len(w.queue) && (n == 0 || size+w.queue[n].size <= limit && !w.queue[0].rolls && !w.queue[n].rolls) {
		size += w.queue[n].size
		n++
	}
	w.batches = append(w.batches[:0], w.queue[:n]...)
	rest := copy(w.queue, w.queue[n:])
	clear(w.queue[rest:])
	w.queue = w.queue[:rest]
	w.queued -= size
	return size
}

// commit writes and syncs the collected batches.
func (w *Writer) commit(size int64) error {
	if err := w.journal.failed(); err != nil {
		return err
	}
	if w.batches[0].rolls {
		return w.roll()
	}
	if err := w.ensureSpace(size); err != nil {
		return err
	}
	w.encode()
	began := time.Now()
	if _, err := w.current.file.WriteAt(w.pad(), w.offset); err != nil {
		return w.journal.fail(err)
	}
	if err := w.current.file.Sync(); err != nil {
		return w.journal.fail(err)
	}
	w.account(size, time.Since(began))
	return nil
}

// encode builds the frame in the reused buffer and notes the positions.
func (w *Writer) encode() {
	w.buffer = beginFrame(w.buffer)
	for _, b := range w.batches {
		b.positions = make([]Position, len(b.records))
		for i, r := range b.records {
			b.positions[i] = Position{
				Segment: w.current.number,
				Offset:  uint32(w.offset) + uint32(len(w.buffer)),
				Length:  uint32(recordHeaderSize + r.length()),
			}
			w.buffer = appendRecord(w.buffer, r)
		}
	}
	endFrame(w.buffer, w.current.salt, w.sequence, 0)
}

func (w *Writer) account(size int64, took time.Duration) {
	records := 0
	for _, b := range w.batches {
		records += len(b.records)
	}
	w.offset += int64(len(w.buffer))
	w.current.synced.Store(w.offset)
	w.sizes.add(size)
	w.sequence++
	j := w.journal
	j.registry.addLive(w.current, records, size)
	j.count.Frames.Add(1)
	j.count.Records.Add(int64(records))
	j.count.Bytes.Add(int64(len(w.buffer)))
	j.options.Pacer.Appended(len(w.buffer))
	if j.options.OnSync != nil {
		j.options.OnSync(len(w.buffer), took)
	}
	if cap(w.buffer) > maxFrameBytes {
		w.buffer = nil
	}
}

// finishFrame first wakes the appenders of a frame, so that their next appends may still get
// into the next frame, and then hands on the lead.
func (w *Writer) finishFrame(err error) {
	for n, b := range w.batches {
		b.err = err
		if err != nil {
			b.positions = nil
		}
		if n > 0 { // the first is the leader itself
			b.wake <- false
		}
	}
	clear(w.batches)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.publishSpace()
	w.frames++
	w.changed.Broadcast()
	if next := w.successor(); next != nil {
		next.wake <- true
	}
}

// successor returns the first waiting batch, whose appender leads next; nil if there is none.
func (w *Writer) successor() *batch {
	if len(w.queue) == 0 {
		w.leading = false
		return nil
	}
	return w.queue[0]
}

// Roll closes the segments that take records now, and continues in new ones. A closed segment is
// removed once its records are released. It returns the errors of Append.
func (j *Journal) Roll() error {
	for _, w := range j.writers {
		b := &batch{rolls: true, wake: make(chan bool, 1)}
		leads, err := w.enqueue(b)
		if err != nil {
			return err
		}
		if leads || <-b.wake {
			w.lead()
		}
		if b.err != nil {
			return b.err
		}
	}
	return nil
}

// roll switches to the spare segment, unless the current one is empty.
func (w *Writer) roll() error {
	if w.offset == headerSize {
		return nil
	}
	return w.advance(1)
}

// Reclaim returns once the files of all segments that can be removed now are gone. It must not run
// during Close.
func (j *Journal) Reclaim() error {
	if j.reclaim() {
		for _, w := range j.writers {
			w.retrySpare()
		}
	}
	return j.failed()
}
