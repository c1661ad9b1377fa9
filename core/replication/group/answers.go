package group

import (
	"hash/maphash"
	"sync/atomic"
	"time"

	"ursula/core/stream"
)

// An append that follows the stream's last response within closedLoopWindow indicates a closed
// loop: a writer whose rate depends on the latency. The window includes the round trip to the
// writer.
const closedLoopWindow = 8 * time.Millisecond

// answers remembers when streams were last answered. It is a direct-mapped cache without a lock, so
// a stream is forgotten once another one takes its slot.
type answers struct {
	seed  maphash.Seed
	epoch time.Time
	// slots each hold the upper half of a name's hash, and the microseconds since the epoch, which
	// wrap around.
	slots *[1 << 12]atomic.Uint64
}

func newAnswers() answers {
	return answers{seed: maphash.MakeSeed(), epoch: time.Now(), slots: new([1 << 12]atomic.Uint64)}
}

func (a *answers) add(name stream.Name, now time.Time) {
	slot, stamp := a.locate(name, now)
	slot.Store(stamp)
}

func (a *answers) isRecent(name stream.Name, now time.Time) bool {
	slot, stamp := a.locate(name, now)
	last := slot.Load()
	return last>>32 == stamp>>32 && uint32(stamp-last) < uint32(closedLoopWindow.Microseconds())
}

func (a *answers) locate(name stream.Name, now time.Time) (slot *atomic.Uint64, stamp uint64) {
	hash := maphash.String(a.seed, string(name))
	return &a.slots[hash%uint64(len(a.slots))], hash>>32<<32 | uint64(uint32(now.Sub(a.epoch).Microseconds()))
}
