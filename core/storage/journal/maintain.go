package journal

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"syscall"
	"time"

	"ursula/core/storage/vfs"
)

// recheckEvery is how often a full disk is polled. No event signals that another program has freed
// space.
const recheckEvery = time.Second

// maintain is the journal's background loop. It trims closed segments to their seals, removes
// segments without live records, and keeps a spare ready for every writer, so that appenders need
// not wait for any of that.
func (j *Journal) maintain() {
	defer close(j.stopped)
	var recheck <-chan time.Time // nil unless the disk is full
	for {
		freed := false
		select {
		case <-j.stop:
			j.reclaim()
			return
		case <-j.work:
		case <-recheck:
			recheck, freed = nil, j.checkSpace(j.options.SegmentBytes) == nil
		}
		freed = j.reclaim() || freed
		for _, w := range j.writers {
			if freed {
				w.retrySpare()
			}
			w.prepareSpare()
		}
		if recheck == nil && j.Short() && j.failed() == nil {
			recheck = time.After(recheckEvery)
		}
	}
}

func (j *Journal) stopping() bool {
	select {
	case <-j.stop:
		return true
	default:
		return false
	}
}

// signal wakes maintain without blocking.
func (j *Journal) signal() {
	select {
	case j.work <- struct{}{}:
	default:
	}
}

// reclaim frees disk space, and reports whether it freed any. It runs before spares are created, so
// that they can use the space.
func (j *Journal) reclaim() bool {
	j.registry.reclaiming.Lock()
	defer j.registry.reclaiming.Unlock()
	removed := j.forEach(j.registry.nextRemovable, j.remove)
	trimmed := j.forEach(j.registry.nextUntrimmed, j.trim)
	return removed || trimmed
}

// forEach calls do for each segment from next, until that returns nil or the journal fails. It
// reports whether there were any.
func (j *Journal) forEach(next func() *segment, do func(*segment) error) (any bool) {
	for ; j.failed() == nil; any = true {
		s := next()
		if s == nil {
			return any
		}
		if err := do(s); err != nil {
			j.fail(err)
		}
	}
	return any
}

// remove syncs the directory each time, so that a crash cannot reorder removals.
func (j *Journal) remove(s *segment) error {
	defer j.registry.forget(s)
	if err := j.fs.Remove(s.name); err != nil {
		return err
	}
	return j.fs.SyncDir(j.options.Dir)
}

func (j *Journal) trim(s *segment) error {
	f, err := j.fs.OpenReadWrite(s.name)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := f.Truncate(s.end); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	j.registry.resized(s, s.end)
	return nil
}

// prepareSpare creates a spare segment if the writer has requested one. An existing spare is then
// too small, and is replaced.
func (w *Writer) prepareSpare() {
	if w.keepSmallSpare() {
		w.journal.segmentsChanged()
		return
	}
	w.mu.Lock()
	wanted, small, least, expected := w.space.wanted, w.space.spare, w.space.minBytes, w.space.expected
	if wanted {
		w.space.spare = nil
	}
	w.mu.Unlock()
	if !wanted {
		return
	}
	s, err := w.journal.createSpare(w.shard, least, small, expected)
	w.setSpare(s, err)
	if err != nil {
		w.journal.segmentsChanged()
	}
}

// keepSmallSpare cancels the replacement of a small spare if a full-size one still does not fit on
// the disk.
func (w *Writer) keepSmallSpare() bool {
	replacing := func() bool { return w.space.wanted && w.space.spare != nil && w.space.minBytes == 0 }
	w.mu.Lock()
	defer w.mu.Unlock()
	if !replacing() {
		return false
	}
	w.mu.Unlock() // requests take it, and the disk may hang
	full := w.journal.checkSpace(w.journal.options.SegmentBytes)
	w.mu.Lock()
	if !replacing() {
		return false
	}
	w.setSpareErr(full)
	if full == nil {
		return false
	}
	w.space.wanted, w.space.tried = false, time.Now()
	close(w.space.prepared)
	return true
}

// setSpare ends an attempt to make a spare, successful or not.
func (w *Writer) setSpare(s *segment, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.space.spare, w.space.wanted = s, false
	w.setSpareErr(err)
	if err != nil {
		w.space.tried = time.Now()
	}
	close(w.space.prepared)
}

// minShare is the smallest fraction of a segment to which Options.Phase reduces a spare, so that it
// stays larger than the reserve.
const minShare = 1.0 / 3

