package shard

import (
	"context"
	"maps"
	"slices"
	"testing"

	"ursula/core/storage/journal"
)

// trailing is a group of which no snapshot frees anything. Moving its records writes them once
// more.
type trailing struct {
	id    uint32
	files *journalModel
	live  map[uint64]int64 // by segment
}

func (g *trailing) ID() uint32                    { return g.id }
func (g *trailing) Grace() int64                  { return 0 }
func (g *trailing) Compact(context.Context) error { return nil }
func (g *trailing) Shrink(context.Context) error  { return nil }
func (g *trailing) CanMove(int64) bool            { return true }

func (g *trailing) LiveBefore(segment uint64) (n int64) {
	for s, bytes := range g.live {
		if s < segment {
			n += bytes
		}
	}
	return n
}

func (g *trailing) MoveForward(segment uint64) (moved int64, err error) {
	for _, s := range slices.Sorted(maps.Keys(g.live)) {
		if s < segment {
			moved += g.live[s]
			g.live[g.files.grow()] += g.live[s]
			g.files.remove(s)
			delete(g.live, s)
		}
	}
	g.files.copied += moved
	return moved, nil
}

// grow adds a segment, and returns its number.
func (j *journalModel) grow() uint64 {
	last := len(j.segments) - 1
	j.segments[last].Closed = true
	number := j.segments[last].Number + 1
	j.segments = append(j.segments, journal.SegmentInfo{Number: number, Bytes: 10})
	return number
}

func (j *journalModel) remove(segment uint64) {
	j.segments = slices.DeleteFunc(j.segments, func(s journal.SegmentInfo) bool { return s.Number == segment })
}

// The live records of two shards fill the journal. Each move begins a segment, which wakes both
// compactors.
func TestMovingEndsWhereItDoesNotHelp(t *testing.T) {
	files := newJournal(5)
	compactors := []*Compactor{
		newCompactor(&trailing{id: 1, files: files, live: map[uint64]int64{1: 10, 3: 10}}),
		newCompactor(&trailing{id: 2, files: files, live: map[uint64]int64{2: 10, 4: 10}}),
	}
	run := func() (copied int64) {
		before, awake := files.copied, true
		for awake && files.copied < before+1000 {
			newest := newest(files)
			for _, c := range compactors {
				if err := c.compact(t.Context(), files); err != nil {
					t.Fatal(err)
				}
			}
			awake = newest < files.segments[len(files.segments)-1].Number
		}
		return files.copied - before
	}
	if copied := run(); copied == 0 || copied > 60 {
		t.Fatalf("%d bytes were copied in a journal that may keep 30", copied)
	}
	if copied := run(); copied > 0 {
		t.Errorf("%d bytes were copied although nothing was written", copied)
	}
	files.appended += 15
	if copied := run(); copied == 0 || copied > 60 {
		t.Errorf("%d bytes were copied after groups had written 15", copied)
	}
}

// restarted is a member whose snapshots free nothing until a leader has told it what is committed.
type restarted struct {
	trailing
	applied bool
}

func (g *restarted) Compact(context.Context) error {
	if g.applied {
		for s := range g.live {
			g.files.remove(s)
		}
		clear(g.live)
	}
	return nil
}

// A member that starts with a full journal uses up the budget for copies before it has applied
// anything.
func TestCompactionResumesSoonAfterCopiesThatDidNotHelp(t *testing.T) {
	const segments = 16
	files := newJournal(segments + 2)
	g := &restarted{id: 1, files: files, live: make(map[uint64]int64)}
	for _, s := range files.segments {
		g.live[s.Number] = s.Bytes
	}
	c := newCompactor(g)
	c.limit = segments * 10
	if err := c.compact(t.Context(), files); err != nil || c.mayMove(files) {
		t.Fatalf("compact: %v, after copying %d bytes", err, files.copied)
	}
	g.applied = true
	g.live[files.grow()] = 10
	files.appended += 10
	if err := c.compact(t.Context(), files); err != nil || len(files.segments) > segments {
		t.Errorf("compact: %v, %d segments are left, want at most %d", err, len(files.segments), segments)
	}
}

func newest(files Files) (number uint64) {
	for _, s := range files.Segments() {
		number = max(number, s.Number)
	}
	return number
}

func TestCopyingEndsOnADiskThatStaysFull(t *testing.T) {
	files := newJournal(4)
	files.segments[1].Released, files.segments[3].Released = 5, 5 // the last one is open
	c := newCompactor(&trailing{id: 1, files: files, live: map[uint64]int64{1: 10, 2: 5, 3: 10, 4: 5}})
	for round, want := range []int64{15, 30, 30, 30} {
		if err := c.shrink(t.Context(), files); err != nil || files.copied != want {
			t.Fatalf("round %d: %d bytes are copied, want %d: %v", round, files.copied, want, err)
		}
	}
}
