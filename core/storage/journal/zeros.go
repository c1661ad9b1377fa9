package journal

import (
	"errors"
	"syscall"

	"ursula/core/base/pacer"
	"ursula/core/storage/vfs"
)

const (
	blockBytes = 4 << 10   // block size of common file systems
	zeroChunk  = 1 << 20   // zeros in one write while a segment is prepared
	zeroAhead  = 256 << 10 // the most zeros that follow a frame

	// largeFrame is the average size of frames from which writing each block twice costs more than
	// the metadata update that it saves each sync.
	largeFrame = 64 << 10
)

// frameSizes is a moving average over about the last 16 frames.
type frameSizes struct{ average int64 }

func (f *frameSizes) add(bytes int64) { f.average += (bytes - f.average) / 16 }

func (f frameSizes) large() bool { return f.average >= largeFrame }

// fill allocates a new segment, writes its header and syncs it. The rest reads as zeros. It reports
// whether it wrote those zeros explicitly, which it avoids if large frames are expected.
func (j *Journal) fill(f vfs.File, h header, expected frameSizes) (zeroed bool, err error) {
	size := int64(h.capacity)
	zeroed = !expected.large()
	if !zeroed {
		err = f.Allocate(size)
		// Any other error means that Allocate is unsupported, or the writes will fail too.
		zeroed = err != nil && !errors.Is(err, syscall.ENOSPC)
	}
	if zeroed {
		err = j.writeZeros(f, size)
	}
	if err != nil {
		return false, err
	}
	first := make([]byte, min(blockBytes, size)) // a whole block, for the reason given at pad
	copy(first, h.encode())
	if _, err := f.WriteAt(first, 0); err != nil {
		return false, err
	}
	return zeroed, f.Sync()
}

// writeZeros syncs after each zeroChunk, so that neither an appender's sync nor Close waits for a
// whole segment. The paced writes in between are small, and need no sync to reach the disk.
func (j *Journal) writeZeros(f vfs.File, size int64) error {
	job := j.options.Pacer.Begin(pacer.Zeroing, size, j.spareUrgency)
	defer job.End()
	zeros := make([]byte, min(zeroChunk, size))
	for at, synced := int64(0), int64(0); at < size; {
		if j.stopping() {
			return ErrClosed
		}
		n := min(zeroChunk, size-at)
		if !job.Urgent() {
			n = min(n, max(j.options.Pacer.Piece()/2, blockBytes))
		}
		if _, err := f.WriteUncached(zeros[:n], at); err != nil {
			return err
		}
		at += n
		if at-synced >= zeroChunk || at == size {
			if err := f.Sync(); err != nil {
				return err
			}
			synced = at
		}
		job.Wrote(n)
	}
	return nil
}

// spareUrgency is the highest urgency among the writers, because their spares are prepared one
// after the other.
func (j *Journal) spareUrgency() (urgency float64) {
	if j.firstSegments == 0 { // Open waits
		return 1
	}
	for _, w := range j.writers {
		urgency = max(urgency, w.spareUrgency())
	}
	return urgency
}

// pad returns the frame in the buffer, followed by the zeros to write with it. They replace only
// zeros.
//
// The first write to a block fills it, because the kernel would otherwise read the block from disk
// first. In a segment that was only allocated, small frames write further ahead, so that few of
// their syncs update metadata.
func (w *Writer) pad() []byte {
	end := w.offset + int64(len(w.buffer))
	if end <= w.written {
		return w.buffer
	}
	unit := int64(blockBytes)
	if !w.current.zeroed && !w.sizes.large() {
		unit = zeroAhead
	}
	w.written = min((end+unit-1)/unit*unit, int64(w.current.capacity))
	all := append(w.buffer, make([]byte, w.written-end)...)
	w.buffer = all[:len(w.buffer)]
	return all
}
