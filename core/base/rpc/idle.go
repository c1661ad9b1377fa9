package rpc

import "time"

const (
	// idleBytes is the size of a group's state for which its transfer may pause for the usual time
	// once more.
	idleBytes = 128 << 20
	// longestIdle is the longest pause, as a multiple of the usual one.
	longestIdle = 32
)

// StateIdle returns how long the transfer of a group's state may make no progress, given its size
// and the time for a small one. The receiver stops reading while it merges tables of its index, and
// reads all streams once more before it answers. Both take longer with a larger state, so under a
// fixed limit some state could never be transferred.
func StateIdle(usual time.Duration, bytes int64) time.Duration {
	return usual * time.Duration(min(1+max(bytes, 0)/idleBytes, longestIdle))
}
