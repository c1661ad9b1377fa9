package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"ursula/core/cold/coldobject"
	"ursula/core/cold/search"
	"ursula/core/objstore"
	"ursula/core/stream"
)

const (
	// rangesAtOnce is the number of ranges after which no further page joins a search. Each search
	// may read all indexes of a place.
	rangesAtOnce = 20_000
	// partBytes limits a replacement, so that it fits into a request even if each byte ends a
	// record.
	partBytes = 512 << 10
)

var errMismatch = errors.New("the bytes contradict what the cluster knows of the stream")

func (g *group) eachRangePage(ctx context.Context, visit func([]Range) error) error {
	for q := (Query{Group: g.id, Suspects: g.Suspects, DryRun: g.DryRun}); ; {
		page, err := g.cluster.Ranges(ctx, q)
		if err == nil {
			for i := range page.Ranges {
				page.Ranges[i].Origin = page.Origin
			}
			err = visit(page.Ranges)
		}
		if q.After = page.Next; err != nil || page.Next == "" {
			return err
		}
	}
}

// eachBatch visits the ranges of the lacking objects, as many at once as a search takes.
func (g *group) eachBatch(ctx context.Context, visit func([]Range) error) error {
	var batch []Range
	err := g.eachRangePage(ctx, func(ranges []Range) (err error) {
		if batch = append(batch, ranges...); len(batch) >= rangesAtOnce {
			err, batch = visit(batch), nil
		}
		return err
	})
	if err != nil || len(batch) == 0 {
		return err
	}
	return visit(batch)
}

// find visits each want once, even if the search starts over without a source.
func (g *group) find(ctx context.Context, wants []search.Want, visit func(int, []search.Found) error) error {
	next := 0
	return g.sources.use(ctx, func(f *finder) error {
		return f.Find(ctx, wants, g.cluster.ReadStream, func(i int, found []search.Found) error {
			if i < next {
				return nil
			}
			next = i + 1
			return visit(i, found)
		})
	})
}

// rebuild searches for ranges, and hands over what it finds.
func (g *group) rebuild(ctx context.Context, ranges []Range) error {
	wants := make([]search.Want, len(ranges))
	for i := range ranges {
		wants[i] = ranges[i].Want
	}
	b := &rebuilder{group: g, rebuilt: spans{report: g.report}, lost: losses{group: g}}
	take := b.take
	if g.DryRun {
		take, b.damaged = b.predict, make(map[string]bool)
		for _, o := range g.left {
			b.damaged[o.Key] = o.Damaged
		}
	}
	err := g.find(ctx, wants, func(i int, found []search.Found) error { return take(ctx, &ranges[i], found) })
	if err == nil {
		err = b.send(ctx)
	}
	b.rebuilt.flush()
	return cmp.Or(err, b.lost.flush(ctx))
}

// rebuilder turns the results of one search into requests.
type rebuilder struct {
	*group
	rebuilt spans
	lost    losses
	damaged map[string]bool // whether each object is damaged; set only in a dry run

	request []Replacement
	origins []origin // origin of each replacement
	size    int
}

// origin says where a replacement belongs, and where it was found.
type origin struct {
	in         *Range
	place, key string
	joined     bool
}

// take adds found bytes to the request, and sends that when it is full.
func (b *rebuilder) take(ctx context.Context, in *Range, found []search.Found) error {
	for _, f := range found {
		for from := f.From; from < f.To; from += partBytes {
			to := min(from+partBytes, f.To)
			first, _ := slices.BinarySearch(f.Ends, from+1)
			last, _ := slices.BinarySearch(f.Ends, to+1)
			part := Replacement{Name: string(in.Name), ID: in.ID, From: from, Data: f.Data[from-f.From : to-f.From], Ends: f.Ends[first:last]}
			if b.size+part.Size() > MaxReplace {
				if err := b.send(ctx); err != nil {
					return err
				}
			}
			b.request, b.origins, b.size = append(b.request, part), append(b.origins, origin{in, f.Place, f.Key, f.Joined}), b.size+part.Size()
		}
	}
	return nil
}

func (b *rebuilder) send(ctx context.Context) error {
	if len(b.request) == 0 {
		return nil
	}
	outcomes, err := b.cluster.Replace(ctx, b.id, b.request)
	if err == nil && len(outcomes) != len(b.request) {
		err = fmt.Errorf("%d outcomes for %d replacements", len(outcomes), len(b.request))
	}
	if err != nil {
		return fmt.Errorf("store rebuilt ranges: %w", err)
	}
	for i, outcome := range outcomes {
		switch part, o := &b.request[i], b.origins[i]; outcome {
		case Stored:
			b.Progress.Bytes.Add(int64(len(part.Data)))
			b.rebuilt.add(o.in, part.From, part.From+uint64(len(part.Data)), o.place, o.joined)
		case Mismatch:
			b.report(Event{Kind: Rejected, Key: o.key, Source: o.place, Err: fmt.Errorf("%w %q", errMismatch, part.Name)})
		}
	}
	b.request, b.origins, b.size = nil, nil, 0
	return nil
}

// predict reports what would become of a range.
func (b *rebuilder) predict(ctx context.Context, in *Range, found []search.Found) error {
	if b.whole[in.Key] {
		return nil
	}
	at := in.From
	for _, f := range found {
		if err := b.predictGap(ctx, in, at, f.From); err != nil {
			return err
		}
		b.Progress.Bytes.Add(int64(f.To - f.From))
		b.rebuilt.add(in, f.From, f.To, f.Place, f.Joined)
		at = f.To
	}
	return b.predictGap(ctx, in, at, in.To)
}

// predictGap reports bytes without a copy. In a damaged object, the blocks that can be read would
// be salvaged.
func (b *rebuilder) predictGap(ctx context.Context, in *Range, from, to uint64) error {
	for from < to {
		end, err := to, objstore.ErrNotFound
		if b.damaged[in.Key] {
			offset := in.Offset + from - in.From
			end = min(to, from+coldobject.BlockSize-offset%coldobject.BlockSize)
			_, err = b.cluster.ReadStream(ctx, &in.Stream, from, end)
		}
		switch {
		case err == nil:
			b.rebuilt.add(in, from, end, "the damaged object", false)
		case errors.Is(err, objstore.ErrNotFound):
			b.unproven.report(in.Key, b.report)
			if err := b.lost.add(ctx, in, from, end); err != nil {
				return err
			}
		default:
			return err
		}
		from = end
	}
	return nil
}

// spans reports rebuilt parts of streams, and joins adjacent ones.
type spans struct {
	report func(Event)

	pending Event
	id, end uint64
}

func (s *spans) add(in *Range, from, to uint64, source string, joined bool) {
	if e := &s.pending; e.Span.Name != string(in.Name) || s.id != in.ID || s.end != from || e.Source != source || e.Joined != joined {
		s.flush()
		*e = Event{Kind: Rebuilt, Key: in.Key, Source: source, Joined: joined, Span: Span{Name: string(in.Name), From: in.offsetAt(from)}}
	}
	s.pending.Span.To, s.id, s.end = in.offsetAt(to), in.ID, to
	s.pending.Bytes += int64(to - from)
}

func (s *spans) flush() {
	if s.pending.Bytes > 0 {
		s.report(s.pending)
	}
	s.pending = Event{}
}

func (r *Range) offsetAt(position uint64) string {
	switch position {
	case r.From:
		return r.FromOffset
	case r.To:
		return r.ToOffset
	}
	info := stream.Info{ID: r.ID, History: r.History}
	return info.Written(position).String()
}
