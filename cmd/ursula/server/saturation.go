package server

import (
	"runtime/metrics"
	"sync"
	"sync/atomic"
	"time"
)

// The process is short of CPU while more than one in lateShare of its runnable goroutines wait
// lateAfter for a processor. With cores that are 60% busy about one in 50 does, and with full ones
// one in ten.
const (
	lateAfter = 250 * time.Microsecond
	lateShare = 20

	saturationPeriod  = 200 * time.Millisecond
	saturationSamples = 100 // a period with fewer samples means a mostly idle process
)

// saturation tells whether the process is short of CPU, also if other processes are the cause. Its
// callers take the measurements, so an idle server does not wake up for them.
type saturation struct {
	read  func() *metrics.Float64Histogram
	epoch time.Time

	due   atomic.Int64 // time since the epoch
	short atomic.Bool

	mu        sync.Mutex
	all, late uint64 // counts at the last measurement
}

func newSaturation(read func() *metrics.Float64Histogram) *saturation {
	return &saturation{read: read, epoch: time.Now()}
}

func schedulingLatencies() *metrics.Float64Histogram {
	sample := []metrics.Sample{{Name: "/sched/latencies:seconds"}}
	metrics.Read(sample)
	return sample[0].Value.Float64Histogram()
}

func (s *saturation) isShort() bool {
	if now := time.Since(s.epoch); int64(now) >= s.due.Load() && s.mu.TryLock() {
		s.due.Store(int64(now + saturationPeriod))
		s.measure()
		s.mu.Unlock()
	}
	return s.short.Load()
}

func (s *saturation) measure() {
	var all, late uint64
	h := s.read()
	for i, n := range h.Counts {
		all += n
		if h.Buckets[i] >= lateAfter.Seconds() {
			late += n
		}
	}
	s.short.Store(all-s.all >= saturationSamples && (late-s.late)*lateShare > all-s.all)
	s.all, s.late = all, late
}
