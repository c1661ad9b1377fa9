package stream

import (
	"bytes"
	"errors"
	"math"
	"slices"
	"testing"
)

func mustApply(t *testing.T, m *Machine, commands ...*Command) (r Result) {
	t.Helper()
	for _, c := range commands {
		if r, _ = m.Apply(c, nil); r.Err != nil {
			t.Fatalf("operation %d: %v", c.Op, r.Err)
		}
	}
	return r
}

func creationOf(name Name, data string) *Command {
	return &Command{Op: OpCreate, Name: name, Now: 1000, Expiry: Forever(), Data: []byte(data)}
}

func appendOf(name Name, data string) *Command {
	return &Command{Op: OpAppend, Name: name, Now: 1000, ContentType: DefaultContentType, Data: []byte(data)}
}

func copyOf(t *testing.T, m *Machine) *Machine {
	t.Helper()
	copied, err := ReadSnapshot(bytes.NewReader(snapshotOf(t, m)))
	if err != nil {
		t.Fatal(err)
	}
	return copied
}

// resumeFrom returns where a reader with an offset continues, and whether the offset is refused.
func resumeFrom(t *testing.T, m *Machine, name Name, o Offset) (_ Offset, refused bool) {
	t.Helper()
	info, err := m.Stat(name, 1000)
	if err != nil {
		t.Fatal(err)
	}
	if info.Check(o) == nil && m.CheckNotLost(&info, o) == nil {
		return o, false
	}
	return info.Resume(o), true
}

func TestARenewalRefusesLostOffsetsInEveryFormOfAState(t *testing.T) {
	for form, change := range map[string]func(*Machine) *Machine{
		"memory":   func(m *Machine) *Machine { return m },
		"snapshot": func(m *Machine) *Machine { return copyOf(t, m) },
		"index": func(m *Machine) *Machine {
			m.UseIndex(newIndex(1))
			spillNow(t, m, SpillOptions{})
			return m
		},
		"split": func(m *Machine) *Machine {
			mustApply(t, m, &Command{Op: OpSplit, Group: 1, AllSlots: true})
			child, err := m.Child().Machine()
			if err != nil {
				t.Fatal(err)
			}
			return child
		},
	} {
		for way, write := range map[string]*Command{
			"append":      appendOf("v1/a", "other bytes"),
			"transaction": {Op: OpTransaction, Name: "v1/a", Now: 1000, Appends: []Command{*appendOf("v1/a", "other bytes")}},
		} {
			original := NewMachine(0)
			kept := mustApply(t, original, creationOf("v1/a", "k")).Next
			mustApply(t, original, &Command{Op: OpFlush, Flush: &Flush{Object: 1, Size: 1, Ranges: []FlushedRange{{Name: "v1/a", ID: kept.Incarnation, To: 1}}}})
			m := copyOf(t, original)
			lost := mustApply(t, original, appendOf("v1/a", "lost")).Next
			lostStream := mustApply(t, original, creationOf("v1/b", "lost")).Next

			mustApply(t, m, m.RenewalCommands(0)...)
			for _, next := range []*Command{{Op: OpTouch, Name: "v1/a", Now: 1000}, write} {
				if next == write {
					m = change(m)
				}
				mustApply(t, m, next)
				if resume, refused := resumeFrom(t, m, "v1/a", lost); !refused || resume != kept {
					t.Errorf("%s, %s, operation %d: the lost offset leads to %s, want a refusal and %s", form, way, next.Op, resume, kept)
				}
				if _, refused := resumeFrom(t, m, "v1/a", kept); refused {
					t.Errorf("%s, %s, operation %d: a surviving offset is refused", form, way, next.Op)
				}
			}
			mustApply(t, m, creationOf("v1/b", "other bytes"))
			if _, refused := resumeFrom(t, m, "v1/b", lostStream); !refused {
				t.Errorf("%s, %s: a new stream accepts the offset of the lost one", form, way)
			}
		}
	}
}

func TestARenewalChangesOnlyStreamsThatGrow(t *testing.T) {
	m := NewMachine(7)
	mustApply(t, m, creationOf("v1/a", "a"), creationOf("v1/b", "b"))
	idle := mustApply(t, m, creationOf("v1/idle", "c")).Next
	newest := m.Newest()
	for random := range uint64(3) {
		mustApply(t, m, m.RenewalCommands(math.MaxUint64-random)...)
	}
	if m.Newest() != newest {
		t.Errorf("renewals without a write have moved the counter from %d to %d", newest, m.Newest())
	}
	a, b := mustApply(t, m, appendOf("v1/a", "1")).Next, mustApply(t, m, appendOf("v1/b", "1")).Next
	again, created := mustApply(t, m, appendOf("v1/a", "2")).Next, mustApply(t, m, creationOf("v1/c", "")).Next
	rising := newest < a.Incarnation && a.Incarnation < b.Incarnation && b.Incarnation < created.Incarnation
	if !rising || again.Incarnation != a.Incarnation || a.Incarnation%MaxGroups != 7 || m.Group() != 7 {
		t.Errorf("after %d, the offsets are %s, %s, %s and %s", newest, a, b, again, created)
	}
	if info, _ := m.Stat("v1/idle", 1000); info.History != nil {
		t.Errorf("an idle stream has the history %v", info.History)
	}
	closed := mustApply(t, m, &Command{Op: OpAppend, Name: "v1/idle", Now: 1000, Close: true})
	if lost := (Offset{Position: 9, Incarnation: idle.Incarnation}); closed.Next != idle || closed.Info.Check(lost) == nil {
		t.Errorf("a close has changed the offset %s to %s, or leaves %s valid", idle, closed.Next, lost)
	}
}

