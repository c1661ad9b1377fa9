package feed

import (
	"testing"

	"ursula/core/stream"
)

// A sync carries a change of attributes beside an append of the same state, and only their own
// followers get them.
func TestChangesOfAttributesReachOnlyTheirFollowers(t *testing.T) {
	grown := stream.Event{Name: "v1/runs/grown", ID: 1, From: 3, To: 3}
	renamed, both := stream.Event{Name: "v1/runs/renamed", ID: 2, Attributes: true}, grown
	both.Attributes = true
	for _, prefix := range []string{"", "v1/runs/", "v1/ru"} {
		from := source{sessions: make(map[string]*session)}
		none := func() []Replica { return nil }
		from.answer("edge", &request{session: 1, open: true, add: []Key{Prefix(prefix), Attributes(prefix)}}, none)
		from.record([]stream.Event{renamed, both, grown})
		sent := from.answer("edge", &request{session: 1}, none)
		got, err := decodeAnswer(sent.encode())
		if err != nil {
			t.Fatal(err)
		}

		edge, states, attributes := New(Options{}), NewQueue(9), NewQueue(9)
		edge.Follow(states).Add(Prefix(prefix), Stream(renamed.Name))
		edge.Follow(attributes).Add(Attributes(prefix))
		edge.Report(got.changes)
		if changes, _ := states.Take(); len(changes) != 1 || changes[grown.Name].To != grown.To {
			t.Errorf("%q: the follower of states has %v", prefix, changes)
		}
		if changes, _ := attributes.Take(); len(changes) != 2 || !changes[grown.Name].Attributes {
			t.Errorf("%q: the follower of attributes has %v", prefix, changes)
		}
	}
}
