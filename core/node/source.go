package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"ursula/core/cold"
	"ursula/core/node/replica"
	"ursula/core/objstore"
	"ursula/core/replication/forward"
	"ursula/core/replication/group"
	"ursula/core/store"
	"ursula/core/store/page"
	"ursula/core/stream"
)

// source reads the rest of a page. Each piece has its own plan and pin, so a slow reader delays
// neither the deletion of cold objects nor the release of memory. If the stream is deleted
// meanwhile, its bytes in memory are read to the end, unless memory is short; the page ends with an
// error where they are gone.
type source struct {
	reader  *reader
	pinned  *replica.Group // the local replica that pins the stream; nil if another node does
	info    stream.Info
	history bool // nothing waits for a leader
	pages   page.Reader
}

func (r *reader) newSource(g *replica.Group, info stream.Info, history, records bool) *source {
	s := &source{reader: r, info: info, history: history}
	p := r.planner()
	p.history, p.reading, p.pinnedVia = history, info.ID, g
	if g.Remote == nil {
		s.pinned = g
		g.Pin(info.ID)
	}
	// With a sliding TTL, each piece needs a call, which renews it. Record ends in memory need one
	// too.
	p.cache, p.cacheAll = make(planCache), g.Remote != nil && info.Expiry.TTL < 0 && !records
	s.pages = page.Reader{Planner: p, PieceBytes: r.pieceBytes, Records: records}
	return s
}

// Close implements store.Source.
func (s *source) Close() {
	s.pages.Close()
	if s.pinned != nil {
		s.pinned.Unpin(s.info.ID)
	}
}

// Fetch implements store.Source.
func (s *source) Fetch(ctx context.Context, from, to uint64) (store.Piece, error) {
	s.renew(ctx)
	return readRange(ctx, s, from, to, (*page.Reader).Piece)
}

// AppendEnd implements store.AppendEnds.
func (s *source) AppendEnd(ctx context.Context, from, to uint64) (uint64, error) {
	return readRange(ctx, s, from, to, (*page.Reader).RecordEnd)
}

// readRange calls read for [from, to), and translates its error for clients. A replica may have
// fallen behind since the page began, so a missing object is looked up again in confirmed state.
func readRange[T any](
	ctx context.Context, s *source, from, to uint64, read func(*page.Reader, context.Context, page.Range) (T, error),
) (T, error) {
	of := page.Range{Name: s.info.Name, ID: s.info.ID, From: from, To: to}
	result, err := read(&s.pages, ctx, of)
	if errors.Is(err, page.ErrSourceGone) && s.history {
		err = errBehind // unconfirmed replicas prove nothing about the fork
	}
	if errors.Is(err, objstore.ErrNotFound) && !s.history {
		confirming := s.reader.planner()
		confirming.confirm, confirming.reading = true, s.info.ID
		result, err = read(&page.Reader{Planner: confirming, PieceBytes: s.pages.PieceBytes, Records: s.pages.Records}, ctx, of)
	}
	if errors.Is(err, objstore.ErrNotFound) {
		err = s.explainMissing(ctx, from, err)
	}
	return result, replica.Unavailable(err)
}

// errOutdatedPlan says that a replica without a leader names an object which the group may have
// replaced or deleted since.
var errOutdatedPlan = fmt.Errorf("%w, and a cold object that this replica knows is gone", group.ErrNoLeader)

// explainMissing returns the error of a read at position from whose object is missing. That is
// damage only if the stream still has those bytes: the state that a pin saves at a trim or a
// deletion names objects which the group deletes after their grace period.
func (s *source) explainMissing(ctx context.Context, from uint64, missing error) error {
	info, err := s.stat(ctx)
	switch {
	case errors.Is(err, stream.ErrGone), err == nil && info.ID != s.info.ID:
		return stream.ErrNotFound
	case err != nil:
		return err
	case from < info.First:
		return stream.ErrTrimmed
	case s.history:
		return errOutdatedPlan
	}
	s.reader.objects.CountMissing()
	return missing
}

func (s *source) group() *replica.Group {
	return s.reader.groups.At(s.reader.groups.CurrentGroup(s.info.Name))
}

// stat returns the present state of the stream that has the source's name.
func (s *source) stat(ctx context.Context) (stream.Info, error) {
	if !s.history {
		return s.reader.Head(ctx, s.info.Name)
	}
	return replica.Find(ctx, s.reader.groups, s.reader.groups.GroupOf(s.info.Name), func(g *replica.Group) (info stream.Info, err error) {
		if g.Remote != nil {
			return info, errOutdatedPlan
		}
		failed := g.ViewStream(s.info.Name, func(m *stream.Machine) { info, err = m.Stat(s.info.Name, g.Now()) })
		return info, cmp.Or(failed, err)
	})
}

