package page

import (
	"context"

	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/store"
	"ursula/core/stream"
)

const (
	// A reader locates up to locateBytes and locateSpans at a time, and does so again after a third
	// of the bytes or half of the spans.
	locateBytes = 96 << 20
	locateSpans = 1024
	// It announces the next wantSpans of them, and does so again after stepBytes or stepSpans. The
	// cache decides how many it loads.
	wantSpans = 128
	stepBytes = 256 << 10
	stepSpans = 8
)

// readAhead tells the cache of the object store which cold spans a Reader is going to read.
type readAhead struct {
	objects *cold.Reader // nil if the Reader does not read ahead
	cache   *cold.ReadAhead
	paged   bool   // the client stops before the tail
	several bool   // the reader has had more than one cold span
	rest    Range  // the range from the reader's position to its horizon
	end     uint64 // end of the last piece
	// probing means that the current piece is beyond the position, as in the search for the end of
	// a page.
	probing bool

	spans    []stream.Span // the cold spans from the position on, as far as they are located
	locateAt uint64        // position at which to locate again
	wantAt   uint64        // position at which to announce again
}

// ReadAhead makes the Reader load cold spans before they are read. first is the result of First for
// q. The horizon, beyond which nothing is loaded, is the end of the page, or the tail if the Reader
// also serves the pages that follow. The caller must call Close.
func (r *Reader) ReadAhead(objects *cold.Reader, first *stream.Plan, q store.ReadRequest) {
	info := &first.Info
	if q.Earliest && info.Fold.HasContent() { // the client gets the fold instead of these bytes
		return
	}
	horizon := info.Tail
	if from := start(info, &q); q.CatchUp == nil && q.Max < horizon-from {
		horizon = from + q.Max
	}
	r.ahead = readAhead{
		objects: objects, paged: horizon < info.Tail, end: first.From,
		rest: Range{Name: info.Name, ID: info.ID, From: first.From, To: horizon, Ahead: true},
	}
}

// Close ends the read-ahead, and releases its memory.
func (r *Reader) Close() {
	if r.ahead.cache != nil {
		r.ahead.cache.Close()
	}
	r.ahead = readAhead{}
}

// begin notes where a piece begins.
func (a *readAhead) begin(from uint64) {
	if from < a.rest.From {
		a.rest.From, a.spans, a.wantAt = from, nil, 0
	}
	a.probing = from > a.end
}

// reach is called before the cold span s is read, and returns the context for that. Reads from
// memory never get here, so they cost nothing.
func (r *Reader) reach(ctx context.Context, s *stream.Span) context.Context {
	a := &r.ahead
	if a.objects == nil {
		return ctx
	}
	if a.cache == nil {
		if a.cache = a.objects.ReadAhead(a.paged); a.cache == nil {
			a.objects = nil
			return ctx
		}
	}
	if !a.probing {
		a.rest.From = s.From
	}
	if a.rest.From >= a.wantAt {
		r.announce(ctx, s)
	}
	if len(a.spans) == 0 { // the cache has to guess
		return ctx
	}
	return a.cache.Attach(ctx)
}

// announce passes the spans from the reader's position on to the cache.
func (r *Reader) announce(ctx context.Context, current *stream.Span) {
	a := &r.ahead
	at := a.rest.From
	a.dropPassed()
	moved := len(a.spans) > 0 && !a.probing && *a.spans[0].Cold != *current.Cold
	if len(a.spans) == 0 || at >= a.locateAt || moved {
		r.locate(ctx, moved)
	}
	a.wantAt = at + stepBytes
	if len(a.spans) > stepSpans {
		a.wantAt = min(a.wantAt, a.spans[stepSpans].From)
	}
	spans := a.spans[:min(len(a.spans), wantSpans)]
	// The cache recognizes a client that reads an object page by page, and makes requests that are
	// larger than a page. But a page with several spans announces each until it has been read, or
	// the later ones would evict it.
	if a.several = a.several || len(spans) > 1; a.paged && !a.several {
		spans = nil
	}
	a.cache.WantSpans(ctx, spans, r.Records)
}

// dropPassed drops the bytes before the reader's position from its spans.
func (a *readAhead) dropPassed() {
	at := a.rest.From
	for len(a.spans) > 0 && a.spans[0].To <= at {
		a.spans = a.spans[1:]
	}
	if len(a.spans) > 0 && a.spans[0].From < at {
		rest := *a.spans[0].Cold
		rest.Offset += at - a.spans[0].From
		a.spans[0].From, a.spans[0].Cold = at, &rest
	}
}

// locate finds the cold spans from the reader's position on. again is as in Range.
func (r *Reader) locate(ctx context.Context, again bool) {
	a := &r.ahead
	of := a.rest
	of.To, of.Again = min(of.To, of.From+locateBytes), again
	a.spans, a.locateAt = r.appendCold(ctx, nil, of), of.From+locateBytes/3
	n := len(a.spans)
	if n == locateSpans {
		a.locateAt = min(a.locateAt, a.spans[n/2].From)
	}
	if n > 1 && of.To < a.rest.To && a.spans[n-1].To == of.To && of.To-a.spans[n-1].From < coldobject.MaxRead {
		a.spans = a.spans[:n-1] // it may be truncated, and would then take two requests
	}
}

// appendCold appends the cold spans of a range, including those that it inherits, up to
// locateSpans.
func (r *Reader) appendCold(ctx context.Context, spans []stream.Span, of Range) []stream.Span {
	if of.From >= of.To {
		return spans
	}
	plan, err := r.Planner.Plan(ctx, of)
	if err != nil {
		return spans // the read of those bytes reports the error
	}
	plan.release()
	for _, s := range plan.Spans {
		switch {
		case len(spans) == locateSpans:
			return spans
		case s.Inherited != nil:
			spans = r.appendCold(ctx, spans, Range{
				Name: s.Inherited.Source, ID: s.Inherited.SourceID, From: s.From, To: s.To, Ahead: true, Again: of.Again,
			})
		case s.Cold != nil:
			spans = append(spans, s)
		}
	}
	return spans
}
