package pacer_test

import (
	"bytes"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/base/pacer"
	"ursula/core/base/pacer/pacertest"
)

const mib = 1 << 20

// write returns how long a job takes to write so many bytes to a disk that takes no time.
func write(j *pacer.Job, size int64) time.Duration {
	defer j.End()
	began := time.Now()
	for range size / pacer.PieceBytes {
		j.Wrote(pacer.PieceBytes)
	}
	return time.Since(began)
}

func TestThePaceFollowsTheAppends(t *testing.T) {
	for _, rate := range []int{100 << 10, 3 * mib, 30 * mib, 300 * mib} {
		for _, declared := range []int64{0, 64 * mib} {
			synctest.Test(t, func(t *testing.T) {
				p := pacer.New(0)
				pacertest.Load(t, p, rate)
				took := write(p.Begin(pacer.Zeroing, declared, nil), 64*mib)
				arises := 64 * mib * time.Second / time.Duration(rate)
				if took > min(arises/2, pacer.MaxDelay) || took < min(arises/16, 2*time.Second) {
					t.Errorf("64 MiB, declared as %d, arise in %v and are done in %v", declared, arises, took)
				}
			})
		}
	}
}

func TestNoJobRestsForLongerThanMaxDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := pacer.New(0)
		pacertest.Load(t, p, 1000)
		if took := write(p.Begin(pacer.Index, 0, nil), 4<<30); took > pacer.MaxDelay+time.Second/10 || took < pacer.MaxDelay/2 {
			t.Errorf("the job took %v", took)
		}
	})
}

func TestFullSpeed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := pacer.New(0)
		check := func(when string, j *pacer.Job, rests bool) {
			if took := write(j, 8*mib); (took > 0) != rests {
				t.Errorf("%s: the job rested for %v", when, took)
			}
		}
		check("without a pacer", (*pacer.Pacer)(nil).Begin(pacer.Flush, 0, nil), false)
		check("without appends", p.Begin(pacer.Flush, 0, nil), false)
		for range 100 {
			p.Appended(100)
		}
		check("during appends", p.Begin(pacer.Flush, 0, nil), true)
		time.Sleep(2 * time.Second)
		check("after them", p.Begin(pacer.Flush, 0, nil), false)

		pacertest.Load(t, p, 1000)
		check("when it is urgent", p.Begin(pacer.Flush, 0, func() float64 { return 1 }), false)
		first, second := p.Hurry(), p.Hurry()
		first()
		first()
		check("in a hurry", p.Begin(pacer.Flush, 0, nil), false)
		second()
		check("after the hurry", p.Begin(pacer.Flush, 0, nil), true)
	})
}

// A spare segment must not wait for the deletion of old ones.
func TestKindsDoNotWaitForEachOthersWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := pacer.New(0)
		pacertest.Load(t, p, 1000)
		alone := write(p.Begin(pacer.Zeroing, 0, nil), 8*mib)
		other := make(chan time.Duration)
		go func() { other <- write(p.Begin(pacer.Deletion, 0, nil), 64*mib) }()
		if beside := write(p.Begin(pacer.Zeroing, 0, nil), 8*mib); beside > alone+alone/10 {
			t.Errorf("the job takes %v alone, and %v beside another kind", alone, beside)
		}
		<-other
	})
}

func TestJobsShareAFifthOfAProcessor(t *testing.T) {
	for _, jobs := range []int{1, 4} {
		synctest.Test(t, func(t *testing.T) {
			p := pacer.New(0)
			pacertest.Load(t, p, 1000)
			const step = 100 * time.Microsecond
			worked, end := make(chan time.Duration), time.Now().Add(time.Second)
			for i := range jobs {
				go func() {
					job, sum := p.Begin(pacer.Kind(i), 0, nil), time.Duration(0)
					defer job.End()
					for ; time.Now().Before(end); sum += step {
						time.Sleep(step)
						job.Yield()
					}
					worked <- sum
				}()
			}
			var sum time.Duration
			for range jobs {
				sum += <-worked
			}
			if sum < time.Second/6 || sum > time.Second/4 {
				t.Errorf("%d jobs compute for %v in a second", jobs, sum)
			}
		})
	}
}

type file struct {
	content        []byte
	unsynced, most int
	failure        error
}

func (f *file) WriteAt(p []byte, at int64) (int, error) {
	f.content = append(f.content[:at], p...)
	f.unsynced += len(p)
	f.most = max(f.most, f.unsynced)
	return len(p), nil
}

func (f *file) Sync() error {
	f.unsynced = 0
	return f.failure
}

func TestLargeFilesAreSyncedAsTheyAreWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, f := pacer.New(0), new(file)
		pacertest.Load(t, p, 1000)
		job, content := p.Begin(pacer.Snapshot, 0, nil), bytes.Repeat([]byte("0123456"), mib)
		defer job.End()
		for part := range slices.Chunk(content, 3*mib+1) {
			if n, err := job.WriteAt(f, part, int64(len(f.content))); n != len(part) || err != nil {
				t.Fatal(n, err)
			}
		}
		if !bytes.Equal(f.content, content) || f.most >= 2*pacer.PieceBytes {
			t.Errorf("%d bytes were written, and up to %d were unsynced", len(f.content), f.most)
		}
		// A later sync may succeed although these bytes are lost.
		f.failure = errors.New("I/O error")
		if _, err := job.WriteAt(f, content, 0); !errors.Is(err, f.failure) {
			t.Errorf("a failed sync gives %v", err)
		}
	})
}

func TestUsage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := pacer.New(0)
		check := func(busy time.Duration, backlog int64) {
			t.Helper()
			if got, want := p.Usage()[pacer.Fold], (pacer.Usage{Kind: pacer.Fold, Busy: busy, Backlog: backlog}); got != want {
				t.Errorf("usage is %+v, want %+v", got, want)
			}
		}
		first, second := p.Begin(pacer.Fold, 100, nil), p.Begin(pacer.Fold, 10, nil)
		time.Sleep(time.Second)
		first.Wrote(30)
		second.Wrote(30)
		check(time.Second, 70)
		first.End()
		first.End()
		time.Sleep(time.Second)
		second.End()
		time.Sleep(time.Second)
		check(2*time.Second, 0)
		p.SetBacklog(pacer.Fold, 5)
		check(2*time.Second, 5)
	})
}

func TestOffsetsAreSpread(t *testing.T) {
	for _, groups := range []uint32{2, 6, 120} {
		for _, phase := range []float64{0, 1.0 / 3, 2.0 / 3} {
			var offsets []float64
			for n := range groups {
				offsets = append(offsets, pacer.Offset(n, phase))
			}
			slices.Sort(offsets)
			for i := range offsets[1:] {
				if gap := offsets[i+1] - offsets[i]; offsets[i] < 0 || offsets[i+1] >= 1 || gap < 1/(3*float64(groups)) {
					t.Fatalf("%d groups in phase %v have the offsets %v", groups, phase, offsets)
				}
			}
		}
	}
}
