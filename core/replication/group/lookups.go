package group

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"ursula/core/stream"
)

const (
	// slowLookup is the average time from which lookups count as waiting for the disk. One takes
	// about 20 µs if its blocks are in memory, and 300 µs if they come from an NVMe disk.
	slowLookup = 200 * time.Microsecond
	// lookupsAtOnce limits the concurrent lookups of one fetch.
	lookupsAtOnce = 16
	// fewLookups is the number of remaining lookups up to which no goroutine is started.
	fewLookups = 3
)

// lookups runs the lookups of a stream.Fetch.
type lookups struct {
	waited bool // some of them were slow
}

// run is a stream.Lookups. It looks up one stream after another for as long as that is fast, and
// then several at once.
func (l *lookups) run(n int, lookUp func(i int) error) error {
	began := time.Now()
	for i := range n {
		if l.waited && n-i > fewLookups {
			return concurrently(i, n, lookUp)
		}
		if err := lookUp(i); err != nil {
			return err
		}
		l.waited = l.waited || time.Since(began) > time.Duration(i+1)*slowLookup
	}
	return nil
}

// concurrently calls lookUp with the numbers in [from, to). Each goroutine takes a run of them,
// because neighbouring names tend to share a block.
func concurrently(from, to int, lookUp func(i int) error) error {
	var all errgroup.Group
	each := (to - from + lookupsAtOnce - 1) / lookupsAtOnce
	for first := from; first < to; first += each {
		all.Go(func() error {
			for i := first; i < min(first+each, to); i++ {
				if err := lookUp(i); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return all.Wait()
}

// readFor reads what a log entry needs from the index, without the replica's lock. The caller holds
// r.loaded until it has admitted the result and applied the entry.
func (r *Replica) readFor(entry []byte) (*stream.Fetch, error) {
	r.waited = false
	f := r.fetch(func(m *stream.Machine) *stream.Fetch { return m.FetchEntry(entry) })
	if f == nil {
		return nil, nil
	}
	var l lookups
	if err := f.ReadWith(l.run); err != nil {
		return nil, err
	}
	r.waited = l.waited
	if f.ClosesFences() {
		var buckets *stream.Fetch
		r.Maintain(func(m *stream.Machine) { buckets = m.FetchBuckets(f) })
		if err := r.FinishFetch(buckets); err != nil {
			return nil, err
		}
	}
	child, all, unprepared := f.UnpreparedSplit()
	if !unprepared {
		return f, nil
	}
	var p *stream.SplitPreparation
	r.Maintain(func(m *stream.Machine) { p = m.BeginPreparation(child, all) })
	return f, r.finishPreparation(context.Background(), p, func() {})
}

// WaitedForIndex reports whether the last ApplyEntry had to wait for the disk to look up its
// streams. Only the goroutine that applies entries may call it.
func (r *Replica) WaitedForIndex() bool { return r.waited }

// LoadAhead loads the streams of log entries that will be applied next, so that their lookups wait
// for the disk together. The entries need not be committed. Applying them reports any damage.
func (r *Replica) LoadAhead(entries [][]byte) {
	r.loaded.Lock()
	defer r.loaded.Unlock()
	_ = r.FinishFetch(r.fetch(func(m *stream.Machine) *stream.Fetch { return m.FetchAhead(entries) }))
}
