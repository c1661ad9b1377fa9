package feed

import (
	"runtime"
	"sync"
	"sync/atomic"
)

// wakeBatchSize is the number of sleepers that a goroutine wakes before it yields the processor.
const wakeBatchSize = 64

// waker calls Sleeper.Wake on few goroutines. Streams with few readers share one, because a log
// entry has events of many such streams, and a goroutine for each would cost half as much as its
// delivery.
type waker struct {
	mu   sync.Mutex
	open *wakeBatch // a batch that is neither full nor started; may be nil
}

// wake schedules the sleepers' Wake calls, and returns an empty slice to replace sleepers. It does
// not block.
func (k *waker) wake(sleepers []*Watch) []*Watch {
	if len(sleepers) >= wakeBatchSize {
		w := &wakeBatch{all: sleepers}
		for range min(runtime.GOMAXPROCS(0), (len(sleepers)+wakeBatchSize-1)/wakeBatchSize) {
			go w.run()
		}
		return make([]*Watch, 0, len(sleepers)) // most will sleep again
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.open == nil || len(k.open.all)+len(sleepers) > wakeBatchSize {
		k.open = new(wakeBatch)
		go k.run(k.open)
	}
	k.open.all = append(k.open.all, sleepers...)
	clear(sleepers)
	return sleepers[:0]
}

func (k *waker) run(w *wakeBatch) {
	k.mu.Lock()
	if k.open == w {
		k.open = nil
	}
	k.mu.Unlock()
	w.run()
}

// wakeBatch is a list of sleepers to wake. The goroutines that share it yield regularly, because
// 10,000 readers take 100 ms of CPU time.
type wakeBatch struct {
	all  []*Watch
	next atomic.Int64 // next index into all
}

func (w *wakeBatch) run() {
	for {
		end := int(w.next.Add(wakeBatchSize))
		if end-wakeBatchSize >= len(w.all) {
			return
		}
		for _, one := range w.all[end-wakeBatchSize : min(end, len(w.all))] {
			one.sleeper.Wake()
		}
		if end < len(w.all) {
			runtime.Gosched()
		}
	}
}
