package cold_test

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"ursula/core/cold/manifest"
	"ursula/core/stream"
	"ursula/core/stream/slot"
	"ursula/integration/lib/testtier"
)

// groups returns the first group, and those that came of splits.
func (w *world) groups() []*machineGroup {
	w.splitting.Lock()
	defer w.splitting.Unlock()
	return append([]*machineGroup{w.group}, w.splitOff...)
}

func (w *world) any(random *rand.Rand) *machineGroup {
	return w.groups()[random.IntN(1+len(w.splitOff))]
}

// of returns the group that has a stream.
func (w *world) of(name stream.Name) (found *machineGroup) {
	for _, g := range w.groups() {
		g.view(func(m *stream.Machine) {
			if m.CheckName(name) == nil {
				found = g
			}
		})
	}
	return found
}

// succeed begins a term with new leaders of all groups.
func (w *world) succeed() {
	for _, g := range w.groups() {
		g.succeed(true)
	}
}

// maySplit reports whether routing.Splitter would begin a split of a group: the heartbeat must list
// the group's children, and the group itself if it is a child. A parent's root relies on this. It
// takes a listed child as proof that readers can find all slots that the child got.
func (w *world) maySplit(t *testing.T, g *machineGroup) (may bool) {
	t.Helper()
	h, _, err := manifest.ReadHeartbeat(t.Context(), w.store)
	if err != nil {
		t.Fatal(err)
	}
	g.view(func(m *stream.Machine) {
		may = (g == w.group || h.Lists(g.id)) &&
			!slices.ContainsFunc(m.MovedSlots(), func(child stream.MovedSlots) bool { return !h.Lists(child.Group) })
	})
	return may
}

// splitSoon splits a group as soon as it may. It gives up after a minute, since a group that is not
// listed may have no leader.
func (w *world) splitSoon(t *testing.T, g *machineGroup, all bool) {
	t.Helper()
	for range 60 {
		if w.maySplit(t, g) {
			w.split(g, all)
			return
		}
		time.Sleep(time.Second)
		w.checkOld(t)
	}
}

// split gives slots of a group to a new one.
func (w *world) split(g *machineGroup, all bool) {
	w.splitAs(g, w.group.id+1+uint32(len(w.splitOff)), all)
}

func (w *world) splitAs(g *machineGroup, id uint32, all bool) {
	if r := g.do(stream.Command{Op: stream.OpSplit, Group: id, AllSlots: all}); r.Err != nil {
		return
	}
	other := newMachineGroup(w.budget)
	g.view(func(m *stream.Machine) {
		var err error
		other.machine, err = m.Child().Machine()
		if err != nil {
			panic(err)
		}
		other.made = g.newest
		other.id, other.term, other.newest, other.applied = id, g.newest+1, g.newest+1, g.applied
	})
	other.proposeToParent = func(c *stream.Command) error {
		defer w.flusher.Kick()
		return g.propose(*c)
	}
	w.splitting.Lock()
	w.splitOff = append(w.splitOff, other)
	w.splitting.Unlock()
	w.flusher.Add(other)
	g.do(stream.Command{Op: stream.OpSplitDone, Group: id})
}

// beat writes the heartbeat of the store until the test ends.
func (w *world) beat(t *testing.T) (stop func()) {
	writer, end := manifest.NewHeartbeatWriter(w.store, testStore), make(chan struct{})
	go func() {
		for {
			select {
			case <-end:
				return
			case <-time.After(manifest.HeartbeatEvery):
			}
			all := w.groups()
			groups := make([]manifest.GroupStatus, all[len(all)-1].id+1)
			for _, g := range all {
				g.view(func(*stream.Machine) { groups[g.id] = g.listed })
			}
			_ = writer.Write(t.Context(), 1, groups, time.Now())
		}
	}()
	return func() { close(end) }
}

// checkOld reads a stream that was always there, as a reader does who has nothing but the object
// store.
func (w *world) checkOld(t *testing.T) {
	t.Helper()
	name := stream.Name("v1/old")
	of := slot.Of(name.Affinity(), uint32(testStore.Groups))
	for again := true; ; again = false {
		h, _, err := manifest.ReadHeartbeat(t.Context(), w.store)
		if err != nil {
			t.Fatal(err)
		}
		group, ok := h.Owner(&testStore, of)
		entry, _, err := manifest.NewReader(w.store, w.store, testStore).Lookup(t.Context(), group, of, string(name))
		if errors.Is(err, manifest.ErrMoved) && again {
			continue
		}
		if err != nil || !ok {
			t.Fatalf("group %d, %v: %v", group, ok, err)
		}
		if e, err := stream.DecodeEntry(entry); err != nil {
			t.Fatal(err)
		} else if _, err := e.ReadPlan(group, 0, 100); err != nil {
			t.Fatal(err)
		}
		return
	}
}

// TestSeedsOfSplits is TestSeedsOfCheckpoints for groups that split meanwhile. At every moment the
// newest roots with each slot have all streams of old.
func TestSeedsOfSplits(t *testing.T) {
	testtier.Slow(t)
	histories.Run(t, 30, func(t *testing.T, seed uint64) {
		w := newWorld(t)
		defer func() { w.stop() }()
		defer w.beat(t)()
		random := rand.New(rand.NewPCG(seed, 1))
		w.create("v1/old", "it has been there for long")
		time.Sleep(time.Minute)
		for range 10 + random.IntN(60) {
			w.step(t, random)
			if len(w.splitOff) < 6 && random.IntN(8) == 0 {
				w.splitSoon(t, w.any(random), random.IntN(4) == 0)
			}
			w.checkOld(t)
		}
		w.conclude(t, random)
	})
}
