package sim

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"ursula/core/base/invariants"
)

// callFaults returns the faults of single calls. They last for a whole episode.
func callFaults() []fault {
	tagged := func(*Cluster) bool { return invariants.Enabled }
	return []fault{
		{"dropped messages", nil, onMessages(func(s *striker) fate { return fate{drop: true, delay: pick(s.random, 0, s.delay())} })},
		{"delayed messages", nil, onMessages(func(s *striker) fate { return fate{delay: s.delay()} })},
		{"repeated messages", hasPeers, onMessages(func(s *striker) fate { return fate{repeat: s.delay()} })},

		{"dropped store calls", hasStore, onStoreCalls(func(s *striker) StoreFault {
			return pick(s.random, StoreFault{Refuse: true}, StoreFault{LoseResponse: true}, StoreFault{CutShort: true})
		})},
		{"delayed store calls", hasStore, onStoreCalls(func(s *striker) StoreFault {
			return pick(s.random, StoreFault{Delay: s.delay()}, StoreFault{DelayResponse: s.delay()}, StoreFault{Repeat: s.delay()})
		})},
		{"flipped bits in store responses", hasStore, (*incident).flipStoreBits},

		{"delayed calls", nil, (*incident).delayCalls},
		{"failed calls", nil, (*incident).failCalls},
		{"long delays", nil, (*incident).holdCalls},
		{aimedFault, nil, (*incident).aim},

		{"delay points", tagged, func(in *incident) bool { return in.onPoints(&in.cluster.points.delays) }},
		{"failure points", tagged, func(in *incident) bool { return in.onPoints(&in.cluster.points.failures) }},
	}
}

// striker chooses the calls that an incident strikes. It limits the rate for each kind of call, so
// that rare kinds are struck nearly always, and frequent ones still make progress.
type striker struct {
	witness
	pace
	cluster *Cluster
	name    string
	spared  int           // how many in 4 kinds of call this incident spares
	gap     time.Duration // the mean time between two strikes of a kind
	longest time.Duration // delay

	mu      sync.Mutex // guards random, too
	random  *rand.Rand
	next    map[string]time.Time
	strikes int
	until   time.Time // when the last effect at a seam is over
}

func (in *incident) newStriker() *striker {
	r := in.random
	return &striker{
		witness: in.witness, pace: in.pace, cluster: in.cluster, name: in.name, random: r, next: make(map[string]time.Time),
		spared: pick(r, 0, 2, 3), gap: between(r, 50*time.Millisecond, 3*time.Second), longest: pick(r, 300*time.Millisecond, 2*time.Second, 2*time.Second, in.scale(12*time.Second)),
	}
}

// strike returns what choose draws if this call is struck, and otherwise the zero value.
func strike[T any](s *striker, kind string, choose func(*striker) T) (effect T) {
	s.mu.Lock()
	defer s.mu.Unlock()
	next, known := s.next[kind]
	if !known && s.random.IntN(4) < s.spared {
		s.next[kind] = time.Now().Add(24 * time.Hour)
		return effect
	}
	if s.next[kind] = next; time.Now().Before(next) || s.random.IntN(2) == 0 {
		return effect
	}
	s.next[kind] = time.Now().Add(time.Duration(s.random.ExpFloat64() * float64(s.gap)))
	s.strikes++
	effect = choose(s)
	s.cluster.tracef("%s: %s: %+v", s.name, kind, effect)
	s.burst()
	return effect
}

func (s *striker) delay() time.Duration { return between(s.random, s.longest/50, s.longest) }

// finish waits for the end of the episode, and reports whether there was a strike.
func (s *striker) finish(over <-chan struct{}, remove func()) bool {
	<-over
	remove()
	time.Sleep(time.Until(s.until))
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cluster.Count("single calls struck", s.strikes)
	return s.strikes > 0
}

func onMessages(choose func(*striker) fate) func(*incident) bool {
	return func(in *incident) bool {
		s := in.newStriker()
		return s.finish(in.lasting.Done(), in.cluster.network.intercept(func(m message) fate { return strike(s, m.kind, choose) }))
	}
}

func onStoreCalls(choose func(*striker) StoreFault) func(*incident) bool {
	return func(in *incident) bool {
		s := in.newStriker()
		return s.finish(in.lasting.Done(), in.cluster.AddStoreFault(func(r StoreRequest) StoreFault {
			return strike(s, fmt.Sprintf("%s, write: %v", r.kind(), r.Write), choose)
		}))
	}
}

// flipStoreBits spares the probes and checks of a store: a server rightly refuses a store that
// fails them.
func (in *incident) flipStoreBits() bool {
	s := in.newStriker()
	return s.finish(in.lasting.Done(), in.cluster.AddStoreFault(func(r StoreRequest) StoreFault {
		if r.Write || strings.HasPrefix(r.Key, "probe/") || strings.HasPrefix(r.Key, "check/") {
			return StoreFault{}
		}
		return strike(s, r.kind(), func(*striker) StoreFault { return StoreFault{FlipBit: true} })
	}))
}

func (in *incident) onPoints(which *atomic.Pointer[func(point string) time.Duration]) bool {
	s := in.newStriker()
	decide := func(point string) time.Duration {
		if !in.cluster.uses("point/"+point, 2) {
			return 0
		}
		return strike(s, point, (*striker).delay)
	}
	which.Store(&decide)
	return s.finish(in.lasting.Done(), func() { which.Store(nil) })
}
