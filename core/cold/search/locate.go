package search

import (
	"context"
	"fmt"
	"slices"

	"ursula/core/cold/coldobject"
)

// rangesMemory bounds the index entries that a query keeps, in bytes. Those without wanted bytes
// get half of it.
const rangesMemory = 1 << 30

// locate reads the indexes of the objects that the state or a witness names, in all places, and
// notes what they prove.
func (q *query) locate(ctx context.Context) error {
	var keys []objectKey
	for _, place := range q.places {
		for _, t := range q.targets {
			named := slices.Clone(t.extents)
			for _, w := range t.witnesses {
				named = append(named, w.extents...)
			}
			for _, x := range named {
				if key := (objectKey{place, x.object}); !q.indexed[key] && t.wanted.overlaps(x.interval) {
					q.indexed[key], keys = true, append(keys, key)
				}
			}
		}
	}
	if err := q.readIndexes(ctx, keys, func(t *target) *[]*stored { return &t.located }); err != nil {
		return err
	}
	for _, t := range q.targets {
		byObject := groupByObject(t.located)
		for _, w := range t.witnesses {
			if w.ours {
				t.claims = append(t.claims, t.claimsOf(w, byObject, interval{0, w.offsets}, ByLineage)...)
			}
		}
		t.claims = append(t.claims, t.claimsOf(&witness{extents: t.extents}, byObject, interval{0, t.Tail}, ByKey)...)
	}
	q.infer()
	return nil
}

// infer notes the ranges that the objects without an index have if they are those of the state.
// Their record ends are unknown, unless a proven copy in another place has its index.
func (q *query) infer() {
	payloads := make(map[coldobject.ID]uint64)
	for _, t := range q.targets {
		for _, x := range t.extents {
			payloads[x.object] = max(payloads[x.object], x.offset+x.to-x.from)
		}
	}
	for _, t := range q.targets {
		for _, x := range t.extents {
			for _, place := range q.places {
				key := objectKey{place, x.object}
				if _, ok := q.unindexed.Load(key); !ok {
					continue
				}
				entry, joined := coldobject.Entry{Name: t.Name, ID: t.ID, From: x.from, To: x.to, Offset: x.offset}, !t.JSON
				if i := slices.IndexFunc(t.claims, func(c claim) bool { return c.in.matches(x) && c.interval == x.interval }); i >= 0 {
					entry, joined = t.claims[i].in.entry.After(x.from).Before(x.to), false
				}
				t.inferred = append(t.inferred, &stored{key, entry, payloads[x.object], joined})
			}
		}
	}
}

// scan reads the indexes of all other objects.
func (q *query) scan(ctx context.Context) error {
	var keys []objectKey
	for _, place := range q.places {
		for _, object := range place.objects {
			if key := (objectKey{place, object.id}); !q.indexed[key] {
				keys = append(keys, key)
			}
		}
	}
	return q.readIndexes(ctx, keys, func(t *target) *[]*stored { return &t.scanned })
}

func (q *query) readIndexes(ctx context.Context, keys []objectKey, into func(*target) *[]*stored) error {
	size := func(i int) int64 {
		if keys[i].place.unlisted {
			return coldobject.MaxRead
		}
		size, _ := keys[i].place.size(ctx, keys[i].id) // from the listing
		return min(size, coldobject.MaxIndex)
	}
	return inOrder(ctx, len(keys), size, func(ctx context.Context, i int) ([]*stored, error) { return q.readIndex(ctx, keys[i]) },
		func(_ int, ranges []*stored) error {
			for _, s := range ranges {
				t := q.target(s.entry.Name, s.entry.ID)
				if !t.wanted.overlaps(s.interval()) && (!t.hasDigest || q.memory > rangesMemory/2) {
					continue
				}
				if q.memory += s.memory(); q.memory > rangesMemory {
					return fmt.Errorf("%w: the places have too many copies of these ranges: search fewer at once", coldobject.ErrLimit)
				}
				*into(t) = append(*into(t), s)
			}
			return nil
		})
}

func (s *stored) memory() int {
	n := 200 + len(s.entry.Name)
	for range s.entry.Ends(s.entry.From, s.entry.To) {
		n += 2
	}
	return n
}

func groupByObject(ranges []*stored) map[coldobject.ID][]*stored {
	byObject := make(map[coldobject.ID][]*stored)
	for _, s := range ranges {
		byObject[s.id] = append(byObject[s.id], s)
	}
	return byObject
}

// claimsOf returns what follows if a witness has the wanted bytes within some positions. The proof
// holds for the objects in its own place. In other places, the key must prove that they are the
// same.
func (t *target) claimsOf(w *witness, byObject map[coldobject.ID][]*stored, within interval, proof Proof) (claims []claim) {
	for _, x := range w.extents {
		for _, s := range byObject[x.object] {
			c := claim{x.clip(within).clip(s.interval()), s, proof}
			switch {
			case c.empty() || !s.matches(x) || s.place.doubtful(t.Origin, s.id):
			case s.place == w.place:
				claims = append(claims, c)
			case s.place.match(t.Origin, s.id) == Same && (w.place == nil || w.ours && t.Origin.leader(leadershipOf(s.id)) != ""):
				c.proof = ByKey
				claims = append(claims, c)
			}
		}
	}
	return claims
}
