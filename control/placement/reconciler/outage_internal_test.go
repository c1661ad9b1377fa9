package reconciler

import (
	"testing"
	"time"

	"ursula/control/placement"
)

// Two elections, with a long round between them, are no outage.
func TestOnlyWhatIsSeenAllAlongIsOneOutage(t *testing.T) {
	without := placement.View{Groups: []placement.Group{{ID: 0}}} // a leader
	for _, c := range []struct {
		name  string
		every time.Duration
		want  string
	}{
		{"a look every second", time.Second, "1 of 0 groups have no leader that this node can ask, group 0 for 12s"},
		{"a round of 6 s before each look", 6 * time.Second, ""},
	} {
		k := New(Options{Outage: 10 * time.Second})
		k.outage.worse = true
		begin := time.Now()
		for passed := time.Duration(0); passed <= 12*time.Second; passed += c.every {
			k.outage.observe(nil, without, begin.Add(passed), k.Outage/2)
		}
		if why := k.Unserved(); why != c.want {
			t.Errorf("%s: it says %q, want %q", c.name, why, c.want)
		}
	}
}

// Splits make more groups, and rounds rarer. More than one round must still see an outage.
func TestRoundsFollowTheNumberOfGroups(t *testing.T) {
	k := New(Options{PerGroup: 5 * time.Millisecond, Outage: 8 * time.Second})
	for _, c := range []struct {
		groups           int
		interval, outage time.Duration
	}{{16, time.Second, 8 * time.Second}, {1000, 5 * time.Second, 20 * time.Second}} {
		k.status.Groups = make([]placement.GroupStatus, c.groups)
		if interval, outage := k.interval(k.status), k.longestOutage(); interval != c.interval || outage != c.outage {
			t.Errorf("%d groups: a round each %v, an outage after %v", c.groups, interval, outage)
		}
	}
}
