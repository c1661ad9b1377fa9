package feed

import (
	"sync"
	"sync/atomic"

	"ursula/core/stream"
)

// Entry is an event in a topic's window, with an encoding that its readers share. It
// may be used concurrently, and stays valid after the window has dropped it.
type Entry struct {
	stream.Event

	mu     sync.Mutex
	shared atomic.Value
}

// Shared returns the result of encode for the event. It calls the encode of the first
// caller, once, and returns the same value to all. The results of all encodes must have
// the same type.
func (e *Entry) Shared(encode func(*stream.Event) any) any {
	if v := e.shared.Load(); v != nil {
		return v
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if v := e.shared.Load(); v != nil {
		return v
	}
	v := encode(&e.Event)
	e.shared.Store(v)
	return v
}
