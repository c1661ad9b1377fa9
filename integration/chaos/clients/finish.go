package clients

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"ursula/integration/lib/linear"
	"ursula/integration/lib/wire"
)

var (
	errUnanswered = errors.New("the cluster is healed, and yet does not answer")
	errMissed     = errors.New("a live reader waits for what is there")
)

// Finish completes the history after the last fault: clients finish their pending operations, live
// readers catch up, and every stream is read from every node. It returns an error if the healed
// cluster does not complete this before ctx is done.
func (c *Workload) Finish(ctx context.Context) error {
	c.world.ending.Store(true)
	for _, w := range c.workers {
		if d, ok := w.(finisher); ok {
			for d.unfinished() && ctx.Err() == nil {
				d.step(ctx)
			}
			if d.unfinished() {
				return fmt.Errorf("%w: %T", errUnanswered, w)
			}
		}
	}
	if err := c.checkLiveReaders(ctx); err != nil {
		return err
	}
	return c.readFinals(ctx)
}

// checkLiveReaders appends once to each lasting stream, and checks that all live readers at its
// tail receive the append.
func (c *Workload) checkLiveReaders(ctx context.Context) error {
	ends := map[string]*atomic.Int64{}
	for _, stream := range c.world.lasting {
		ends[stream] = &atomic.Int64{}
		ends[stream].Store(1 << 60)
	}
	var readers errgroup.Group
	for _, t := range c.tailers {
		readers.Go(func() error {
			if !t.until(ctx, ends[t.tail.Stream].Load) {
				return fmt.Errorf("%w: reader %d of %s is at %s", errMissed, t.id, t.tail.Stream, t.offset)
			}
			return nil
		})
	}
	for _, stream := range c.world.lasting {
		if err := c.appendLast(ctx, stream, ends[stream]); err != nil {
			return errors.Join(err, readers.Wait())
		}
	}
	return readers.Wait()
}

// appendLast sends the last append to a stream. It first stores the expected tail in end, so that
// readers stop on receiving it.
func (c *Workload) appendLast(ctx context.Context, stream string, end *atomic.Int64) error {
	for ctx.Err() == nil {
		o := &linear.Op{Stream: stream, Kind: linear.Append, Token: c.last.token(), Size: c.last.size()}
		tail := &linear.Op{Stream: stream, Kind: linear.Head}
		c.last.ask(ctx, tail, head(stream))
		if tail.Outcome == linear.OK {
			end.Store(tail.Tail + int64(o.Size))
			c.last.send(ctx, o)
			if o.Outcome == linear.OK {
				return nil
			}
		}
		c.last.pause(ctx, retryPause)
	}
	return fmt.Errorf("%w: an append to %s", errUnanswered, stream)
}

// readFinals reads the final state of every stream and bucket from every node, and also records
// these reads as operations. Nodes may disagree if an abandoned write arrives meanwhile, so such
// streams are read again, at most once per unanswered write.
func (c *Workload) readFinals(ctx context.Context) error {
	streams := c.world.streams()
	for round := 0; len(streams) > 0; round++ {
		finals, err := c.askNodes(ctx, 1, streams)
		if err != nil {
			return err
		}
		streams = disputed(finals)
		if round >= len(c.world.notes.unanswered()) {
			streams = nil
		}
		c.world.notes.addFinals(slices.DeleteFunc(finals, func(f linear.Final) bool { return slices.Contains(streams, f.Stream) }))
	}
	var buckets errgroup.Group
	for i := range c.world.nodes {
		buckets.Go(func() error { return c.askBuckets(ctx, i+1) })
	}
	return buckets.Wait()
}

// askNodes returns the final state of the streams on the nodes from the given number on.
func (c *Workload) askNodes(ctx context.Context, firstNode int, streams []string) ([]linear.Final, error) {
	// lanes is the concurrency per node. One lane would take minutes with small pages and a slow
	// network.
	const lanes = 8
	parts := slices.Collect(slices.Chunk(streams, len(streams)/lanes+1))
	nodes := len(c.world.nodes) - firstNode + 1
	answers := make([][]linear.Final, nodes*len(parts))
	var all errgroup.Group
	for i := range answers {
		all.Go(func() (err error) {
			answers[i], err = c.askStreams(ctx, firstNode+i/len(parts), parts[i%len(parts)])
			return err
		})
	}
	err := all.Wait()
	return slices.Concat(answers...), err
}

// disputed returns the streams on whose final state the nodes disagree.
func disputed(finals []linear.Final) (streams []string) {
	first := map[string]linear.Final{}
	for _, f := range finals {
		f.Node = 0
		if one, ok := first[f.Stream]; !ok {
			first[f.Stream] = f
		} else if one != f && !slices.Contains(streams, f.Stream) {
			streams = append(streams, f.Stream)
		}
	}
	return streams
}

