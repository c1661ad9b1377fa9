package heartbeat

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"ursula/core/cold/manifest"
	"ursula/core/store/namespace"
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
	if s := e.draft(m, 1, 1).finish(); s.Term != 1 || s.Applied != 5 || s.New {
		t.Errorf("without streams: %+v", s)
	}
	fork := &stream.Fork{Source: "v1/source", SourceID: 1, Ref: "r"}
	apply(stream.Command{Op: stream.OpCreate, Name: "v1/fork", Fork: fork})
	publish()
	if s := e.draft(m, 1, 1).finish(); !s.New {
		t.Errorf("with a fork that may appear: %+v", s)
	}
	if s := e.draft(m, 2, 1); s != nil {
		t.Errorf("in another term: %+v", s)
	}
}

// A restore would delete a stream that the heartbeat lists as replaced. This one has expired by a
// wrong clock, and come back.
func TestARenewedStreamIsNotItsOwnSuccessor(t *testing.T) {
	m, e := stream.NewMachine(0), new(Endings)
	created, _ := m.Apply(&stream.Command{Op: stream.OpCreate, Name: "v1/a", Now: 1, Expiry: stream.Forever()}, nil)
	e.BeginCut()
	e.EndCut(m.Cut(stream.Base{}))
	e.Published(1, 5)
	e.Applied([]stream.Event{{Name: "v1/a", ID: created.Info.ID, Gone: true}}, 1)
	write := &stream.Command{Op: stream.OpAppend, Name: "v1/a", Now: 1, ContentType: stream.DefaultContentType, Data: []byte("a")}
	for _, c := range append(m.RenewalCommands(0), write) {
		if r, _ := m.Apply(c, nil); r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	if s := e.draft(m, 1, 1).finish(); s.Term != 1 || len(s.Ended) > 0 {
		t.Errorf("the status is %+v, want one without endings", s)
	}
}

// A purge may delete any number of streams between two checkpoints, with names that JSON escapes.
func TestEndingsCannotOverflowTheHeartbeat(t *testing.T) {
	buckets := make(map[string]uint8)
	for i := range namespace.MaxBuckets {
		buckets[fmt.Sprintf("%064d", i)] = math.MaxUint8
	}
	for _, groups := range []int{1, 256, stream.MaxGroups} {
		for _, length := range []int{10, 1000} {
			m, e := stream.NewMachine(0), new(Endings)
			e.BeginCut()
			e.Published(1, math.MaxInt64)
			var fullest []ended
			for i := 0; !e.overflowed(); i++ {
				fullest = e.list
				name := stream.Name(fmt.Sprintf("v1/%s%d", strings.Repeat("<", length), i))
				e.Applied([]stream.Event{{Name: name, ID: math.MaxInt64, Gone: true}}, groups)
			}
			if s := e.draft(m, 1, 1); s != nil || len(e.list) > 0 {
				t.Errorf("after an overflow: the draft %v, and %d names", s, len(e.list))
			}
			e.list, e.incomplete = fullest, false
			s := e.draft(m, 1, 1).finish()
			s.Confirmed, s.Age, s.Saved = math.MaxInt64, math.MaxInt32, true
			encoded, err := json.Marshal(manifest.Heartbeat{Groups: slices.Repeat([]manifest.GroupStatus{s}, groups), Buckets: buckets})
			if err != nil || len(s.Ended) != len(fullest) || len(encoded) > manifest.MaxHeartbeat*7/8 {
				t.Errorf("%d groups, %d of %d names of %d bytes: %d bytes, %v", groups, len(s.Ended), len(fullest), length, len(encoded), err)
			}
		}
	}
}
