package moving_test

import (
	"bytes"
	"context"
	"errors"
	"testing"

	"ursula/control/stores/moving"
	"ursula/core/cold"
	"ursula/core/cold/audit"
	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
	"ursula/core/storage/vfs/faultfs"
)

// coldState is a state with real cold objects. It names none, like a member that has no replica
// of their group.
type coldState struct{ state }

func (coldState) Verify(key string, content []byte) error {
	id, _ := coldobject.ParseKey(key)
	return coldobject.Verify(context.Background(), id, content)
}

// coldObject returns an object with the bytes [from, from+100) of an incarnation of one stream.
func coldObject(t *testing.T, number, incarnation, from uint64) (key string, content []byte) {
	t.Helper()
	id := coldobject.ID{Group: 1, Object: number}
	built, err := coldobject.Build(nil, id, []coldobject.Range{{
		Name: "v1/a", ID: incarnation, From: from, To: from + 100,
		Parts: [][]byte{make([]byte, 100)}, Ends: []uint64{from + 100},
	}})
	if err != nil {
		t.Fatal(err)
	}
	return id.Key(), bytes.Join(built.Parts, nil)
}

func TestPurgeKeepsWhatMayRepairDamage(t *testing.T) {
	rotten := func(content []byte) []byte { content[50] ^= 0xff; return content }
	repaired := func(content []byte) []byte { return content }
	for name, c := range map[string]struct {
		current                   func([]byte) []byte // makes the listed object; nil: it is missing
		number, incarnation, from uint64              // properties of the former store's object
		copied, refuse            bool
	}{
		"an older object overlaps":      {current: rotten, number: 4, incarnation: 1, from: 50, refuse: true},
		"the current store has that":    {current: rotten, number: 4, incarnation: 1, from: 50, copied: true},
		"an adjacent range":             {current: rotten, number: 4, incarnation: 1},
		"another incarnation":           {current: rotten, number: 4, incarnation: 2, from: 100},
		"the list lags behind a repair": {current: repaired, number: 4, incarnation: 1, from: 50},
		"the ranges are unknown":        {number: 4, incarnation: 2, refuse: true},
		"the original of a rotten one":  {current: rotten, number: 5, incarnation: 1, from: 100, refuse: true},
		"the original of a missing one": {number: 5, incarnation: 1, from: 100, refuse: true},
	} {
		p := moving.Purge{Options: options(t, faultfs.New())}
		write := func(store objstore.Store, key string, content []byte) {
			if err := store.Put(t.Context(), key, content); err != nil {
				t.Fatal(err)
			}
		}
		bad, content := coldObject(t, 5, 1, 100)
		if c.current != nil {
			write(p.Current, bad, c.current(content))
		}
		p.Damage = []cold.DamageNote{{Key: bad, Length: 100, Group: 1}}
		old, content := coldObject(t, c.number, c.incarnation, c.from)
		write(p.Former, old, content)
		if c.copied {
			write(p.Current, old, content)
		}
		_, _, err := p.Run(t.Context(), coldState{})
		if kept := keys(t, p.Former) == old; kept != c.refuse || errors.Is(err, audit.ErrLastCopy) != c.refuse {
			t.Errorf("%s: kept %v, %v", name, kept, err)
		}
		p.AcceptLoss = true
		if _, left, err := p.Run(t.Context(), coldState{}); left != 0 || err != nil {
			t.Errorf("%s, with consent: %d left, %v", name, left, err)
		}
	}
}
