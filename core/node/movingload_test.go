package node

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ursula/core/stream"
	"ursula/integration/scenario"
)

// client appends numbered records to a stream of its own, and others read it. The stream is a register that only grows:
// a read must not show less than was acknowledged before it began, nor more than was begun before it ended.
type client struct {
	*moving
	name                stream.Name
	acknowledged, begun atomic.Uint64
	reads               atomic.Uint64
	longest             atomic.Int64 // time that a request took
	patient             bool         // requests may fail
}

// node is one that runs at the moment.
func (c *client) node(rng *rand.Rand) *Node {
	for {
		if n := c.running[rng.IntN(len(c.running))].Load(); n != nil {
			return n
		}
		time.Sleep(time.Millisecond)
	}
}

// write appends until ctx ends, each time through another node. A producer repeats what was not acknowledged.
func (c *client) write(ctx context.Context, rng *rand.Rand, producer string) {
	for i := uint64(0); ctx.Err() == nil; {
		c.begun.Store(i + 1)
		command := addition(c.name, octets, []byte{byte('0' + i%10)})
		command.Producer = stream.Producer{ID: producer, Seq: i}
		if producer == "" {
			command.Producer = stream.Producer{}
		}
		if c.took("append", func(ctx context.Context) error {
			_, err := c.node(rng).Append(ctx, command)
			return err
		}) {
			i++
			c.acknowledged.Store(i)
		}
		time.Sleep(time.Duration(rng.Int64N(int64(20 * time.Millisecond))))
	}
}

// took reports whether a request succeeded.
func (c *client) took(what string, request func(context.Context) error) bool {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	began := time.Now()
	err := request(ctx)
	if err != nil && !c.patient {
		c.t.Errorf("%v: %s to %s after %v: %v", time.Now().Format("05.000"), what, c.name, time.Since(began), err)
	}
	if took := int64(time.Since(began)); took > c.longest.Load() {
		c.longest.Store(took)
	}
	return err == nil
}

func (c *client) read(ctx context.Context, rng *rand.Rand) {
	for ctx.Err() == nil {
		before := c.acknowledged.Load()
		var info stream.Info
		if c.took("read", func(ctx context.Context) (err error) {
			info, err = c.node(rng).Head(ctx, c.name)
			return err
		}) {
			c.reads.Add(1)
			if info.Tail < before || info.Tail > c.begun.Load() {
				c.t.Errorf("%v: %s shows %d of %d acknowledged", time.Now().Format("05.000"), c.name, info.Tail, before)
			}
		}
		time.Sleep(time.Duration(rng.Int64N(int64(20 * time.Millisecond))))
	}
}

// load has a client for each group while test runs, and checks in the end what they wrote.
func (m *moving) load(seed uint64, patient bool, test func()) {
	m.t.Helper()
	ctx, stop := context.WithCancel(m.t.Context())
	var running sync.WaitGroup
	var clients []*client
	for g := range uint32(movingGroups) {
		c := &client{moving: m, name: inGroup(m.peers[0].Node, g, "load"), patient: patient}
		mustCreate(m.t, m.peers[0].Node, creation(c.name, octets))
		clients = append(clients, c)
		producer := ""
		if patient || g%2 == 0 {
			producer = "p"
		}
		running.Go(func() { c.write(ctx, rand.New(rand.NewPCG(seed, uint64(g))), producer) })
		for r := range uint64(2) {
			running.Go(func() { c.read(ctx, rand.New(rand.NewPCG(seed, 100*(r+1)+uint64(g)))) })
		}
	}
	test()
	stop()
	running.Wait()
	for _, c := range clients {
		c.check()
	}
}

func (c *client) check() {
	c.t.Helper()
	var want strings.Builder
	for i := range c.acknowledged.Load() {
		fmt.Fprint(&want, i%10)
	}
	c.wantContent(c.name, want.String())
	if c.acknowledged.Load() < 50 || c.reads.Load() < 100 {
		c.t.Errorf("%d appends and %d reads prove little", c.acknowledged.Load(), c.reads.Load())
	}
	longest := time.Duration(c.longest.Load())
	if !c.patient && longest > time.Second {
		c.t.Errorf("a request for %s took %v", c.name, longest)
	}
	c.t.Logf("%s: %d appends, %d reads, the longest took %v", c.name, c.acknowledged.Load(), c.reads.Load(), longest)
}

// Clients notice nothing of groups that move: no request fails, and none waits for long.
func TestClientsNoticeNoMoves(t *testing.T) {
	for seed := range scenario.Seeds(2) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			onMoving(t, nil, func(t *testing.T, m *moving) {
				rng := rand.New(rand.NewPCG(seed, 7))
				m.load(seed, false, func() {
					for range 12 {
						g := uint32(rng.IntN(movingGroups))
						from, to := m.list(g), m.outside(g)
						m.move(g, from[rng.IntN(len(from))], to[rng.IntN(len(to))])
						time.Sleep(time.Duration(rng.Int64N(int64(time.Second))))
					}
				})
			})
		})
	}
}

// Groups move, nodes lose power, links fail and leaderships change, all at random, while clients write and read. Reads are
// linearizable, and everything acknowledged is there once.
func TestMovesAmongFaults(t *testing.T) {
	for seed := range scenario.Seeds(4) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			onMoving(t, nil, func(t *testing.T, m *moving) {
				d := &disturbance{moving: m, rng: rand.New(rand.NewPCG(seed, 8))}
				m.load(seed, true, func() {
					for range 15 {
						d.disturb()
						time.Sleep(time.Duration(d.rng.Int64N(int64(3 * time.Second))))
					}
					d.end()
				})
			})
		})
	}
}

// disturbance is what goes wrong.
type disturbance struct {
	*moving
	rng *rand.Rand
}

func (d *disturbance) disturb() {
	g, p := uint32(d.rng.IntN(movingGroups)), d.peers[d.rng.IntN(len(d.peers))]
	what := d.rng.IntN(8)
	d.t.Logf("%v: %d with group %d and node %s", time.Now().Format("05.000"), what, g, p.id)
	switch what {
	case 0:
		d.net.Isolate(p.id)
	case 1:
		d.net.Cut(func(from, _ string) bool { return from == p.id })
	case 2:
		d.net.Heal()
	case 3:
		d.restart(p)
	default:
		from, to := d.list(g), d.outside(g)
		d.replace(g, from[d.rng.IntN(len(from))], to[d.rng.IntN(len(to))])
		ctx, cancel := context.WithTimeout(d.t.Context(), time.Duration(d.rng.Int64N(int64(5*time.Second))))
		_ = d.carryOut(ctx, g) // or a part of it
		cancel()
	}
}

// restart takes the power from a node for a moment.
func (d *disturbance) restart(p *peer) {
	i := slices.Index(d.peers, p)
	d.running[i].Store(nil)
	d.crash(p, d.rng)
	d.start(p)
	d.running[i].Store(p.Node)
}

// end has everything work again, and all groups where they are to be.
func (d *disturbance) end() {
	d.net.Heal()
	for g := range uint32(movingGroups) {
		d.finish(g)
	}
	d.ready()
}
