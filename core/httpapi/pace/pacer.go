package pace

import (
	"container/list"
	"sync"
	"time"
)

// Pacer applies limits to the bodies of one or several servers, and bounds how many of them
// the servers wait for. Above the bound it interrupts the body that has been waited for
// longest, so that silent clients do not keep others from being served.
type Pacer struct {
	limits Limits
	most   int

	mu      sync.Mutex
	awaited list.List // of Interrupter, in the order of Await
}

// Interrupter is a body whose reads another goroutine can end. Interrupt must not block.
type Interrupter interface{ Interrupt() }

// New returns a pacer for up to most bodies at a time; 0: any number.
func New(limits Limits, most int) *Pacer { return &Pacer{limits: limits, most: most} }

// Begin returns the deadline of a body that begins now.
func (p *Pacer) Begin(now time.Time) Deadline { return Begin(p.limits, now) }

// Await records that a goroutine waits for more of b, which may be interrupted until the
// matching Done.
func (p *Pacer) Await(b Interrupter) *list.Element {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.most > 0 && p.awaited.Len() >= p.most {
		p.awaited.Remove(p.awaited.Front()).(Interrupter).Interrupt()
	}
	return p.awaited.PushBack(b)
}

// Done ends a wait.
func (p *Pacer) Done(e *list.Element) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.awaited.Remove(e)
}
