package sim

import (
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// access is a set of kinds of disk operations.
type access uint8

const (
	syncs   access = 1 << iota // syncs of files and directories
	writes                     // writes of content, sizes and names
	reads                      // reads of content, sizes and names; also opening a file
	queries                    // queries of the free space and the size of the volume

	anyAccess = syncs | writes | reads | queries
)

// String names the kinds.
func (a access) String() string {
	var names []string
	for i, name := range []string{"syncs", "writes", "reads", "queries"} {
		if a&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return strings.Join(names, ", ")
}

// diskFault is a fault of a machine's disk, which outlasts its processes.
type diskFault struct {
	of    access
	files string // a part of their paths; "" for all

	hang  bool          // the operations wait until the fault is removed
	delay time.Duration // added to the usual latency
	err   error         // fails the operations, which change nothing; but see file.Sync

	first func() // called when the first operation hits the fault; may be nil
}

// activeDiskFault is a diskFault that a server has.
type activeDiskFault struct {
	diskFault
	met     atomic.Bool
	removed chan struct{}
}

// addDiskFault applies a fault until remove is called, which reports whether any operation hit it.
func (s *Server) addDiskFault(f diskFault) (remove func() bool) {
	active := &activeDiskFault{diskFault: f, removed: make(chan struct{})}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.diskFaults = append(slices.Clip(s.diskFaults), active)
	return func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.diskFaults = slices.DeleteFunc(slices.Clone(s.diskFaults), func(other *activeDiskFault) bool { return other == active })
		close(active.removed)
		return active.met.Load()
	}
}

// applyDiskFaults applies the machine's disk faults before an operation. It stops waiting when the
// process exits.
func (p *process) applyDiskFaults(kind access, name string) error {
	s := p.server
	s.mu.Lock()
	faults := s.diskFaults
	s.mu.Unlock()
	for _, f := range faults {
		if f.of&kind == 0 || !strings.Contains(name, f.files) || p.dead.Load() {
			continue
		}
		if !f.met.Swap(true) {
			s.cluster.tracef("%s meets the fault of its disk in %v of %s", s, kind, name)
			if f.first != nil {
				f.first()
			}
		}
		if f.err != nil {
			return f.err
		}
		var done <-chan time.Time
		if !f.hang {
			done = time.After(f.delay)
		}
		select {
		case <-done:
		case <-f.removed:
		case <-p.gone:
		}
	}
	return nil
}
