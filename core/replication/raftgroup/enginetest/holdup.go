package enginetest

import (
	"sync/atomic"
)

// Holdup blocks the first goroutine that passes after it is armed, until it is released.
type Holdup struct {
	Armed             atomic.Bool
	Reached, Released chan struct{}
}

// NewHoldup returns a Holdup that is not armed.
func NewHoldup() *Holdup { return &Holdup{Reached: make(chan struct{}), Released: make(chan struct{})} }

// Pass blocks until the release, if the Holdup is armed.
func (h *Holdup) Pass() {
	if h.Armed.CompareAndSwap(true, false) {
		close(h.Reached)
		<-h.Released
	}
}
