// Package history keeps the last ten minutes of a server's append rate and latency, for the
// console.
//
// It samples a cumulative histogram, so it adds no work to an append. The samples are in memory
// only. The package does not know what the histogram counts, or how samples are shown.
package history

import (
	"context"
	"slices"
	"sync"
	"time"

	"ursula/core/base/rpc"
)

const (
	// Window is how far back the history goes.
	Window = 10 * time.Minute
	// interval is the time between two samples.
	interval = 5 * time.Second
)

// Call asks a member for its Samples. docs/internals/formats/forward.md describes it.
const Call = rpc.JSON[rpc.None, []Sample](rpc.History)

// Sample describes the appends that completed in one interval.
type Sample struct {
	// Age is the time since the interval's end. It is relative, because the clocks of servers
	// differ.
	Age     time.Duration `json:"age"`
	Length  time.Duration `json:"length"` // longer than usual if the process was paused
	Appends uint64        `json:"appends"`
	P50     time.Duration `json:"p50,omitempty"` // meaningless without appends
	P99     time.Duration `json:"p99,omitempty"`
}

// Rate returns appends per second.
func (s Sample) Rate() float64 { return float64(s.Appends) / s.Length.Seconds() }

// Histogram returns the upper bounds of its buckets, and a new slice with the count of each since
// the start. There is one more count than bounds, for longer durations.
type Histogram func() (bounds []time.Duration, counts []uint64)

// Recorder holds the history of one server. Its zero value is empty. It is safe for concurrent use.
type Recorder struct {
	mu      sync.Mutex
	records []record // oldest first
}

type record struct {
	Sample
	end time.Time
}

// Run samples the histogram until ctx ends.
func (r *Recorder) Run(ctx context.Context, read Histogram) {
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	start := time.Now()
	_, before := read()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		end := time.Now() // after a pause, the tick's own time is stale
		bounds, counts := read()
		s, added := Sample{Length: end.Sub(start)}, make([]uint64, len(counts))
		for i := range counts {
			added[i] = counts[i] - before[i]
			s.Appends += added[i]
		}
		if s.Appends > 0 {
			s.P50, s.P99 = percentile(bounds, added, 0.5*float64(s.Appends)), percentile(bounds, added, 0.99*float64(s.Appends))
		}
		r.add(record{s, end})
		start, before = end, counts
	}
}

func (r *Recorder) add(newest record) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.records = append(slices.DeleteFunc(r.records, func(old record) bool { return newest.end.Sub(old.end) >= Window }), newest)
}

// Samples returns the samples that end within the Window, oldest first.
func (r *Recorder) Samples() []Sample {
	r.mu.Lock()
	defer r.mu.Unlock()
	samples, now := make([]Sample, 0, len(r.records)), time.Now()
	for _, record := range r.records {
		record.Age = now.Sub(record.end)
		if record.Age < Window {
			samples = append(samples, record.Sample)
		}
	}
	return samples
}

// percentile estimates the duration with a positive rank. It interpolates within a bucket as
// Prometheus does, so that the console agrees with the dashboards.
func percentile(bounds []time.Duration, counts []uint64, rank float64) time.Duration {
	var lower time.Duration
	for i, upper := range bounds {
		count := float64(counts[i])
		if rank <= count {
			return lower + time.Duration(float64(upper-lower)*rank/count)
		}
		lower, rank = upper, rank-count
	}
	return lower
}
