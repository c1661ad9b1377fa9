package group

import (
	"math"
	"testing"
)

// Two appends a second for three hours, then none.
func TestTheRateIsAMeanOverAnHour(t *testing.T) {
	const second = 1000
	var r rate
	if got := r.perSecond(5 * second); got != 0 {
		t.Errorf("%v before the first", got)
	}
	start := int64(1_700_000_000_000)
	for at := range int64(3 * 3600) {
		r.count(2, start+at*second)
		for _, known := range []int64{300, 3600, 3*3600 - 1} {
			if got := r.perSecond(start + at*second); at == known && math.Abs(got-2) > 0.02 {
				t.Errorf("%v a second after %d s", got, at)
			}
		}
	}
	if got := r.perSecond(start + 4*3600*second); math.Abs(got-2*math.Exp(-1)) > 0.1 {
		t.Errorf("%v an hour after the last", got)
	}
}

// A few appends to a new group are no high rate.
func TestTheFirstMinuteCountsAsOne(t *testing.T) {
	var r rate
	r.count(30, 1000)
	if got := r.perSecond(1001); math.Abs(got-0.5) > 0.01 {
		t.Errorf("%v a second", got)
	}
}
