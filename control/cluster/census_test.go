package cluster

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ursula/control/placement"
	"ursula/core/replication/group"
	"ursula/integration/lib/testtier"
)

const _ = testtier.SlowPackage

// countedGroup has the load and the census that a test gives it.
type countedGroup struct {
	t        *testing.T
	censuses *censuses

	mu     sync.Mutex
	load   group.Load
	census group.Census
	reads  int
	during func() error // nil, or called by Census with mu held
}

func newCountedGroup(t *testing.T) *countedGroup {
	g := &countedGroup{t: t}
	g.censuses = newCensuses(func(uint32) countedReplica { return g }, time.Now, slog.New(slog.DiscardHandler))
	go g.censuses.run(t.Context())
	return g
}

func (g *countedGroup) Load(time.Time) group.Load {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.load
}

func (g *countedGroup) Census(context.Context) (c group.Census, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.reads++; g.during != nil {
		err = g.during()
	}
	return g.census, err
}

// fill sets the number of streams with the key acme/jobs, and that of the others.
func (g *countedGroup) fill(jobs, others int64) {
	g.load.Streams = jobs + others
	g.census.Streams.Total, g.census.Streams.Slot, g.census.Streams.Key = jobs+others, jobs, "acme/jobs"
}

// poll checks the verdict of one report, and how often the group has been read once the census that
// it causes is over.
func (g *countedGroup) poll(when string, want placement.Verdict, reads int) {
	g.t.Helper()
	got := g.censuses.verdict(0, g.Load(time.Now()))
	synctest.Wait()
	g.mu.Lock()
	defer g.mu.Unlock()
	if got != want || g.reads != reads {
		g.t.Errorf("%s: %+v after %d reads, want %+v after %d", when, got, g.reads, want, reads)
	}
}

func TestAGroupIsReadOnlyWhenItIsLargeAndHasChanged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		unknown, dominated, spread := placement.Verdict{}, placement.Verdict{DominantKey: "acme/jobs"}, placement.Verdict{Spread: true}
		g := newCountedGroup(t)
		g.fill(10_000_000, 0)
		g.poll("small", unknown, 0)

		g.fill(16_000_000, 0)
		g.poll("large", unknown, 1)
		g.poll("counted", dominated, 1)
		g.fill(18_000_000, 0)
		g.poll("slightly larger", dominated, 1)

		g.fill(18_000_000, 18_000_000)
		g.poll("much larger", dominated, 2)
		g.poll("counted again", spread, 2)

		time.Sleep(censusAge + time.Second)
		g.poll("a day later", unknown, 3)
		g.poll("counted a day later", spread, 3)

		// The load can be the same after a split, because both groups refer to the same cold
		// objects.
		g.load.Share.Parts = 2
		g.during = func() error { g.load.Share.Parts = 4; return nil }
		g.poll("split", unknown, 4)
		g.during = func() error { return errors.New("damage") }
		g.poll("split during the census", unknown, 5)
		g.mu.Lock() // the retry follows a timer, not a poll
		g.during = nil
		g.mu.Unlock()
		g.poll("failed", unknown, 5)
		time.Sleep(2 * censusRetry)
		g.poll("repeated", spread, 6)
	})
}

// The tables can be far larger than the entries: before a merge, and after a split.
func TestOnlyTheCensusTellsTheBytesOfEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newCountedGroup(t)
		g.load.MaxEntryBytes, g.census.EntryBytes.Total = 6<<30, 3<<30
		g.poll("large tables", placement.Verdict{}, 1)
		g.poll("counted", placement.Verdict{EntryBytes: 3 << 30}, 1)
		g.load.MaxEntryBytes, g.census.EntryBytes.Total = 7<<30, 4<<30
		g.poll("larger tables", placement.Verdict{}, 2)
		g.poll("counted again", placement.Verdict{EntryBytes: 4 << 30, Spread: true}, 2)
	})
}
