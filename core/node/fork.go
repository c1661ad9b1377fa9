package node

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	"ursula/core/replication/forward"
	"ursula/core/replication/group"
	"ursula/core/stream"
)

func (n *Node) exists(ctx context.Context, name stream.Name) (bool, error) {
	_, err := n.Head(ctx, name)
	if errors.Is(err, stream.ErrNotFound) {
		return false, nil
	}
	return err == nil || errors.Is(err, stream.ErrGone), unless(err, stream.ErrGone)
}

func unless(err, expected error) error {
	if errors.Is(err, expected) {
		return nil
	}
	return err
}

// resolveFork settles what a request to make a fork left to the source, unless
// there is a stream already that the request can only confirm. It returns how many bytes of the source's snapshot
// came to the command; they count as arriving until the caller takes them out again.
func (n *Node) resolveFork(ctx context.Context, c *stream.Command) (inherited int64, err error) {
	if c.Fork == nil {
		return 0, nil
	}
	if exists, err := n.exists(ctx, c.Name); exists || err != nil {
		return 0, err
	}
	source, err := n.followSource(ctx, c)
	if err != nil {
		return 0, err
	}
	return n.inheritSnapshot(ctx, c, &source)
}

// followSource fills in what depends on the source: the content type, the
// expiry, and the position at which the fork diverges. It returns the source.
func (n *Node) followSource(ctx context.Context, c *stream.Command) (source stream.Info, err error) {
	source, err = n.Head(ctx, c.Fork.Source)
	switch {
	case errors.Is(err, stream.ErrGone):
		return source, stream.ErrForkConflict
	case err != nil:
		return source, err
	case c.ContentType != "" && stream.MediaType(c.ContentType) != stream.MediaType(source.ContentType):
		return source, stream.ContentTypeMismatch(c.ContentType, source.ContentType)
	}
	if c.ContentType == "" {
		if c.ContentType = source.ContentType; source.JSON && len(c.Data) > 0 {
			if c.Data, err = stream.FrameJSON(nil, c.Data, true); err != nil {
				return source, err
			}
		}
	}
	if c.Fork.Inherits {
		c.Expiry = source.Expiry
	}
	c.Fork.Ref = rand.Text()
	at, err := n.divergence(ctx, c.Fork, source)
	switch {
	case errors.Is(err, stream.ErrForeignOffset): // the request is wrong, not the stream that it is to make
		return source, fmt.Errorf("%w: %w", stream.ErrOffset, err)
	case err != nil:
		return source, err
	}
	if err := c.Diverge(&source, at); err != nil {
		return source, err
	}
	return source, n.countBefore(ctx, c, &source)
}

// driveFork takes a pending fork from its source's consent to visibility, or
// takes it back when the source refuses. That is done where the fork's group is
// led, so that one process at a time drives it. It returns stream.ErrPending if a fork across buckets has more to copy.
func (n *Node) driveFork(ctx context.Context, name stream.Name, f *stream.Fork) (stream.Result, error) {
	return find(ctx, n, n.groupNow(name), func(g *nodeGroup) (stream.Result, error) { return g.driveFork(ctx, name, f) })
}

func (g *nodeGroup) driveFork(ctx context.Context, name stream.Name, f *stream.Fork) (stream.Result, error) {
	n := g.node
	if g.remote != nil {
		return answer(g.remote.Drive(ctx, name, f))
	}
	if e, ok := g.engine.(*forward.Engine); ok && !e.Leads() {
		return answer(e.Drive(ctx, name, f))
	}
	end, err := n.drives.begin(ctx, name)
	if err != nil {
		return stream.Result{}, unavailable(fmt.Errorf("%w: %w", group.ErrUnknownOutcome, err))
	}
	defer end()
	result, err := g.drive(ctx, name, f)
	if errors.Is(err, stream.ErrPending) {
		n.forks.wake(g)
	} else if err != nil {
		n.forks.wakeLater(g)
	}
	return result, err
}

func (g *nodeGroup) drive(ctx context.Context, name stream.Name, f *stream.Fork) (stream.Result, error) {
	n := g.node
	granted, err := g.retain(ctx, name, f)
	if err != nil {
		return granted, unavailable(err)
	}
	if granted.Err == nil && f.Foreign(name) && max(g.level(), n.clusterLevel()) >= 2 {
		return forkCopier{g, name, f}.turn(ctx)
	}
	next := stream.Command{Op: stream.OpActivate, Name: name, Ref: f.Ref}
	if granted.Err != nil {
		next.Op = stream.OpAbandon
	}
	result, err := n.propose(ctx, g.id, &next)
	switch {
	case err != nil:
		return result, unavailable(err)
	case granted.Err != nil:
		return result, granted.Err
	case errors.Is(result.Err, stream.ErrNotFound):
		return result, n.undo(ctx, f)
	case result.Err != nil:
		return result, result.Err
	}
	n.expiry.expect(result.Info.Expiry, n.now())
	return result, nil
}

// undo gives back the reference that a driver took who was late: another one had
// brought the fork to its end, and it is deleted already.
func (n *Node) undo(ctx context.Context, f *stream.Fork) error {
	if err := n.release(ctx, f); err != nil {
		return unavailable(err)
	}
	return stream.ErrNotFound
}

// release gives back a fork's reference to its source. Releasing it again changes nothing.
func (n *Node) release(ctx context.Context, f *stream.Fork) error {
	source := n.group(f.Source)
	err := source.carryOut(ctx, &stream.Command{Op: stream.OpRelease, Name: f.Source, ID: f.SourceID, Ref: f.Ref})
	if err == nil {
		n.released(source)
	}
	return err
}

// retain asks the source for the reference, unless the fork is pending no more:
// then it has the reference, or has given it back already.
func (g *nodeGroup) retain(ctx context.Context, name stream.Name, f *stream.Fork) (stream.Result, error) {
	if g.remote != nil {
		return stream.Result{}, errNotHere // the leader completes the fork
	}
	if err := g.confirm(ctx); err != nil { // a replica that is behind knows of no fork
		return stream.Result{}, err
	}
	var pending *stream.Fork
	var moved error
	var first stream.Mark
	g.engine.Replica().View(func(m *stream.Machine) {
		pending, first, moved = m.PendingForks()[name], m.First(name), m.CheckName(name)
	})
	if moved != nil {
		return stream.Result{}, moved
	}
	if pending == nil || pending.Ref != f.Ref {
		return stream.Result{}, nil
	}
	return g.node.propose(ctx, g.node.groupOf(f.Source), &stream.Command{
		Op: stream.OpRetain, Name: f.Source, ID: f.SourceID, At: f.At, Ref: f.Ref, First: first,
	})
}
