package bench

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"ursula/infra/timerslack"
)

// schedule spaces requests evenly, and assigns them to the workers in turn. It does not depend on
// responses: a worker that is behind sends at once, and its latency counts from the scheduled time.
// Otherwise a server that stalls would hide the stall, by getting fewer requests during it
// (coordinated omission).
type schedule struct {
	start  time.Time
	rate   int                // requests per second of all workers
	timers []timerslack.Timer // one per worker

	// If jitter is not 0, each request is due up to that much later, at random. Over shorter times,
	// requests then arrive like those of independent clients.
	jitter time.Duration
}

func newSchedule(rate, workers int) (*schedule, error) {
	s := &schedule{rate: rate}
	for range workers {
		timer, err := timerslack.NewTimer()
		if err != nil {
			s.close()
			return nil, err
		}
		s.timers = append(s.timers, timer)
	}
	s.start = time.Now()
	return s, nil
}

// await waits until a worker's request number i is due, and returns that time. It fails when the
// schedule is closed.
func (s *schedule) await(worker, i int) (due time.Time, err error) {
	due = s.due(worker, i)
	if s.jitter > 0 {
		due = due.Add(rand.N(s.jitter))
	}
	return due, s.timers[worker].SleepUntil(due)
}

func (s *schedule) due(worker, i int) time.Time {
	earlier := float64(i*len(s.timers) + worker)
	return s.start.Add(time.Duration(earlier * float64(time.Second) / float64(s.rate)))
}

func (s *schedule) close() {
	for _, timer := range s.timers {
		timer.Close()
	}
}

// onSchedule has workers call do at a total rate until ctx ends, and records the latencies. A
// worker stops at its first error.
func onSchedule(ctx context.Context, rate, workers int, rec *recorder, do func(worker, i int) error) {
	s, err := newSchedule(rate, workers)
	if err != nil {
		rec.fail(0, err.Error())
		return
	}
	context.AfterFunc(ctx, s.close)
	var wg sync.WaitGroup
	for worker := range workers {
		wg.Go(func() {
			for i := 0; ; i++ {
				due, err := s.await(worker, i)
				if err == nil {
					err = do(worker, i)
				}
				if ctx.Err() != nil {
					return
				}
				if err != nil {
					rec.fail(worker, err.Error())
					return
				}
				rec.done(worker, time.Since(due))
			}
		})
	}
	wg.Wait()
}
