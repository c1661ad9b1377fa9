package bench

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"
)

// TokenPeak finds the rate of Tokens at which the p99 of deliveries is under 50 ms in half of all
// trials.
//
// Near that rate, chance decides a single trial, and a bisection never recovers from a wrong turn.
// So each target follows a staircase, and the targets take turns after every trial, which exposes
// them to the same changes of the machine's speed.
type TokenPeak struct {
	TokenShape
	From   int // the first rate
	Trials int // trials per target and round
}

const (
	peakLatency = 50 * time.Millisecond

	lowestPeak = 100

	// Steps are differences between the logarithms of successive rates: about 5% and 22%.
	smallestStep, largestStep = 0.05, 0.2
)

// Compare returns a result for each round and target. It has the figure "peak", and the medians of
// the trials that passed. Each trial has the warm-up and the duration of opts. An additional first
// round, which does not count, approaches the peaks.
func (w TokenPeak) Compare(ctx context.Context, targets []Target, rounds int, opts Options) (results []Result, err error) {
	searches := make([]*peakSearch, len(targets))
	for i, t := range targets {
		searches[i] = &peakSearch{target: t, shape: w.TokenShape, opts: opts, stairs: newStaircase(w.From)}
	}
	for round := range rounds + 1 {
		if err := w.round(ctx, searches); err != nil {
			return results, err
		}
		for _, s := range searches {
			r := s.takeResult()
			if round > 0 {
				results = append(results, r)
			}
		}
	}
	return results, nil
}

// round uses new streams, because it is chance how evenly they spread over the servers.
func (w TokenPeak) round(ctx context.Context, searches []*peakSearch) (err error) {
	for _, s := range searches {
		s.loop, err = newTokenLoop(ctx, s.target, w.TokenShape)
		if err != nil {
			return err
		}
		defer s.loop.close(ctx)
	}
	for trial := range w.Trials {
		for _, s := range inTurn(searches, trial) {
			if err := s.trial(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// peakSearch is the state of one target.
type peakSearch struct {
	target Target
	shape  TokenShape
	opts   Options
	stairs staircase
	loop   *tokenLoop
	passed []Result // trials that passed in this round
}

func (s *peakSearch) trial(ctx context.Context) error {
	rate := int(s.stairs.rate)
	if rate < lowestPeak {
		return fmt.Errorf("%s is too slow even for %d tokens a second", s.target.Name, lowestPeak)
	}
	r, err := s.loop.run(ctx, Tokens{TokenShape: s.shape, Rate: rate}, s.opts, peakLatency)
	if err != nil {
		return err
	}
	p99, complete := r.Figure("delivery p99")
	passed := complete && p99.Value < float64(peakLatency.Milliseconds())
	s.opts.progress("%s: %d a second, passed: %v", s.target.Name, rate, passed)
	if passed {
		s.passed = append(s.passed, r)
	}
	s.stairs.record(passed)
	return nil
}

func (s *peakSearch) takeResult() Result {
	r := Result{Workload: "token-peak", Target: s.target.Name, Parameters: s.shape.parameters()}
	r.add("peak", s.stairs.takeMean(), unitRate)
	if len(s.passed) > 0 {
		r.Figures = slices.Concat(r.Figures, medianOf(s.passed).Figures)
	}
	s.passed = nil
	return r
}

// staircase is the up-and-down method: the rate rises after a trial that passed, and falls after
// one that failed. The step halves at each change of direction. It doubles from the third in one
// direction, to follow a machine whose speed has changed.
type staircase struct {
	rate float64
	step float64 // the last one; negative if it went down
	run  int     // steps in that direction

	logSum float64 // sum of the logarithms of the rates that steps have led to
	steps  int
}

func newStaircase(rate int) staircase { return staircase{rate: float64(rate), step: largestStep} }

func (s *staircase) record(passed bool) {
	size := math.Abs(s.step)
	s.run++
	switch {
	case passed != (s.step > 0):
		size, s.run = max(size/2, smallestStep), 1
	case s.run >= 3:
		size = min(2*size, largestStep)
	}
	s.step = -size
	if passed {
		s.step = size
	}
	s.rate *= math.Exp(s.step)
	s.logSum += math.Log(s.rate)
	s.steps++
}

// takeMean returns the geometric mean of the rates since its last call.
func (s *staircase) takeMean() float64 {
	mean := math.Exp(s.logSum / float64(s.steps))
	s.logSum, s.steps = 0, 0
	return mean
}
