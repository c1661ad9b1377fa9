package node

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"ursula/core/replication/group"
	"ursula/core/stream"
)

// writeGate holds commands back until a node has compared itself with its object store, and
// rejects them for good once the node must stop. A nil gate admits everything.
type writeGate struct {
	decided chan struct{} // closed when the gate opens or shuts
	decide  sync.Once
	reason  atomic.Pointer[error] // why it is shut; nil if it is not
}

func newWriteGate() *writeGate { return &writeGate{decided: make(chan struct{})} }

// open admits commands, unless the gate is shut.
func (w *writeGate) open() { w.decide.Do(func() { close(w.decided) }) }

// shut rejects all further commands.
func (w *writeGate) shut(reason error) {
	w.reason.Store(&reason)
	w.open()
}

// abandon shuts the gate if it is still undecided.
func (w *writeGate) abandon() {
	w.decide.Do(func() {
		w.reason.Store(new(group.ErrShutdown))
		close(w.decided)
	})
}

// isOpen reports whether admit would return nil at once.
func (w *writeGate) isOpen() bool {
	if w == nil {
		return true
	}
	select {
	case <-w.decided:
		return w.reason.Load() == nil
	default:
		return false
	}
}

// wait returns nil once the gate is open, or the reason why it is shut.
func (w *writeGate) wait(ctx context.Context) error {
	if w == nil {
		return nil
	}
	select {
	case <-w.decided:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if reason := w.reason.Load(); reason != nil {
		return *reason
	}
	return nil
}

// admit returns nil if a command may be proposed. It waits for the decision as long as a request
// waits for an election.
func (w *writeGate) admit(ctx context.Context, c *stream.Command) error {
	if w.isOpen() || w.reason.Load() == nil && isBookkeeping(c) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, electionTimeout)
	defer cancel()
	if err := w.wait(ctx); err != nil {
		return fmt.Errorf("%w: %w", group.ErrNoLeader, err)
	}
	return nil
}

// isBookkeeping reports whether a command only changes the cluster's own records. The comparison
// with the store may need these, and the gate waits for the flusher's claim.
func isBookkeeping(c *stream.Command) bool {
	if c.Op == stream.OpFlush {
		return true
	}
	return c.Op == stream.OpMetadata && c.Metadata != nil && !slices.ContainsFunc(c.Metadata.Sets, func(s stream.MetadataSet) bool {
		return s.Key != identityKey && !strings.HasPrefix(s.Key, "cluster/")
	})
}
