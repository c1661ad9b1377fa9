package node

import (
	"ursula/core/cold"
	"ursula/core/storage/journal"
	"ursula/core/stream"
)

// Stats is what a node holds and has done so far.
type Stats struct {
	Groups  int
	Leading int
	Streams int
	Expired int   // other streams, which are kept for their grace
	Hot     int64 // bytes of ring memory
	Pending int64 // bytes that only rings hold
	Objects int   // in the cold store
	Cold    int64 // their bytes

	ClockJumps uint64 // against the clock's own past and other nodes'

	JournalDisk int64
	JournalLive int64
	Journal     journal.Stats
	Flush       cold.FlushStats
	Damaged     int64 // reads of damaged cold objects
	Reads       cold.ReadStats
}

// Stats sums the node up. It looks at every group briefly.
func (n *Node) Stats() Stats {
	s := Stats{Groups: len(n.replicas()), ClockJumps: n.expiry.clock.jumps.Load(), Flush: n.flusher.Stats(), Damaged: n.reader.Damaged(), Reads: n.reader.Stats()}
	for _, g := range n.replicas() {
		var u stream.Usage
		g.engine.Replica().View(func(m *stream.Machine) { u = m.Usage() })
		s.Streams += u.Streams
		s.Expired += u.Expired
		s.Hot += u.Memory
		s.Pending += u.Unflushed
		s.Objects += u.Objects
		s.Cold += u.ColdBytes
		if g.engine.Leads() {
			s.Leading++
		}
	}
	if n.logs != nil {
		s.JournalDisk, s.JournalLive = n.logs.Held()
		s.Journal = n.logs.Stats()
	}
	return s
}
