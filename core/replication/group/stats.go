package group

import (
	"sync/atomic"
	"time"

	"ursula/core/stream"
)

// lastStats caches a replica's latest statistics. Metrics and reports to other members must
// continue while a read of the index hangs under the replica's lock, because they expose that hang.
type lastStats struct {
	usage atomic.Pointer[stream.Usage]
	load  atomic.Pointer[Load]

	stuck atomic.Bool // the last readStats failed to get the lock
}

// maxLockPause bounds the exponential backoff between attempts to get the lock. All attempts take
// about 200 ms.
const maxLockPause = 128 * time.Millisecond

// readStats returns the result of read, which it calls under the read lock. If the lock stays held,
// it returns the last result instead, or the zero value. Later calls then do not wait, until one
// gets the lock.
func readStats[T any](r *Replica, last *atomic.Pointer[T], read func() T) (result T) {
	for pause := 50 * time.Microsecond; !r.mu.TryRLock(); pause *= 2 {
		if pause > maxLockPause || r.lastStats.stuck.Load() {
			r.lastStats.stuck.Store(true)
			if known := last.Load(); known != nil {
				result = *known
			}
			return result
		}
		time.Sleep(pause)
	}
	defer r.mu.RUnlock()
	r.lastStats.stuck.Store(false)
	result = read()
	last.Store(&result)
	return result
}

// Usage returns stream.Machine.Usage. The result is outdated while the replica waits for a disk
// that hangs.
func (r *Replica) Usage() stream.Usage {
	return readStats(r, &r.lastStats.usage, func() stream.Usage { return r.machine.Usage() })
}
