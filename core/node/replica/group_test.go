package replica_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"ursula/core/node/replica"
	"ursula/core/replication/forward"
	"ursula/core/replication/group"
	"ursula/core/store"
	"ursula/core/stream"
	"ursula/core/stream/slot"
)

// leader is the engine of a group whose state does not change.
type leader struct {
	group.Engine
	replica *group.Replica
}

func (l leader) Replica() *group.Replica     { return l.replica }
func (leader) Leads() bool                   { return true }
func (leader) Confirm(context.Context) error { return nil }

type unobserved struct{ group.Observer }

func (unobserved) Restored(int64) {}

// late is a time at which the streams of withExpired have expired.
const late = 1e6

// withExpired returns a group with n expired streams, which are followed by the visible stream
// v1/z.
func withExpired(t *testing.T, n int, now func() int64) *replica.Group {
	m := stream.NewMachine(0)
	apply := func(c stream.Command) {
		if r, _ := m.Apply(&c, nil); r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	for i := range n {
		name := stream.Name(fmt.Sprintf("v1/%04d", i))
		apply(stream.Command{Op: stream.OpCreate, Now: 1, Name: name, Expiry: stream.Expiry{TTL: 60}})
		apply(stream.Command{Op: stream.OpExpire, Now: late, Name: name, Grace: late})
	}
	apply(stream.Command{Op: stream.OpCreate, Now: late, Name: "v1/z", Expiry: stream.Forever()})
	r := group.NewReplica(0, slot.All(), unobserved{})
	r.Restore(m)
	g := replica.NewSet(replica.Options{Now: now}).NewGroup(0)
	g.Engine = leader{replica: r}
	return g
}

// watched is a context that calls a function whenever it is asked whether it has ended.
type watched struct {
	context.Context
	asked func()
}

func (w watched) Err() error {
	w.asked()
	return w.Context.Err()
}

// The searches for a deleted bucket may read millions of entries. They hold no lock, and end with
// their request.
func TestSearchesLetTheGroupChange(t *testing.T) {
	g := withExpired(t, 100, func() int64 { return late })
	for _, q := range []forward.List{{Leftovers: "v1"}, {ForksOf: "docs"}} {
		ctx, cancel := context.WithCancel(t.Context())
		changes := 0
		listed, err := g.List(watched{ctx, func() {
			// Maintain takes the lock under which entries are applied.
			g.Maintain(func(*stream.Machine) { changes++ })
			if changes == 10 {
				cancel()
			}
		}}, q)
		cancel()
		if !errors.Is(err, store.ErrUnavailable) || len(listed.Streams) > 0 || changes < 10 || changes > 15 {
			t.Errorf("%+v: %d streams after %d changes: %v", q, len(listed.Streams), changes, err)
		}
	}
}

// A short page is no reason to skip hidden streams in short steps, and nothing is skipped for a
// caller that has left.
func TestAListingSkipsHiddenStreamsInLargeSteps(t *testing.T) {
	steps := 0 // each reads the clock
	g := withExpired(t, 1000, func() int64 { steps++; return late })
	listed, err := g.Streams(t.Context(), "v1/", "v1/", 4)
	if err != nil || len(listed.Streams) != 1 || listed.Streams[0].Name != "v1/z" || steps > 10 {
		t.Errorf("%+v after %d steps: %v", listed.Streams, steps, err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	steps = 0
	if _, err := g.Streams(ctx, "v1/", "v1/", 4); !errors.Is(err, store.ErrUnavailable) || steps != 1 {
		t.Errorf("a cancelled listing took %d steps: %v", steps, err)
	}
}
