// Package page builds the pages of core/store from read plans.
//
// A Planner locates a range of a stream: in memory, in cold objects, or in the source of a fork.
// The package reads these locations in order, and returns pieces of bounded size, so that a page
// may be larger than memory.
//
// Invariants: a piece has the bytes of its range, verified and in order; no object is
// pinned between two pieces.
//
// The package does not know nodes, groups or replication. A node plans with its
// replicas; a reader without a node plans with what it knows of the cold objects.
package page

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
	"ursula/core/store"
	"ursula/core/stream"
)

// Reader reads the ranges of one page, or of the pages of a catch-up. It is for one goroutine.
type Reader struct {
	Planner    Planner
	PieceBytes uint64 // maximum size of a piece; cold blocks are read whole
	Records    bool   // pieces say where records end

	ahead     readAhead
	ancestors ancestors
	window    uint64 // bytes that are expected to have maxEnds records; 0 for a whole piece
}

// Piece reads the first piece of a range, with at least one byte. The caller releases it.
func (r *Reader) Piece(ctx context.Context, of Range) (store.Piece, error) {
	r.ahead.begin(of.From)
	part := of
	part.Records = r.Records
	part.To = min(of.To, of.From+cmp.Or(r.window, r.PieceBytes))
	result, err := withReplan(&part, func() (store.Piece, error) {
		p := piece{reader: r}
		err := p.read(ctx, &part)
		return p.Piece, err
	})
	if err == nil {
		limitRecords(&result, of.From)
		r.adapt(&result)
		r.ahead.end = of.From + result.Size()
	}
	return result, err
}

const maxEnds = store.MaxPieceEnds

// limitRecords truncates a piece, which starts at position from, to maxEnds records.
func limitRecords(p *store.Piece, from uint64) {
	if len(p.Ends) >= maxEnds {
		p.Ends = slices.Clone(p.Ends[:maxEnds])
		p.Clip(p.Ends[maxEnds-1] - from)
	}
}

// adapt sizes the next piece by the records of the last one. Otherwise each piece of tiny records
// would plan, and get from another node, the ends of many pieces, and limitRecords would drop most
// of them.
func (r *Reader) adapt(last *store.Piece) {
	switch {
	case len(last.Ends) == maxEnds:
		r.window = last.Size()
	case len(last.Ends) <= maxEnds/2:
		r.window = min(2*r.window, r.PieceBytes)
	}
}

// ErrSourceGone says that a plan names a source which its fork has replaced by a copy, that the
// fork was deleted, or that an unconfirmed replica of the source lags.
var ErrSourceGone = errors.New("the source of the fork is gone")

// errSourceLost says that the source's group has lost more in a suspect start than the fork's.
var errSourceLost = errors.New("the source of the fork has lost bytes that the fork inherits; ursula ctl recover trims the fork")

// IsMissing reports whether err says that a replica lacks a stream, or some of its bytes.
func IsMissing(err error) bool {
	return errors.Is(err, stream.ErrNotFound) || errors.Is(err, stream.ErrBeyondTail) || errors.Is(err, stream.ErrTrimmed)
}

// sourceError marks an error after which a new plan of the fork may succeed.
func sourceError(err error) error {
	if IsMissing(err) {
		return fmt.Errorf("%w: %w", ErrSourceGone, err)
	}
	return err
}

// slowFailure is the duration from which a failed read counts as a timeout of the object store.
// The error cannot tell: each kind of store reports its timeouts differently.
const slowFailure = 5 * time.Second

// mayBeStale reports whether a new plan may help a read that failed with err after the given time.
// An unavailable object may have moved, but after a timeout a retry would double the client's wait.
func mayBeStale(err error, took time.Duration) bool {
	if errors.Is(err, ErrSourceGone) || errors.Is(err, objstore.ErrNotFound) {
		return true
	}
	return errors.Is(err, objstore.ErrUnavailable) && took < slowFailure
}

// withReplan calls read, and retries if its plan of r may be stale because the range has moved or
// the stream was deleted. It marks r for each retry. The first needs no leader. A second one, with
// confirmed replicas, follows if a fork's source is still gone.
func withReplan[T any](r *Range, read func() (T, error)) (T, error) {
	began := time.Now()
	result, err := read()
	if err != nil && mayBeStale(err, time.Since(began)) {
		r.Again = true
		result, err = read()
	}
	if errors.Is(err, ErrSourceGone) {
		r.Confirm = true
		return read()
	}
	return result, err
}

// piece collects the parts of a piece.
type piece struct {
	store.Piece
	reader *Reader
	to     uint64 // end position of the piece
	full   bool
}

