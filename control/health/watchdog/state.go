package watchdog

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"ursula/control/placement"
)

const (
	// tick is the time between two samples of the disk, and the mean time between two polls of a
	// peer.
	tick = 250 * time.Millisecond

	// A node is suspended when an operation has stalled for relativeStall, and for stallRatio times
	// as long as any recent one of some peer. Without a peer's disk to compare with, that takes
	// absoluteStall.
	relativeStall = 2 * time.Second
	stallRatio    = 4
	absoluteStall = 5 * time.Second
	// stallTicks is how long a stall counts as recent.
	stallTicks = 20

	// staleTicks is how long a peer's vitals count. It allows for one poll that times out.
	staleTicks = 10

	// brokenTicks is how long a link must be down, while another member reaches both of its ends,
	// to count as broken. It exceeds the difference between the times at which members notice a
	// failure or a recovery.
	brokenTicks = 24
	// steadyRun is how long a process must run for the restarts before it to be forgotten.
	steadyRun = 30 * time.Second
)

// Vitals are what a member answers to another one's poll (docs/internals/formats/control.md).
type Vitals struct {
	Stall time.Duration `json:"stall,omitempty"` // the longest recent stall of its disk
	// Sync is the reference latency of its syncs; 0 if it is not known yet.
	Sync      time.Duration `json:"sync,omitempty"`
	Suspended bool          `json:"suspended,omitempty"` // the member resigned its leaderships
	// Lagging is how long the caller takes to answer this member's polls, if that is slow compared
	// with the other members.
	Lagging time.Duration `json:"lagging,omitempty"`
	Misses  []string      `json:"misses,omitempty"` // the members to which it has no connection
	Uptime  time.Duration `json:"uptime,omitempty"` // uptime of the member's watchdog
	Slow    bool          `json:"slow,omitempty"`   // the member's disk or answers are slow
	Lost    bool          `json:"lost,omitempty"`   // the member has just lost a leadership
	// Sick lists the members that are Suspended, Slow, or disconnected from most others.
	Sick []string `json:"sick,omitempty"`
}

// Poll is what a member sends when it asks for Vitals. It reaches even a member that can open no
// connection.
type Poll struct {
	Verdict string `json:"verdict,omitempty"` // why the caller has put the callee on probation
}

// state derives a node's condition from samples of its disk and polls of its peers. It measures
// time in ticks, so a process that was paused does not take the pause for a stall.
type state struct {
	ticks  int
	stalls [stallTicks]time.Duration // disk stalls of the latest ticks, newest first
	syncs  latency                   // the mean of each window
	totals diskSample                // disk totals at the end of the last window
	peers  map[string]*peer

	suspended  bool
	slow       string
	slowItself bool // slow is set for a reason other than a broken link
	record     record
	lostUntil  int // the tick until which its latest loss of a leadership is recent
}

// diskSample is what a Disk reports at one moment.
type diskSample struct {
	stall    time.Duration
	syncs    int64
	syncTime time.Duration
}

// peer is what a node knows of another member.
type peer struct {
	connected bool
	vitals    Vitals
	expires   int // the tick from which vitals are stale
	missed    int // consecutive ticks for which blamedForLink was true
	// unheard counts the ticks for which the peer has answered and reached most members, but has
	// not polled this node.
	unheard  int
	down     bool // the peer has had no connection since it last answered
	restarts int  // restarts since the peer last ran for steadyRun
	record   record

	poll        Poll // the peer's latest poll
	pollExpires int  // the tick from which that is stale

	lagging    bool    // the peer answers more slowly than the others
	roundTrips latency // the longest of each window
	longest    time.Duration
	polled     bool // the peer was polled in this window
}

