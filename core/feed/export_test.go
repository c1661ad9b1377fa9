package feed

import (
	"ursula/core/stream"
)

const (
	MaxReadData       = maxReadData
	MaxKeys           = maxKeys
	MaxSessionChanges = maxSessionChanges
)

// OnWatch replaces the hook that a Feed sets.
func (h *Hub) OnWatch(f func(name stream.Name, watched bool)) { h.onWatch = f }

// Sessions returns the number of processes for which the feed records changes.
func (f *Feed) Sessions() int {
	f.source.mu.Lock()
	defer f.source.mu.Unlock()
	return len(f.source.sessions)
}
