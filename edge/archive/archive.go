// Package archive reads streams directly from the object store, without any node.
//
// It relies on the manifest, which describes each stream at its group's last checkpoint, and on the
// heartbeat, which names the streams that were deleted or have expired since. It builds pages with
// the same code as nodes.
//
// Invariants: bytes are verified and belong to the requested stream; no response mixes two
// incarnations of a name; a stream is never reported as missing if the store does not answer, or if
// the stream may be new.
//
// The package does not see appends since the last checkpoint. DESIGN.md explains why its results
// are still correct.
package archive

import (
	"cmp"
	"context"
	"errors"
	"time"

	"ursula/core/cold"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/store"
	"ursula/core/store/configured"
	"ursula/core/store/page"
	"ursula/core/stream"
)

// Options configure a Reader.
type Options struct {
	Roots      objstore.Conditional // the object store, for the manifest
	Objects    objstore.Store       // the object store, for cold objects; may be cached
	Now        func() time.Time     // nil: time.Now
	StaleReads StaleReads           // what to do when the heartbeat is old
	PieceBytes uint64               // bytes of a page in memory at a time; 0: store.PieceBytes
	// HeartbeatEvery is the time between two heartbeats of the nodes; 0: manifest.HeartbeatEvery.
	HeartbeatEvery time.Duration
}

// Reader reads streams. All methods may be called concurrently.
type Reader struct {
	options    Options
	heartbeats *heartbeats
	entries    *manifest.Reader
	objects    *cold.Reader
	store      manifest.StoreIdentity
	folds      configured.Folds
}

var _ store.Reader = (*Reader)(nil)