// renew keeps the stream pinned, and renews its sliding TTL if it has one.
func (s *source) renew(ctx context.Context) {
	g := s.group()
	if g.Remote != nil {
		return
	}
	if s.pinned != nil && s.pinned != g { // the child of a split
		g.Lease(s.info.ID)
	}
	if !s.history && s.info.Expiry.TTL >= 0 {
		s.reader.renewIfDue(ctx, g, s.info.Name, s.info.ID)
	}
}

// planner implements page.Planner with local replicas and with queries to other nodes.
type planner struct {
	groups    *replica.Set
	objects   *cold.Reader
	history   bool           // the planner does not wait for a leader
	confirm   bool           // a local replica catches up with its leader before each plan
	reading   uint64         // the incarnation that a client reads; 0 for none
	pinnedVia *replica.Group // the replica or route through which that incarnation is pinned
	cache     planCache      // nil unless it plans for a source
	cacheAll  bool           // the cache also plans pieces
}

func (r *reader) planner() planner { return planner{groups: r.groups, objects: r.objects} }

// Pages implements fork.Streams.
func (r *reader) Pages() page.Reader {
	return page.Reader{Planner: r.planner(), PieceBytes: r.pieceBytes}
}

// errBehind says that a replica lacks bytes of a page, such as those that a fork inherits.
var errBehind = fmt.Errorf("%w, and this replica lacks some of the requested bytes", group.ErrNoLeader)

// Plan implements page.Planner. The bytes of an incarnation never change, so a replica only has to
// catch up if it lacks them.
func (p planner) Plan(ctx context.Context, r page.Range) (page.Plan, error) {
	return replica.Find(ctx, p.groups, p.groups.GroupOf(r.Name), func(g *replica.Group) (page.Plan, error) {
		plan, err := p.through(ctx, g, &r)
		removed := errors.Is(err, stream.ErrNotFound) || errors.Is(err, stream.ErrTrimmed)
		if !removed || r.ID != p.reading || !p.pinnedElsewhere(g) {
			return plan, err
		}
		// The node has switched between replica and route since the page began.
		pinned, failed := p.through(ctx, p.pinnedVia, &r)
		if failed != nil {
			return plan, err
		}
		return pinned, nil
	})
}

// pinnedElsewhere reports whether the incarnation is pinned through a replica or route of the group
// other than g, which still exists.
func (p planner) pinnedElsewhere(g *replica.Group) bool {
	return p.pinnedVia != nil && p.pinnedVia != g && p.pinnedVia.ID == g.ID && (p.pinnedVia.Remote != nil || p.pinnedVia.IsOpen())
}

func (p planner) through(ctx context.Context, g *replica.Group, r *page.Range) (page.Plan, error) {
	if g.Remote != nil {
		return p.remote(ctx, g, r)
	}
	return p.here(ctx, g, r)
}

func (p planner) here(ctx context.Context, g *replica.Group, r *page.Range) (plan page.Plan, err error) {
	pin := p.objects.Pin(g.ID) // before the plan, so that no object of it is deleted
	plan, err = locate(g, r)
	if (err != nil || p.confirm || r.Confirm) && !errors.Is(err, replica.ErrDiskStalled) && !p.history && !r.Ahead {
		if err = g.Confirm(ctx); err == nil {
			plan, err = locate(g, r)
		}
	}
	if err != nil {
		pin.Release()
		return plan, err
	}
	plan.Objects = pin
	return plan, nil
}

// remote gets a plan from another node. Its objects may be deleted at any time; the reader then
// requests a new plan.
func (p planner) remote(ctx context.Context, g *replica.Group, r *page.Range) (page.Plan, error) {
	if r.Ahead || p.cacheAll && !r.Ends {
		if spans := p.cache.plan(ctx, p, g, r); len(spans) > 0 || r.Ahead {
			return page.Plan{History: p.cache.history(r.ID), Spans: spans, Objects: p.objects.Pin(g.ID)}, nil
		}
	}
	plan, err := g.Remote.Plan(ctx, &forward.Query{
		Name: r.Name, ID: r.ID, From: stream.Offset{Position: r.From}, Max: r.To - r.From,
		Renew: r.ID == p.reading, RecordEnd: r.Ends, Records: r.Records,
	})
	switch {
	case err != nil:
		return page.Plan{}, err
	case r.Ends:
		return page.Plan{Spans: []stream.Span{{From: r.From, To: r.To}}, Ends: []uint64{plan.From}}, nil
	}
	return page.Plan{History: plan.Info.History, Spans: plan.Spans, Ends: plan.Ends, Objects: p.objects.Pin(g.ID)}, nil
}

