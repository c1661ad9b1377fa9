package search

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"ursula/core/base/lru"
	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
	"ursula/core/stream"
)

// ErrWant says that a want is invalid, or contradicts another.
var ErrWant = errors.New("invalid range to search for")

// Search searches a list of places, in their order. It lists each and reads its roots and backups
// once, when it first needs them. Its methods may be called concurrently.
type Search struct {
	places  []Place
	surveys []*once[*survey]
}

// New returns a search that has read nothing yet.
func New(places ...Place) *Search {
	s := &Search{places: places}
	for range places {
		s.surveys = append(s.surveys, newOnce[*survey]())
	}
	return s
}

func (s *Search) survey(ctx context.Context, place int) (*survey, error) {
	return s.surveys[place].get(ctx, func() (*survey, error) { return takeSurvey(ctx, place, s.places[place]) })
}

// Match says whether the object under a key in a place, by its index in the list, is the one that a
// state of the origin refers to by that key. The key may be private. The caller must still check
// that it exists, and verify its checksums.
func (s *Search) Match(ctx context.Context, place int, origin *Origin, key string) (Match, error) {
	id, ok := coldobject.ParseAnyKey(key)
	if !ok {
		return Unrelated, nil
	}
	found, err := s.survey(ctx, place)
	if err != nil {
		return Unrelated, err
	}
	return found.match(origin, id), nil
}

// Find calls visit once for each want, in their order and one call at a time, with the parts that
// it has found: ascending, without overlaps, possibly with gaps or none. visit may keep them. An
// error of visit ends the search.
//
// Each call may read all indexes in the places, so pass many wants at once. read gives a digest the
// stream's other bytes. If it is nil, these count only where the places have them.
func (s *Search) Find(ctx context.Context, wants []Want, read ReadFunc, visit func(want int, found []Found) error) error {
	q, err := newQuery(wants, read)
	if err != nil || len(wants) == 0 {
		return err
	}
	ctx = objstore.ReadOnce(ctx)
	for i := range s.places {
		place, err := s.survey(ctx, i)
		if err == nil {
			err = q.findWitnesses(ctx, place)
		}
		if err != nil {
			return err
		}
		q.places = append(q.places, place)
	}
	if err := q.locate(ctx); err != nil {
		return err
	}
	return inOrder(ctx, len(wants), func(i int) int64 { return int64(wants[i].To-wants[i].From) + chunkSize },
		func(ctx context.Context, i int) ([]Found, error) { return q.find(ctx, &wants[i]) }, visit)
}

// query is one call of Find.
type query struct {
	read    ReadFunc
	places  []*survey
	targets []*target // sorted by name
	byName  map[stream.Name][]*target
	chunks  chunks
	indexed map[objectKey]bool // the objects whose indexes locate has read
	memory  int                // memory used by the targets' ranges
	scanned *once[struct{}]

	unindexed sync.Map // the objectKeys in Partial places whose index cannot be read
}

// target is a stream with wanted bytes.
type target struct {
	Stream
	digest    stream.DigestCheck
	hasDigest bool
	wanted    intervals
	extents   []extent // where the state has the wanted bytes
	witnesses []*witness
	unflushed []unflushed
	located   []*stored // ranges in the objects that the state or a witness names
	scanned   []*stored // ranges in all other objects, set by query.scan
	inferred  []*stored // ranges in objects without an index, set by query.infer
	claims    []claim   // claims about the located ranges

	first, second, third *once[*verdict] // digest verdicts, with ever more ranges
}

// claim says that a part of a stored range has the wanted bytes.
type claim struct {
	interval
	in    *stored
	proof Proof
}

func newQuery(wants []Want, read ReadFunc) (*query, error) {
	q := &query{read: read, byName: make(map[stream.Name][]*target), indexed: make(map[objectKey]bool), scanned: newOnce[struct{}]()}
	q.chunks.cache = lru.New[chunkKey, chunk](chunksMemory)
	for i := range wants {
		w := &wants[i]
		t := q.target(w.Name, w.ID)
		if t == nil {
			t = &target{Stream: w.Stream, hasDigest: w.Digest != nil, first: newOnce[*verdict](), second: newOnce[*verdict](), third: newOnce[*verdict]()}
			var err error
			if t.digest, err = stream.ResumeDigest(w.Digest, w.JSON); t.hasDigest && err != nil {
				return nil, fmt.Errorf("%w: stream %q: %w", ErrWant, w.Name, err)
			}
			q.targets, q.byName[w.Name] = append(q.targets, t), append(q.byName[w.Name], t)
		}
		if w.From >= w.To || w.To > min(w.Tail, t.Tail) || w.To-w.From > coldobject.MaxData {
			return nil, fmt.Errorf("%w: [%d, %d) of stream %q, which has %d bytes", ErrWant, w.From, w.To, w.Name, t.Tail)
		}
		t.extents = append(t.extents, extent{interval{w.From, w.To}, w.Object, w.Offset})
	}
	slices.SortStableFunc(q.targets, func(a, b *target) int { return cmp.Compare(a.Name, b.Name) })
	for _, t := range q.targets {
		slices.SortFunc(t.extents, func(a, b extent) int { return cmp.Compare(a.from, b.from) })
		for _, x := range t.extents {
			if t.wanted.overlaps(x.interval) {
				return nil, fmt.Errorf("%w: position %d of stream %q is wanted twice", ErrWant, x.from, t.Name)
			}
			t.wanted = append(t.wanted, x.interval)
		}
	}
	return q, nil
}

