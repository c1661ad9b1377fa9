package journal_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"ursula/core/storage/journal"
	"ursula/core/storage/vfs"
	"ursula/core/storage/vfs/faultfs"
)

// oddSegment is a segment size that is no multiple of a block.
const oddSegment = 600_008

// spaceFS counts how segments get their space, and checks the extent of each frame's write.
type spaceFS struct {
	vfs.FS
	t                 *testing.T
	refusal           error // error that Allocate returns
	allocated, zeroed atomic.Int32
	extensions        atomic.Int32 // writes of frames that reached new blocks
}

type spaceFile struct {
	vfs.File
	fs            *spaceFS
	next, written int64 // the end of the last frame, and of all writes
}

func (s *spaceFS) Create(name string) (vfs.File, error) {
	f, err := s.FS.Create(name)
	return &spaceFile{File: f, fs: s}, err
}

func (s *spaceFS) OpenReadWrite(name string) (vfs.File, error) {
	f, err := s.FS.OpenReadWrite(name)
	return &spaceFile{File: f, fs: s, next: 64, written: 4096}, err
}

func (f *spaceFile) Allocate(size int64) error {
	if f.fs.refusal != nil {
		return f.fs.refusal
	}
	f.fs.allocated.Add(1)
	return f.File.Allocate(size)
}

func (f *spaceFile) WriteUncached(p []byte, at int64) (int, error) {
	f.fs.zeroed.Add(1)
	return f.File.WriteUncached(p, at)
}

func (f *spaceFile) WriteAt(p []byte, at int64) (int, error) {
	const seal = 32
	if at < f.next {
		f.fs.t.Errorf("a write at %d overlaps the bytes up to %d", at, f.next)
	}
	f.next = at + int64(len(strings.TrimRight(string(p), "\x00")))
	if end := at + int64(len(p)); end > f.written && len(p) > seal {
		if end%4096 != 0 && end != oddSegment || end > oddSegment {
			f.fs.t.Errorf("the first write to a block ends at %d", end)
		}
		f.written = end
		f.fs.extensions.Add(1)
	}
	return f.File.WriteAt(p, at)
}

// openSpace returns a journal, and a function that appends frames of one size and waits for the
// spare.
func openSpace(t *testing.T, fsys *spaceFS, h *history) (*journal.Journal, func(frames, size int)) {
	o := options(fsys, 1)
	o.SegmentBytes = oddSegment
	j, err := journal.Open(o, ignore)
	must(t, err)
	return j, func(frames, size int) {
		for i := range frames {
			h.append(t, j, 0, []journal.Record{record(1, fmt.Sprint(i, strings.Repeat("x", size)))})
			synctest.Wait()
		}
	}
}

func TestSegmentsAreZeroedUnlessFramesAreLarge(t *testing.T) {
	for _, refusal := range []error{nil, errors.ErrUnsupported} {
		synctest.Test(t, func(t *testing.T) {
			fsys := &spaceFS{FS: faultfs.New(), t: t, refusal: refusal}
			j, write := openSpace(t, fsys, newHistory())
			defer j.Close()
			for _, size := range []int{10_000, 200_000, 10_000} {
				write(40, size)
				fsys.allocated.Store(0)
				fsys.zeroed.Store(0)
				must(t, j.Roll())
				synctest.Wait()
				allocated, zeroed := fsys.allocated.Load() > 0, fsys.zeroed.Load() > 0
				if allocated == zeroed || allocated != (size > 64<<10 && refusal == nil) {
					t.Errorf("frames of %d bytes, refusal %v: allocated %t, zeroed %t", size, refusal, allocated, zeroed)
				}
			}
		})
	}
}

func TestSmallFramesZeroAheadInAnAllocatedSegment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, h, rng := faultfs.New(), newHistory(), rand.New(rand.NewPCG(1, 1))
		var mu sync.Mutex
		disk.Observe(func(op faultfs.Op, name string) {
			mu.Lock()
			defer mu.Unlock()
			h.crashHere(disk, rng, fmt.Sprint(op, " ", name))
		})
		fsys := &spaceFS{FS: disk, t: t}
		j, write := openSpace(t, fsys, h)
		write(3, 500_000)
		must(t, j.Roll())
		write(10, 100)
		must(t, j.Roll())
		write(1, 200)
		fsys.extensions.Store(0)
		write(29, 20_000)
		if n := fsys.extensions.Load(); n != 3 {
			t.Errorf("%d writes reached new blocks, want one for each 256 KiB", n)
		}
		must(t, j.Close())
		for _, c := range h.crashes {
			c.check(t)
		}
	})
}
