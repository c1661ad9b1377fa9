package node

import (
	"testing"
)

// What the journal keeps of a group that has moved away is a few bytes, and these do not keep old
// segments: not in the process that gave the replica up, and not in the next one.
func TestTheJournalForgetsAGroupThatMovedAway(t *testing.T) {
	onMoving(t, nil, func(t *testing.T, m *moving) {
		const group = 0
		b := m.peers[1]
		name := inGroup(b.Node, group, "gone")
		mustCreate(t, b.Node, creation(name, octets))
		for i := range 10 {
			mustAppend(t, b.Node, addition(name, octets, filler(i, 10_000)))
		}
		_, before := b.journal.logs.Held()
		m.move(group, b.id, m.outside(group)[0])
		if _, live := b.journal.logs.Held(); live > before/10 {
			t.Errorf("%d live bytes of %d are left", live, before)
		}
		others := inGroup(b.Node, 1, "others") // the shard has no other group here
		mustCreate(t, b.Node, creation(others, octets))
		for range 2 {
			for i := range 600 {
				// Use small entries: each group keeps some for followers that are behind.
				mustAppend(t, b.Node, addition(others, octets, filler(i, 1000)))
			}
			settled()
			if disk, _ := b.journal.logs.Held(); disk > 2*b.options.JournalBytes {
				t.Errorf("the journal has %d bytes, and should keep %d", disk, b.options.JournalBytes)
			}
			m.stop(b)
			m.start(b)
			m.ready()
		}
	})
}
