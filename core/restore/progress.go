package restore

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// Progress says how far a call has come. It may be read during the call.
type Progress struct {
	// These count the objects that the call verifies or copies.
	Done  atomic.Int64
	Total atomic.Int64 // grows as the call learns of further objects
	Bytes atomic.Int64 // bytes read

	mu      sync.Mutex
	step    Step
	began   time.Time      // start of the step
	streams int64          // how many the step passes over
	passed  map[uint32]int // streams that the step has passed, by group
	objects int64          // value of Done at the start of the step
	// writing is how long Writing is expected to take. It is 0 once that has begun.
	writing time.Duration
}

// Step is a part of a restore whose duration grows with the store.
type Step string

// The steps of a restore, in their usual order.
const (
	Idle        Step = "" // between the others, or not in a restore
	Reading     Step = "reading the manifest"
	Reconciling Step = "matching forks with their sources"
	Copying     Step = "copying objects"
	Writing     Step = "writing the stream index"
)

// Status is the progress of a restore at one moment.
type Status struct {
	Step Step
	// Done and Total count the objects of Copying, or else streams. Both are 0 for Reconciling.
	Done, Total int64
	// Left estimates the time that this step and Writing still need. It is 0 if that is not known.
	Left time.Duration
}

// Status assumes that a step keeps its pace, and that Writing takes as long as Reading, because
// both are one pass over all streams. For example, if a quarter of the streams was read in one
// minute, 3 + 4 minutes are left.
func (p *Progress) Status() Status {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := Status{Step: p.step, Total: p.streams}
	for _, streams := range p.passed {
		s.Done += int64(streams)
	}
	switch p.step {
	case Idle, Reconciling:
		return Status{Step: p.step, Left: p.writing}
	case Copying:
		s.Done, s.Total = p.Done.Load()-p.objects, p.Total.Load()-p.objects
	}
	s.Done = min(s.Done, s.Total)
	if !s.showsPace() {
		return s
	}
	elapsed := time.Since(p.began)
	whole := time.Duration(float64(elapsed) * float64(s.Total) / float64(s.Done))
	later := p.writing
	if p.step == Reading {
		later = whole
	}
	s.Left = whole - elapsed + later
	return s
}

// showsPace reports whether enough is done for an estimate. Copies begin together and end in
// bursts, so the time until the first ones end was also spent on up to objectsAtOnce others.
func (s Status) showsPace() bool {
	if s.Step == Copying && s.Done < min(2*objectsAtOnce, s.Total/2) {
		return false
	}
	return s.Done > 0
}

// begin starts a step that passes over a number of streams.
func (p *Progress) begin(step Step, streams int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.step == Reading {
		p.writing = time.Since(p.began)
	}
	if step == Writing {
		p.writing = 0
	}
	p.step, p.began, p.streams, p.objects = step, time.Now(), int64(streams), p.Done.Load()
	p.passed = make(map[uint32]int)
}

// pass records how many streams of a group the step has passed.
func (p *Progress) pass(group uint32, streams int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.step != Idle {
		p.passed[group] = streams
	}
}

type progressKey struct{}

// WithProgress returns a context with which the functions of this package update p. Prepare and
// Execute must get the same p.
func WithProgress(ctx context.Context, p *Progress) context.Context {
	return context.WithValue(ctx, progressKey{}, p)
}

func progressOf(ctx context.Context) *Progress {
	if p, ok := ctx.Value(progressKey{}).(*Progress); ok {
		return p
	}
	return new(Progress)
}
