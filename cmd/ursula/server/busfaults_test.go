package server

import (
	"testing"
	"time"

	"ursula/core/stream"
)

// The tests have three servers in one process, and break the bus of tail events while
// all else between them works. Readers at every node, of whom two nodes' follow, must get
// every message once, in order and soon, because their own replicas tell them.

// The same holds for a node that has no replica of the stream: it asks the leader where it hears
// nothing.
func TestReadersWithoutAReplica(t *testing.T) {
	t.Parallel()
	for what, l := range map[string]*lanes{"": {}, "without a bus": {down: true}, "with a bus that loses events": {loses: true}} {
		t.Run(what, func(t *testing.T) {
			f := followOf(t, l, 2)
			for _, s := range f.servers {
				if !s.node.ReplicaSet().Has("v1/a") {
					f.writeAt(s)
					f.steps(2)
					return
				}
			}
			t.Fatal("every node has the stream")
		})
	}
}

// No replica has the append, so the hint cannot lose a race against one.
func TestAHintAheadOfTheReplicaIsUsed(t *testing.T) {
	t.Parallel()
	f := follow(t, &lanes{})
	f.hinted()
	e, tail, before := f.lanes.lastAppend(), uint64(len(f.want)), f.count()
	e.From, e.To, e.Data = tail, tail+1, []byte("x")
	await(t, func() (bool, string) {
		f.servers[0].asMember().sendTails(0, 0, []stream.Event{e})
		return f.count().hints >= before.hints+2, "the other two nodes have not used the hint"
	})
}

func TestReadersWithoutABus(t *testing.T) {
	t.Parallel()
	l := &lanes{down: true}
	f := follow(t, l)
	f.steps(5)
	if refused, _, _ := l.did(); refused == 0 || f.count().received > 0 {
		t.Errorf("%d tunnels were refused, and %d events came", refused, f.count().received)
	}
}

func TestReadersWithABusThatIsCut(t *testing.T) {
	t.Parallel()
	l := &lanes{}
	f := follow(t, l)
	f.hinted()
	for range 2 {
		f.steps(1)
		l.cut()
		f.parted()
		f.steps(3)
		l.restore()
		f.hinted()
	}
}

// What comes seconds later is known already.
func TestReadersWithABusThatIsSlow(t *testing.T) {
	t.Parallel()
	l := &lanes{}
	f := follow(t, l)
	f.hinted()
	l.slow(2 * time.Second)
	f.steps(5)
	if _, late, _ := l.did(); late == 0 {
		t.Error("nothing was held back")
	}
	f.arrived()
	f.steps(1)
	l.slow(0)
	f.hinted()
}

// Its connections stay, and nothing arrives any more.
func TestReadersWithABusThatIsSilent(t *testing.T) {
	t.Parallel()
	l := &lanes{}
	f := follow(t, l)
	f.hinted()
	l.slow(time.Hour)
	f.steps(5)
	if _, late, _ := l.did(); late == 0 {
		t.Error("nothing was held back")
	}
}

// Every other event is lost on its way, and most where there is no room for them.
func TestReadersWithABusThatLosesEvents(t *testing.T) {
	t.Parallel()
	l := &lanes{loses: true}
	f := follow(t, l)
	f.hinted()
	f.steps(5)
	if _, _, lost := l.did(); lost == 0 {
		t.Error("nothing was lost")
	}
}
