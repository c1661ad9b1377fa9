package cold

import (
	"testing"
	"time"
)

func TestAnIntervalAboveADayCountsAsADay(t *testing.T) {
	const day = 24 * time.Hour
	for given, want := range map[time.Duration]time.Duration{day - 1: day - 1, day: day, day + 1: day, 30 * day: day} {
		checkpoints := (&Manifest{Interval: given}).orDefault().Interval
		compactions := compactionOf(&Options{Compact: &Compaction{Interval: given}}).Interval
		if checkpoints != want || compactions != want {
			t.Errorf("%v: %v for checkpoints and %v for compactions, want %v", given, checkpoints, compactions, want)
		}
	}
}
