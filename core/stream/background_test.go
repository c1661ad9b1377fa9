package stream

import (
	"testing"

	"ursula/integration/lib/testtier"
)

// idleSources returns a group whose streams are only in its index. Each has flushed bytes, a stream
// snapshot, a deadline, and a reference in a row.
func idleSources(t *testing.T, n int) (*Machine, *memoryTables, []*Info) {
	m, index := NewMachine(0), newIndex(10*n)
	m.UseIndex(index)
	apply := func(c Command) *Info {
		c.Now = 1
		r, _ := m.Apply(&c, nil)
		if r.Err != nil {
			t.Fatal(r.Err)
		}
		return r.Info
	}
	var streams []*Info
	for i := range n {
		s := apply(Command{Op: OpCreate, Name: numberedName(i), Data: []byte("bytes"), Expiry: Expiry{TTL: -1, ExpiresAt: 1000}})
		apply(Command{Op: OpPublish, Name: s.Name, ID: s.ID, Data: []byte("state"), Snapshot: &Published{At: 5, Size: 5}})
		for ref := range maxInlineRefs + 1 {
			apply(Command{Op: OpRetain, Name: s.Name, ID: s.ID, Ref: nthRef(ref)})
		}
		streams = append(streams, s)
	}
	apply(flushAll(m))
	spillNow(t, m, SpillOptions{})
	return m, index.Tables.(*memoryTables), streams
}

// fullEntry returns a log entry with as many of the first commands as a batcher would take.
func fullEntry(commands []*Command) []byte {
	entry, lookups := BeginBatch(nil), 0
	for _, c := range commands {
		if lookups += c.BackgroundLookups(); lookups > MaxBackgroundLookups {
			break
		}
		entry = AppendToBatch(entry, c)
	}
	return entry
}

// The work is for more streams than an entry may look up, and a follower has none of them cached.
func TestAnEntryOfBackgroundWorkNeedsFewLookups(t *testing.T) {
	testtier.Large(t)
	type job func(m *Machine, streams []*Info) []*Command
	each := func(c Command) job {
		return func(_ *Machine, streams []*Info) (commands []*Command) {
			for _, s := range streams {
				own := c
				own.Name, own.ID = s.Name, s.ID
				commands = append(commands, &own)
			}
			return commands
		}
	}
	for name, propose := range map[string]job{
		"compaction": func(m *Machine, _ []*Info) []*Command { return piecesOf(m, moveOfAll(m), PieceRanges) },
		"flush of streams that are gone": func(m *Machine, streams []*Info) []*Command {
			f := Flush{Object: m.LastObject() + 1}
			for _, s := range streams {
				f.Ranges = append(f.Ranges, FlushedRange{Name: s.Name + "-gone", ID: s.ID, To: 1})
			}
			return piecesOf(m, f, PieceRanges)
		},
		"repair": func(m *Machine, _ []*Info) []*Command {
			f := moveOfAll(m)
			for i, r := range f.Ranges {
				f.Ranges[i].To = 2
				f.Divisions = append(f.Divisions, Division{r.Name, r.ID, Mark{Position: 2}})
			}
			return piecesOf(m, f, PieceRanges)
		},
		"expiry":    each(Command{Op: OpExpire, Now: 2000, SkipGrace: true}),
		"date":      each(Command{Op: OpDate, Now: 2}),
		"trim":      each(Command{Op: OpTrim, Now: 2, Position: 2, Before: new(uint64), Automatic: true}),
		"fold":      each(Command{Op: OpFold, Now: 2, Fold: &Fold{}}),
		"release":   each(Command{Op: OpRelease, Now: 2, Ref: nthRef(maxInlineRefs)}),
		"fork copy": each(Command{Op: OpDetach, Now: 2, Ref: "ref"}),
	} {
		t.Run(name, func(t *testing.T) {
			m, tables, streams := idleSources(t, MaxBackgroundLookups+100)
			entry := fullEntry(propose(m, streams))
			before := tables.lookups()
			f := m.FetchEntry(entry)
			if err := f.Read(); err != nil || !m.Admit(f) {
				t.Fatalf("the fetch failed: %v", err)
			}
			if err := EachInBatch(entry, func(c *Command) { m.Apply(c, nil) }); err != nil {
				t.Fatal(err)
			}
			n := tables.lookups() - before
			t.Logf("%d lookups", n)
			if n < 100 || n > 512 {
				t.Errorf("%d lookups, want 100 to 512", n)
			}
		})
	}
}
