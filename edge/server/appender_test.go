package server

import (
	"context"
	"testing"
	"time"

	"ursula/core/httpapi/access"
	"ursula/core/store"
	"ursula/core/stream"
	"ursula/edge/reads"
)

// closedStream is a reads.Archive whose view is a second old, and has one incarnation of each
// stream.
type closedStream struct {
	reads.Archive
	id uint64
}

func (s closedStream) Head(_ context.Context, name stream.Name) (stream.Info, error) {
	return stream.Info{Name: name, ID: s.id, Closed: true, Expiry: stream.Forever()}, nil
}

func (closedStream) Confirmed(context.Context, stream.Name) (time.Time, bool) {
	return time.Now().Add(-time.Second), true
}

type appenderFunc func([]*store.Append)

func (f appenderFunc) BeginAppends(appends []*store.Append) { f(appends) }

type replyFunc func(stream.Result, error)

func (f replyFunc) Appended(r stream.Result, err error) { f(r, err) }

// The object store still has an earlier incarnation. Once a client has the outcome of its append,
// it must not get that one.
func TestAnEdgeReadsItsOwnAsyncAppends(t *testing.T) {
	const earlier, current = 5 * stream.MaxGroups, 6 * stream.MaxGroups
	for _, outcome := range []error{nil, store.ErrUnavailable} {
		yes := func() bool { return true }
		e := &Edge{Reads: reads.New(reads.Options{Nodes: closedStream{id: current}, Reachable: yes, Current: yes})}
		e.Reads.Use(closedStream{id: earlier})
		before, _ := e.Reads.Head(t.Context(), "v1/a")
		var after stream.Info
		e.Appender(appenderFunc(func(appends []*store.Append) {
			appends[0].Reply.Appended(stream.Result{Next: stream.Offset{Position: 1, Incarnation: current}}, outcome)
		})).BeginAppends([]*store.Append{{
			Command: stream.Command{Name: "v1/a", Data: []byte("x")},
			Reply:   replyFunc(func(stream.Result, error) { after, _ = e.Reads.Head(t.Context(), "v1/a") }),
		}})
		if before.ID != earlier || after.ID != current {
			t.Errorf("outcome %v: incarnation %d before, and %d after", outcome, before.ID, after.ID)
		}
	}
}

func TestAnEdgePassesTryAllowToItsPolicy(t *testing.T) {
	for policy, want := range map[access.Policy]bool{access.AllowAll{}: true, refuses{access.ErrDenied}: false} {
		if _, ok := access.TryAllow(oncePublic{Policy: policy}, nil, access.Append, "v1/a", false); ok != want {
			t.Errorf("%T: allowed %v", policy, ok)
		}
	}
}
