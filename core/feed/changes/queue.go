package changes

import (
	"maps"
	"sync"

	"ursula/core/stream"
)

// Queue is the queue of changed streams between the groups, which must not wait, and the goroutine that
// looks at them. It holds the path of each stream once. When it overflows, it records only that reports
// were lost. It leaves out streams outside the built-in bucket.
type Queue struct {
	limit  int
	signal chan struct{} // holds a token while the queue is not empty

	mu    sync.Mutex
	paths map[string]struct{} // streams that changed
	lost  bool                // reports were lost
	muted map[string]struct{} // streams whose reports are dropped
}

// NewQueue returns an empty queue for so many streams.
func NewQueue(limit int) *Queue {
	return &Queue{
		limit: limit, signal: make(chan struct{}, 1),
		paths: make(map[string]struct{}), muted: make(map[string]struct{}),
	}
}

// Signal receives after something was reported or lost.
func (q *Queue) Signal() <-chan struct{} { return q.signal }

// Report records events. It waits for nothing but other reports.
func (q *Queue) Report(events []stream.Event) {
	fresh := false
	q.mu.Lock()
	for i := range events {
		if name := events[i].Name; name.Bucket() == stream.DefaultBucket {
			fresh = q.note(name.Path()) || fresh
		}
	}
	q.mu.Unlock()
	if fresh {
		q.wake()
	}
}

// Add records changes of streams.
func (q *Queue) Add(paths []string) {
	fresh := false
	q.mu.Lock()
	for _, path := range paths {
		fresh = q.note(path) || fresh
	}
	q.mu.Unlock()
	if fresh {
		q.wake()
	}
}

func (q *Queue) note(path string) (fresh bool) {
	if q.lost {
		return false
	}
	if _, muted := q.muted[path]; muted {
		return false
	}
	q.paths[path] = struct{}{}
	q.lost = len(q.paths) > q.limit
	return true
}

// Lose records that reports were lost.
func (q *Queue) Lose() {
	q.mu.Lock()
	q.lost = true
	q.mu.Unlock()
	q.wake()
}

// Take empties the queue.
func (q *Queue) Take() (paths map[string]struct{}, lost bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	paths, lost = q.paths, q.lost
	q.paths, q.lost = make(map[string]struct{}), false
	return paths, lost
}

// Mute drops further reports of streams until the next Unmute.
func (q *Queue) Mute(paths map[string]struct{}) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.muted) < q.limit {
		maps.Copy(q.muted, paths)
	}
}

// Unmute ends all mutes. Call it before reading a stream: the read shows the changes
// that were not reported.
func (q *Queue) Unmute() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.muted) > 0 {
		q.muted = make(map[string]struct{})
	}
}

func (q *Queue) wake() {
	select {
	case q.signal <- struct{}{}:
	default:
	}
}
