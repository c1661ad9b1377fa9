package manifest_test

import (
	"bytes"
	"testing"
	"time"

	"ursula/core/cold/manifest"
	"ursula/core/stream/slot"
)

// The heartbeat names an owner for each slot while a group splits, and it is the old one until the
// new one has a root.
func TestEachSlotHasAnOwnerWhileGroupsSplit(t *testing.T) {
	b := openStore(t)
	id := manifest.StoreIdentity{Store: "s", Epoch: 1, Groups: 2}
	kept, given, _ := slot.First(2, 1).Halve()
	w := manifest.NewHeartbeatWriter(b, id)
	split := manifest.GroupStatus{Term: 2, Applied: 20, Share: &kept}
	for _, step := range []struct {
		said    []manifest.GroupStatus
		owner   uint32 // owner of a slot that moves
		applied uint64 // applied index in the old group's status
		version string
	}{
		{[]manifest.GroupStatus{{Term: 1}, {Term: 1, Applied: 10}}, 1, 10, `{"version":1,`},
		{[]manifest.GroupStatus{{Term: 1}, split}, 1, 10, `{"version":1,`},
		{[]manifest.GroupStatus{{Term: 1}, split, {}}, 1, 10, `{"version":1,`},
		{[]manifest.GroupStatus{{Term: 1}, split, {Term: 3, Share: &given}}, 2, 20, `{"version":2,`},
		{[]manifest.GroupStatus{{Term: 1}}, 2, 20, `{"version":2,`},
	} {
		if err := w.Write(t.Context(), 1, step.said, time.Now()); err != nil {
			t.Fatal(err)
		}
		h, _, err := manifest.ReadHeartbeat(t.Context(), b)
		if err != nil {
			t.Fatal(err)
		}
		given.EachSlot(func(of uint32) {
			if owner, ok := h.Owner(&id, of); !ok || owner != step.owner {
				t.Fatalf("after %+v, slot %d is of group %d, %v", step.said, of, owner, ok)
			}
		})
		kept.EachSlot(func(of uint32) {
			if owner, ok := h.Owner(&id, of); !ok || owner != 1 {
				t.Fatalf("after %+v, slot %d is of group %d, %v", step.said, of, owner, ok)
			}
		})
		if h.Groups[1].Applied != step.applied {
			t.Errorf("after %+v, the old group has %+v", step.said, h.Groups[1])
		}
		if data, _, err := b.Read(t.Context(), "heartbeat.json", 1<<20); err != nil || !bytes.HasPrefix(data, []byte(step.version)) {
			t.Errorf("after %+v: %.20s, %v", step.said, data, err)
		}
	}
}
