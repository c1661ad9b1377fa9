package clients

import (
	"context"
	"sync"
	"time"
)

// pace limits the load, so that a long simulated run spends its requests around the faults.
type pace struct {
	quiet time.Duration // see Options.Quiet

	mu    sync.Mutex
	steps int           // left in the current burst
	wake  chan struct{} // closed when the next burst begins
}

// Burst lets the clients take that many steps, in total, at full speed.
func (c *Crowd) Burst(steps int) {
	p := &c.world.pace
	p.mu.Lock()
	defer p.mu.Unlock()
	close(p.wake)
	p.steps, p.wake = steps, make(chan struct{})
}

// take uses up one step of the current burst, if there is one.
func (p *pace) take() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.steps = max(p.steps-1, -1)
	return p.steps >= 0
}

func (p *pace) nextBurst() <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.wake
}

func (p *person) rest(ctx context.Context) {
	pace := &p.world.pace
	if pace.quiet == 0 || p.chance(p.idle) && pace.take() {
		return
	}
	due := time.NewTimer(time.Duration(p.random.Int64N(int64(2*pace.quiet) * int64(p.idle))))
	defer due.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-due.C:
			return
		case <-pace.nextBurst():
			if p.pause(ctx, think); p.chance(p.idle) && pace.take() {
				return
			}
		}
	}
}
