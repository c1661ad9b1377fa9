package journal

import (
	"fmt"
	"strconv"
	"strings"
	"sync"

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

// segment is one file. The header and the name never change. The mutex opening guards
// file, and the registry's mutex guards the fields after it.
type segment struct {
	header
	name string

	opening sync.Mutex
	file    vfs.File

	size    int64 // on disk
	records int64 // not released yet
	live    int64 // bytes of those records
	closed  bool  // takes no more frames
	end     int64 // of the seal, once closed
	readers int
	removed bool // closes with its last reader
}

// takes reports whether an empty segment has room for so many bytes of records. Nil has none.
func (s *segment) takes(size int64) bool {
	return s != nil && size <= int64(s.capacity)-segmentOverhead
}

// open returns the file and opens it for the first reader. Segments that
// recovery left closed cost no descriptor until they are read.
// After an error the next reader tries again: it may have been a shortage of descriptors.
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

// lineage identifies segments that must be removed in order.
type lineage struct {
	generation uint64
	shard      uint32
}

func (h header) lineage() lineage { return lineage{h.generation, h.shard} }
