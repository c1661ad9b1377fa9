package slot

import (
	"testing"

	"pgregory.net/rapid"

	"ursula/integration/lib/testtier/property"
)

// Each group begins with as many slots.
func TestSlotsAreSharedOut(t *testing.T) {
	for _, groups := range []uint32{1, 3, 6, 16, 1000, 4096} {
		n := Count(groups)
		if n%groups != 0 || n < 1<<16 || n >= 1<<16+groups {
			t.Errorf("%d groups have %d slots", groups, n)
		}
	}
}

// Slots are part of the data format: a manifest names them.
func TestSlotsNeverChange(t *testing.T) {
	if slot := Of("v1/a", 6); slot != 57854 {
		t.Errorf("v1/a is in slot %d", slot)
	}
}

// Shares divide the slots whatever is halved, in whatever order: each slot is always one of
// exactly one share.
func TestSharesDivideTheSlots(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		groups := rapid.SampledFrom([]uint32{1, 3, 16, 1000, 4096}).Draw(t, "groups")
		var shares []Share
		for g := range groups {
			shares = append(shares, First(groups, g))
		}
		for range rapid.IntRange(0, 40).Draw(t, "splits") {
			i := rapid.IntRange(0, min(len(shares)-1, 5)).Draw(t, "share")
			kept, given, ok := shares[i].Halve()
			if ok {
				shares[i] = kept
				shares = append(shares, given)
			}
		}
		owners := make([]int, Count(groups))
		for _, s := range shares {
			n := 0
			s.EachSlot(func(slot uint32) { owners[slot]++; n++ })
			if !s.Valid() || n == 0 || n != s.Slots() {
				t.Fatalf("%+v has %d slots", s, n)
			}
		}
		for slot, n := range owners {
			if n != 1 {
				t.Fatalf("slot %d has %d owners", slot, n)
			}
		}
		some := rapid.Uint32Range(0, Count(groups)-1).Draw(t, "slot")
		for _, s := range shares {
			found := false
			s.EachSlot(func(slot uint32) { found = found || slot == some })
			if s.Has(some) != found {
				t.Fatalf("%+v.Has(%d) is %v", s, some, !found)
			}
		}
	})
}

func TestASingleSlotCannotBeHalved(t *testing.T) {
	s, halves := First(4096, 7), 0
	for ok := true; ok; halves++ {
		s, _, ok = s.Halve()
	}
	if slots := 0; true {
		s.EachSlot(func(uint32) { slots++ })
		if slots != 1 || halves != 5 {
			t.Errorf("after %d halves %d slots are left", halves, slots)
		}
	}
	if _, _, ok := (Share{}).Halve(); ok || (Share{}).Has(0) || (Share{}).HasKey("x") || !(Share{}).Empty() {
		t.Error("an empty share has something")
	}
}

func TestUnsoundShares(t *testing.T) {
	for _, s := range []Share{
		{Groups: 1}, {Parts: 1}, {Groups: 4, Root: 4, Parts: 1}, {Groups: 4, Parts: 3}, {Groups: 4, Parts: 4, Part: 4},
		{Groups: 1 << 17, Parts: 1}, {Groups: 4096, Parts: 32, Part: 16},
	} {
		if s.Valid() {
			t.Errorf("%+v passes", s)
		}
	}
}
