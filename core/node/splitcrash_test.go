package node

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"ursula/core/routing"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// A group splits while clients write to the parent and the child, and the power of one node goes
// after each operation on its disk in turn. The node starts again, and the split comes to its end:
// nothing is lost, or there twice.
func TestCrashAtEveryStepOfASplit(t *testing.T) {
	testtier.Slow(t)
	for _, leads := range []bool{true, false} {
		t.Run(fmt.Sprintf("leader=%v", leads), func(t *testing.T) {
			steps := 0
			for reached := true; reached && !t.Failed(); steps += testtier.Stride() {
				onMoving(t, withOneGroup, func(t *testing.T, m *moving) { reached = m.crashInSplit(leads, steps+1) })
			}
			if steps < 10 {
				t.Errorf("only %d operations were seen", steps)
			}
			t.Logf("%d crashes", steps-1)
		})
	}
}

// crashInSplit reports whether the power was cut before the split was over.
func (m *moving) crashInSplit(leads bool, step int) bool {
	victim := m.peers[slices.IndexFunc(m.peers[:3], func(p *peer) bool { return p.groups.Leads(0) == leads })]
	outside := m.peers[4].Node // this node has no replica, and does not crash
	h := m.newHistory()
	var writers []func(size int)
	for _, name := range splitStreams() {
		writers = append(writers, h.producer(outside, name))
	}
	cut := &powerCut{
		victim: victim, step: step, rng: rand.New(rand.NewPCG(uint64(step), 13)), cut: func() { m.net.Isolate(victim.id) },
	}
	cut.first = promised(victim.Node, 0)
	cut.last = cut.first
	victim.disk.Observe(cut.observe)
	ctx, stop := context.WithCancel(m.t.Context())
	var writing sync.WaitGroup
	for _, write := range writers {
		writing.Go(func() {
			for ctx.Err() == nil {
				write(100)
				time.Sleep(200 * time.Millisecond) // few of the operations are theirs
			}
		})
	}
	writing.Go(func() {
		for _, err := outside.Splitter().Split(ctx, 0, false); err != nil && outside.Groups() == 1; _, err = outside.Splitter().Split(ctx, 0, false) {
			time.Sleep(time.Second)
		}
	})
	m.await("the split", func() bool { return cut.happened() || m.hasSplit() })
	victim.disk.Observe(nil)
	reached := cut.happened()
	if reached {
		m.restart(cut)
		m.await("the split after a crash", m.hasSplit)
	}
	stop()
	writing.Wait()
	m.ready()
	for _, write := range writers {
		write(100)
	}
	h.verify()
	if m.t.Failed() {
		m.t.Logf("the power was cut after %s", strings.Join(cut.ops, ", "))
	}
	return reached
}

// splitStreams are two streams of the first group, of which its first split gives one away.
func splitStreams() (names [2]stream.Name) {
	reserved, _, _ := routing.NewMap(1).Reserve(0, false) // it has all slots
	split := reserved.Split(0)
	for i := 0; names[0] == "" || names[1] == ""; i++ {
		name := stream.Name(fmt.Sprint("v1/s", i))
		names[split.Group(name)] = name
	}
	return names
}

// hasSplit reports whether the first group has split, and forgotten the state of the new one.
func (m *moving) hasSplit() bool {
	return slices.ContainsFunc(m.peers, func(p *peer) bool {
		return p.Node != nil && p.groups.Leads(0) && p.host.slots.HasSplit(0, 1) && p.groups.Get(0).Engine.Replica().Child() == nil
	})
}

func (m *moving) await(what string, happened func() bool) {
	m.t.Helper()
	for begin := time.Now(); !happened(); time.Sleep(10 * time.Millisecond) {
		if time.Since(begin) > time.Minute {
			m.t.Fatalf("%s does not come", what)
		}
	}
}
