package bench

import (
	"testing"
	"time"
)

func TestFloorNoticesAMissingDelay(t *testing.T) {
	f := Floor{Trip: 40, Sync: 40}
	if leader, err := f.leaderAmong([]time.Duration{122, 81, 121}); leader != 1 || err != nil {
		t.Errorf("the leader is %d (%v), want 1", leader, err)
	}
	for name, medians := range map[string][]time.Duration{
		"syncs are not delayed":            {82, 41, 81},
		"links are not, with two syncs":    {82, 81, 82},
		"one follower bypasses its relay":  {122, 81, 83},
		"no append has ended at some node": {122, 81, 0},
	} {
		if _, err := f.leaderAmong(medians); err == nil {
			t.Errorf("%s: no error", name)
		}
	}
}
