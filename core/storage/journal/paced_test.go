package journal_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/pacer"
	"ursula/core/storage/journal"
	"ursula/core/storage/vfs/faultfs"
	"ursula/integration/lib/testtier"
)

// appendPaced appends 2 KiB to each shard in turn after each pause. It returns the appends at which
// shard 0 began a segment. The disk takes no time, so an append that takes some has waited for a
// rest.
func appendPaced(t *testing.T, shards int, phase float64, pause func(n int) time.Duration) (rolls []int, zeroing time.Duration) {
	o := options(faultfs.New(), shards)
	o.SegmentBytes, o.Pacer, o.Phase = 2<<20, pacer.New(2<<20), phase
	j, err := journal.Open(o, ignore)
	must(t, err)
	defer j.Close()
	for n := range 4500 * shards {
		time.Sleep(pause(n))
		synctest.Wait()
		began, segment := time.Now(), j.Writer(0).Segment()
		_, err := j.Writer(n % shards).Append([]journal.Record{record(uint32(n%shards), strings.Repeat("x", 2<<10))})
		must(t, err)
		if time.Since(began) > 0 {
			t.Errorf("append %d has waited for %v", n, time.Since(began))
		}
		if j.Writer(0).Segment() != segment {
			rolls = append(rolls, n)
		}
	}
	return rolls, o.Pacer.Usage()[pacer.Zeroing].Busy
}

func TestPacedZeroingKeepsNoAppendWaiting(t *testing.T) {
	testtier.Slow(t)
	for name, pause := range map[string]func(int) time.Duration{
		"slow": func(int) time.Duration { return 10 * time.Millisecond },
		"fast": func(int) time.Duration { return 50 * time.Microsecond },
		"bursts": func(n int) time.Duration {
			return []time.Duration{10 * time.Millisecond, 50 * time.Microsecond}[n/700%2]
		},
	} {
		for _, shards := range []int{1, 4} {
			synctest.Test(t, func(t *testing.T) {
				if rolls, zeroing := appendPaced(t, shards, 2.0/3, pause); len(rolls) < 4 || zeroing == 0 {
					t.Errorf("%s, %d shards: %d segments, zeroed in %v", name, shards, len(rolls), zeroing)
				}
			})
		}
	}
}

func TestReplicasBeginSegmentsAtDifferentTimes(t *testing.T) {
	var all []int
	for _, phase := range []float64{0, 1.0 / 3, 2.0 / 3} {
		synctest.Test(t, func(t *testing.T) {
			rolls, _ := appendPaced(t, 1, phase, func(int) time.Duration { return time.Millisecond })
			all = append(all, rolls[1:]...) // the first segment is small on every replica
		})
	}
	slices.Sort(all)
	for i := range all[1:] {
		if all[i+1]-all[i] < 250 { // a segment takes 1000 appends
			t.Fatalf("segments begin at the appends %v", all)
		}
	}
}