func (p *piece) read(ctx context.Context, r *Range) error {
	plan, err := p.reader.Planner.Plan(ctx, *r)
	if err != nil {
		return err
	}
	defer plan.release()
	if !r.inherited {
		r.offsets = plan.History
	} else if plan.History.LostBefore(r.To, r.offsets) {
		return errSourceLost
	}
	for spans := plan.Spans; len(spans) > 0 && err == nil && !p.full; {
		ctx := ctx
		if spans[0].Cold != nil {
			waiting, _ := ctx.Value(searchKey{}).(*search)
			if err := waiting.begin(ctx); err != nil {
				return err
			}
			ctx = p.reader.reach(ctx, &spans[0])
		}
		if n := leadingSmall(spans); n > 1 {
			err, spans = p.small(ctx, *r, plan.Objects, spans[:n]), spans[n:]
		} else {
			err, spans = p.span(ctx, r, &plan, &spans[0]), spans[1:]
		}
	}
	return err
}

// parallelSpans is how many small cold spans are read at a time. Each takes one or two blocks of
// memory during its read.
const parallelSpans = 4

// leadingSmall returns how many of the first spans are cold and small, up to parallelSpans.
func leadingSmall(spans []stream.Span) (n int) {
	for n < min(len(spans), parallelSpans) && spans[n].Cold != nil && spans[n].To-spans[n].From <= maxCopyBytes {
		n++
	}
	return n
}

// small reads small cold spans in parallel. A piece can have hundreds of them, each in another
// object, and a store without a cache, such as the disks of other nodes, has no read-ahead.
func (p *piece) small(ctx context.Context, r Range, objects Objects, spans []stream.Span) error {
	parts, errs := make([]piece, len(spans)), make([]error, len(spans))
	var reads sync.WaitGroup
	for i := range spans {
		parts[i].reader = p.reader
		reads.Go(func() { errs[i] = parts[i].cold(ctx, &r, objects, &spans[i]) })
	}
	reads.Wait()
	for i, part := range parts { // their bytes are copies, so there is nothing to release
		if errs[i] != nil || p.full {
			break
		}
		p.Parts, p.Ends = append(p.Parts, part.Parts...), append(p.Ends, part.Ends...)
		p.to, p.full = part.to, part.full
	}
	return cmp.Or(errs...)
}

func (p *piece) span(ctx context.Context, r *Range, plan *Plan, s *stream.Span) error {
	switch {
	case s.Inherited != nil:
		return p.inherited(ctx, r, s)
	case s.Cold != nil:
		return p.cold(ctx, r, plan.Objects, s)
	}
	p.Parts, p.to = append(p.Parts, s.Hot...), s.To
	p.Blocks = append(p.Blocks, s.Blocks...)
	p.addEnds(plan.Ends, s.From, s.To)
	return nil
}

// inherited reads a span from the source of a fork, which may be a fork itself.
func (p *piece) inherited(ctx context.Context, r *Range, s *stream.Span) error {
	known := &p.reader.ancestors
	if r.inherited {
		known.learn(r, s.Inherited)
	}
	for from := s.From; from < s.To && !p.full; {
		part, limit := known.resolve(s.Inherited, from, s.To)
		part.Again, part.Confirm, part.Records, part.offsets = r.Again, r.Confirm, r.Records, r.offsets
		if err := p.read(ctx, &part); err != nil {
			clear(*known)
			return sourceError(err)
		}
		if r.Records && p.to == limit && !slices.Contains(p.Ends, p.to) {
			// A fork may inherit only a part of its source's last record.
			p.Ends = append(p.Ends, p.to)
		}
		from = part.To
	}
	return nil
}

// maxCopyBytes is the size up to which a cold span is copied, so that the larger blocks that hold
// it can be released.
const maxCopyBytes = 16 << 10

// cold reads a span up to the end of a block. The first span that retains its blocks completes the
// piece, so that a piece takes little more memory than its data, whatever the sizes of the spans.
func (p *piece) cold(ctx context.Context, r *Range, objects Objects, s *stream.Span) error {
	most := max(p.reader.PieceBytes, coldobject.BlockSize) - s.Cold.Offset%coldobject.BlockSize
	length := min(s.To-s.From, most)
	if r.Records {
		ends, err := objects.RecordEnds(ctx, *s.Cold, r.Name, s.From, s.From+length)
		if err != nil {
			return err
		}
		p.Ends = slices.AppendSeq(p.Ends, ends)
	}
	b, err := objects.ReadSpan(ctx, *s.Cold, int(length))
	if err != nil {
		return err
	}
	p.to = s.From + length
	if length <= maxCopyBytes {
		p.Parts = append(p.Parts, bytes.Join(b.Parts, nil))
		p.full = length < s.To-s.From // what follows is not the next span
		b.Release()
		return nil
	}
	p.Parts = append(p.Parts, b.Parts...)
	p.Free, p.full = b.Release, true
	return nil
}

