package shard

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/storage/journal"
)

// journalModel is a journal of segments of 10 bytes in which groups hold bytes.
type journalModel struct {
	segments []journal.SegmentInfo
	short    bool

	appended, copied int64
}

func (j *journalModel) Written() (appended, copied int64) { return j.appended, j.copied }

func (j *journalModel) Short() bool { return j.short }

func (j *journalModel) Segments() []journal.SegmentInfo { return j.segments }

func newJournal(n int) *journalModel {
	j := &journalModel{}
	for i := range n {
		j.segments = append(j.segments, journal.SegmentInfo{Number: uint64(i + 1), Bytes: 10, Closed: i < n-1})
	}
	return j
}

type groupModel struct {
	id      uint32
	live    map[uint64]int64 // by segment
	stuck   map[uint64]int64 // what a snapshot does not free
	actions *[]string
	fail    error
	cramped bool // there is no room to move
	grace   atomic.Int64
}

func (g *groupModel) ID() uint32 { return g.id }

func (g *groupModel) Grace() int64 { return g.grace.Load() }

func (g *groupModel) LiveBefore(segment uint64) (n int64) {
	for s, bytes := range g.live {
		if s < segment {
			n += bytes
		}
	}
	return n
}

func (g *groupModel) Compact(context.Context) error {
	if g.fail != nil {
		return g.fail
	}
	*g.actions = append(*g.actions, fmt.Sprintf("snapshot %d", g.id))
	g.live = g.stuck
	return nil
}

func (g *groupModel) Shrink(ctx context.Context) error { return g.Compact(ctx) }

func (g *groupModel) CanMove(int64) bool { return !g.cramped }

func (g *groupModel) MoveForward(segment uint64) (moved int64, err error) {
	*g.actions = append(*g.actions, fmt.Sprintf("move %d before %d", g.id, segment))
	for s := range g.live {
		if s < segment {
			moved += g.live[s]
			delete(g.live, s)
		}
	}
	return moved, nil
}

func newCompactor(groups ...Group) *Compactor {
	c := NewCompactor(30, slog.New(slog.DiscardHandler))
	for _, g := range groups {
		c.Add(g)
	}
	return c
}

func TestCompactionFreesTheOldestSegmentsFirst(t *testing.T) {
	var actions []string
	groups := []Group{
		&groupModel{id: 1, live: map[uint64]int64{1: 2, 5: 4}, actions: &actions},
		&groupModel{id: 2, live: map[uint64]int64{1: 7, 2: 3}, stuck: map[uint64]int64{2: 1}, actions: &actions},
		&groupModel{id: 3, live: map[uint64]int64{4: 9, 5: 9}, actions: &actions},
	}
	// Five segments of ten bytes, thirty may stay: segments 1 and 2 must go.
	if err := newCompactor(groups...).compact(t.Context(), newJournal(5)); err != nil {
		t.Fatal(err)
	}
	want := []string{"snapshot 2", "move 2 before 3", "snapshot 1"}
	if !slices.Equal(actions, want) {
		t.Errorf("actions are %q, want %q", actions, want)
	}
}

func TestAGroupKeepsItsLogWithinItsGrace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var actions []string
		spared := &groupModel{id: 1, live: map[uint64]int64{2: 9}, actions: &actions}
		tooOld := &groupModel{id: 2, live: map[uint64]int64{1: 1}, actions: &actions}
		spared.grace.Store(10)
		tooOld.grace.Store(10)
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go newCompactor(spared, tooOld).Run(ctx, newJournal(5))
		want := func(want ...string) {
			t.Helper()
			time.Sleep(time.Minute + time.Second)
			if synctest.Wait(); !slices.Equal(actions, want) {
				t.Errorf("actions are %q, want %q", actions, want)
			}
		}
		want("snapshot 2")
		spared.grace.Store(0)
		want("snapshot 2", "snapshot 1")
	})
}

func TestWithinTheLimitNothingHappens(t *testing.T) {
	var actions []string
	groups := []Group{&groupModel{id: 1, live: map[uint64]int64{1: 2}, actions: &actions}}
	if err := newCompactor(groups...).compact(t.Context(), newJournal(3)); err != nil || len(actions) > 0 {
		t.Errorf("compact: %v, actions %q", err, actions)
	}
}

func TestAFailedSnapshotIsReportedAndTriedAgain(t *testing.T) {
	var actions []string
	g := &groupModel{id: 1, live: map[uint64]int64{1: 2}, actions: &actions, fail: errors.New("disk full")}
	c, files := newCompactor(g), newJournal(5)
	if err := c.compact(t.Context(), files); !errors.Is(err, g.fail) {
		t.Fatalf("compact: %v", err)
	}
	if stall, stalled := c.Stalled(1); !stalled || stall.Cause != g.fail || stall.Bytes != 2 {
		t.Errorf("stalled %t: %+v", stalled, stall)
	}
	// Neither old records nor a budget for copies are needed.
	g.fail, actions, files.copied = nil, nil, 1000
	if err := c.compact(t.Context(), files); err != nil || !slices.Equal(actions, []string{"snapshot 1"}) {
		t.Errorf("compact: %v, actions %q", err, actions)
	}
	if _, stalled := c.Stalled(1); stalled {
		t.Error("the group is still stalled")
	}
}

