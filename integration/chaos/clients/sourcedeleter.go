package clients

import (
	"context"

	"ursula/integration/lib/linear"
	"ursula/integration/lib/wire"
)

// sourceDeleter creates a stream, writes to it, forks it and deletes it. The fork's inherited bytes
// must outlive the source.
type sourceDeleter struct {
	baseClient
	source  string
	stage   stage
	fork    *linear.Op
	from    []wire.Field
	deleted bool // at least one source is known to be deleted
}

// stage is a sourceDeleter's next step, which is retried until it gets a definite response.
type stage int

const (
	creating stage = iota
	writing
	forking
	deleting
	ending
)

func (t *sourceDeleter) unfinished() bool { return t.stage >= forking || !t.deleted }

func (t *sourceDeleter) step(ctx context.Context) {
	defer t.pause(ctx, think)
	switch t.stage {
	case creating:
		t.createSource(ctx)
	case writing:
		t.write(ctx)
	case forking:
		t.createFork(ctx)
	case deleting:
		t.deleteSource(ctx)
	case ending:
		t.deleteFork(ctx)
	}
}

func (t *sourceDeleter) createSource(ctx context.Context) {
	if t.source == "" {
		t.source = t.world.name("left")
	}
	o := &linear.Op{Stream: t.source, Kind: linear.Create}
	t.create(ctx, o)
	if answered(o) {
		t.stage = writing
	}
}

// write usually appends. Sometimes it reads the source instead, and prepares a fork at the tail.
func (t *sourceDeleter) write(ctx context.Context) {
	if !t.chance(3) {
		o := &linear.Op{Stream: t.source, Kind: linear.Append, Token: t.token(), Size: t.size()}
		t.ask(ctx, o, func(ctx context.Context, node *wire.Client) (wire.Reply, error) {
			return node.Append(ctx, o.Stream, linear.Payload(o.Token, o.Size))
		})
		return
	}
	read := &linear.Op{Stream: t.source, Kind: linear.Read}
	reply := t.ask(ctx, read, t.world.toTail(t.source, "-1"))
	if read.Outcome != linear.OK || !reply.UpToDate() || len(read.Content) == 0 || !t.world.mayFork(t.id) {
		return
	}
	t.fork = &linear.Op{
		Stream: t.world.name("heir"), Kind: linear.Create, Source: t.source, Inherits: read.Content, Base: read.Tail,
	}
	t.from, t.stage = wire.ForkOf(t.source, reply.Next(), 0), forking
}

func (t *sourceDeleter) createFork(ctx context.Context) {
	attempt := *t.fork
	t.create(ctx, &attempt, t.from...)
	if answered(&attempt) {
		t.stage = deleting
	}
}

// deleteSource deletes the source. Only then is the fork offered to the other clients.
func (t *sourceDeleter) deleteSource(ctx context.Context) {
	o := &linear.Op{Stream: t.source, Kind: linear.Delete}
	t.ask(ctx, o, func(ctx context.Context, node *wire.Client) (wire.Reply, error) {
		return node.Delete(ctx, o.Stream)
	})
	switch {
	case !answered(o):
	case t.deleted && t.chance(3):
		t.stage = ending
	default:
		t.deleted = true
		t.world.offer(t.fork.Stream)
		t.source, t.stage = "", creating
	}
}

// deleteFork reads the fork and deletes it, too, which releases the source.
func (t *sourceDeleter) deleteFork(ctx context.Context) {
	t.ask(ctx, &linear.Op{Stream: t.fork.Stream, Kind: linear.Read}, fromStart(t.fork.Stream))
	o := &linear.Op{Stream: t.fork.Stream, Kind: linear.Delete}
	t.ask(ctx, o, func(ctx context.Context, node *wire.Client) (wire.Reply, error) {
		return node.Delete(ctx, o.Stream)
	})
	if answered(o) {
		t.source, t.stage = "", creating
	}
}
