package stream

import (
	"fmt"
	"slices"
	"testing"
)

// gapTables lose the rows in a gap.
type gapTables struct {
	*memoryTables
	gap Gap
}

func (s gapTables) Salvage(id uint64, _ bool) (*Remains, error) {
	all := s.all[id].rows
	r := &Remains{File: "F", Gaps: []Gap{s.gap}}
	r.MayHave = func(key []byte) bool {
		return slices.ContainsFunc(all, func(r row) bool { return slices.Equal(r.key, key) })
	}
	rows := slices.DeleteFunc(slices.Clone(all), func(row row) bool { return r.mayLack(row.key) })
	table := &memoryTable{id: uint64(len(s.all)), refs: 1, rows: rows}
	s.all, r.Table = append(s.all, table), table
	return r, nil
}

func TestOnlyGapsThatMayHaveStreamsAreListed(t *testing.T) {
	const a, b, folded Name = "v1/a", "v1/b", "v1/c"
	const damaged = " may be missing, outdated, or back after a deletion: F is damaged"
	for _, c := range []struct {
		after, before Name
		want          string
	}{
		{a.refRow("1"), a.refRow("3"), ""},
		{a, a.refRow("3"), ""},
		{a.refRow("1"), a.Snapshot(), ""},
		{folded.Fold(), folded.refRow("3"), ""},
		{folded, folded.refRow("3"), `stream "v1/c": its snapshot, fold or inherited bytes may be missing or outdated: F is damaged`},
		{a.refRow("1"), b, `streams after "v1/a" before "v1/b"` + damaged},
		{a.refRow("3"), b.refRow("1"), `streams after "v1/a" up to and including "v1/b"` + damaged},
		{"", a.refRow("2"), `streams up to and including "v1/a"` + damaged},
		{folded.refRow("1"), "", `streams after "v1/c"` + damaged},
	} {
		var gap Gap
		if c.after != "" {
			gap.After = entryKey(c.after)
		}
		if c.before != "" {
			gap.Before = entryKey(c.before)
		}
		m := NewMachine(0)
		m.UseIndex(&Index{Tables: gapTables{new(memoryTables), gap}, Batch: 100})
		for _, source := range []Name{a, b, folded} {
			m.streams.insert(m.newEmpty(source))
			for _, ref := range []string{"1", "2", "3"} {
				m.streams.insert(m.newRefRow(source, ref))
			}
		}
		m.streams.insert(m.newEmpty(folded.Fold()))
		spillNow(t, m, SpillOptions{})
		m.Freeze().Tables()[0].(*memoryTable).damaged = true
		salvage, err := NewSalvage(m, nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		out, err := salvage.Finish()
		if err != nil || fmt.Sprint(out.Losses) != "["+c.want+"]" || !out.LacksEntries {
			t.Errorf("from %q to %q: %+v, %v; want %s", c.after, c.before, out, err, c.want)
		}
	}
}
