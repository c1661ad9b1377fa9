package enginetest

import (
	"fmt"
	"strings"
	"sync"

	"ursula/core/replication/group/grouptest"
)

// Watcher records leadership, and what was applied when it came.
type Watcher struct {
	grouptest.Recorder
	hold chan struct{} // if not nil, news of leadership wait until it is closed
	mu   sync.Mutex
	news []string
}

// Led implements group.Observer.
func (w *Watcher) Led(leads bool) {
	events, _ := w.Seen()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.news = append(w.news, fmt.Sprintf("leads=%v after %d events", leads, len(events)))
	if w.hold != nil {
		<-w.hold
	}
}

// Leaderships describes the changes of leadership so far.
func (w *Watcher) Leaderships() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return strings.Join(w.news, ", ")
}