// advance records a tick. connected has an entry for each other member.
func (s *state) advance(now time.Time, disk diskSample, connected map[string]bool) {
	s.ticks++
	copy(s.stalls[1:], s.stalls[:])
	s.stalls[0] = min(disk.stall, s.stalls[1]+tick)
	peers := make(map[string]*peer, len(connected))
	for id, up := range connected {
		peers[id] = s.peers[id]
		if peers[id] == nil {
			peers[id] = new(peer)
		}
		peers[id].connected, peers[id].down = up, peers[id].down || !up
	}
	s.peers = peers
	for id, p := range peers {
		p.missed++
		if !s.blamedForLink(id, p) {
			p.missed = 0
		}
		p.unheard++
		if s.ticks >= p.expires || s.ticks < p.pollExpires || s.most(len(p.vitals.Misses)) {
			p.unheard = 0
		}
	}
	if s.ticks%windowTicks == 0 {
		s.endWindow(disk)
	}
	s.suspended = s.suspended && s.recentStall() >= relativeStall || s.stalledAlone()
	s.slow = s.slowness()
	s.slowItself = s.slow != ""
	s.slow = cmp.Or(s.slow, s.brokenLink())
	s.classify(now)
}

func (s *state) endWindow(disk diskSample) {
	mean := s.stalls[0]
	if syncs := disk.syncs - s.totals.syncs; syncs > 0 {
		mean = (disk.syncTime - s.totals.syncTime) / time.Duration(syncs)
	}
	s.syncs.push(mean, true)
	s.totals = disk
	for _, p := range s.peers {
		p.roundTrips.push(p.longest, p.polled)
		p.longest, p.polled = 0, false
	}
	for id, p := range s.peers {
		if reference := s.typicalRoundTrip(id); reference > 0 {
			p.lagging = p.roundTrips.slowerThan(reference)
		} else { // a member does not recover because the others have stopped
			p.lagging = p.lagging && p.roundTrips.sustained() > slowFloor
		}
	}
}

// typicalRoundTrip returns the median reference of all peers but one, or 0 if none is known.
func (s *state) typicalRoundTrip(except string) time.Duration {
	var others []time.Duration
	for id, p := range s.peers {
		if reference := p.roundTrips.reference(); id != except && reference > 0 {
			others = append(others, reference)
		}
	}
	if len(others) == 0 {
		return 0
	}
	slices.Sort(others)
	return others[(len(others)-1)/2]
}

// polled records a poll of a peer. vitals is nil if it has timed out.
func (s *state) polled(id string, took time.Duration, vitals *Vitals) {
	p := s.peers[id]
	if p == nil {
		return
	}
	p.longest, p.polled = max(p.longest, took), true
	if vitals == nil {
		return
	}
	if vitals.Uptime >= steadyRun {
		p.restarts = 0
	} else if vitals.Uptime < p.vitals.Uptime {
		p.restarts++
	}
	p.vitals, p.expires, p.down = *vitals, s.ticks+staleTicks, false
}

// blamedForLink reports whether a missing connection to a peer counts against this node. It does if
// another member reaches the peer and finds it healthy. If this node is cut off from most peers, it
// is enough that the peer is running: another member reaches it, or it polls this node.
func (s *state) blamedForLink(id string, p *peer) bool {
	if p.connected {
		return false
	}
	cutOff := s.most(len(s.disconnected()))
	for _, other := range s.peers {
		if v := other.vitals; other.connected && s.ticks < other.expires && !slices.Contains(v.Misses, id) && (cutOff || !slices.Contains(v.Sick, id)) {
			return true
		}
	}
	return cutOff && s.ticks < p.pollExpires
}

func (s *state) disconnected() (ids []string) {
	for id, p := range s.peers {
		if !p.connected {
			ids = append(ids, id)
		}
	}
	return ids
}

// most reports whether the given number is a majority of a member's peers.
func (s *state) most(peers int) bool { return 2*peers > len(s.peers) }

// brokenLink describes a link that has counted against this node for brokenTicks, or returns "".
// Such a node counts as slow, because it cannot serve the groups that the peer leads, nor lead for
// that peer.
func (s *state) brokenLink() string {
	missed := slices.DeleteFunc(s.disconnected(), func(id string) bool { return s.peers[id].missed < brokenTicks })
	if len(missed) == 0 {
		return ""
	}
	return fmt.Sprintf("it has no connection to node %s, which is running", slices.Min(missed))
}

