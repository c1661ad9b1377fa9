package group

import (
	"math"
	"sync"
	"time"

	"ursula/core/stream"
)

// Load is what a group asks of each node that has a replica of it.
type Load struct {
	Bytes   int64 // of its streams, in memory or in cold objects
	Streams int64
	Appends float64 // a second, averaged over about an hour
}

// Load returns the load of the group at a time. The bytes may be a minute old: they are the sum of all
// cold objects, and several members ask each second.
func (r *Replica) Load(now time.Time) Load {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return Load{
		Bytes: r.size.bytes(r.machine, now), Streams: int64(r.machine.Streams()), Appends: r.appends.perSecond(now.UnixMilli()),
	}
}

// cachedSize keeps the bytes of a group for a minute.
type cachedSize struct {
	mu    sync.Mutex
	until time.Time
	sum   int64
}

func (v *cachedSize) bytes(m *stream.Machine, now time.Time) int64 {
	v.mu.Lock()
	defer v.mu.Unlock()
	if now.After(v.until) {
		u := m.Usage()
		v.sum, v.until = u.Unflushed+u.ColdBytes, now.Add(time.Minute)
	}
	return v.sum
}

// hour is the time after which an append counts a third, in milliseconds.
const hour = 60 * 60 * 1000.0

// rate averages how often something happens. It goes by the times that the log entries carry, so that a log that is
// replayed after a restart counts like the appends in it did. Times are Unix milliseconds.
type rate struct {
	since, last int64
	sum         float64 // of what happened, less the longer ago it is
}

func (r *rate) count(n int, at int64) {
	if n == 0 {
		return
	}
	if r.since == 0 {
		r.since, r.last = at, at
	}
	if at > r.last {
		r.sum *= math.Exp(float64(r.last-at) / hour)
		r.last = at
	}
	r.sum += float64(n)
}

// perSecond is the mean over the last hour, or over the time that is known if that is shorter. Less than
// a minute counts as one.
func (r *rate) perSecond(now int64) float64 {
	known := max(float64(now-r.since), 60*1000)
	sum := r.sum * math.Exp(min(0, float64(r.last-now))/hour)
	return 1000 * sum / (hour * (1 - math.Exp(-known/hour)))
}

// appended counts the events that tell of new bytes.
func appended(events []stream.Event) (n int) {
	for i := range events {
		if events[i].To > events[i].From {
			n++
		}
	}
	return n
}