func locate(g *replica.Group, r *page.Range) (plan page.Plan, err error) {
	failed := g.ViewStream(r.Name, func(m *stream.Machine) {
		var p stream.Plan
		if p, err = m.InheritedPlan(r.Name, r.ID, r.From, r.To); err == nil && p.To < r.To {
			err = errBehind
		}
		plan.Spans, plan.History = p.Spans, p.Info.History
		if r.Ends || r.Records {
			plan.Ends = m.RecordEnds(r.Name, r.ID, r.From, r.To)
		}
	})
	return plan, cmp.Or(failed, err)
}

const (
	cachedPlanBytes = 256 << 20        // stream bytes whose extents one query returns
	cachedPlanTTL   = 10 * time.Second // the query also leases the stream
	maxCachedSpans  = 1 << 10          // spans in the answer
)

// planCache caches, for one reader, the extents of streams on other nodes. It saves a call for each
// piece. A plan may be of another group than the one that the next piece is routed to: each
// stream.Cold names its own.
type planCache map[uint64]*cachedPlan // by incarnation

// cachedPlan locates a prefix of [from, to). The rest needs a query for each range.
type cachedPlan struct {
	from, to uint64
	spans    []stream.Span
	history  *stream.OffsetHistory
	at       time.Time
}

// plan returns a plan of a whole range, or none if not all of it is known to be cold. For
// read-ahead, a part suffices.
func (k planCache) plan(ctx context.Context, p planner, g *replica.Group, r *page.Range) []stream.Span {
	known := k[r.ID]
	if known == nil || r.Again || r.From < known.from || r.From >= known.to || time.Since(known.at) > cachedPlanTTL {
		known = &cachedPlan{from: r.From, to: r.From + cachedPlanBytes, at: time.Now()}
		plan, err := g.Remote.Plan(ctx, &forward.Query{
			Name: r.Name, ID: r.ID, From: stream.Offset{Position: r.From}, Max: cachedPlanBytes, Renew: r.ID == p.reading, Cold: true,
		})
		if err != nil {
			return nil // the query for the range itself will report the error
		}
		known.spans, known.history = plan.Spans, plan.Info.History
		if len(plan.Spans) == maxCachedSpans {
			known.to = plan.To
		}
		k[r.ID] = known
	}
	if spans := known.slice(r.From, r.To); r.Ahead || len(spans) > 0 && spans[len(spans)-1].To == r.To {
		return spans
	}
	return nil
}

func (k planCache) history(id uint64) *stream.OffsetHistory {
	if known := k[id]; known != nil {
		return known.history
	}
	return nil
}

// slice returns the spans of [from, to), as far as they are known.
func (k *cachedPlan) slice(from, to uint64) (spans []stream.Span) {
	if k == nil {
		return nil
	}
	for _, s := range k.spans {
		if s.To <= from || s.From >= to {
			continue
		}
		if skipped := max(s.From, from) - s.From; s.Cold != nil && skipped > 0 {
			rest := *s.Cold
			rest.Offset += skipped
			s.Cold = &rest
		}
		s.From, s.To = max(s.From, from), min(s.To, to)
		spans = append(spans, s)
	}
	return spans
}

// fromMemory is the distance from the tail within which another node gets bytes from memory
// although they are in cold objects too. That is faster for a short read.
const fromMemory = 1 << 20

// planCold plans the bytes from q.From on that are in cold objects.
func planCold(g *replica.Group, q *forward.Query) (plan stream.Plan, err error) {
	from := q.From.Position
	failed := g.ViewStream(q.Name, func(m *stream.Machine) {
		plan, err = m.ColdPlan(q.Name, q.ID, from, from+q.Max)
		if err == nil && plan.Info.Tail-from <= fromMemory {
			plan, err = m.InheritedPlan(q.Name, q.ID, from, from+q.Max)
		}
	})
	spans := plan.Spans[:min(len(plan.Spans), maxCachedSpans)]
	if n := len(spans); n > 0 && spans[n-1].Hot != nil {
		spans = spans[:n-1]
	}
	return stream.Plan{Info: stream.Info{History: plan.Info.History}, From: from, Spans: spans}, cmp.Or(failed, err)
}