func (s *state) uptime() time.Duration { return time.Duration(s.ticks) * tick }

// unsteady reports whether a peer has exited twice without a steady run in between.
func (s *state) unsteady(id string) bool {
	p := s.peers[id]
	return p != nil && (p.restarts > 1 || p.restarts == 1 && p.down)
}

func (s *state) recentStall() time.Duration { return slices.Max(s.stalls[:]) }

// stalledAlone reports whether the disk is stalled now, and not merely as slow as those of all
// other members.
func (s *state) stalledAlone() bool {
	stall := s.stalls[0]
	for _, p := range s.peers {
		if stall >= relativeStall && s.outpaces(p, stall) {
			return true
		}
	}
	return len(s.peers) == 0 && stall >= absoluteStall
}

// outpaces reports whether a peer can work while this node's disk has such a stall.
func (s *state) outpaces(p *peer, stall time.Duration) bool {
	if s.ticks >= p.expires { // its vitals are too old to compare
		return p.connected && stall >= absoluteStall
	}
	return p.connected && stallRatio*p.vitals.Stall < stall
}

// successors returns the peers that can work in place of this node. There are none unless it is
// suspended.
func (s *state) successors() (ids []string) {
	for id, p := range s.peers {
		if s.suspended && s.outpaces(p, s.recentStall()) {
			ids = append(ids, id)
		}
	}
	return ids
}

// slowness says how this node is slower than most other members that answer, or returns "". A node
// cannot notice its own pauses, so its peers measure how fast it answers. One slow link makes
// neither of its ends slow.
func (s *state) slowness() string {
	var answering, disks, fasterDisks, unheard int
	var lagging []time.Duration
	for _, p := range s.peers {
		if s.ticks >= p.expires {
			continue
		}
		answering++
		if p.vitals.Sync > 0 {
			disks++
		}
		if s.syncs.slowerThan(p.vitals.Sync) {
			fasterDisks++
		}
		if p.unheard >= brokenTicks {
			unheard++
		}
		if p.vitals.Lagging > 0 {
			lagging = append(lagging, p.vitals.Lagging)
		}
	}
	switch {
	case fasterDisks > disks/2:
		return fmt.Sprintf("its disk takes %v to sync", s.syncs.sustained().Round(time.Millisecond))
	case len(lagging) > answering/2:
		return fmt.Sprintf("it takes %v to answer other members", slices.Min(lagging).Round(time.Millisecond))
	case s.most(unheard):
		return "most members have no connection to it"
	}
	return ""
}

// answer records a peer's poll, and returns the answer.
func (s *state) answer(caller string, poll Poll) Vitals {
	v := Vitals{
		Stall: s.recentStall(), Sync: s.syncs.reference(), Suspended: s.suspended, Slow: s.slowItself, Misses: s.disconnected(), Uptime: s.uptime(),
		Lost: s.ticks < s.lostUntil,
	}
	for id, p := range s.peers {
		if s.ticks < p.expires && (p.vitals.Suspended || p.vitals.Slow || s.most(len(p.vitals.Misses))) {
			v.Sick = append(v.Sick, id)
		}
	}
	if p := s.peers[caller]; p != nil {
		p.poll, p.pollExpires = poll, s.ticks+staleTicks
		if p.lagging {
			v.Lagging = p.roundTrips.sustained()
		}
	}
	return v
}

// pollFor returns the next poll of a peer.
func (s *state) pollFor(id string) (poll Poll) {
	if p := s.peers[id]; p != nil {
		poll.Verdict = string(p.record.verdict)
	}
	return poll
}

// condition leaves out disk pressure.
func (s *state) condition(now time.Time) placement.Condition {
	c := placement.Condition{Suspended: s.suspended, Slow: s.slow, Unreliable: string(s.verdict())}
	c.Probation = s.record.probation.Active(now) || c.Unreliable != ""
	if stall := s.recentStall(); s.suspended || stall >= absoluteStall {
		c.DiskStall = int64(stall.Seconds())
	}
	return c
}
