package heartbeat

import (
	"testing"

	"ursula/core/stream"
)

// TestAForkThatACutMissed is created before a cut, and seen by clients after it.
func TestAForkThatACutMissed(t *testing.T) {
	m, e := stream.NewMachine(0), new(Endings)
	apply := func(c stream.Command) stream.Result {
		t.Helper()
		c.Now, c.Expiry = 1, stream.Forever()
		r, events := m.Apply(&c, nil)
		if r.Err != nil {
			t.Fatal(r.Err)
		}
		e.Applied(events, 1)
		return r
	}
	publish := func() {
		e.BeginCut()
		e.EndCut(m.Cut(stream.Base{}))
		e.Published(1, 5)
	}
	publish()
	if s := e.status(m, 1, 1); s.Term != 1 || s.Applied != 5 || s.New {
		t.Errorf("without streams: %+v", s)
	}
	fork := &stream.Fork{Source: "v1/source", SourceID: 1, Ref: "r"}
	apply(stream.Command{Op: stream.OpCreate, Name: "v1/fork", Fork: fork})
	publish()
	if s := e.status(m, 1, 1); !s.New {
		t.Errorf("with a fork that may appear: %+v", s)
	}
	if s := e.status(m, 2, 1); s.Term != 0 {
		t.Errorf("in another term: %+v", s)
	}
}
