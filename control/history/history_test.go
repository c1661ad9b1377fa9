package history

import (
	"encoding/json"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

const ms = time.Millisecond

// histogram has buckets up to 1 ms, 11 ms and 111 ms, and one above.
type histogram struct {
	mu     sync.Mutex
	counts [4]uint64
}

func (h *histogram) read() ([]time.Duration, []uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return []time.Duration{ms, 11 * ms, 111 * ms}, slices.Clone(h.counts[:])
}

// pass lets one interval pass, in which the buckets get these counts.
func (h *histogram) pass(counts ...uint64) {
	synctest.Wait()
	h.mu.Lock()
	for i, n := range counts {
		h.counts[i] += n
	}
	h.mu.Unlock()
	time.Sleep(interval)
	synctest.Wait()
}

func TestEachSampleDescribesOnlyItsInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, h := &Recorder{}, &histogram{counts: [4]uint64{7, 7, 7, 7}}
		go r.Run(t.Context(), h.read)
		h.pass(100, 90, 10)
		h.pass()
		h.pass(0, 1)
		h.pass(0, 0, 0, 3)
		want := []Sample{
			{3 * interval, interval, 200, ms, 91 * ms},
			{2 * interval, interval, 0, 0, 0},
			{interval, interval, 1, 6 * ms, 10900 * time.Microsecond},
			{0, interval, 3, 111 * ms, 111 * ms},
		}
		if got := r.Samples(); !slices.Equal(got, want) || got[0].Rate() != 40 {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}

func TestOnlyTheWindowIsKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, h := &Recorder{}, &histogram{}
		go r.Run(t.Context(), h.read)
		for i := range uint64(1000) {
			h.pass(i)
		}
		got := r.Samples()
		if len(got) != 120 || len(r.records) != 120 || got[0].Appends != 880 || got[119].Appends != 999 {
			t.Errorf("%d records, and the samples %v", len(r.records), got)
		}
	})
}

func TestTheWireFormat(t *testing.T) {
	const want = `[{"age":1,"length":2,"appends":3,"p50":4,"p99":5},{"age":0,"length":2,"appends":0}]`
	if got, err := json.Marshal([]Sample{{1, 2, 3, 4, 5}, {Length: 2}}); err != nil || string(got) != want {
		t.Errorf("got %s, %v", got, err)
	}
}
