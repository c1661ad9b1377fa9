package bench

import "time"

// schedule spaces requests evenly, and assigns them to the workers in turn. It does not depend on responses: a
// worker that is behind sends at once, and its latency counts from the scheduled time. Otherwise a server that
// stalls would hide the stall, by getting fewer requests during it (coordinated omission).
type schedule struct {
	start  time.Time
	rate   int            // requests per second of all workers
	timers []preciseTimer // one per worker
}

func newSchedule(rate, workers int) (*schedule, error) {
	s := &schedule{rate: rate}
	for range workers {
		timer, err := newPreciseTimer()
		if err != nil {
			s.close()
			return nil, err
		}
		s.timers = append(s.timers, timer)
	}
	s.start = time.Now()
	return s, nil
}

// await waits until a worker's request number i is due, and returns that time. It fails when the schedule is closed.
func (s *schedule) await(worker, i int) (due time.Time, err error) {
	earlier := float64(i*len(s.timers) + worker)
	due = s.start.Add(time.Duration(earlier * float64(time.Second) / float64(s.rate)))
	return due, s.timers[worker].sleepUntil(due)
}

func (s *schedule) close() {
	for _, timer := range s.timers {
		timer.close()
	}
}
