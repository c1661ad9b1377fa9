package stream

import (
	"bytes"
	"fmt"
	"maps"
	"math"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"ursula/integration/lib/testtier/property"
)

// changedNames lists to the end, one stream at a time.
func changedNames(m *Machine, prefix string, after uint64) (names []Name) {
	for next, more := Name(""), true; more; more = next != "" {
		var found []Info
		found, next = m.ListChanged(prefix, next, after, 1)
		for _, info := range found {
			names = append(names, info.Name)
		}
	}
	return names
}

func createAt(m *Machine, name Name) error {
	r, _ := m.Apply(&Command{Op: OpCreate, Name: name, ContentType: DefaultContentType, Expiry: Forever(), Now: 1}, nil)
	return r.Err
}

func spillAll(m *Machine, rewrite bool) error {
	p := m.BeginSpill(SpillOptions{Published: math.MaxUint64, Rewrite: rewrite})
	defer m.EndSpill(p)
	return p.Write()
}

func TestListChangedMissesNoChange(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		index, m := newIndex(2), NewMachine(0)
		m.UseIndex(index)
		// lost is the stamp of the last portable snapshot.
		changed, lost := make(map[Name]uint64), uint64(0)
		t.Repeat(map[string]func(*rapid.T){
			"command": func(t *rapid.T) {
				name := Name(rapid.StringMatching(`v1/[abc]/[0-3]`).Draw(t, "name"))
				c := Command{Op: OpAppend, Name: name, Close: true, Now: 1}
				switch _, exists := changed[name]; {
				case !exists:
					agree(t, createAt(m, name), nil)
					changed[name] = m.Stamp()
				case rapid.Bool().Draw(t, "delete"):
					c.Op, c.Close = OpDelete, false
					r, _ := m.Apply(&c, nil)
					agree(t, r.Err, nil)
					delete(changed, name)
				default:
					if info, _ := m.Stat(name, 1); !info.Closed {
						r, _ := m.Apply(&c, nil)
						agree(t, r.Err, nil)
						changed[name] = m.Stamp()
					}
				}
			},
			"spill": func(t *rapid.T) { agree(t, spillAll(m, rapid.Bool().Draw(t, "rewrite")), nil) },
			"snapshot": func(t *rapid.T) {
				var b bytes.Buffer
				frozen := m.Freeze()
				defer frozen.Release()
				if rapid.Bool().Draw(t, "local") {
					agree(t, frozen.WriteLocal(&b), nil)
				} else {
					b.Write(write(t, frozen))
					lost = m.Stamp()
				}
				next, err := index.ReadSnapshot(&b)
				agree(t, err, nil)
				next.At(m.Stamp())
				m = next
			},
			"": func(t *rapid.T) {
				after := rapid.Uint64Range(0, m.Stamp()+1).Draw(t, "after")
				got := changedNames(m, "v1/b/", after)
				var want []Name
				for _, name := range slices.Sorted(maps.Keys(changed)) {
					stamp := changed[name]
					optional := stamp <= lost && slices.Contains(got, name)
					if name[3] == 'b' && (stamp > after || after > m.Stamp() || optional) {
						want = append(want, name)
					}
				}
				if !slices.Equal(got, want) {
					t.Fatalf("listed %v, want %v", got, want)
				}
			},
		})
	})
}

func TestListChangedReadsOnlyNewerTables(t *testing.T) {
	tables, m := new(memoryTables), NewMachine(0)
	m.UseIndex(&Index{Tables: tables, Batch: 1000})
	create := func(from, to int) {
		for i := from; i < to; i++ {
			if err := createAt(m, Name(fmt.Sprint("v1/jobs/", i))); err != nil {
				t.Fatal(err)
			}
		}
		if err := spillAll(m, false); err != nil {
			t.Fatal(err)
		}
	}
	create(0, 300)
	after := m.Stamp()
	create(300, 303)
	old := tables.all[0]
	old.reads = 0
	if names := changedNames(m, "v1/jobs/", after); len(names) != 3 || old.reads != 0 {
		t.Errorf("found %v, and read %d old rows", names, old.reads)
	}

	// After a merge all rows are passed over, but in steps of bounded size.
	if err := spillAll(m, true); err != nil {
		t.Fatal(err)
	}
	merged := tables.all[len(tables.all)-1]
	if _, next := m.ListChanged("v1/jobs/", "", after, 1); next == "" || merged.reads > skipsPerStream+1 {
		t.Errorf("one step reads %d rows, and continues at %q", merged.reads, next)
	}
	if names := changedNames(m, "v1/jobs/", after); len(names) != 3 {
		t.Errorf("found %v", names)
	}
}
