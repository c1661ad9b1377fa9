// Package raftseam lets the simulation delay and fail the calls into Raft (seam.go), those that
// Raft makes (raft.go), and those that reach the stores (stores.go). Every use is behind
// invariants.Enabled, so other builds have none of it.
package raftseam

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"ursula/core/base/buggify"
	"ursula/core/replication/group"
	"ursula/core/stream"
)

// Seam passes the calls of one group through a buggify.Seam.
type Seam struct {
	buggify.Seam // nil outside the simulation
	group        uint32
	late         *atomic.Int64 // delay of the next entry
	crashed      *atomic.Bool
}

// New returns the Seam of a group.
func New(s buggify.Seam, id uint32) Seam { return Seam{s, id, new(atomic.Int64), new(atomic.Bool)} }

// call runs a call that can be delayed, and can have the possible faults. It then fails with cause.
func (s Seam) call(name string, possible buggify.Fault, cause error, call func() error) error {
	c := buggify.Call{Name: name, Group: s.group, Possible: possible}
	fault, _ := s.Before(c)
	if fault == buggify.Refused {
		return injected(cause)
	}
	err := call()
	s.After(c)
	if err == nil && fault != 0 {
		return injected(cause)
	}
	return err
}

// Delay is for a call that can only be delayed. Defer what it returns.
func (s Seam) Delay(name string) (after func()) {
	if s.Seam == nil {
		return func() {}
	}
	c := buggify.Call{Name: name, Group: s.group}
	s.Before(c)
	return func() { s.After(c) }
}

// Propose is Batcher.Propose. Each operation is a kind of call. A late command stays in the
// batcher, as when that has given up on a stalled log, so it keeps its place among the others.
func (s Seam) Propose(ctx context.Context, b *group.Batcher, c *stream.Command) (stream.Result, error) {
	call := buggify.Call{Name: fmt.Sprint("propose operation ", c.Op), Group: s.group, Possible: buggify.Refused | buggify.Unconfirmed | buggify.Late}
	fault, late := s.Before(call)
	switch fault {
	case buggify.Refused:
		return stream.Result{}, injected(group.ErrNoLeader)
	case buggify.Late:
		s.late.Store(int64(late))
		over, end := context.WithCancelCause(ctx)
		end(buggify.ErrInjected)
		return b.Propose(over, c)
	}
	result, err := b.Propose(ctx, c)
	s.After(call)
	if err == nil && fault != 0 {
		return stream.Result{}, injected(group.ErrUnknownOutcome)
	}
	return result, err
}

// Submitting wraps the function that replicates an entry.
func (s Seam) Submitting(submit group.Submit) group.Submit {
	return func(entry []byte) ([]stream.Result, error) {
		time.Sleep(time.Duration(s.late.Swap(0)))
		call := buggify.Call{Name: "propose an entry", Group: s.group, Possible: buggify.Refused | buggify.Unconfirmed}
		fault, _ := s.Before(call)
		if fault == buggify.Refused {
			return nil, injected(group.ErrNoLeader)
		}
		results, err := submit(entry)
		s.After(call)
		if err == nil && fault != 0 {
			return nil, injected(group.ErrUnknownOutcome)
		}
		return results, err
	}
}
