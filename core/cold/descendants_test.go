package cold_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// askChild implements cold.Options.AskChild.
func (w *world) askChild(ctx context.Context, _, child uint32) ([]cold.DamageNote, []uint32, error) {
	w.asked.Add(1)
	if w.stalled.Load() {
		<-ctx.Done()
		return nil, nil, ctx.Err()
	}
	for _, g := range w.groups() {
		if g.id == child && !w.silent.Load() {
			return g.Damage(), g.Children(), nil
		}
	}
	return nil, nil, errors.New("no leader")
}

// returnShared has a descendant copy the stream v1/victim out of an object of the first group,
// which it returns the key of. The object is still within its grace period.
func (w *world) returnShared(t *testing.T, splits int) (key string) {
	w.create("v1/victim", marker)
	w.create("v1/gone", "x")
	pass(time.Minute)
	key = w.placeOf("v1/victim")
	for range splits {
		w.split(w.of("v1/victim"), true)
		pass(time.Minute)
	}
	w.delete("v1/gone")
	w.flusher.Scrub()
	for id, _ := coldobject.ParseKey(key); w.group.Refers(id.Object); {
		pass(100 * time.Millisecond)
	}
	w.wantObject(t, key, true)
	return key
}

func TestDamageOfARemoteDescendantProtects(t *testing.T) {
	testtier.Large(t)
	inWorlds(t, []string{"loss accepted", "repaired", "grandchild"}, func(t *testing.T, w *world, variant string) {
		defer w.beat(t)()
		splits := 1
		if variant == "grandchild" {
			splits = 2
		}
		good, child := w.returnShared(t, splits), w.of("v1/victim")
		if n := w.asked.Load(); n != 0 {
			t.Errorf("a node with all groups has asked %d times", n)
		}
		w.flusher.Remove(child.id)
		child.do(*cold.DamageNote{Damage: w.rot(t, w.placeOf("v1/victim"))}.Add())
		pass(3 * testGrace)
		if r := w.scrubReport(t, w.flusher.Scrub()); !r.Held {
			t.Errorf("the parent's scrub reports %+v", r)
		}
		w.wantObject(t, good, true)
		if variant == "loss accepted" {
			w.scrubReport(t, w.flusher.ScrubAcceptingLoss())
		} else {
			child.do(*child.Damage()[0].Remove())
			pass(3 * testGrace)
		}
		w.wantObject(t, good, false)
		pass(3 * testGrace)
		before := w.asked.Load()
		pass(2 * time.Hour)
		if n := w.asked.Load() - before; n != 0 {
			t.Errorf("asked %d times with nothing to delete", n)
		}
	})
}

func TestDeletionsWaitForARemoteChild(t *testing.T) {
	inWorlds(t, []string{"fails", "stalls", "no manifest"}, func(t *testing.T, w *world, variant string) {
		defer w.beat(t)()
		good := w.returnShared(t, 1)
		w.silent.Store(true)
		w.stalled.Store(variant == "stalls")
		w.flusher.Remove(w.of("v1/victim").id)
		if variant == "no manifest" {
			w.withoutManifest(t, 10_000)
		}
		pass(3 * testGrace)
		before, ticket := w.asked.Load(), w.flusher.Scrub()
		pass(5 * time.Minute)
		if n := w.asked.Load() - before; n == 0 || n > 300 {
			t.Errorf("asked %d times in five minutes", n)
		}
		if r := w.flusher.Scrubbed(ticket)[0]; r.Done || !strings.Contains(r.Waiting, "asking group") {
			t.Errorf("the parent's scrub reports %+v", r)
		}
		w.wantObject(t, good, true)
		w.silent.Store(false)
		w.stalled.Store(false)
		pass(3 * testGrace)
		w.wantObject(t, good, false)
	})
}

func TestDamageOfARemoteChildKeepsNoOtherStreams(t *testing.T) {
	inWorlds(t, []string{"after a split"}, func(t *testing.T, w *world, _ string) {
		defer w.beat(t)()
		w.split(w.group, false)
		pass(time.Minute)
		stays, moved := w.nameIn(w.group), w.nameIn(w.splitOff[0])
		garbage := w.stored(t, stays)
		w.splitOff[0].do(*cold.DamageNote{Damage: w.rot(t, w.stored(t, moved))}.Add())
		w.flusher.Remove(w.splitOff[0].id)
		w.delete(stays)
		pass(3 * testGrace)
		w.wantObject(t, garbage, false)
		if w.asked.Load() == 0 {
			t.Error("the child was not asked")
		}
	})
}

// nameIn returns a name that belongs to a group.
func (w *world) nameIn(g *machineGroup) stream.Name {
	for i := 0; ; i++ {
		if name := stream.Name(fmt.Sprint("v1/s", i)); w.of(name) == g {
			return name
		}
	}
}
