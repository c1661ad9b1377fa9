package cold

import (
	"maps"
	"slices"
	"sync"
	"time"
)

// scrubLease is how long a scrub request stays active after the last call of Scrub or Scrubbed. If
// this node becomes the leader of another group during that time, it scrubs that group too.
const scrubLease = time.Minute

// scrubRequests is the state that the callers of Scrub, Scrubbed and CatchUp share with the
// goroutine of Flusher.Run. The callers leave their requests in it, and that goroutine leaves its
// progress reports.
type scrubRequests struct {
	mu      sync.Mutex
	ticket  uint64 // sequence number of the newest request
	until   time.Time
	missed  outage
	reports map[uint32]ScrubReport

	accepting bool // the newest request is from ScrubAcceptingLoss
	// polled is when the newest request was made or last polled. The until field, in contrast, is
	// also extended by earlier requests.
	polled time.Time
}

// Scrub requests the removal of all deleted bytes from the objects of the groups that this node
// leads, without the usual grace period before objects are deleted. It returns at once. The ticket
// identifies the request in calls of Scrubbed.
func (f *Flusher) Scrub() (ticket uint64) { return f.requestScrub(false) }

func (f *Flusher) requestScrub(acceptLoss bool) (ticket uint64) {
	defer f.Kick()
	s := &f.scrubs
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ticket++
	s.accepting, s.polled = acceptLoss, time.Now()
	s.until = time.Now().Add(scrubLease)
	return s.ticket
}

// Scrubbed reports the progress of the request for which Scrub returned the given ticket. The
// result has one report for each group whose scrub began after that call of Scrub, sorted by group.
//
// Each call of Scrubbed keeps the request active for another scrubLease. So while the caller keeps
// polling, this node also scrubs the groups that it begins to lead.
func (f *Flusher) Scrubbed(ticket uint64) (reports []ScrubReport) {
	defer f.Kick()
	s := &f.scrubs
	s.mu.Lock()
	defer s.mu.Unlock()
	s.until = time.Now().Add(scrubLease)
	if ticket == s.ticket {
		s.polled = time.Now()
	}
	for _, group := range slices.Sorted(maps.Keys(s.reports)) {
		if r := s.reports[group]; r.ticket >= ticket {
			reports = append(reports, r)
		}
	}
	return reports
}

// CatchUp schedules the searches for deleted bytes that were due since the given time. Call it if
// the node may have been down since then. A group's search starts as soon as this node leads the
// group. CatchUp never blocks.
func (f *Flusher) CatchUp(since time.Time) {
	defer f.Kick()
	f.scrubs.mu.Lock()
	defer f.scrubs.mu.Unlock()
	f.scrubs.missed = outage{dayOf(since), dayOf(f.options.Now())}
}

// wanted returns the pending requests. The ticket is that of the active scrub request, or 0 if
// there is none. The outage is zero unless CatchUp was called since the previous call of wanted.
func (s *scrubRequests) wanted(now time.Time) (ticket uint64, missed outage) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now.Before(s.until) {
		ticket = s.ticket
	}
	missed, s.missed = s.missed, outage{}
	return ticket, missed
}

func (s *scrubRequests) note(r ScrubReport) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.reports == nil {
		s.reports = make(map[uint32]ScrubReport)
	}
	s.reports[r.Group] = r
}

// ScrubAcceptingLoss is like Scrub, but also ends the holds of the groups (see
// deletion.Gate.AcceptLoss).
func (f *Flusher) ScrubAcceptingLoss() (ticket uint64) { return f.requestScrub(true) }

// acceptsLoss reports whether a ticket is that of the active request, and from ScrubAcceptingLoss.
// A scrub can outlive its command by days, and must not accept what is missing by then.
func (s *scrubRequests) acceptsLoss(ticket uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.accepting && ticket == s.ticket && time.Since(s.polled) < scrubLease
}