// Successor reads every bucket and stream from a node that was restored from the cluster's object
// store. It skips expiring streams, because a restore restarts TTLs. The self-checking clients
// repeat their last reads on that node.
func (c *Workload) Successor(ctx context.Context, url string) error {
	return c.Restored(ctx, wire.New(url))
}

// Restored is Successor for a given client.
func (c *Workload) Restored(ctx context.Context, node *wire.Client) error {
	c.world.nodes = append(c.world.nodes, node)
	lasting := slices.DeleteFunc(c.world.streams(), func(stream string) bool { return strings.HasPrefix(stream, "mayfly/") })
	finals, err := c.askNodes(ctx, len(c.world.nodes), lasting)
	c.world.notes.addRestored(finals)
	for _, w := range c.workers {
		if s, ok := w.(interface {
			reread(ctx context.Context, node int) error
		}); ok && err == nil {
			err = s.reread(ctx, len(c.world.nodes))
		}
	}
	return errors.Join(err, c.askBuckets(ctx, len(c.world.nodes)))
}

// askStreams returns the final state of the streams on one node.
func (c *Workload) askStreams(ctx context.Context, node int, streams []string) (finals []linear.Final, err error) {
	for _, stream := range streams {
		for _, path := range paths(stream) {
			o, reply, err := c.retryRead(ctx, node, linear.Op{Stream: stream, Kind: linear.Read}, readWhole(path))
			if err != nil {
				return nil, err
			}
			if o.Outcome == linear.OK && !isDocument(stream) {
				if err := checkDigest(wire.Reply{Header: reply.Header, Body: mirror(path, reply.Body)}); err != nil {
					c.world.notes.violation("%v: %v", o, err)
				}
			}
			finals = append(finals, linear.Final{
				Node: node, Stream: stream, Present: o.Outcome == linear.OK,
				Closed: o.Closed, Tail: o.Tail, Content: content(o, reply),
			})
		}
	}
	return finals, nil
}

func (c *Workload) askBuckets(ctx context.Context, node int) error {
	for _, bucket := range c.world.buckets() {
		if _, _, err := c.retryRead(ctx, node, linear.Op{Stream: bucket, Kind: linear.Head}, head(bucket)); err != nil {
			return err
		}
	}
	return nil
}

// readWhole reads a whole stream. Once the writers have stopped, its pages count as one read.
func readWhole(path string) request {
	if isDocument(path) {
		return newest(path)
	}
	return withDigest(path)
}

// retryRead retries a read until the node returns the resource or reports it absent, and records
// the result.
func (c *Workload) retryRead(ctx context.Context, node int, question linear.Op, send request) (*linear.Op, wire.Reply, error) {
	asker := baseClient{id: 1000 + node, world: c.world, random: rand.New(rand.NewPCG(0, uint64(node)))}
	for ctx.Err() == nil {
		o := question
		reply := asker.try(ctx, node, &o, send)
		if o.Outcome == linear.OK || o.Outcome == linear.Absent {
			c.world.notes.add(o)
			return &o, reply, nil
		}
		asker.pause(ctx, retryPause)
	}
	return nil, wire.Reply{}, fmt.Errorf("%w: node %d about %s", errUnanswered, node, question.Stream)
}

// content returns the body of a successful read, or "".
func content(o *linear.Op, reply wire.Reply) string {
	if o.Outcome != linear.OK {
		return ""
	}
	return string(reply.Body)
}

const (
	digest      = "Stream-Digest"
	digestStart = "Stream-Digest-Start"
)

// withDigest reads a stream page by page, and asks for its digest. It begins again if the stream
// has grown meanwhile.
func withDigest(path string) request {
	return func(ctx context.Context, node *wire.Client) (wire.Reply, error) {
		for {
			reply, err := node.ReadAll(ctx, path)
			if err != nil || !reply.OK() {
				return reply, err
			}
			head, err := node.Head(ctx, path)
			if err != nil || !head.OK() || head.Stale() {
				return head, err
			}
			if head.Next() != reply.Next() {
				continue
			}
			for _, name := range []string{digest, digestStart} {
				reply.Header.Set(name, head.Header.Get(name))
			}
			reply.Body = mirror(path, reply.Body)
			return reply, nil
		}
	}
}

var errDigest = errors.New("the digest is not that of the bytes")

// checkDigest checks a reply's Stream-Digest against its body.
func checkDigest(reply wire.Reply) error {
	start, err := wire.Position(reply.Header.Get(digestStart))
	if err != nil {
		return err
	}
	named, own := reply.Header.Get(digest), wire.Digest(reply.Body[min(start, int64(len(reply.Body))):])
	if named != own {
		return fmt.Errorf("%w: %s, and from %d on they have %s", errDigest, named, start, own)
	}
	return nil
}
