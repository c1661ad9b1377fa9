package clients

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"sync"
	"time"

	"ursula/integration/lib/wire"
)

// regenerator works like "regenerate this answer" in a chat. It cancels a writer whose appends have
// overtaken their predecessor, so that a server holds them. It then deletes the stream, creates it
// again, and writes with the same producer. The new stream must have only the new appends.
//
// A client cannot see that the old stream has refused an append, and one that is still on its way
// may enter the new stream. So only a round without a fault is checked.
type regenerator struct {
	baseClient
	rounds int
}

const (
	// regenerated is the number of appends in an answer.
	regenerated = 8
	// arrival is how long a cancelled writer waits for its appends to reach their stream. It is
	// well below the half second of a hold.
	arrival = 5 * think
)

// answer is one round of a regenerator.
type answer struct {
	*baseClient
	stream string
	fields []wire.Field // of both creations
}

func (r *regenerator) step(ctx context.Context) {
	defer r.pause(ctx, backoff)
	r.rounds++
	a := answer{baseClient: &r.baseClient, stream: fmt.Sprint("regenerated/", r.rounds)}
	if r.chance(3) {
		a.fields = []wire.Field{{Name: "Stream-Identity", Value: "answer"}}
	}
	settled := r.world.notes.settled()
	if !a.create(ctx) || !a.cancelWriter(ctx) || !a.succeed(ctx, r.anyNode(), "DELETE", remove(a.stream)) {
		return
	}
	settled = settled && r.world.notes.settled()
	if !a.create(ctx) || !a.write(ctx) {
		return
	}
	if settled {
		a.check(ctx)
	}
}

// succeed sends a request once, and reports whether it has succeeded. A round ends at the first
// failure, because a request of unknown outcome could take effect at any later time.
func (a *answer) succeed(ctx context.Context, node int, method string, send request) bool {
	reply, err := a.call(ctx, node, method+" "+a.stream, send)
	return err == nil && reply.OK()
}

func (a *answer) create(ctx context.Context) bool {
	return a.succeed(ctx, a.anyNode(), "PUT", func(ctx context.Context, node *wire.Client) (wire.Reply, error) {
		return node.Create(ctx, a.stream, nil, a.fields...)
	})
}

func (a *answer) append(ctx context.Context, node int, post wire.Post) bool {
	return a.succeed(ctx, node, "POST", func(ctx context.Context, node *wire.Client) (wire.Reply, error) {
		return node.Append(ctx, a.stream, post.Body, post.Fields...)
	})
}

// post returns append seq of the first or the second version of the answer.
func (a *answer) post(version, seq int) wire.Post {
	return wire.Post{Body: line(a.stream, version*regenerated+seq), Fields: wire.Producer("regenerator", 0, seq)}
}

// cancelWriter sends all appends of the first version but append 0, and closes their connections.
func (a *answer) cancelWriter(ctx context.Context) bool {
	node := a.anyNode()
	var posts []wire.Post
	for seq := 1; seq < regenerated; seq++ {
		posts = append(posts, a.post(0, seq))
	}
	writing, cancel := context.WithCancel(ctx)
	var pipelines sync.WaitGroup
	defer pipelines.Wait()
	defer cancel()
	for len(posts) > 0 {
		pipeline := posts[:1+a.random.IntN(len(posts))]
		posts = posts[len(pipeline):]
		pipelines.Go(func() { _, _ = a.world.nodes[node-1].Pipeline(writing, a.stream, pipeline) })
	}
	// The writer's appends are ahead of another one that takes the same way later.
	select {
	case <-ctx.Done():
	case <-time.After(arrival):
	}
	return a.append(ctx, node, wire.Post{Body: line(a.stream, 2*regenerated)})
}

// write writes the second version.
func (a *answer) write(ctx context.Context) bool {
	node := a.anyNode()
	for seq := range regenerated {
		if !a.append(ctx, node, a.post(1, seq)) {
			return false
		}
	}
	return true
}

func (a *answer) check(ctx context.Context) {
	reply, err := a.call(ctx, a.anyNode(), "GET "+a.stream, func(ctx context.Context, node *wire.Client) (wire.Reply, error) {
		return node.ReadAll(ctx, a.stream)
	})
	if !definite(reply, err) {
		return
	}
	var want []byte
	for seq := range regenerated {
		want = append(want, a.post(1, seq).Body...)
	}
	if reply.Status != http.StatusOK || !bytes.Equal(reply.Body, want) {
		a.world.notes.violation("a regenerated answer is not what its writer sent: %s has %v, want %q", a.stream, reply, want)
		return
	}
	a.world.notes.count(kindRegeneration)
}
