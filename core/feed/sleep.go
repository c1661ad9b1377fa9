package feed

import (
	"runtime"
	"sync/atomic"
)

// Sleeper is a reader that waits without a goroutine. Watch.Sleep hands it to the hub.
type Sleeper interface {
	// Wake is called once for each Sleep: at the next event, or without one. Other sleepers have their turn after it on the same goroutine,
	// so it must not wait.
	Wake()
}

// inTurn is the number of sleepers that a goroutine wakes before it lets others run.
const inTurn = 64

// Sleep hands s, a reader at offset of incarnation id, to the hub, which calls its Wake. It returns false if
// there is something new already. After true, the watch belongs to the call of Wake, or to the caller of
// Rouse that gets true.
func (w *Watch) Sleep(s Sleeper, id, offset uint64) bool {
	t := w.topic
	t.mu.Lock()
	defer t.mu.Unlock()
	if !w.idle(id, offset) {
		return false
	}
	w.sleeper, w.night, w.place = s, t.night, len(t.sleepers)
	t.sleepers = append(t.sleepers, w)
	return true
}

// Rouse ends a Sleep without a call of Wake. It returns false if the watch does not sleep. Any goroutine
// may call it.
func (w *Watch) Rouse() bool {
	t := w.topic
	t.mu.Lock()
	defer t.mu.Unlock()
	if w.sleeper == nil || w.night != t.night {
		return false
	}
	last := len(t.sleepers) - 1
	t.sleepers[w.place] = t.sleepers[last]
	t.sleepers[w.place].place = w.place
	t.sleepers[last] = nil
	t.sleepers = t.sleepers[:last]
	w.sleeper = nil
	return true
}

// wakeSleepers begins a new night, in which none of them sleeps; t.mu is held.
func (t *topic) wakeSleepers() {
	woken := &woken{all: t.sleepers}
	t.night++
	t.sleepers = make([]*Watch, 0, len(woken.all)) // most will sleep again
	for range min(runtime.GOMAXPROCS(0), (len(woken.all)+inTurn-1)/inTurn) {
		go woken.run()
	}
}

// woken are sleepers whose turn comes. Few goroutines share them, which let others run after each turn: an
// event with 10,000 readers keeps the processor for 100 ms.
type woken struct {
	all  []*Watch
	next atomic.Int64 // in all
}

func (w *woken) run() {
	for {
		end := int(w.next.Add(inTurn))
		if end-inTurn >= len(w.all) {
			return
		}
		for _, one := range w.all[end-inTurn : min(end, len(w.all))] {
			one.sleeper.Wake()
		}
		runtime.Gosched()
	}
}
