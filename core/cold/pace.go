package cold

import (
	"context"
	"sync/atomic"
	"time"

	"ursula/core/base/pacer"
)

const (
	// While jobs are paced, a checkpoint starts early by 1/leadDivisor of its interval, so that it
	// still finishes in time.
	leadDivisor = 64
	// Jobs run at full speed once memory is 1/memoryDivisor of the way from their watermark to the
	// reject watermark.
	memoryDivisor = 8
)

// pace paces the Flusher's jobs. They can wait for each other, so all have the urgency of the most
// urgent one.
type pace struct {
	pacer  *pacer.Pacer
	budget *Budget
	lead   time.Duration // see leadDivisor; 0 without a manifest

	flushed  atomic.Int64              // Budget.grown minus the unflushed bytes, at the last count
	deadline atomic.Pointer[time.Time] // deadline of the next checkpoint; nil if there is none
}

// begin begins a job, and returns a context that carries it. It may be called concurrently.
func (p *pace) begin(ctx context.Context, k pacer.Kind, size int64) (context.Context, *pacer.Job) {
	job := p.pacer.Begin(k, size, p.urgency)
	return pacer.With(ctx, job), job
}

// update records the node's unflushed bytes, which were counted when Budget.grown had the given
// value, and the deadlines of the groups' checkpoints.
func (p *pace) update(unflushed, grown int64, groups []*replica) {
	p.flushed.Store(grown - unflushed)
	var next *time.Time
	for _, r := range groups {
		if r.published == nil {
			continue
		}
		due := r.published.due
		if r.publishing != nil {
			due = earlier(due, r.publishing.due)
		}
		if next == nil || due.Before(*next) {
			next = &due
		}
	}
	p.deadline.Store(next)
}

// urgency reaches 1 long before an append could be rejected, and p.lead/2 before a checkpoint is
// due.
func (p *pace) urgency() float64 {
	if p.budget.expected.Load() > 0 { // a large write is waiting for memory
		return 1
	}
	m := p.budget.targets()
	above := func(bytes, mark int64) float64 {
		return memoryDivisor * float64(bytes-mark) / float64(max(m.Reject-mark, 1))
	}
	urgency := max(above(p.budget.grown.Load()-p.flushed.Load(), m.Flush), above(p.budget.Hot(), m.Evict))
	if due := p.deadline.Load(); due != nil {
		urgency = max(urgency, 2-2*float64(time.Until(*due))/float64(max(p.lead, 1)))
	}
	return urgency
}

// start returns when a group's next checkpoint starts. All groups of all nodes begin their
// intervals together. To stagger them under load, each group starts one checkpoint per term early,
// by its own offset.
func (p *pace) start(r *replica) time.Time {
	switch due := r.published.due; {
	case !r.published.periodic || !p.pacer.Active():
		return due
	case r.published.staggered:
		return due.Add(-p.lead)
	default:
		return due.Add(-p.lead - time.Duration(pacer.Offset(r.ID(), 0)*float64(p.lead*leadDivisor/2)))
	}
}
