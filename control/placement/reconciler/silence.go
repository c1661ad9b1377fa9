package reconciler

import (
	"time"

	"ursula/control/placement/place"
)

// silence is since when members have not answered this node.
type silence struct {
	since  map[string]time.Time
	looked time.Time
}

// note takes over what a round has seen, and marks the members that have been silent for most. As with
// an outage, a member was not seen to be silent during a pause that is longer than gap.
func (s *silence) note(members []place.Member, now time.Time, most, gap time.Duration) {
	if now.Sub(s.looked) > gap {
		s.since = nil
	}
	since := make(map[string]time.Time)
	for i, m := range members {
		if m.Reachable {
			continue
		}
		since[m.ID] = now
		if before, ok := s.since[m.ID]; ok {
			since[m.ID] = before
		}
		members[i].Gone = now.Sub(since[m.ID]) >= most
	}
	s.since, s.looked = since, now
}
