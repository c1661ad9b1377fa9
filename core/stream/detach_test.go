package stream

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"ursula/integration/lib/testtier"
)

// Whatever the moments of two groups, every byte that a group has of a visible stream stays
// readable at its offset.
func TestDetachedForksKeepTheirOwnBytes(t *testing.T) {
	testtier.Large(t)
	total := 0
	for seed := range uint64(500) {
		p := &pair{t: t, groups: []*Machine{NewMachine(0), NewMachine(1)}, random: rand.New(rand.NewPCG(seed, 2))}
		groups := make([]*Machine, 2)
		for i := range 80 {
			if p.step(); i == 10+int(seed%40) {
				groups[0] = p.copy(0)
			}
		}
		groups[1] = p.copy(1)
		before, own := []Info{}, map[Name][]byte{}
		for _, m := range groups {
			infos, _ := m.List("", "", 1, 1<<20)
			for _, i := range infos {
				before, own[i.Name] = append(before, i), read(t, groups, i.Name, i.ID, max(i.Base, i.First), i.Tail)
			}
		}

		detached := DetachForks(groups, placeOf)
		lost := Reconcile(groups, placeOf, 5).Forks
		total += len(detached)

		p.groups = groups
		groups = []*Machine{p.copy(0), p.copy(1)} // the states can be encoded
		for _, old := range before {
			now, err := groups[placeOf(old.Name)].Stat(old.Name, 1)
			from, first := max(old.Base, old.First), old.First
			if slices.Contains(detached, old.Name) {
				first = from
			}
			switch {
			case err != nil && (old.Tail > old.Base || !slices.Contains(lost, old.Name)):
				t.Fatalf("seed %d: %s is lost with %d bytes of its own: %v", seed, old.Name, old.Tail-old.Base, err)
			case err != nil:
			case now.First != first || now.Check(old.At(from)) != nil || now.Check(old.At(old.Tail)) != nil:
				t.Fatalf("seed %d: %+v has become %+v", seed, old, now)
			case !bytes.Equal(read(t, groups, now.Name, now.ID, now.First, now.Tail)[from-first:], own[old.Name]):
				t.Fatalf("seed %d: %s has other bytes", seed, old.Name)
			}
		}
		for _, m := range groups {
			checkReferences(t, groups, m)
		}
	}
	if total == 0 {
		t.Error("no fork was detached")
	}
}
