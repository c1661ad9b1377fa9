package clients

import (
	"context"

	"ursula/integration/linear"
	"ursula/integration/wire"
)

// tenant makes and deletes a bucket, and streams in it. Tenants share it, so that one deletes what others fill.
type tenant struct{ person }

func (t *tenant) step(ctx context.Context) {
	defer t.pause(ctx, 5*think)
	bucket, streams := t.world.bucket()
	if t.chance(6) {
		name := append(streams, bucket)[t.random.IntN(len(streams)+1)]
		t.list(ctx, name, name)
		return
	}
	if t.chance(2) {
		o := &linear.Op{Stream: bucket, Kind: linear.Create}
		if t.chance(2) {
			o.Kind = linear.Delete
		}
		t.change(ctx, o)
		return
	}
	o := &linear.Op{Stream: streams[t.random.IntN(len(streams))], Kind: linear.Delete}
	switch t.random.IntN(4) { // half of them deletions, so that the bucket is empty now and then
	case 0:
		o.Kind = linear.Create
	case 1:
		o.Kind, o.Token, o.Size = linear.Append, t.token(), t.size()
	}
	t.change(ctx, o)
}

func (t *tenant) change(ctx context.Context, o *linear.Op) {
	t.ask(ctx, o, func(ctx context.Context, node *wire.Client) (wire.Reply, error) {
		switch o.Kind {
		case linear.Create:
			return node.Create(ctx, o.Stream, nil)
		case linear.Append:
			return node.Append(ctx, o.Stream, linear.Payload(o.Token, o.Size))
		}
		return node.Delete(ctx, o.Stream)
	})
}
