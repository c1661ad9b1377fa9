package peerstore

import (
	"slices"
	"sync/atomic"
	"time"
)

const (
	// A read is slow if it takes more than 1/slowShare of the time after which it is hedged.
	slowShare = 10
	// trialEvery is how often one read asks the other peers before a slow one. They may be no
	// faster, or hang.
	trialEvery = 10 * time.Second
)

// sources chooses the order in which peers are asked for an object.
type sources struct {
	peers func(key string) []string
	last  atomic.Pointer[source]    // the peer that served last; nil at first
	trial atomic.Pointer[time.Time] // the last one; nil at first
}

type source struct {
	id   string
	slow atomic.Bool // the last read was slow
}

// order returns the peers for a key. The one that served last is first, except in a trial, which
// begins after it.
func (s *sources) order(key string, last *source) []string {
	peers := s.peers(key)
	if last == nil {
		return peers
	}
	switch i := slices.Index(peers, last.id); {
	case i < 0:
		return peers
	case last.slow.Load() && s.beginTrial():
		return slices.Concat(peers[i+1:], peers[:i+1])
	default:
		return slices.Concat(peers[i:i+1], peers[:i], peers[i+1:])
	}
}

func (s *sources) beginTrial() bool {
	before := s.trial.Load()
	return (before == nil || time.Since(*before) >= trialEvery) && s.trial.CompareAndSwap(before, new(time.Now()))
}

// served records the peer that answered a read, given the last one at the read's start. So a slow
// peer's reads in flight do not undo a trial.
func (s *sources) served(last *source, id string, slow bool) {
	if last != nil && last.id == id {
		last.slow.Store(slow)
	} else {
		s.last.Store(&source{id: id})
	}
}