// createSpare discards small, and creates a segment that can hold least bytes of records. A full
// disk is a transient error; any other error fails the journal.
//
// If a full-size segment does not fit, it may return a smaller one together with the error. A
// waiting append gets one slightly larger than itself, because it was already accepted or helps to
// free the journal. Otherwise the spare holds just the reserve: Reserve then rejects new work, but
// deletions continue, however many it takes to free the disk.
func (j *Journal) createSpare(shard int, least int64, small *segment, expected frameSizes) (*segment, error) {
	if err := j.failed(); err != nil {
		return nil, err
	}
	if err := j.discard(small); err != nil {
		return nil, j.fail(err)
	}
	need := int64(padded(int(least))) + segmentOverhead
	capacity := max(j.options.SegmentBytes, need)
	full := j.checkSpace(capacity)
	if full != nil && least == 0 && !j.hasSpaceForReserve() {
		return nil, full
	}
	if full != nil {
		capacity = need + j.options.ReserveBytes
	} else if w := j.writers[shard]; j.options.Phase > 0 && !w.phased && w.Segment() <= j.firstSegments && j.checkSpace(2*capacity) == nil {
		w.phased = true
		capacity = max(int64(padded(int(float64(capacity)*max(1-j.options.Phase, minShare)))), need)
	}
	s, err := j.createSegment(shard, capacity, expected)
	if err == nil || errors.Is(err, syscall.ENOSPC) || errors.Is(err, ErrClosed) {
		return s, errors.Join(full, err)
	}
	return nil, j.fail(err)
}

// checkSpace returns an error unless the disk can hold a new segment, a copy of every live record,
// and KeepFree. Without that margin a full journal could never be emptied, because releasing
// records first needs space.
func (j *Journal) checkSpace(capacity int64) error {
	free, err := j.fs.Free(j.options.Dir)
	if err != nil {
		return nil // a full disk will fail the write
	}
	return j.fits(capacity, free)
}

// fits is checkSpace, given the free bytes of the disk.
func (j *Journal) fits(capacity, free int64) error {
	keep := int64(0)
	if j.options.KeepFree != nil {
		_, live := j.Held()
		keep = live + 2*capacity + j.options.KeepFree()
		if j.options.Headroom != nil {
			keep += j.options.Headroom()
		}
	}
	if free < capacity+keep {
		return fmt.Errorf("%w: %d MiB are free, and the journal goes on at %d MiB",
			syscall.ENOSPC, free>>20, (capacity+keep)>>20)
	}
	return nil
}

// hasSpaceForReserve reports whether a spare of the reserve's size leaves enough free space to
// empty the journal.
func (j *Journal) hasSpaceForReserve() bool {
	free, err := j.fs.Free(j.options.Dir)
	if err != nil || j.options.KeepFree == nil {
		return false
	}
	_, live := j.Held()
	return free >= j.options.ReserveBytes+j.options.SegmentBytes+live+j.options.KeepFree()
}

// createSegment creates a zero-filled segment. It is renamed into place only once durable, so an
// invalid header always means damage.
func (j *Journal) createSegment(shard int, capacity int64, expected frameSizes) (*segment, error) {
	h, err := j.nextHeader(shard, capacity)
	if err != nil {
		return nil, err
	}
	draft := filepath.Join(j.options.Dir, segmentName(h.number, spareSuffix))
	f, err := j.fs.Create(draft)
	if err != nil {
		return nil, err
	}
	zeroed, err := j.fill(f, h, expected)
	if err = errors.Join(err, f.Close()); err != nil {
		return nil, errors.Join(err, j.fs.Remove(draft))
	}
	return j.publish(draft, h, zeroed)
}

// publish renames a finished segment into place and opens it for appending.
func (j *Journal) publish(draft string, h header, zeroed bool) (*segment, error) {
	name := filepath.Join(j.options.Dir, segmentName(h.number, segmentSuffix))
	if err := vfs.Publish(j.fs, draft, name); err != nil {
		// The file has one of the two names. The next start removes what is left.
		_, _ = j.fs.Remove(draft), j.fs.Remove(name)
		return nil, err
	}
	f, err := j.fs.OpenReadWrite(name)
	if err != nil {
		return nil, err
	}
	s := &segment{header: h, name: name, zeroed: zeroed, file: f, size: int64(h.capacity)}
	j.registry.add(s)
	return s, nil
}

func (j *Journal) nextHeader(shard int, capacity int64) (header, error) {
	var salt [8]byte
	if _, err := io.ReadFull(j.options.Rand, salt[:]); err != nil {
		return header{}, fmt.Errorf("salt: %w", err)
	}
	j.lastNumber++
	return header{
		generation: j.generation,
		number:     j.lastNumber,
		salt:       le.Uint64(salt[:]),
		shard:      uint32(shard),
		shards:     uint32(j.options.Shards),
		capacity:   uint32(capacity),
	}, nil
}
