package restore

import (
	"context"
	"fmt"
	"slices"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/manifest"
	"ursula/core/cold/search"
	"ursula/core/objstore"
	"ursula/core/stream"
)

// wantsAtOnce bounds the ranges of one search, which may read all indexes.
const wantsAtOnce = 250_000

// foundRange is adjacent bytes from one lost range of a stream.
type foundRange struct {
	group int
	coldobject.Range
}

// history returns what identifies the state that a group was loaded from. Call it for the groups in
// their order.
func (p *Plan) history(g int, o origin, m *stream.Machine) *search.Origin {
	group, lineage := uint32(g), manifest.Lineage(nil)
	if o.replica != nil {
		lineage = o.replica.lineage
	} else if o.root != nil {
		group, lineage = o.root.Group, search.LineageIn(o.root, m)
	}
	ancestors, _ := m.Metadata(search.AncestorsKey)
	h := search.NewOrigin(p.store.id, group, lineage, ancestors)
	if _, parent := m.ForeignObjects(nil); int(parent) < g {
		h.Inherit(p.histories[parent])
	}
	return h
}

// recordHistories lets the new cluster prove which bytes it shares with the checkpoints of the old
// one.
func (p *Plan) recordHistories(now int64) error {
	for g, h := range p.histories {
		if value := h.Ancestors(); value != nil {
			if err := setEntry(p.groups[g:g+1], stream.MetadataSet{Key: search.AncestorsKey, Value: value}, now); err != nil {
				return err
			}
		}
	}
	return nil
}

// searcher returns the search of the store, which is its first place, and of the survivors' stores.
func (o *objects) searcher() *search.Search {
	if o.search == nil {
		var places []search.Place
		if o.store != nil {
			isNamesake := func(key string) bool { return o.namesakes[key] }
			places = append(places, search.Place{Name: "the store", Store: unwatched(o.store), Own: true, Trusted: true, Namesake: isNamesake})
		}
		for _, other := range o.others {
			places = append(places, other.Place)
		}
		o.search = search.New(places...)
	}
	return o.search
}

// unwatched returns a store without its liveStore: an object that only a search misses is no reason
// to read the roots again.
func unwatched(s objstore.Store) objstore.Store {
	switch s := s.(type) {
	case *correctedStore:
		return unwatched(s.Conditional)
	case *liveStore:
		return s.Conditional
	}
	return s
}

// dropNamesakes forgets the objects that are from another history than the replica which refers to
// their keys.
func (p *Plan) dropNamesakes(ctx context.Context, g uint32, r *replica) error {
	history := search.NewOrigin(p.store.id, g, r.lineage, nil)
	state := r.Machine.Freeze()
	defer state.Release()
	for _, object := range state.Objects() {
		id := coldobject.Of(g, object)
		if err := p.objects.dropOtherSizes(ctx, id, state.ObjectSize(object)); err != nil {
			return err
		}
		if _, ok := p.objects.stored[id]; !ok {
			continue
		}
		match, err := p.objects.searcher().Match(ctx, 0, history, id.Key())
		if err != nil {
			return err
		} else if match != search.Same {
			p.objects.namesakes[id.Key()] = true
		}
	}
	return nil
}

// dropOtherSizes forgets the objects under a reusable key that have another size than a state
// knows, if it knows one. Those without an intact index stay, since they may be truncated copies.
func (o *objects) dropOtherSizes(ctx context.Context, id coldobject.ID, size int64) error {
	if size == 0 || !search.ReusableKey(id) {
		return nil
	}
	key := id.Key()
	check := func(store objstore.Store, stored int64, namesakes map[string]bool) error {
		if stored == 0 || stored == size {
			return nil
		}
		_, err := coldobject.ReadIndex(ctx, objstore.Source{Store: unwatched(store), Key: key}, id, stored)
		if err == nil {
			namesakes[key] = true
		} else if !manifest.IsLost(err) {
			return fmt.Errorf("read %s: %w", key, err)
		}
		return nil
	}
	for _, other := range o.others {
		if err := check(other.Store, other.sizes[id], other.namesakes); err != nil {
			return err
		} else if other.namesakes[key] {
			o.local[key] = slices.DeleteFunc(o.local[key], func(s objstore.Store) bool { return s == other.Store })
		}
	}
	return check(o.store, o.stored[id], o.namesakes)
}

// findLost searches other objects for the bytes in lost and damaged ones, and visits those that can
// take their place.
func (p *Plan) findLost(ctx context.Context, visit func(foundRange) error) error {
	var wants []search.Want
	var counted []bool
	find := func() error {
		defer func() { wants, counted = wants[:0], counted[:0] }()
		return p.objects.searcher().Find(ctx, wants, p.readStream, func(i int, found []search.Found) error {
			for _, r := range p.usable(&wants[i], counted[i], found) {
				if err := visit(foundRange{int(wants[i].Group), r}); err != nil {
					return err
				}
			}
			return nil
		})
	}
	for g := range p.groups {
		err := p.eachLostStream(g, func(info *stream.Info, lost []search.Want) error {
			wants, counted = append(wants, lost...), append(counted, slices.Repeat([]bool{info.Counted}, len(lost))...)
			if len(wants) < wantsAtOnce {
				return nil
			}
			return find()
		})
		if err != nil {
			return err
		}
	}
	return find()
}

