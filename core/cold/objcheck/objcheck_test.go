package objcheck_test

import (
	"testing"

	"ursula/core/cold/coldobject"
	. "ursula/core/cold/objcheck"
	"ursula/core/objstore"
	"ursula/core/objstore/blockcache"
)

func TestChecksDifferOnlyInHowMuchTheyReadAndEvictNothing(t *testing.T) {
	for _, row := range []struct {
		name                         string
		listed, probe, footer, whole Result
	}{
		{"intact", Intact, Intact, Intact, Intact},
		{"removed while open", Missing, Missing, Missing, Missing},
		{"empty", Missing, Damaged, Damaged, Damaged},
		{"truncated", Intact, Intact, Damaged, Damaged},
		{"bit flip", Intact, Intact, Intact, Damaged},
		{"newer format", Intact, Intact, Newer, Newer},
		{"only on a peer", Intact, Intact, Intact, Intact},
		{"only in a former store", Intact, Intact, Intact, Intact},
		{"only in the cache", Missing, Missing, Missing, Missing},
		{"good only in the cache", Intact, Intact, Intact, Damaged},
		{"archived", Intact, Archived, Archived, Archived},
		{"denied", Intact, Denied, Denied, Denied},
		{"outage", Unreachable, Unreachable, Unreachable, Unreachable},
	} {
		t.Run(row.name, func(t *testing.T) {
			s, ctx := newScene(t), t.Context()
			store := s.arrange(row.name)
			served := s.serves(store)
			expect := func(check string, err error, want Result) {
				t.Helper()
				if got := Of(err); got != want {
					t.Errorf("%s: %v (%v), want %v", check, got, err, want)
				}
				if served && !s.serves(store) {
					t.Fatalf("%s has dropped the last copy", check)
				}
			}
			missing, err := NewListing(store).Missing(ctx, []string{s.key})
			if len(missing) > 0 {
				err = objstore.ErrNotFound
			}
			expect("Listing", err, row.listed)
			expect("Probe", Probe(ctx, store, s.key), row.probe)
			expect("Footer", Footer(ctx, store, s.key), row.footer)
			_, _, err = Whole(ctx, store, s.key)
			expect("Whole", err, row.whole)
			object, err := store.Stat(objstore.Direct(ctx), s.key)
			if err == nil {
				_, err = Load(ctx, store, s.key, object.Size, func(content []byte) error { return coldobject.Verify(ctx, s.id, content) })
			}
			expect("Load", err, row.whole)
		})
	}
}

func TestAReadThatMeetsDamageEvictsOnlyAfterAGoodResponse(t *testing.T) {
	s := newScene(t)
	s.write(s.flipped()) // in the first of two blocks
	cache := s.cached()
	expect := func(when string, block uint64, want Result) {
		t.Helper()
		offset := block * coldobject.BlockSize
		_, err := coldobject.Read(t.Context(), objstore.Source{Store: cache, Key: s.key}, s.id, offset, 1, make([]byte, coldobject.Space(offset, 1)))
		if got := Of(err); got != want {
			t.Fatalf("block %d %s: %v (%v), want %v", block, when, got, err, want)
		}
	}
	s.write(nil)
	expect("of an emptied object", 0, Damaged)
	expect("of an emptied object", 1, Intact)
	s.check(s.disk.Delete(t.Context(), s.key))
	expect("of a deleted object", 0, Missing)
	expect("of a deleted object", 1, Intact)
	s.write(s.good)
	expect("after a repair", 0, Intact)
	if !s.serves(cache) {
		t.Error("the cache keeps its damaged copy")
	}
}

func TestARereadKeepsARemovedFileOpen(t *testing.T) {
	s := newScene(t)
	store := s.arrange("removed while open")
	if _, err := store.Get(objstore.Reread(t.Context()), s.key, make([]byte, 1), 0); Of(err) != Missing || !s.serves(store) {
		t.Errorf("the reread returns %v; the object is still served: %v", err, s.serves(store))
	}
}

func TestAFailedPutEvictsNothing(t *testing.T) {
	s := newScene(t)
	behind := &struct{ objstore.Store }{s.disk}
	cache := must(blockcache.Open(behind, blockcache.Options{}))
	defer cache.Close()
	s.serves(cache)
	behind.Store = down{}
	if err := cache.Put(t.Context(), s.key, s.good); err == nil || !s.serves(cache) {
		t.Errorf("Put returns %v; the object is still served: %v", err, s.serves(cache))
	}
}