// Open reads the object store's identity, and returns a reader of its streams.
func Open(ctx context.Context, o Options) (*Reader, error) {
	id, err := manifest.ReadIdentity(ctx, o.Roots)
	if err != nil {
		return nil, err
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	o.PieceBytes = cmp.Or(o.PieceBytes, store.PieceBytes)
	r := &Reader{
		options: o, heartbeats: newHeartbeats(o.Roots, id.Store, cmp.Or(o.HeartbeatEvery, manifest.HeartbeatEvery)), objects: cold.NewReader(o.Objects, 0),
		entries: manifest.NewReader(o.Roots, o.Objects, id), store: id,
	}
	r.folds = configured.NewFolds(unfolded{Reader: r})
	return r, nil
}

// Head implements store.Reader, as of the last checkpoint.
func (r *Reader) Head(ctx context.Context, name stream.Name) (stream.Info, error) {
	_, info, err := r.find(ctx, name, nil)
	return info, err
}

// Read implements store.Reader, as of the last checkpoint. It returns store.ErrUnavailable if only
// a node can answer: for data after the last checkpoint of an open stream, and for a stream that
// may have been created since.
func (r *Reader) Read(ctx context.Context, name stream.Name, request store.ReadRequest) (*store.Page, error) {
	return r.folds.Read(ctx, name, request)
}

// ReadIf is like Read, but first passes the stream's state to wanted. If that refuses, ReadIf
// returns store.ErrUnavailable without having fetched any of the stream's bytes.
func (r *Reader) ReadIf(
	ctx context.Context, name stream.Name, request store.ReadRequest, wanted func(*stream.Info) bool,
) (*store.Page, error) {
	folds := r.folds
	folds.Reader = unfolded{r, func(info *stream.Info) bool { return info.Name != name || wanted(info) }}
	return folds.Read(ctx, name, request)
}

// unfolded is a Reader without folds.
type unfolded struct {
	*Reader
	wanted func(*stream.Info) bool // optional
}

// Read implements store.Reader.
func (w unfolded) Read(ctx context.Context, name stream.Name, request store.ReadRequest) (*store.Page, error) {
	r := w.Reader
	earlier, _ := request.CatchUp.Last().(*source)
	f, info, err := r.find(ctx, name, earlier)
	if err != nil {
		return nil, err
	}
	if w.wanted != nil && !w.wanted(&info) {
		return nil, errNotYet
	}
	if err := checkCovered(&info, &request); err != nil {
		return nil, err
	}
	first, err := page.First(&info, request, r.options.PieceBytes, func(from uint64, limit int) (stream.Plan, error) {
		return f.entry.ReadPlan(f.group, from, limit)
	})
	if err != nil {
		return nil, err
	}
	first.Info.Age, first.Info.Unconfirmed = info.Age, info.Unconfirmed
	s := &source{reader: r, info: info, began: f.root, known: map[stream.Name]found{name: f}}
	s.pages = page.Reader{Planner: s, PieceBytes: r.options.PieceBytes}
	answer, err := page.New(ctx, &first, request, func() store.Source {
		from := origin{r, f.root.Store, f.root.Epoch, info.Tail}
		opened := request.CatchUp.Source(from, &first.Info, first.From, func() store.Source {
			s.pages.ReadAhead(r.objects, &first, request)
			return s
		})
		if earlier != nil && request.CatchUp.Last() == store.Source(earlier) {
			// It serves this page too.
			s, earlier.known[name] = earlier, f
		}
		return opened
	})
	if err == nil && info.Fork != nil { // otherwise the entry has everything
		of := page.Range{Name: name, ID: info.ID, From: answer.From, To: answer.Next}
		if err = s.checkStored(ctx, of); err != nil && s == earlier {
			// Its ancestors may be outdated.
			s.known = map[stream.Name]found{name: f}
			err = s.checkStored(ctx, of)
		}
		err = unavailable(err)
	}
	if err != nil {
		answer.Release()
		return nil, err
	}
	return answer, nil
}

// StaleReads selects the behaviour while no node renews the heartbeat. A reader cannot distinguish
// a stopped cluster from a partitioned one.
type StaleReads int

const (
	// Refuse answers with store.ErrUnavailable.
	Refuse StaleReads = iota
	// Serve answers with what the last heartbeat confirmed, and its age.
	Serve
)

// origin tells a store.CatchUp which sources can replace each other. A source knows its stream only
// up to one tail.
type origin struct {
	reader      *Reader
	store       string
	epoch, tail uint64
}

// source reads a page's pieces from a stream and from those that it was forked from. It looks each
// of them up once, and again when one of its objects is gone.
type source struct {
	reader *Reader
	info   stream.Info
	began  *manifest.Root // the root that info came from
	known  map[stream.Name]found
	pages  page.Reader
}

// Fetch implements store.Source.
func (s *source) Fetch(ctx context.Context, from, to uint64) (store.Piece, error) {
	of := page.Range{Name: s.info.Name, ID: s.info.ID, From: from, To: to}
	return withLookUp(ctx, s, func() (store.Piece, error) { return s.pages.Piece(ctx, of) })
}

// AppendEnd implements store.AppendEnds.
func (s *source) AppendEnd(ctx context.Context, from, to uint64) (uint64, error) {
	of := page.Range{Name: s.info.Name, ID: s.info.ID, From: from, To: to}
	return withLookUp(ctx, s, func() (uint64, error) { return s.pages.RecordEnd(ctx, of) })
}

// withLookUp calls read, and once more with new entries if the known ones may be outdated: an
// object is gone, or read-ahead has looked up a fork's source too early.
func withLookUp[T any](ctx context.Context, s *source, read func() (T, error)) (T, error) {
	result, err := read()
	isGone := errors.Is(err, objstore.ErrNotFound)
	if isGone {
		if err := s.refreshRoots(ctx); err != nil {
			return result, unavailable(err)
		}
	}
	if isGone || errors.Is(err, errNotYet) {
		clear(s.known)
		result, err = read()
	}
	return result, unavailable(err)
}

// refreshRoots replaces the cached roots that the known entries came from. A scrub deletes objects
// before a heartbeat announces the root that no longer needs them.
func (s *source) refreshRoots(ctx context.Context) error {
	for _, f := range s.known {
		if _, err := s.reader.entries.Root(ctx, f.group, f.root); err != nil {
			return err
		}
	}
	return nil
}

// Close implements store.Source.
func (s *source) Close() { s.pages.Close() }

// Plan implements page.Planner. If the object store lacks a part of the range, only a node has it:
// the source of a fork may be in another group, whose last checkpoint is older than the fork.
func (s *source) Plan(ctx context.Context, r page.Range) (page.Plan, error) {
	f, ok := s.known[r.Name]
	if !ok {
		var err error
		if f, err = s.reader.lookUp(ctx, r.Name, nil); errors.Is(err, stream.ErrNotFound) {
			return page.Plan{}, errNotYet
		} else if err != nil {
			return page.Plan{}, err
		}
		if f.root.Store != s.began.Store || f.root.Epoch != s.began.Epoch {
			return page.Plan{}, errRestored
		}
		s.known[r.Name] = f
	}
	plan, err := f.entry.InheritedPlan(f.group, r.ID, r.From, r.To)
	if err != nil || plan.To < r.To {
		return page.Plan{}, errNotYet
	}
	return page.Plan{History: plan.Info.History, Spans: plan.Spans, Objects: s.reader.objects.Pin(f.group)}, nil
}

// checkStored returns an error unless the object store has a range, including its inherited bytes.
func (s *source) checkStored(ctx context.Context, r page.Range) error {
	plan, err := s.Plan(ctx, r)
	if err != nil {
		return err
	}
	plan.Objects.Release()
	for _, span := range plan.Spans {
		if f := span.Inherited; f != nil {
			if err := s.checkStored(ctx, page.Range{Name: f.Source, ID: f.SourceID, From: span.From, To: span.To}); err != nil {
				return err
			}
		}
	}
	return nil
}