// eachLostStream visits the streams of a group, hidden and internal ones too, with their ranges in
// lost or damaged objects.
func (p *Plan) eachLostStream(g int, visit func(*stream.Info, []search.Want) error) (err error) {
	group, lost := uint32(g), make(map[uint64]bool)
	for _, object := range p.groups[g].Objects() {
		if p.objects.lost(group, object) || p.objects.holes[coldobject.Of(group, object).Key()] != nil {
			lost[object] = true
		}
	}
	if len(lost) == 0 {
		return nil
	}
	state := p.groups[g].Freeze()
	defer state.Release()
	state.EachFlushedTo(lost, func(f *stream.Flushed) bool {
		if !slices.ContainsFunc(f.Extents, func(x stream.Extent) bool { return lost[x.Object] }) {
			return true
		}
		info, ok := state.Info(f.Name)
		if !ok {
			return false
		}
		s, from := search.NewStream(p.histories[g], group, &info), f.From
		if p.unsure[f.Name] == stream.AllOffsets { // its incarnation is a guess
			s.Origin = nil
		}
		var wants []search.Want
		for _, x := range f.Extents {
			if lost[x.Object] {
				wants = append(wants, s.Want(from, x.To, coldobject.Of(group, x.Object), x.Offset))
			}
			from = x.To
		}
		err = visit(&info, wants)
		return err == nil
	})
	if err == nil && state.Err() != nil {
		return fmt.Errorf("group %d: %w", g, state.Err())
	}
	return err
}

// usable joins the adjacent parts of a want, and returns those that are worth a new object. A
// stream that counts its messages cannot use a part from the middle, because the numbers of its
// messages are unknown.
func (p *Plan) usable(w *search.Want, counted bool, found []search.Found) (ranges []coldobject.Range) {
	key := w.Object.Key()
	gains := p.objects.holes[key] == nil
	for _, f := range found {
		if n := len(ranges); n == 0 || ranges[n-1].To != f.From {
			ranges = append(ranges, coldobject.Range{Name: w.Name, ID: w.ID, From: f.From})
		}
		r := &ranges[len(ranges)-1]
		r.To, r.Parts, r.Ends = f.To, append(r.Parts, f.Data), append(r.Ends, f.Ends...)
		gains = gains || f.Key != key || r.From == w.From && r.To == w.To
	}
	return slices.DeleteFunc(ranges, func(r coldobject.Range) bool { return !gains || counted && r.From != w.From && r.To != w.To })
}

// readStream implements search.ReadFunc.
func (p *Plan) readStream(ctx context.Context, s *search.Stream, from, to uint64) (data []byte, _ error) {
	plan, err := p.groups[s.Group].InheritedPlan(s.Name, s.ID, from, to)
	if err != nil {
		return nil, err
	}
	for _, span := range plan.Spans {
		parts := span.Hot
		if span.Inherited != nil { // no digest covers them
			return nil, objstore.ErrNotFound
		} else if span.Cold != nil {
			if parts, err = p.objects.read(ctx, *span.Cold, span.To-span.From); err != nil {
				return nil, err
			}
		}
		data = append(data, slices.Concat(parts...)...)
	}
	return data, nil
}

// read reads bytes of an object from the first place where they are intact.
func (o *objects) read(ctx context.Context, at stream.Cold, n uint64) (parts [][]byte, err error) {
	id, buffer := coldobject.At(at), make([]byte, coldobject.Space(at.Offset, n))
	err = objstore.ErrNotFound
	for _, place := range o.places(id.Key()) {
		if parts, err = coldobject.Read(ctx, objstore.Source{Store: unwatched(place), Key: id.Key()}, id, at.Offset, n, buffer); !manifest.IsLost(err) {
			break
		}
	}
	return parts, err
}

// incarnation names a stream in the restored cluster.
type incarnation struct {
	name stream.Name
	id   uint64
}

// foreseeRebuild notes the bytes that rebuild will find, so that they are not listed as lost.
func (p *Plan) foreseeRebuild(ctx context.Context) error {
	p.findable = make(map[incarnation][][2]uint64)
	return p.findLost(ctx, func(r foundRange) error {
		s := incarnation{r.Name, r.ID}
		p.findable[s] = append(p.findable[s], [2]uint64{r.From, r.To})
		p.Rebuilt += int64(r.To - r.From)
		return nil
	})
}

// exceptFindable returns a visitor that passes on the parts of a stream's ranges that rebuild will
// not find.
func (p *Plan) exceptFindable(s incarnation, visit func(from, to uint64, key string)) func(from, to uint64, key string) {
	return func(from, to uint64, key string) {
		for _, found := range p.findable[s] { // ascending
			if found[1] > from && found[0] < to {
				if from < found[0] {
					visit(from, found[0], key)
				}
				from = found[1]
			}
		}
		if from < to {
			visit(from, to, key)
		}
	}
}