func TestAStalledGroupHoldsUpNoOther(t *testing.T) {
	for name, test := range map[string]struct {
		change func(*groupModel, *journalModel)
		moves  bool
	}{
		"its log is moved":         {func(*groupModel, *journalModel) {}, true},
		"there is no room":         {func(g *groupModel, _ *journalModel) { g.cramped = true }, false},
		"it is not the first pin":  {func(g *groupModel, _ *journalModel) { delete(g.live, 1) }, false},
		"a move would free little": {func(_ *groupModel, j *journalModel) { j.segments[0].Live, j.segments[1].Live = 9, 9 }, false},
		"it pins a later generation": {func(_ *groupModel, j *journalModel) {
			j.segments[0].Live, j.segments[1].Shard = 10, 1
			for i := range j.segments[1:] {
				j.segments[i+1].Generation++
			}
		}, true},
	} {
		var actions []string
		sick, files := &groupModel{id: 1, live: map[uint64]int64{1: 4, 2: 4}, actions: &actions, fail: errors.New("damaged")}, newJournal(5)
		test.change(sick, files)
		err := newCompactor(sick, &groupModel{id: 2, live: map[uint64]int64{1: 1}, actions: &actions}).compact(t.Context(), files)
		want := []string{"snapshot 2"}
		if test.moves {
			want = append(want, "move 1 before 3")
		}
		if !errors.Is(err, sick.fail) || !slices.Equal(actions, want) {
			t.Errorf("%s: %v, actions %q, want %q", name, err, actions, want)
		}
	}
}

// A disk without room has all groups give up what they can, however short the journal is.
// That one cannot holds nobody up, and they are not asked again at once.
func TestAFullDiskMakesEveryGroupShrink(t *testing.T) {
	var actions []string
	full := errors.New("disk full")
	groups := []Group{
		&groupModel{id: 1, live: map[uint64]int64{1: 2}, actions: &actions, fail: full},
		&groupModel{id: 2, live: map[uint64]int64{1: 2, 2: 5}, actions: &actions},
		&groupModel{id: 3, actions: &actions},
	}
	synctest.Test(t, func(t *testing.T) {
		c, files := newCompactor(groups...), newJournal(2)
		files.short, files.segments[0].Released = true, 6
		if err := c.compact(t.Context(), files); !errors.Is(err, full) {
			t.Errorf("compact: %v", err)
		}
		want := []string{"snapshot 2", "snapshot 3", "move 2 before 2", "move 3 before 2", "move 1 before 2"}
		if !slices.Equal(actions, want) {
			t.Errorf("actions are %q, want %q", actions, want)
		}
		if err := c.compact(t.Context(), files); err != nil || len(actions) > len(want) {
			t.Errorf("at once again: %v, %q", err, actions[len(want):])
		}
		time.Sleep(minPause)
		if err := c.compact(t.Context(), files); !errors.Is(err, full) || !slices.Equal(actions[len(want):], want[:4]) {
			t.Errorf("after a while: %v, %q", err, actions)
		}
	})
}

// kicking is a group on a full disk: each attempt fails to begin a segment, which kicks the
// compactor.
type kicking struct {
	groupModel
	compactor *Compactor
	attempts  int
}

func (g *kicking) Compact(context.Context) error {
	g.attempts++
	if g.attempts < 1000 {
		g.compactor.Kick()
	}
	return errors.New("no space")
}

func TestAFailingCompactorDoesNotSpin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &kicking{live: map[uint64]int64{1: 2}, cramped: true}
		g.compactor = newCompactor(g)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		g.compactor.Run(ctx, newJournal(5))
		if g.attempts < 2 || g.attempts > 12 {
			t.Errorf("%d attempts in a second", g.attempts)
		}
	})
}

// freedJournal is short of space for a number of queries.
type freedJournal struct {
	*journalModel
	queries int
}

func (j *freedJournal) Short() bool {
	j.queries--
	return j.queries >= 0
}

// Writes to a stalled group may be refused, so no new segment need ever wake the compactor.
func TestAStalledGroupIsAskedAgainWheneverSpaceReturns(t *testing.T) {
	for queries := range 5 {
		synctest.Test(t, func(t *testing.T) {
			g := &groupModel{id: 1, live: map[uint64]int64{1: 2}, actions: new([]string), fail: errors.New("denied")}
			c := newCompactor(g)
			_ = c.shrink(t.Context(), newJournal(2))
			g.fail = nil
			go c.Run(t.Context(), &freedJournal{newJournal(2), queries})
			time.Sleep(time.Minute)
			if _, stalled := c.Stalled(1); stalled {
				t.Errorf("space returns after %d queries: the group is still stalled", queries)
			}
		})
	}
}

// unmovable is a group with a record that cannot be copied.
type unmovable struct {
	*groupModel
	cause error
}

func (g *unmovable) MoveForward(segment uint64) (int64, error) {
	if g.cause != nil {
		return 0, g.cause
	}
	return g.groupModel.MoveForward(segment)
}

// A damaged record that no snapshot frees keeps all later segments.
func TestAGroupWhoseRecordsCannotBeMovedIsStalled(t *testing.T) {
	live := map[uint64]int64{1: 2}
	g := &unmovable{&groupModel{id: 1, live: live, stuck: live, actions: new([]string)}, errors.New("damaged")}
	c, files := newCompactor(g), newJournal(5)
	for attempt := range 3 {
		if err := c.compact(t.Context(), files); !errors.Is(err, g.cause) {
			t.Fatalf("compact: %v", err)
		}
		if stall, stalled := c.Stalled(1); !stalled || stall.Cause != g.cause || stall.Repeated != (attempt > 0) {
			t.Errorf("attempt %d: stalled %t: %+v", attempt, stalled, stall)
		}
		files.copied = 1000 // the stall outlasts the budget for copies
	}
	g.cause = nil
	if err := c.compact(t.Context(), files); err != nil {
		t.Fatal(err)
	}
	if _, stalled := c.Stalled(1); stalled {
		t.Error("the group is still stalled")
	}
}