// addEnds adds the record ends that are in (from, to].
func (p *piece) addEnds(ends []uint64, from, to uint64) {
	for _, end := range ends {
		if end > from && end <= to {
			p.Ends = append(p.Ends, end)
		}
	}
}

// Range is a part of one incarnation of a stream. Its bytes never change.
type Range struct {
	Name stream.Name
	ID   uint64 // incarnation
	From uint64
	To   uint64

	Ends    bool // return the ends of the records in memory; their data is not needed
	Records bool // like Ends, but with the data
	// Ahead marks a range that is only for read-ahead: the plan may omit what is not in cold
	// objects, and waits for no leader.
	Ahead bool
	Again bool // a retry: the previous plan may have been stale
	// Confirm marks a retry after ErrSourceGone: a replica must catch up before it plans.
	Confirm bool

	inherited bool                  // the stream is an ancestor of the one that is read
	offsets   *stream.OffsetHistory // of the stream that is read
}

// Planner locates ranges. Plan may be called concurrently.
type Planner interface {
	// Plan returns a plan of the whole range, or an error. The caller releases the
	// plan's objects after it has read them.
	Plan(ctx context.Context, r Range) (Plan, error)
}

// Plan lists the locations of a range.
type Plan struct {
	History *stream.OffsetHistory // of the range's stream; nil from a node of release 0.10
	Spans   []stream.Span
	Ends    []uint64 // ends of records in memory, ascending, if the range asked for them
	Objects Objects  // objects that the cold spans name; nil if there are none
}

// Objects reads cold objects that a plan names. *cold.Pin implements it. Reads may be concurrent.
type Objects interface {
	// ReadSpan returns length verified bytes. An error that wraps objstore.ErrNotFound
	// says that the plan is outdated.
	ReadSpan(ctx context.Context, at stream.Cold, length int) (*cold.Bytes, error)
	// RecordEnds returns the offsets within (from, to] at which records of a stream end.
	RecordEnds(ctx context.Context, at stream.Cold, name stream.Name, from, to uint64) (iter.Seq[uint64], error)
	// Release unpins the objects, which may then be deleted.
	Release()
}

func (p *Plan) release() {
	if p.Objects != nil {
		p.Objects.Release()
	}
}

// First plans the first piece of the page that r asks for, of at most pieceBytes. plan
// is called once, as stream.Machine's ReadPlan, unless r is invalid for the stream.
func First(
	info *stream.Info, r store.ReadRequest, pieceBytes uint64, plan func(from uint64, limit int) (stream.Plan, error),
) (stream.Plan, error) {
	if !r.Now {
		if err := info.Check(r.From); err != nil {
			return stream.Plan{}, err
		}
	}
	if r.Earliest && info.First > 0 && info.Snapshot != nil { // the client needs the snapshot
		return stream.Plan{}, stream.ErrTrimmed
	}
	from := start(info, &r)
	lookback := store.Lookback(info, from)
	return plan(from-lookback, int(min(max(r.Max, 1), pieceBytes)+lookback))
}

// start returns where the page begins. The first piece may begin a byte earlier.
func start(info *stream.Info, r *store.ReadRequest) uint64 {
	switch {
	case r.Now:
		return info.Tail
	case r.Earliest:
		return info.First
	}
	return info.Resolve(r.From).Position
}

// InMemory reports whether a plan of First has all bytes up to the tail in memory.
func InMemory(first *stream.Plan) bool {
	return first.From == first.Info.Tail || len(first.Spans) > 0 && first.Spans[0].Hot != nil && first.AtTail()
}

// New returns the page that r asks for, given the result of First. It calls rest for a source only
// if that plan is not sufficient.
func New(ctx context.Context, first *stream.Plan, r store.ReadRequest, rest func() store.Source) (*store.Page, error) {
	var piece store.Piece
	whole := first.From == first.Info.Tail || InMemory(first) && !r.Records
	if len(first.Spans) > 0 && !r.Records {
		piece.Parts = first.Spans[0].Hot
	}
	var source store.Source
	if !whole {
		source = rest()
	}
	from := start(&first.Info, &r)
	if source != nil && r.Searches != nil && piece.Size() < r.Max && needsSearch(&first.Info, from, r.Max) {
		s := &search{limiter: r.Searches}
		defer s.end()
		// The bytes may be in memory if they are inherited, or follow a whole piece that is.
		if len(first.Spans) > 0 && first.Spans[0].Inherited != nil || piece.Size() >= store.PieceBytes {
			ctx = context.WithValue(ctx, searchKey{}, s)
		} else if err := s.begin(ctx); err != nil {
			source.Close()
			return nil, err
		}
	}
	page, err := store.NewPage(ctx, first.Info, from, piece, source, max(r.Max, 1))
	if err != nil && source != nil {
		source.Close()
	}
	return page, err
}
