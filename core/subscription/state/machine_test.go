package state

import (
	"testing"

	"ursula/core/stream"
	"ursula/core/subscription/wake"
)

func stored() Machine {
	head := wake.New("s", "", wake.Config{Type: wake.PullWake, Pattern: "*", WakeStream: "wakes"}, 1)
	head.Links = 1
	return New(head, 7, Node{MaxLinks: 1})
}

// A tail that was not loaded looks like a deleted stream, and such a block like one without marks.
func TestARuleWithoutItsInputCommitsNothing(t *testing.T) {
	info := stream.Info{Name: "v1/a", ID: stream.MaxGroups, Tail: 1, Closed: true}
	for input, rule := range map[string]func(*Machine){
		"tail":  func(m *Machine) { m.Views([]wake.Link{{Path: "a"}}) },
		"link":  func(m *Machine) { m.Record("a", info.At(0), wake.Attempt{}) },
		"links": func(m *Machine) { m.Links.All() },
		"block": func(m *Machine) { m.Retire(nil, []stream.Info{info}) },
	} {
		m := stored()
		rule(&m)
		if _, err := m.Batch(); err == nil {
			t.Errorf("a batch was built without the %s", input)
		}
	}
}

func TestOnlyARecreatedStreamForcesACommit(t *testing.T) {
	for id, want := range map[uint64]bool{1: false, 2: true} {
		m := stored()
		m.Links.Load("a", &wake.Link{Path: "a", Stream: 1})
		m.Tails["a"] = stream.Info{Name: "v1/a", ID: id, Tail: 1}
		refused := m.LinkNew([]string{"a"})
		batch, err := m.Batch()
		if err != nil || refused != nil || m.Changed != want || len(batch.Sets) != 1 || batch.Checks[0].Version != 7 {
			t.Errorf("incarnation %d: changed %v, refused %v, batch %+v, error %v", id, m.Changed, refused, batch, err)
		}
	}
}
