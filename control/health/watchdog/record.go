package watchdog

import (
	"time"

	"ursula/core/base/backoff"
)

const (
	// incidentTicks is how long after a failure it is classified. Those that follow meanwhile, such
	// as the same one in other groups, belong to the same incident. By then a member that has
	// started has answered a poll.
	incidentTicks = 12
	// settling is how long failed leaderships are not counted after a member has started, or after
	// most members have lost some.
	settling = 10 * time.Second
	// forgetAfter is how long an incident or the end of a probation is remembered. Only a further
	// incident within it starts a probation.
	forgetAfter = 10 * time.Minute
)

// failure is a way of failing as a leader. Its text is shown in the status.
type failure string

const (
	notTaken failure = "it fails to take the leaderships that it is sent"
	notKept  failure = "it keeps losing its leaderships"
	crashed  failure = "its process keeps ending while it leads"
)

// record decides whether one member is on probation. The zero value is clean.
type record struct {
	probation backoff.Probation
	// verdict is the reason for the current probation; "" if there is none, or the member was only
	// suspended or slow.
	verdict      failure
	pending      failure   // failure of the incident that is not classified yet
	due          int       // the tick at which pending is classified
	lastIncident time.Time // time of the last incident; also advances while verdict is set
}

// note records a failure. One during a verdict does not count, because the member then gets only
// leaderships that no other can take.
func (r *record) note(f failure, ticks int) {
	if r.pending == "" && r.verdict == "" {
		r.pending, r.due = f, ticks+incidentTicks
	}
}

// advance records a tick. A sick (suspended or slow) member goes on probation when it recovers.
// excused discards an incident that is due.
func (r *record) advance(now time.Time, ticks int, sick, excused bool) {
	var repeated bool
	if r.pending != "" && ticks >= r.due {
		if !excused {
			repeated = now.Sub(r.lastIncident) < forgetAfter
			if repeated {
				r.verdict = r.pending
			}
			r.lastIncident = now
		}
		r.pending = ""
	}
	r.probation.Observe(sick || repeated, now)
	if !repeated && !r.probation.Active(now) {
		r.verdict = ""
	}
	if r.verdict != "" {
		r.lastIncident = now
	}
}

// classify advances the records of this node and its peers. A suspended or slow node counts no
// incidents, since it may be their cause.
func (s *state) classify(now time.Time) {
	sick := s.suspended || s.slow != ""
	excused := sick || s.mostHaveLost()
	s.record.advance(now, s.ticks, sick, excused || s.anyStarted(nil))
	for _, p := range s.peers {
		var crashedPeer *peer
		if p.record.pending == crashed { // its own restart does not excuse its crash
			crashedPeer = p
		}
		p.record.advance(now, s.ticks, false, excused || s.anyStarted(crashedPeer))
	}
}

// mostHaveLost reports whether most members have just lost leaderships. The cause is then one that
// they share, such as their network, and no other member would have done better.
func (s *state) mostHaveLost() bool {
	var losers int
	if s.ticks < s.lostUntil {
		losers++
	}
	for _, p := range s.peers {
		if s.ticks < p.expires && p.vitals.Lost {
			losers++
		}
	}
	return 2*losers > len(s.peers)+1
}

// anyStarted reports whether this node, or a peer other than except, has just started.
func (s *state) anyStarted(except *peer) bool {
	for _, p := range s.peers {
		if p != except && s.ticks < p.expires && p.vitals.Uptime < settling {
			return true
		}
	}
	return s.uptime() < settling
}

// verdict returns the failure for which this node, or a peer that polls it, has put this node on
// probation, or "".
func (s *state) verdict() failure {
	verdict := s.record.verdict
	for _, p := range s.peers {
		if s.ticks < p.pollExpires {
			verdict = max(verdict, failure(p.poll.Verdict)) // an arbitrary but deterministic choice
		}
	}
	return verdict
}

// NotKept reports that this node has lost a leadership that it had not tried to transfer.
func (w *Watchdog) NotKept() {
	w.mu.Lock()
	defer w.mu.Unlock()
	// A leader steps down when its disk is full, and may lead again as soon as there is space.
	if w.pressure == "" {
		w.state.record.note(notKept, w.state.ticks)
		w.state.lostUntil = w.state.ticks + int(settling/tick)
	}
}

// NotTaken reports that this node has transferred a leadership to a peer, but another member was
// elected.
func (w *Watchdog) NotTaken(peer string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if p := w.state.peers[peer]; p != nil {
		p.record.note(notTaken, w.state.ticks)
	}
}

// Crashed reports that a peer's process has exited while it led a group.
func (w *Watchdog) Crashed(peer string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	// Shorter runs make the peer unsteady instead.
	if p := w.state.peers[peer]; p != nil && p.vitals.Uptime >= steadyRun {
		p.record.note(crashed, w.state.ticks)
	}
}