func TestTenThousandRenewalsLeaveRoomForAHundredRestores(t *testing.T) {
	m := NewMachine(MaxGroups - 1)
	m.lastStream += MigratedFloor
	mustApply(t, m, creationOf("v1/a", "a"))
	write := &Command{Op: OpAppend, Name: "v1/missing"}
	for range 10_000 {
		mustApply(t, m, m.RenewalCommands(math.MaxUint64)...)
		m.Apply(write, nil)
	}
	for range 100 {
		floor, err := IncarnationFloor(m.Newest(), math.MaxUint64)
		if err != nil {
			t.Fatal(err)
		}
		m.Renew(floor, nil, 1000)
	}
	before := mustApply(t, m, appendOf("v1/a", "b")).Next

	// At the end, writes are refused and nothing changes.
	for r := (Result{}); !errors.Is(r.Err, ErrIncarnations); r, _ = m.Apply(write, nil) {
		mustApply(t, m, m.RenewalCommands(math.MaxUint64)...)
	}
	r, _ := m.Apply(appendOf("v1/a", "c"), nil)
	if info, _ := m.Stat("v1/a", 1000); !errors.Is(r.Err, ErrIncarnations) || m.Newest() > MaxIncarnation || info.At(info.Tail) != before {
		t.Errorf("an append returns %v, the counter is %d, and the stream ends at %s", r.Err, m.Newest(), info.At(info.Tail))
	}
}

func TestARecoveryTrimsAForkWhoseSourceHasLostInheritedBytes(t *testing.T) {
	p := &pair{t: t, groups: []*Machine{NewMachine(0), NewMachine(1)}}
	p.apply("v1/source-0", *creationOf("", "kept"))
	p.forkWholly("v1/whole-1", "v1/source-0")
	earlier := copyOf(t, p.groups[0])
	p.apply("v1/source-0", *appendOf("", "lost"))
	p.forkWholly("v1/broken-1", "v1/source-0")
	p.apply("v1/broken-1", *appendOf("", "own"))

	p.groups[0] = earlier
	mustApply(t, earlier, append(earlier.RenewalCommands(0), appendOf("v1/source-0", "other bytes"))...)
	SeverForks(p.groups, placeOf, nil)
	trimmed := DetachForks(p.groups, placeOf)
	if lost := Reconcile(p.groups, placeOf, 1000); !slices.Equal(trimmed, []Name{"v1/broken-1"}) || len(lost.Forks) > 0 {
		t.Errorf("the forks %v are trimmed, and %v are lost", trimmed, lost.Forks)
	}
}

func TestAnAttributesTagOutlastsARenewal(t *testing.T) {
	m := NewMachine(0)
	replaced := mustApply(t, m, creationOf("v1/a", "")).Info
	mustApply(t, m, &Command{Op: OpDelete, Name: "v1/a", Now: 1000})
	id := mustApply(t, m, creationOf("v1/a", "")).Info.ID
	mustApply(t, m, m.RenewalCommands(0)...)
	mustApply(t, m, appendOf("v1/a", "a"))
	for _, c := range []struct {
		condition Condition
		want      error
	}{
		{Condition{Match: []string{AttributesTag(replaced.ID, "")}}, ErrPrecondition},
		{Condition{Match: []string{AttributesTag(id, `{"other":1}`)}}, ErrPrecondition},
		{Condition{NoneMatch: []string{AttributesTag(id, "")}}, ErrPrecondition},
		{Condition{Match: []string{AttributesTag(id, "")}}, nil},
	} {
		if r, _ := m.Apply(&Command{Op: OpAttributes, Name: "v1/a", Now: 1000, If: &c.condition}, nil); !errors.Is(r.Err, c.want) {
			t.Errorf("%+v: %v, want %v", c.condition, r.Err, c.want)
		}
	}
}

func TestRenewalFormatsArePinned(t *testing.T) {
	commands := []Command{*creationOf("v1/a", "a")}
	for _, c := range machineOf(t, commands).RenewalCommands(5) {
		commands = append(commands, *c)
	}
	commands = append(commands, *appendOf("v1/a", "b"))
	golden(t, "testdata/renewal.v2.hex", batchOf(commands))
	golden(t, "testdata/renewal.v10.hex", snapshotOf(t, machineOf(t, commands)))
}
