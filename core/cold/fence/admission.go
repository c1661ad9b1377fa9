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

// admitTimeout is how long Admit waits for the Admission to open. It equals the time that a command
// waits for its group to elect a leader.
const admitTimeout = 10 * time.Second

// Admission decides whether a node may propose commands. It has three states:
//   - Undecided, at startup: commands wait while the node compares its state with the object store.
//   - Open: commands pass.
//   - Shut: commands are rejected, because the node must stop. This state is permanent.
//
// A nil Admission is always open.
type Admission struct {
	decided chan struct{} // closed when it opens or shuts
	decide  sync.Once
	reason  atomic.Pointer[error] // why it is shut; nil if it is not
}

func newAdmission() *Admission { return &Admission{decided: make(chan struct{})} }

// open opens an undecided Admission. An Admission that is shut stays shut.
func (g *Admission) open() { g.decide.Do(func() { close(g.decided) }) }

// shut rejects all further commands.
func (g *Admission) shut(reason error) {
	g.reason.Store(&reason)
	g.open()
}

// abandon shuts the Admission if it is still undecided, so that waiting commands fail. Guard.Run
// calls it before returning, because nothing would open the Admission after that.
func (g *Admission) abandon() {
	g.decide.Do(func() {
		g.reason.Store(new(group.ErrShutdown))
		close(g.decided)
	})
}

// IsOpen reports whether the Admission is open, so that every command passes without waiting.
func (g *Admission) IsOpen() bool {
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

// Wait blocks until the Admission opens or shuts, or ctx is done. It returns nil if the Admission
// is open. If the Admission is shut, it returns the reason why the node must not serve.
//
// The Admission normally opens once the node has compared its state with the object store. It also
// opens if the node has to serve without that check, for example because the store is unreachable.
func (g *Admission) Wait(ctx context.Context) error {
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

// Admit returns nil if a command may be proposed. While the Admission is undecided, bookkeeping
// commands pass at once (see isBookkeeping), and all others wait for up to admitTimeout.
func (g *Admission) Admit(ctx context.Context, c *stream.Command) error {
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

// isBookkeeping reports whether a command leaves everything that clients see unchanged. There are
// two kinds:
//   - flushes, which only record where bytes are stored;
//   - metadata commands that set only the cluster's identity, or keys that begin with "cluster/".
//
// Such commands must pass while the Admission is undecided, or the node could deadlock at startup.
// The Admission normally opens only after the node has compared its state with the store and has
// taken over the writing of a group's checkpoints (see manifest.Writer.Claim). Both steps may need
// to commit such commands.
func isBookkeeping(c *stream.Command) bool {
	if c.Op == stream.OpFlush {
		return true
	}
	return c.Op == stream.OpMetadata && c.Metadata != nil && !slices.ContainsFunc(c.Metadata.Sets, func(s stream.MetadataSet) bool {
		return s.Key != IdentityKey && !strings.HasPrefix(s.Key, "cluster/")
	})
}
