// Package load drives a server with workers that note what they do, for as long
// as the server lives.
//
// It owns the cast of workers (writers with and without producer headers,
// creators, closers, deleters, forkers, live readers), their seeded choices, and
// the world of streams that they share. A run ends when every worker has seen
// the server die, so that afterwards nothing is under way; the next run takes up
// the retries that were cut off.
//
// It does not judge: what was noted is for package record to compare with what
// is read. Which worker does what follows from the seed; how the workers
// interleave does not, so a seed repeats the kind of a run and not its course.
package load

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"

	"ursula/integration/crash/record"
	"ursula/integration/wire"
)

// World is the set of streams that the workers share. It is safe for
// concurrent use.
type World struct {
	client  *wire.Client
	prefix  string
	limit   int // streams that may live at a time
	writers atomic.Int64
	tally   tally

	mu   sync.Mutex
	all  []*record.Stream
	live []*record.Stream // created for certain, and nobody asked to delete them
}

// NewWorld makes an empty world on a server, whose streams' names begin with
// prefix and of which at most limit live at a time.
func NewWorld(client *wire.Client, prefix string, limit int) *World {
	return &World{client: client, prefix: prefix, limit: limit}
}

// Streams returns every stream that anyone ever tried to create.
func (w *World) Streams() []*record.Stream {
	w.mu.Lock()
	defer w.mu.Unlock()
	return append([]*record.Stream(nil), w.all...)
}

// enlist adds a stream that is about to be created.
func (w *World) enlist(inherited []byte) *record.Stream {
	w.mu.Lock()
	defer w.mu.Unlock()
	stream := record.NewStream(fmt.Sprintf("%s/%05d", w.prefix, len(w.all)), inherited)
	w.all = append(w.all, stream)
	return stream
}

func (w *World) born(stream *record.Stream) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.live = append(w.live, stream)
}

// doom takes a stream out of the living before its deletion is asked for.
func (w *World) doom(stream *record.Stream) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i, s := range w.live {
		if s == stream {
			w.live = append(w.live[:i:i], w.live[i+1:]...)
			return
		}
	}
}

// pick draws a living stream, nil when there is none.
func (w *World) pick(random *rand.Rand) *record.Stream {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.live) == 0 {
		return nil
	}
	return w.live[random.IntN(len(w.live))]
}

// room says whether another stream may live, with some places left for forks.
func (w *World) room(reserve int) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.live)+reserve < w.limit
}

// writer gives out a number under which appends are sent.
func (w *World) writer() int { return int(w.writers.Add(1)) }

// Tally counts what the server has confirmed. A run in which one of them is
// zero has proved nothing about it.
type Tally struct {
	Appends    int64 // acknowledged appends
	Recognised int64 // of which repeated, with the first try found to have succeeded
	Forks      int64
	Closures   int64
	Deletions  int64
}

type tally struct {
	appends, recognised, forks, closures, deletions atomic.Int64
}

// Tally returns the present counts.
func (w *World) Tally() Tally {
	return Tally{
		Appends:    w.tally.appends.Load(),
		Recognised: w.tally.recognised.Load(),
		Forks:      w.tally.forks.Load(),
		Closures:   w.tally.closures.Load(),
		Deletions:  w.tally.deletions.Load(),
	}
}

// worker does one request after the other. Step returns an error when the
// request got no answer: the worker then stops, and takes up the same request
// in the next run if it must.
type worker interface {
	step(ctx context.Context) error
}

// Cast is how many workers of each kind there are.
type Cast struct {
	Producers, Plain, Creators, Closers, Deleters, Forkers, Readers int
}

// Crew is a cast at work on a world.
type Crew struct {
	world   *World
	workers []worker
}

// NewCrew makes the workers of a cast, each with random choices of its own that
// follow from the seed.
func NewCrew(world *World, cast Cast, seed uint64) *Crew {
	c := &Crew{world: world}
	hire := func(count int, make func(common) worker) {
		for range count {
			random := rand.New(rand.NewPCG(seed, uint64(len(c.workers))))
			c.workers = append(c.workers, make(common{world: world, random: random}))
		}
	}
	hire(cast.Creators, func(b common) worker { return &creator{common: b, id: world.writer()} })
	hire(cast.Producers, func(b common) worker { return newProducer(b) })
	hire(cast.Plain, func(b common) worker { return &plain{common: b, id: world.writer()} })
	hire(cast.Closers, func(b common) worker { return &closer{common: b} })
	hire(cast.Deleters, func(b common) worker { return &deleter{common: b} })
	hire(cast.Forkers, func(b common) worker { return &forker{common: b} })
	hire(cast.Readers, func(b common) worker { return &reader{common: b} })
	return c
}

// Run lets everybody work until the server is dead, or ctx is done, for each of
// them. When it returns, no request is under way.
func (c *Crew) Run(ctx context.Context) {
	var group sync.WaitGroup
	for _, w := range c.workers {
		group.Go(func() {
			for ctx.Err() == nil && w.step(ctx) == nil {
			}
		})
	}
	group.Wait()
	c.world.client.Forget()
}

// Finish takes up the requests that producers and creators still owe, until
// they are answered.
func (c *Crew) Finish(ctx context.Context) error {
	for _, w := range c.workers {
		debtor, ok := w.(interface{ owes() bool })
		for ok && debtor.owes() {
			if err := w.step(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// common is what every worker has.
type common struct {
	world  *World
	random *rand.Rand
}

// chance is true once in n times.
func (c *common) chance(n int) bool { return c.random.IntN(n) == 0 }

// size draws the size of an append: mostly small, now and then large enough to
// move segments and the hot budget along.
func (c *common) size() int {
	if c.chance(20) {
		return 8_000 + c.random.IntN(56_000)
	}
	return 30 + c.random.IntN(500)
}

// refused says that a request was turned down for certain.
func refused(reply wire.Reply) bool { return !reply.OK() && !reply.Unsure() }
