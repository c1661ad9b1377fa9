package group

import (
	"math"
	"sync"
	"time"

	"ursula/core/stream"
	"ursula/core/stream/slot"
)

// Load describes the resources that a group uses on each node that has a replica of it.
type Load struct {
	Bytes   int64 // size of its streams, in memory or in cold objects
	Streams int64
	Appends float64 // appends per second, averaged over about an hour

	Unflushed int64 // bytes

	MaxEntryBytes int64      // see stream.Machine.MaxEntryBytes
	Share         slot.Share // the slots to which these amounts belong
}

// Load returns the group's load at time now. The Bytes field is cached for a minute, because
// computing it means summing over all cold objects, and several members ask for the load every
// second. Like Usage, it does not wait for the disk.
func (r *Replica) Load(now time.Time) Load {
	return readStats(r, &r.lastStats.load, func() Load {
		return Load{
			Bytes: r.size.bytes(r.machine, now), Streams: int64(r.machine.Streams()), Appends: r.appends.perSecond(now.UnixMilli()),
			Unflushed: r.machine.Unflushed(), MaxEntryBytes: r.machine.MaxEntryBytes(), Share: r.machine.Share(),
		}
	})
}

// cachedSize holds the total size of a group's streams in bytes. The size is recomputed at most
// once a minute.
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

// hour is the time constant of rate, in milliseconds: an event that is an hour old has 1/e of its
// original weight.
const hour = 60 * 60 * 1000.0

// rate is an exponentially weighted average of events per second. It uses the timestamps in the log
// entries, so that a replay after a restart gives the same rate as the original appends. Times are
// Unix milliseconds.
type rate struct {
	since, last int64
	sum         float64 // weighted count of the events, decayed up to the time r.last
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

// perSecond returns the average number of events per second over about the last hour. If the first
// event was less than an hour ago, the average covers only the time since that event. That time
// counts as at least a minute, so that a few early events do not give a huge rate.
func (r *rate) perSecond(now int64) float64 {
	known := max(float64(now-r.since), 60*1000)
	sum := r.sum * math.Exp(min(0, float64(r.last-now))/hour)
	return 1000 * sum / (hour * (1 - math.Exp(-known/hour)))
}

// appended counts the events that add bytes to a stream.
func appended(events []stream.Event) (n int) {
	for i := range events {
		if events[i].To > events[i].From {
			n++
		}
	}
	return n
}
