package placement

import "time"

const (
	// longestDeferral is how long a leader's long work may delay transfers. It may be stuck, or
	// never run out.
	longestDeferral = 2 * time.Hour
	// workGap is how long a group's leader must report no long work until that counts as finished.
	// A successor does not start it again at once.
	workGap = 5 * time.Minute
)

// Deferral says which leadership transfers wait for the long work of a group's leader (Load.Busy).
type Deferral int

// Each deferral includes the earlier ones. None delays a transfer for a handicap that is worse than
// slow.
const (
	DeferNone    Deferral = iota
	DeferBalance          // transfers that only even out the leaderships
	DeferSlow             // transfers away from a slow or unreliable leader
)

// LongWork follows the long work of each group across its leaders, because each new one has to
// start that again.
//
// A slow leader keeps a group until it has worked twice as long as its interrupted predecessors
// together. So the first one is replaced at once. But if every leader becomes slow, perhaps from
// the work itself, the attempts grow until one is long enough. The zero value is ready.
type LongWork struct{ groups map[uint32]work }

// work is the history of a group's unfinished long work.
type work struct {
	leader string
	began  time.Time     // when that leader first reported the work; zero if it has not
	paused time.Time     // when leaders stopped reporting the work; zero while one reports it
	lost   time.Duration // the attempts of earlier leaders
}

// Observe records the groups of a poll, and sets their Deferral.
func (l *LongWork) Observe(groups []Group, now time.Time) {
	if l.groups == nil {
		l.groups = map[uint32]work{}
	}
	for i, g := range groups {
		w, known := l.groups[g.ID]
		if !g.LeaderReported || !known && !g.Load.Busy {
			// An overloaded leader misses polls, which says nothing about its work.
			continue
		}
		w.observe(g, now)
		l.groups[g.ID] = w
		switch worked := now.Sub(w.began); {
		case !g.Load.Busy:
			if now.Sub(w.paused) >= workGap {
				delete(l.groups, g.ID)
			}
		case worked >= longestDeferral:
		case worked < 2*w.lost:
			groups[i].Deferral = DeferSlow
		default:
			groups[i].Deferral = DeferBalance
		}
	}
}

func (w *work) observe(g Group, now time.Time) {
	if w.paused.IsZero() && (!g.Load.Busy || g.Leader != w.leader) {
		w.paused = now
	}
	if g.Leader != w.leader {
		if !w.began.IsZero() {
			w.lost += w.paused.Sub(w.began)
		}
		w.leader, w.began = g.Leader, time.Time{}
	}
	if g.Load.Busy {
		w.paused = time.Time{}
		if w.began.IsZero() {
			w.began = now
		}
	}
}
