//go:build !linux

package bench

import (
	"os"
	"time"
)

// preciseTimer uses Go's timers: the process widens its timer slack only on Linux.
type preciseTimer struct{ closed chan struct{} }

func newPreciseTimer() (preciseTimer, error) { return preciseTimer{make(chan struct{})}, nil }

// sleepUntil returns at the deadline, or with an error when the timer is closed.
func (t preciseTimer) sleepUntil(deadline time.Time) error {
	select {
	case <-time.After(time.Until(deadline)):
		return nil
	case <-t.closed:
		return os.ErrClosed
	}
}

func (t preciseTimer) close() { close(t.closed) }
