package node

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"ursula/integration/chaos/clients"
	"ursula/integration/lib/linear"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

// anyNode returns one that runs at the moment.
func (m *moving) anyNode(rng *rand.Rand) *Node {
	for {
		if n := m.running[rng.IntN(len(m.running))].Load(); n != nil {
			return n
		}
		time.Sleep(time.Millisecond)
	}
}

// load has a writer and two readers for a stream of each group while test runs, and checks their
// history. Each request goes to a random node. Unless the clients are patient, no request may fail
// or take long.
func (m *moving) load(seed uint64, patient bool, test func()) {
	m.t.Helper()
	ctx, stop := context.WithCancel(m.t.Context())
	defer stop()
	var running sync.WaitGroup
	h := m.newHistory()
	run := func(id uint32, request func(*clients.Client)) {
		rng := rand.New(rand.NewPCG(seed, uint64(id)))
		client := h.Client(func() *wire.Client { return h.wire(m.anyNode(rng)) })
		running.Go(func() {
			for ctx.Err() == nil {
				request(client)
				time.Sleep(time.Duration(rng.Int64N(int64(20 * time.Millisecond))))
			}
		})
	}
	var names []string
	for g := range uint32(movingGroups) {
		name := h.create(m.peers[0].Node, inGroup(m.peers[0].Node, g, "load"))
		names = append(names, name)
		run(g, func(c *clients.Client) {
			if !patient && g%2 == 1 {
				_, _ = c.Append(ctx, name, linear.MinSize) // the history has the answer
			} else if err := c.Produce(ctx, name, linear.MinSize); err != nil && ctx.Err() == nil {
				m.t.Error(err)
			}
		})
		for r := range uint32(2) {
			run(100*(r+1)+g, func(c *clients.Client) { _, _ = c.Head(ctx, name) })
		}
	}
	test()
	stop()
	running.Wait()
	for _, name := range names {
		m.wantService(h.Ops(), name, patient)
	}
	h.verify()
}

// wantService checks how the requests for a stream were answered.
func (m *moving) wantService(ops []linear.Op, name string, patient bool) {
	m.t.Helper()
	done := map[linear.Kind]int{}
	for _, o := range ops {
		if o.Stream != name {
			continue
		}
		ok := o.Outcome == linear.OK || o.Outcome == linear.Repeated
		if ok {
			done[o.Kind]++
		}
		if !patient && (!ok || o.Returned-o.Invoked > time.Second) {
			m.t.Errorf("a request failed or took long: %v: %s", &o, o.Note)
		}
	}
	if done[linear.Append] < 50 || done[linear.Head] < 100 {
		m.t.Errorf("%s: %v proves little", name, done)
	}
}

// Clients notice nothing of groups that move: no request fails, and none waits for long.
func TestClientsNoticeNoMoves(t *testing.T) {
	testtier.Slow(t)
	for seed := range testtier.Seeds(2) {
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

// Groups move, nodes lose power, links fail and leaderships change, all at random, while clients
// write and read. Reads are linearizable, and everything acknowledged is there once.
func TestMovesAmongFaults(t *testing.T) {
	testtier.Slow(t)
	for seed := range testtier.Seeds(4) {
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
