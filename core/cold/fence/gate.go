package fence

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"ursula/core/replication/group"
	"ursula/core/stream"
)

// admitTimeout is how long a command waits for the Gate to open. It equals the time that a command waits for a leader
// election.
const admitTimeout = 10 * time.Second

// Gate blocks commands until a node has compared its state with the object store, and rejects them permanently once the
// node must stop. A nil Gate admits everything.
type Gate struct {
	decided chan struct{} // closed when the gate opens or shuts
	decide  sync.Once
	reason  atomic.Pointer[error] // why it is shut; nil if it is not
}

func newGate() *Gate { return &Gate{decided: make(chan struct{})} }

// open lets commands pass, unless the gate has been shut permanently.
func (g *Gate) open() { g.decide.Do(func() { close(g.decided) }) }

// shut rejects all further commands.
func (g *Gate) shut(reason error) {
	g.reason.Store(&reason)
	g.open()
}

// abandon shuts the gate if it has been neither opened nor shut yet.
func (g *Gate) abandon() {
	g.decide.Do(func() {
		g.reason.Store(new(group.ErrShutdown))
		close(g.decided)
	})
}

// IsOpen reports whether Admit would return nil at once.
func (g *Gate) IsOpen() bool {
	if g == nil {
		return true
	}
	select {
	case <-g.decided:
		return g.reason.Load() == nil
	default:
		return false
	}
}

// Wait blocks until the gate opens or shuts, or ctx is done. It returns nil if the gate is open. If the gate is shut,
// it returns the reason why the node must not serve.
//
// The gate normally opens once the node has compared its state with the object store. It also opens if the node has to
// serve without that check, for example because the store is unreachable.
func (g *Gate) Wait(ctx context.Context) error {
	if g == nil {
		return nil
	}
	select {
	case <-g.decided:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if reason := g.reason.Load(); reason != nil {
		return *reason
	}
	return nil
}

// Admit returns nil if a command may be proposed.
func (g *Gate) Admit(ctx context.Context, c *stream.Command) error {
	if g.IsOpen() || g.reason.Load() == nil && isBookkeeping(c) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, admitTimeout)
	defer cancel()
	if err := g.Wait(ctx); err != nil {
		return fmt.Errorf("%w: %w", group.ErrNoLeader, err)
	}
	return nil
}

// isBookkeeping reports whether a command changes only the cluster's internal records. Such commands may be proposed
// before the gate opens, or the node could deadlock while it starts. The gate opens only after the node has compared
// its state with the store and has claimed the root. Both steps may need to commit such commands.
func isBookkeeping(c *stream.Command) bool {
	if c.Op == stream.OpFlush {
		return true
	}
	return c.Op == stream.OpMetadata && c.Metadata != nil && !slices.ContainsFunc(c.Metadata.Sets, func(s stream.MetadataSet) bool {
		return s.Key != IdentityKey && !strings.HasPrefix(s.Key, "cluster/")
	})
}
