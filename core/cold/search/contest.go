package search

import (
	"bytes"
	"context"
	"slices"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
)

// ReusableKey reports whether another history may have used the key of an object, as after a
// rollback up to release 0.6.
func ReusableKey(id coldobject.ID) bool { return !hasRandomNumber(id) }

// contested reports whether a place that mixes times has a reusable key, and a rival has other
// contents under it. Neither the state nor a checkpoint then says which of them it means.
func (s *survey) contested(ctx context.Context, id coldobject.ID, key string) (bool, error) {
	if len(s.rivals) == 0 || !ReusableKey(id) {
		return false, nil
	}
	verdict, _ := s.contests.LoadOrStore(key, newOnce[bool]())
	return verdict.(*once[bool]).get(ctx, func() (bool, error) {
		for _, rival := range s.rivals {
			if other, err := differ(ctx, id, objstore.Source{Store: rival, Key: key}, objstore.Source{Store: s.Store, Key: key}); other || err != nil {
				return other, s.wrap(err)
			}
		}
		return false, nil
	})
}

// differ reports whether two copies differ in a part that is intact in both, or cannot be compared
// for lack of any index.
func differ(ctx context.Context, id coldobject.ID, a, b objstore.Source) (bool, error) {
	var indexes [][]coldobject.Entry
	for _, source := range []objstore.Source{a, b} {
		object, err := source.Store.Stat(ctx, source.Key)
		if manifest.IsLost(err) || err == nil && object.Size == 0 {
			return false, nil
		} else if err != nil {
			return false, err
		}
		if index, err := coldobject.ReadIndex(ctx, source, id, object.Size); err == nil {
			indexes = append(indexes, index.Entries())
		} else if !manifest.IsLost(err) {
			return false, err
		}
	}
	if len(indexes) == 0 || len(indexes) == 2 && !slices.EqualFunc(indexes[0], indexes[1], sameEntry) {
		return true, nil
	}
	payload, readerA, readerB := payloadOf(indexes[0]), coldobject.NewReader(), coldobject.NewReader()
	for from := uint64(0); from < payload; from += chunkSize {
		to := min(from+chunkSize, payload)
		one, err := readBlocks(ctx, readerA, a, id, from, to)
		if err != nil {
			return false, err
		}
		other, err := readBlocks(ctx, readerB, b, id, from, to)
		if err != nil {
			return false, err
		}
		if !slices.EqualFunc(one, other, func(x, y []byte) bool { return x == nil || y == nil || bytes.Equal(x, y) }) {
			return true, nil
		}
	}
	return false, nil
}

func sameEntry(a, b coldobject.Entry) bool {
	return a.Name == b.Name && a.ID == b.ID && a.From == b.From && a.To == b.To && a.Offset == b.Offset &&
		slices.Equal(slices.Collect(a.Ends(a.From, a.To)), slices.Collect(b.Ends(b.From, b.To)))
}
