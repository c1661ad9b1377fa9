package node

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"ursula/core/storage/vfs/faultfs"
	"ursula/integration/lib/testtier"
)

// powerCut takes the power from a node after some operation on its disk.
type powerCut struct {
	victim *peer
	group  uint32
	step   int
	rng    *rand.Rand
	cut    func() // disconnects the node from the network

	mu    sync.Mutex
	ops   []string
	first promise
	last  promise
	after *faultfs.FS // what the power cut left; nil before it
}

// promise is what a node must remember of a group, whatever else it forgets.
type promise struct {
	term, voted uint64
	vote        string
}

func promised(n *Node, group uint32) (p promise) {
	log := n.journal.logs.Log(group)
	p.term, _ = log.GetUint64([]byte("CurrentTerm"))
	p.voted, _ = log.GetUint64([]byte("LastVoteTerm"))
	vote, _ := log.Get([]byte("LastVoteCand"))
	p.vote = string(vote)
	return p
}

func (c *powerCut) observe(op faultfs.Op, name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.after != nil {
		return
	}
	c.ops = append(c.ops, fmt.Sprintf("%s %s", op, name))
	c.last = promised(c.victim.Node, c.group)
	if len(c.ops) == c.step {
		c.cut()
		c.after = c.victim.disk.CrashClone(c.rng)
	}
}

func (c *powerCut) happened() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.after != nil
}

// A group moves from a to d while clients write, and the power of one node goes after each
// operation on its disk in turn. One of a, b and c leads. The node starts again, and the move comes
// to its end: nothing is lost, or there twice, and the node knows its term and vote.
func TestCrashAtEveryStepOfAMove(t *testing.T) {
	testtier.Slow(t)
	for _, row := range []struct {
		what   string
		victim int
	}{{"the node that gets the group", 3}, {"the node that drops it", 0}, {"a node that keeps it", 1}, {"the other one", 2}} {
		t.Run(row.what, func(t *testing.T) {
			steps := 0
			for reached := true; reached && !t.Failed(); steps += testtier.Stride() {
				onMoving(t, withOneGroup, func(t *testing.T, m *moving) { reached = m.crashInMove(row.victim, steps+1) })
			}
			if steps < 10 {
				t.Errorf("only %d operations were seen", steps)
			}
			t.Logf("%d crashes", steps-1)
		})
	}
}

// crashInMove reports whether the power was cut before the move was over.
func (m *moving) crashInMove(victim, step int) bool {
	const group = 0
	from, to := m.peers[0], m.peers[3]
	name := inGroup(from.Node, group, "s")
	h := m.newHistory()
	write := h.producer(m.peers[4].Node, name) // this node has no replica, and does not crash
	for range 10 {
		write(4000)
	}
	for _, p := range m.peers[:3] {
		if err := p.group(name).Engine.Compact(m.t.Context()); err != nil {
			m.t.Fatal(err)
		}
	}
	cut := &powerCut{
		victim: m.peers[victim], group: group, step: step, rng: rand.New(rand.NewPCG(uint64(step), uint64(victim))),
		cut: func() { m.net.Isolate(m.peers[victim].id) },
	}
	cut.first = promised(cut.victim.Node, group)
	cut.last = cut.first
	cut.victim.disk.Observe(cut.observe)
	m.replace(group, from.id, to.id)
	ctx, stop := context.WithCancel(m.t.Context())
	var writing sync.WaitGroup
	writing.Go(func() {
		for ctx.Err() == nil {
			write(100)
			time.Sleep(100 * time.Millisecond) // few of the operations are its own
		}
	})
	m.carryOutOr(group, cut.happened)
	cut.victim.disk.Observe(nil)
	reached := cut.happened()
	if reached {
		m.restart(cut)
	}
	stop()
	writing.Wait()
	m.finish(group)
	m.ready()
	h.verify()
	m.wantFolders(cut.victim)
	if m.t.Failed() {
		m.t.Logf("the power was cut after %s", strings.Join(cut.ops, ", "))
	}
	return reached
}

// restart starts the victim of a power cut on what is left of its disk.
func (m *moving) restart(c *powerCut) {
	m.t.Helper()
	m.stop(c.victim)
	c.victim.disk = c.after
	m.net.Heal()
	m.start(c.victim)
	if now := promised(c.victim.Node, c.group); now.term < c.last.term || now.voted < c.last.voted ||
		now.voted == c.first.voted && now.vote != c.first.vote {
		m.t.Errorf("the node promised %+v and then %+v before the crash, and %+v after it", c.first, c.last, now)
	}
}

// carryOutOr is carryOut, but returns when the accident has happened.
func (m *moving) carryOutOr(group uint32, accident func() bool) {
	ctx, cancel := context.WithTimeout(m.t.Context(), time.Minute)
	defer cancel()
	for !accident() {
		if done, _ := m.carryOutOnce(ctx, group); done {
			return
		}
		if ctx.Err() != nil {
			m.t.Fatal("the group does not move")
		}
		time.Sleep(50 * time.Millisecond)
	}
}
