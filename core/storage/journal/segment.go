package journal

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"ursula/core/base/iolock"
	"ursula/core/storage/vfs"
)

const (
	segmentSuffix = ".seg"
	spareSuffix   = ".tmp"
	lockName      = "LOCK"
)

// segmentName makes names that sort as their numbers do.
func segmentName(number uint64, suffix string) string {
	return fmt.Sprintf("%016x%s", number, suffix)
}

func parseSegmentName(name string) (number uint64, ok bool) {
	digits, ok := strings.CutSuffix(name, segmentSuffix)
	if !ok || len(digits) != 16 {
		return 0, false
	}
	number, err := strconv.ParseUint(digits, 16, 64)
	return number, err == nil
}

// segment is one file. The header, name and zeroed never change. The mutex opening guards
// file, and the registry's mutex guards the fields after it.
type segment struct {
	header
	name   string
	zeroed bool // its blocks were written in advance, not only allocated

	synced atomic.Int64 // offset after the last frame that this process has synced

	opening iolock.Mutex
	file    vfs.File

	size    int64 // size on disk
	records int64 // number of records not released yet
	live    int64 // bytes of those records
	garbage int64 // bytes of released records
	closed  bool  // takes no more frames
	end     int64 // offset at which the seal ends, once closed
	readers int
	removed bool // closes with its last reader
}

// canHold reports whether size bytes of records fit into the empty segment s, which may be nil.
func (s *segment) canHold(size int64) bool {
	return s != nil && size <= int64(s.capacity)-segmentOverhead
}

// open returns the segment's file. It opens it lazily, so recovered segments use no descriptor
// until they are read. Errors are not cached, because they may come from a shortage of descriptors.
func (s *segment) open(fsys vfs.FS) (vfs.File, error) {
	s.opening.Lock()
	defer s.opening.Unlock()
	if s.file != nil {
		return s.file, nil
	}
	f, err := fsys.Open(s.name)
	if err != nil {
		return nil, err
	}
	s.file = f
	return f, nil
}

// chain identifies the segments of one shard in one generation. They must be removed in order.
type chain struct {
	generation uint64
	shard      uint32
}

func (h header) chain() chain { return chain{h.generation, h.shard} }

// registry holds the segments and counts the live records of each.
type registry struct {
	mu       sync.Mutex
	segments map[uint64]*segment

	reclaiming iolock.Mutex // held while files are removed, which must happen in order
}

func newRegistry() *registry { return &registry{segments: make(map[uint64]*segment)} }

func (r *registry) add(s *segment) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.segments[s.number] = s
}

// acquire keeps a segment's file open until the matching release.
func (r *registry) acquire(number uint64) (*segment, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.segments[number]
	if s == nil {
		return nil, ErrReleased
	}
	s.readers++
	return s, nil
}

// has reports whether a segment was not removed.
func (r *registry) has(s *segment) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.segments[s.number] == s
}

func (r *registry) release(s *segment) {
	r.mu.Lock()
	s.readers--
	last := s.removed && s.readers == 0
	r.mu.Unlock()
	if last && s.file != nil {
		s.file.Close()
	}
}

// addLive counts records that became durable.
func (r *registry) addLive(s *segment, records int, bytes int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s.records += int64(records)
	s.live += bytes
}

// markClosed marks a segment as closed: it takes no more frames, and its seal ends at end.
func (r *registry) markClosed(s *segment, end int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s.closed, s.end = true, end
}

// nextUntrimmed returns a closed segment with space beyond its seal.
func (r *registry) nextUntrimmed() *segment {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range r.segments {
		if s.closed && s.size > s.end {
			return s
		}
	}
	return nil
}

func (r *registry) resized(s *segment, size int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s.size = size
}

// obsolete subtracts released records, and reports whether a closed segment has none left.
func (r *registry) obsolete(positions []Position) (emptied bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, p := range positions {
		s := r.segments[p.Segment]
		if s == nil {
			continue
		}
		s.records--
		size := int64(padded(int(p.Length)))
		s.live -= size
		s.garbage += size
		emptied = emptied || s.closed && s.records == 0
	}
	return emptied
}

// nextRemovable unregisters the first segment that may be removed: it has no live records,
// and no remaining segment can hold an older record of its groups. Such a segment would be
// an earlier one of the same chain, or one of an earlier generation.
func (r *registry) nextRemovable() *segment {
	r.mu.Lock()
	defer r.mu.Unlock()
	blocked := make(map[chain]bool)
	oldest := uint64(0)
	for _, s := range r.sorted() {
		if oldest == 0 {
			oldest = s.generation
		}
		if s.closed && s.records == 0 && s.generation == oldest && !blocked[s.chain()] {
			delete(r.segments, s.number)
			return s
		}
		blocked[s.chain()] = true
	}
	return nil
}

// forget closes the file of a removed segment after its last reader.
func (r *registry) forget(s *segment) {
	r.mu.Lock()
	s.readers++
	s.removed = true
	r.mu.Unlock()
	r.release(s)
}

func (r *registry) sorted() []*segment {
	all := slices.Collect(maps.Values(r.segments))
	slices.SortFunc(all, func(a, b *segment) int { return cmp.Compare(a.number, b.number) })
	return all
}

func (r *registry) drop(s *segment) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.segments, s.number)
}
