package transport

import (
	"sync"
	"time"

	"ursula/infra/rpc/transport/wire"
)

// Waiter waits for the answer to one request. Exactly one of its methods is called, once, on
// a goroutine that must not block.
type Waiter interface {
	Answered(m Message)
	// Lost is given the reason why there will be no answer.
	Lost(cause error)
}

// pending holds the requests of a connection that have no answer yet. It never uses an id
// again, so an answer that nobody waits for is a late one, and is dropped.
type pending struct {
	mu      sync.Mutex
	last    uint64
	waiters map[uint64]limited
	err     error
}

// limited is a waiter with a time limit.
type limited struct {
	Waiter
	until uint64 // tick of the connection's monitor; 0 for no limit
}

func newPending() *pending { return &pending{waiters: map[uint64]limited{}} }

// Expect returns the id of a request that is about to be sent, to whose answer w waits, for
// the timeout if that is not 0.
func (c *Conn) Expect(w Waiter, timeout time.Duration) (id uint64, err error) {
	until := uint64(0)
	if timeout > 0 {
		until = c.monitor.deadline(timeout)
	}
	return c.pending.add(w, until)
}

// Forget ends the wait for an answer. It returns false if the waiter was called, or is about
// to be.
func (c *Conn) Forget(id uint64) bool { return c.pending.claim(id) != nil }

func (p *pending) add(w Waiter, until uint64) (id uint64, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err != nil {
		return 0, p.err
	}
	p.last++
	p.waiters[p.last] = limited{w, until}
	return p.last, nil
}

func (p *pending) claim(id uint64) Waiter {
	p.mu.Lock()
	defer p.mu.Unlock()
	w := p.waiters[id].Waiter
	delete(p.waiters, id)
	return w
}

// receive hands an answer to its waiter.
func (p *pending) receive(m Message) error {
	if !m.Kind.IsAnswer() {
		return wire.ErrMalformed
	}
	if w := p.claim(m.ID); w != nil {
		w.Answered(m)
	}
	return nil
}

// expire ends the waits whose limit lies before tick.
func (p *pending) expire(tick uint64, cause error) {
	p.end(func(l limited) bool { return l.until != 0 && l.until < tick }, cause)
}

// fail ends all waits, and those to come.
func (p *pending) fail(cause error) {
	p.mu.Lock()
	p.err = unreachable(cause)
	p.mu.Unlock()
	p.end(func(limited) bool { return true }, cause)
}

func (p *pending) end(which func(limited) bool, cause error) {
	var ended []Waiter
	p.mu.Lock()
	for id, l := range p.waiters {
		if which(l) {
			ended = append(ended, l.Waiter)
			delete(p.waiters, id)
		}
	}
	p.mu.Unlock()
	for _, w := range ended {
		w.Lost(cause)
	}
}
