package changes

import (
	"context"
	"time"
)

const (
	maxNews     = 1 << 10               // paths in a message
	newsPause   = 25 * time.Millisecond // between two messages to a node, so that changes share them
	retryPause  = time.Second           // after one that did not arrive
	newsTimeout = 5 * time.Second       // of a message
)

func (r *recipient) waits() bool { return r.lost || len(r.changed) > 0 }

func (r *recipient) add(path string) {
	if r.changed[path] = struct{}{}; len(r.changed) > maxChanged {
		clear(r.changed)
		r.lost = true
	}
}

// inform tells a node until it knows everything.
func (t *Teller) inform(ctx context.Context, to *recipient) {
	for {
		news, ok := t.take(to)
		if !ok {
			return
		}
		pause := newsPause
		if t.send(ctx, to.node, news) != nil {
			t.putBack(to, news)
			pause = retryPause
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
	}
}

func (t *Teller) send(ctx context.Context, node string, news News) error {
	ctx, cancel := context.WithTimeout(ctx, newsTimeout)
	defer cancel()
	return t.tell(ctx, node, news)
}

// take returns the next message for a node. Without one the node's turn ends.
func (t *Teller) take(to *recipient) (n News, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if to.busy = to.waits() && !to.gone; !to.busy {
		return n, false
	}
	n.Lost, to.lost = to.lost, false
	for path := range to.changed {
		if len(n.Paths) == maxNews {
			break
		}
		n.Paths = append(n.Paths, path)
		delete(to.changed, path)
	}
	return n, true
}

func (t *Teller) putBack(to *recipient, n News) {
	t.mu.Lock()
	defer t.mu.Unlock()
	to.lost = to.lost || n.Lost
	for _, path := range n.Paths {
		to.add(path)
	}
}
