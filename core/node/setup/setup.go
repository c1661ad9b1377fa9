// Package setup has what operators choose about a node, for programs that read the settings and do
// not run one. Package node has the same names.
package setup

import (
	"cmp"
	"errors"
	"fmt"
)

// Engine names what stores and replicates a group.
type Engine string

// The engines. Only RaftWAL keeps anything beyond the process.
const (
	RaftWAL    Engine = "raft-wal"
	RaftMemory Engine = "raft-memory"
	Memory     Engine = "memory"
)

// Durable reports whether what is acknowledged is on disk.
func (e Engine) Durable() bool { return e == RaftWAL }

// DefaultCacheStreams is the default number of idle streams whose entries a node keeps in memory.
const DefaultCacheStreams = 50_000

// DefaultNodeID is the id of a node that is given no other.
const DefaultNodeID = "1"

// Room says how much free space the disk must have for the node to lead. Below Low
// it gives its groups away, and takes none before there is High again: with one watermark,
// what it gave away would make the room to take it back.
type Room struct{ Low, High int64 }

// OrDefault fills in what is zero. At Low there is space for what the journal keeps
// free to be emptied, with something to spare: some segments, and the recent bytes
// that are not flushed yet.
func (r Room) OrDefault(segment, unflushed int64) Room {
	r.Low = cmp.Or(r.Low, 4*segment+unflushed)
	r.High = cmp.Or(r.High, 2*r.Low)
	return r
}

// ErrRoom says that the watermarks are in the wrong order.
var ErrRoom = errors.New("free space: want 0 < low < high")

// Validate returns ErrRoom unless the watermarks are in order.
func (r Room) Validate() error {
	if r.Low <= 0 || r.Low >= r.High {
		return fmt.Errorf("%w, got %d and %d", ErrRoom, r.Low, r.High)
	}
	return nil
}
