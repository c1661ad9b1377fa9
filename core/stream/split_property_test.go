package stream

import (
	"bytes"
	"testing"

	"pgregory.net/rapid"

	"ursula/integration/lib/testtier"
	"ursula/integration/lib/testtier/property"
)

// Groups that come of splits behave together like one model, whatever happens before, between
// and after the splits. Replicas are equal to the byte, whether they took their half of a living
// machine or of a snapshot.
func TestSplitGroupsBehaveLikeOneModel(t *testing.T) {
	testtier.Slow(t)
	property.Check(t, func(t *rapid.T) {
		x := newExperiment(rapid.SampledFrom([]string{"text/plain", "application/json"}).Draw(t, "type"))
		steps := x.steps()
		steps["turn"] = x.turn
		steps["turn2"] = x.turn
		steps["split"] = x.split
		steps["prepare"] = x.prepare
		steps["prepare2"] = x.prepare
		steps["done"] = x.splitDone
		steps["return"] = x.giveBack
		for range 5 {
			t.Repeat(steps)
		}
		for _, x.replicas = range x.groups {
			x.snapshot(t)
		}
		x.end(t)
	})
}

// turn goes on with another group.
func (x *experiment) turn(t *rapid.T) { x.replicas = rapid.SampledFrom(x.groups).Draw(t, "group") }

// prepare ends the preparation of the next split, or begins one. So commands, spills and restarts
// come in between. The twin never prepares.
func (x *experiment) prepare(t *rapid.T) {
	if x.preparing == nil {
		x.preparing = x.machine.BeginPreparation(uint32(len(x.groups)), rapid.IntRange(0, 5).Draw(t, "all") == 0)
		if x.preparing == nil || rapid.Bool().Draw(t, "later") {
			return
		}
	}
	x.preparing.Scan(t.Context(), func() {})
	agree(t, x.machine.EndPreparation(x.preparing), nil)
	x.preparing = nil
}

func (x *experiment) split(t *rapid.T) {
	c := &Command{Op: OpSplit, Group: uint32(len(x.groups)), AllSlots: rapid.IntRange(0, 5).Draw(t, "all") == 0, Voters: []string{"1"}}
	if len(x.groups) == 6 {
		return
	}
	busy := x.machine.child != nil
	if r := x.apply(t, c)[0]; r.Err != nil {
		if !busy && !x.machine.share.Empty() {
			t.Fatal(r.Err)
		}
		return
	}
	if again := x.apply(t, c)[0]; again.Err != nil {
		t.Fatalf("split again: %v", again.Err)
	}
	if rapid.Bool().Draw(t, "restored") {
		x.snapshot(t) // the twin takes its child's state from there
	}
	x.groups = append(x.groups, &replicas{machine: childOf(t, x.machine), twin: childOf(t, x.twin)})
	if _, err := x.machine.child.Machine(); err != nil {
		t.Fatalf("a half cannot be had twice: %v", err)
	}
}

func childOf(t *rapid.T, m *Machine) *Machine {
	other, err := m.Child().Machine()
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(write(t, other.Freeze()), write(t, m.Child().Snapshot())) {
		t.Fatal("the half is not what its group keeps of it")
	}
	return other
}

func (x *experiment) splitDone(t *rapid.T) {
	if h := x.machine.child; h != nil {
		done := &Command{Op: OpSplitDone, Group: h.Group}
		x.apply(t, done, done)
	}
	if x.machine.child != nil {
		t.Fatal("the half is still there")
	}
}

// giveBack returns objects of other groups.
func (x *experiment) giveBack(t *rapid.T) {
	objects, parentID := x.machine.ForeignObjects(x.machine.Garbage())
	here := x.replicas
	objects = objects[:rapid.IntRange(0, len(objects)).Draw(t, "returned")]
	if len(objects) == 0 {
		return
	}
	for _, x.replicas = range x.groups {
		if x.machine.Group() == parentID {
			back := &Command{Op: OpReturn, Group: here.machine.Group(), Objects: objects}
			x.apply(t, back, back)
			break
		}
	}
	x.replicas = here
	x.apply(t, &Command{Op: OpSweep, Objects: objects})
}

// end deletes all streams. Then no group needs an object any more.
func (x *experiment) end(t *rapid.T) {
	x.now = max(x.now, x.last) // or a stream that expired by a wrong clock is neither kept nor back
	for range x.groups {       // forks of forks
		x.now += 2 * clockCorrection
		for _, name := range x.model.names() {
			x.apply(t, &Command{Op: OpDelete, Name: name}, &Command{Op: OpExpire, Name: name})
		}
		for range len(x.model.streams) + 1 {
			for _, x.replicas = range x.groups {
				for id, f := range x.machine.Releases() {
					x.apply(t, &Command{Op: OpRelease, Name: f.Source, ID: f.SourceID, Ref: f.Ref}, &Command{Op: OpSettle, Outbox: id})
				}
			}
		}
	}
	for _, x.replicas = range x.groups {
		if x.machine.unfinished() != 0 { // a leader commits a fence in place of the missing pieces
			x.apply(t, &Command{Op: OpFlush, Flush: &Flush{Object: x.number()}})
		}
	}
	for range x.groups {
		for _, x.replicas = range x.groups {
			for {
				if objects, _ := x.machine.ForeignObjects(x.machine.Garbage()); len(objects) == 0 {
					break
				}
				x.giveBack(t)
			}
		}
	}
	for _, x.replicas = range x.groups {
		if x.machine.Streams() != 0 || tree(&x.machine.objects).Len() != 0 || len(x.machine.shared) != 0 || x.machine.Memory() != 0 {
			t.Fatalf("group %d: %+v, loans %v", x.machine.Group(), x.machine.Usage(), x.machine.shared)
		}
	}
}
