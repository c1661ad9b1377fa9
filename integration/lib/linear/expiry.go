package linear

import "time"

// slackShare allows a stream to outlive its TTL by TTL/slackShare; see
// docs/internals/decisions, 0006.
const slackShare = 8

// expiry returns the stream's TTL, or 0 if it has none.
func (s *streamHistory) expiry() time.Duration {
	for _, o := range s.ops {
		if o.Kind == Create && o.TTL > 0 {
			return o.TTL
		}
	}
	return 0
}

// checkExpiry checks that a stream expires neither early nor late. Each leader uses its own clock,
// and clocks differ by at most skew. The stream's history must have no deletion, so that absence
// implies expiry.
func (s *streamHistory) checkExpiry(f *faults, skew time.Duration) {
	ttl := s.expiry()
	if ttl == 0 {
		return
	}
	for _, o := range s.ops {
		switch {
		case o.Outcome == Absent:
			if used := s.usedBefore(o); used != nil && o.Returned < used.Invoked+ttl-skew {
				f.add(Vanished, "%v, %v after %v: it lives for %v, and clocks differ by %v",
					o, o.Returned-used.Invoked, used, ttl, skew)
			}
		case o.reportsTail():
			used, known := s.lastUse(o)
			if known && o.Invoked > used+ttl+ttl/slackShare+skew {
				f.add(Lingered, "%v, %v after the last use: it lives for %v, and clocks differ by %v; since then: %v",
					o, o.Invoked-used, ttl, skew, s.between(used, o.Returned))
			}
		}
	}
}

// between returns the operations that overlap an interval, for error messages.
func (s *streamHistory) between(from, to time.Duration) (ops []*Op) {
	for _, o := range s.ops {
		if o.Returned >= from && o.Invoked <= to {
			ops = append(ops, o)
		}
	}
	return ops
}

// usedBefore returns the latest operation that certainly renewed the TTL and returned before o was
// invoked. A HEAD does not renew it, and an empty GET at the tail is recorded as a HEAD.
func (s *streamHistory) usedBefore(o *Op) (last *Op) {
	for _, use := range s.ops {
		renewed := (use.Outcome == OK || use.Outcome == Repeated) && !use.Unrenewed
		if renewed && use.Kind != Head && use.Returned < o.Invoked && (last == nil || use.Invoked > last.Invoked) {
			last = use
		}
	}
	return last
}

// lastUse returns the latest time at which another operation, invoked before o returned, may have
// renewed the TTL. known is false if one of them has an unknown outcome, since it may take effect
// at any time.
func (s *streamHistory) lastUse(o *Op) (at time.Duration, known bool) {
	for _, use := range s.ops {
		switch {
		case use == o || use.Invoked > o.Returned || use.Outcome == Refused || use.Outcome == Absent:
		case use.Outcome == Unknown:
			return 0, false
		default:
			at = max(at, use.Returned)
		}
	}
	return at, true
}
