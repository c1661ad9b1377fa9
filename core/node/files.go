package node

import (
	"runtime"

	"ursula/core/objstore/dirstore"
)

const (
	// segmentsOpen is twice the number of journal segments after which a shard's
	// groups must take snapshots.
	segmentsOpen = 32

	// filesInUse are files that are open for a moment: snapshots and cold objects
	// that are written or sent, and what is read beyond the files kept open.
	filesInUse = 64
)

// OpenFiles returns how many file descriptors a node on this machine may need for
// its data directory. The server, which opens descriptors for clients, keeps that many back.
func OpenFiles() int {
	return segmentsOpen*DefaultShards() + dirstore.DefaultMaxOpen + filesInUse
}

// DefaultShards is the number of shards where none is asked for.
func DefaultShards() int { return max(1, runtime.NumCPU()/CoresPerShard) }