func (q *query) target(name stream.Name, id uint64) *target {
	for _, t := range q.byName[name] {
		if t.ID == id {
			return t
		}
	}
	return nil
}

// find tries the proofs in turn. A digest comes before the key, because it may refute that.
func (q *query) find(ctx context.Context, w *Want) ([]Found, error) {
	t := q.target(w.Name, w.ID)
	r := &result{chunks: &q.chunks, missing: intervals{{w.From, w.To}}}
	for i := range t.unflushed {
		r.takeUnflushed(&t.unflushed[i])
	}
	if err := r.take(ctx, t.claims, ByLineage); err != nil || len(r.missing) == 0 {
		return r.sorted(), err
	}
	first, err := t.first.get(ctx, func() (*verdict, error) { return q.checkDigest(ctx, t, t.located, t.claims) })
	if err == nil {
		err = r.take(ctx, first.claims, ByDigest)
	}
	if err == nil && !first.refuted {
		err = r.take(ctx, t.claims, ByKey)
	}
	if err != nil || len(r.missing) == 0 {
		return r.sorted(), err
	}
	if _, err := q.scanned.get(ctx, func() (struct{}, error) { return struct{}{}, q.scan(ctx) }); err != nil {
		return nil, err
	}
	all := slices.Concat(t.located, t.scanned)
	second, err := t.second.get(ctx, func() (*verdict, error) { return q.checkDigest(ctx, t, all, t.claims) })
	if err == nil {
		err = r.take(ctx, second.claims, ByDigest)
	}
	if err != nil {
		return nil, err
	}
	proven, refuted := slices.Concat(first.claims, second.claims), first.refuted || second.refuted
	if !refuted {
		proven = slices.Concat(proven, t.claims)
	}
	if len(r.missing) > 0 && len(t.inferred) > 0 { // last, since they may lack the record ends
		all = slices.Concat(all, t.inferred)
		byKey := t.claimsOf(&witness{extents: t.extents}, groupByObject(t.inferred), interval{0, t.Tail}, ByKey)
		third, err := t.third.get(ctx, func() (*verdict, error) { return q.checkDigest(ctx, t, all, slices.Concat(t.claims, byKey)) })
		if err != nil {
			return nil, err
		}
		if refuted || third.refuted {
			byKey = nil
		}
		proven = slices.Concat(proven, third.claims, byKey)
		if err := errors.Join(r.take(ctx, third.claims, ByDigest), r.take(ctx, byKey, ByKey)); err != nil {
			return nil, err
		}
	}
	r.noteUnproven(all, proven)
	return r.sorted(), nil
}

// noteUnproven tells the places that have missing bytes without a proof. Missing bytes with one are
// in damaged blocks.
func (r *result) noteUnproven(ranges []*stored, proven []claim) {
	for _, s := range ranges {
		if s.place.Unproven != nil && r.missing.overlaps(s.interval()) &&
			!slices.ContainsFunc(proven, func(c claim) bool { return c.in == s && r.missing.overlaps(c.interval) }) {
			s.place.Unproven()
		}
	}
}

// result collects the parts of one want.
type result struct {
	chunks  *chunks
	missing intervals
	found   []Found
}

// take adds the missing bytes that the claims with a proof have in intact blocks.
func (r *result) take(ctx context.Context, claims []claim, proof Proof) error {
	for _, c := range claims {
		if c.proof != proof || !r.missing.overlaps(c.interval) {
			continue
		}
		for _, gap := range r.missing {
			if err := r.read(ctx, c, gap.clip(c.interval)); err != nil {
				return err
			}
		}
	}
	return nil
}

func (r *result) read(ctx context.Context, c claim, all interval) error {
	for from := all.from; from < all.to; {
		at := interval{from, min(all.to, c.in.blockEnd(from))}
		from = at.to
		data, err := r.chunks.read(ctx, c.in, at)
		if err != nil {
			return err
		} else if data == nil {
			continue
		}
		next := Found{From: at.from, Joined: c.in.joined, Proof: c.proof, Place: c.in.place.Name, Key: c.in.id.Key()}
		if n := len(r.found); n == 0 || !r.found[n-1].precedes(&next) {
			r.found = append(r.found, next)
		}
		f := &r.found[len(r.found)-1]
		f.To, f.Data, f.Ends = at.to, append(f.Data, data...), slices.AppendSeq(f.Ends, c.in.entry.Ends(at.from, at.to))
		r.missing = r.missing.without(at)
	}
	return nil
}

func (f *Found) precedes(next *Found) bool {
	return f.To == next.From && f.Proof == next.Proof && f.Place == next.Place && f.Key == next.Key && f.Joined == next.Joined
}

func (r *result) sorted() []Found {
	slices.SortFunc(r.found, func(a, b Found) int { return cmp.Compare(a.From, b.From) })
	return r.found
}
