package node

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"

	"ursula/core/replication/group"
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// hooked is an engine that lets a test change the cluster in the middle of a request: see
// beforeConfirm.
type hooked struct{ group.Engine }

type hookKey struct{}

func (e hooked) Confirm(ctx context.Context) error {
	if hook, ok := ctx.Value(hookKey{}).(func()); ok {
		hook()
	}
	return e.Engine.Confirm(ctx)
}

func withOneHookedGroup(c *trio) {
	withOneGroup(c)
	c.tune = func(o *Options) { o.wrapEngine = func(e group.Engine) group.Engine { return hooked{e} } }
}

// beforeConfirm returns a context whose request calls do before its nth Confirm.
func beforeConfirm(ctx context.Context, nth int64, do func()) context.Context {
	var calls atomic.Int64
	return context.WithValue(ctx, hookKey{}, func() {
		if calls.Add(1) == nth {
			do()
		}
	})
}

// Usage must get a group's count and its children from one read. With two reads, a split between
// them counts streams twice.
func TestUsageWithASplitBeforeEachRead(t *testing.T) {
	for _, nth := range []int64{1, 2} {
		t.Run(fmt.Sprint(nth), func(t *testing.T) {
			onMoving(t, withOneHookedGroup, func(t *testing.T, m *moving) {
				n := m.peers[0].Node
				if err := n.Buckets().Create(t.Context(), "docs", namespace.Settings{}); err != nil {
					t.Fatal(err)
				}
				for i := range 20 {
					mustCreate(t, n, creation(stream.Name(fmt.Sprint("docs/", i)), octets))
				}
				split := func() {
					child := m.split(0, false)
					m.await("the split", func() bool { return n.host.slots.HasSplit(0, child) })
				}
				used, err := n.Buckets().Usage(beforeConfirm(t.Context(), nth, split), "docs")
				if err != nil || used.Streams != 20 {
					t.Errorf("%d streams, %v, want 20", used.Streams, err)
				}
			})
		})
	}
}

func TestReadyIgnoresAReplicaThatIsDroppedMeanwhile(t *testing.T) {
	onMoving(t, withOneHookedGroup, func(t *testing.T, m *moving) {
		p := m.peers[2]
		drop := func() { m.move(0, p.id, m.peers[3].id) }
		if err := p.Ready(beforeConfirm(t.Context(), 1, drop)); err != nil {
			t.Error(err)
		}
		if p.groups.Get(0) != nil {
			t.Error("the replica was not dropped")
		}
	})
}
