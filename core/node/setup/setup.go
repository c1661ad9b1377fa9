// Package setup defines a node's settings, for programs that parse them without running a node.
// Package node has aliases for them.
package setup

import (
	"cmp"
	"errors"
	"fmt"
)

// Engine names what stores and replicates a group.
type Engine string

// The engines. Only RaftWAL keeps data across restarts.
const (
	RaftWAL    Engine = "raft-wal"
	RaftMemory Engine = "raft-memory"
	Memory     Engine = "memory"
)

// Durable reports whether what is acknowledged is on disk.
func (e Engine) Durable() bool { return e == RaftWAL }

// DefaultCacheStreams is the default number of idle streams whose entries a node keeps in memory.
const DefaultCacheStreams = 50_000

// DefaultNodeID is the id of a node that has none configured.
const DefaultNodeID = "1"

// Room holds the watermarks of free disk space that a node needs to lead. Below Low it transfers
// its leaderships, and accepts none until High is free. With a single watermark it would oscillate,
// because giving up leaderships frees space.
type Room struct{ Low, High int64 }

// OrDefault fills in zero fields. The default Low covers the journal's reserve for compaction with
// a margin: four segments and the unflushed bytes.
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
