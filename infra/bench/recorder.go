package bench

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// Latencies are recorded in microseconds, from one to a minute, to three digits.
const (
	lowestLatency  = 1
	highestLatency = int64(time.Minute / time.Microsecond)
	latencyDigits  = 3
	intervalDigits = 2 // merging histograms of three digits each second would delay the workers
	recorderShards = 8 // to reduce lock contention
)

// recorder counts operations, their latencies and their errors while its window is
// open. All methods but endInterval may be called concurrently.
type recorder struct {
	open     atomic.Bool
	shards   [recorderShards]shard
	timeline []Interval // only for the goroutine that calls endInterval
}

type shard struct {
	mu     sync.Mutex
	hist   *hdrhistogram.Histogram
	recent *hdrhistogram.Histogram // latencies of the current interval
	errors map[string]int64
}

func newRecorder() *recorder {
	r := &recorder{}
	for i := range r.shards {
		r.shards[i].hist = hdrhistogram.New(lowestLatency, highestLatency, latencyDigits)
		r.shards[i].recent = hdrhistogram.New(lowestLatency, highestLatency, intervalDigits)
		r.shards[i].errors = make(map[string]int64)
	}
	return r
}

// done records an operation of a worker that succeeded.
func (r *recorder) done(worker int, took time.Duration) {
	if !r.open.Load() {
		return
	}
	s := &r.shards[worker%recorderShards]
	micros := min(max(took.Microseconds(), lowestLatency), highestLatency)
	s.mu.Lock()
	_ = s.hist.RecordValue(micros)
	_ = s.recent.RecordValue(micros)
	s.mu.Unlock()
}

// fail records an error, even during warm-up: any error invalidates a run.
func (r *recorder) fail(worker int, kind string) {
	s := &r.shards[worker%recorderShards]
	s.mu.Lock()
	s.errors[kind]++
	s.mu.Unlock()
}

// count returns the operations recorded so far.
func (r *recorder) count() (done, failed int64) {
	for i := range r.shards {
		s := &r.shards[i]
		s.mu.Lock()
		done += s.hist.TotalCount()
		for _, n := range s.errors {
			failed += n
		}
		s.mu.Unlock()
	}
	return done, failed
}

// endInterval adds the operations since its last call to the timeline.
func (r *recorder) endInterval(stolen float64) {
	all := hdrhistogram.New(lowestLatency, highestLatency, intervalDigits)
	for i := range r.shards {
		s := &r.shards[i]
		s.mu.Lock()
		all.Merge(s.recent)
		s.recent.Reset()
		s.mu.Unlock()
	}
	at := func(q float64) float64 { return float64(all.ValueAtQuantile(q)) / perMilli }
	r.timeline = append(r.timeline, Interval{time.Now().UTC(), all.TotalCount(), at(50), at(99), at(100), stolen})
}

// totals merges what was recorded.
func (r *recorder) totals() (*hdrhistogram.Histogram, map[string]int64) { return r.merge(false) }

// merge with reset starts the next window, without losing an error in between.
func (r *recorder) merge(reset bool) (*hdrhistogram.Histogram, map[string]int64) {
	all := hdrhistogram.New(lowestLatency, highestLatency, latencyDigits)
	errors := make(map[string]int64)
	for i := range r.shards {
		s := &r.shards[i]
		s.mu.Lock()
		all.Merge(s.hist)
		for kind, n := range s.errors {
			errors[kind] += n
		}
		if reset {
			s.hist.Reset()
			clear(s.errors)
		}
		s.mu.Unlock()
	}
	return all, errors
}
