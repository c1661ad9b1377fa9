package httpapitest

import (
	"cmp"
	"context"

	"ursula/core/store"
	"ursula/core/store/page"
	"ursula/core/stream"
)

// Read returns a page of the stream. If the stream has a TTL, Read renews it.
func (s *Store) Read(ctx context.Context, name stream.Name, r store.ReadRequest) (*store.Page, error) {
	if err := s.before("read", name); err != nil {
		return nil, err
	}
	first, err := s.first(name, r)
	if err != nil {
		return nil, err
	}
	if s.Cold {
		first.Spans = nil
	}
	return page.New(ctx, &first, r, func() store.Source {
		return r.CatchUp.Source(s, &first.Info, first.From, func() store.Source {
			s.sources.Add(1)
			return &source{s, first.Info, r.Records}
		})
	})
}

// Sources returns the number of store.Source values in use. A page holds one to fetch each
// store.Piece after the first, until the page is released. Tests use the number to detect pages
// that were never released.
func (s *Store) Sources() int { return int(s.sources.Load()) }

func (s *Store) first(name stream.Name, r store.ReadRequest) (stream.Plan, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	info, err := s.machine.Stat(name, s.now())
	if err != nil {
		return stream.Plan{}, err
	}
	s.apply(&stream.Command{Op: stream.OpTouch, Name: name})
	return page.First(&info, r, s.pieceBytes(), func(from uint64, limit int) (stream.Plan, error) {
		return s.machine.ReadPlan(name, s.now(), from, limit)
	})
}

func (s *Store) pieceBytes() uint64 { return cmp.Or(s.Piece, store.PieceBytes) }

// planner implements page.Planner. It needs only the state machine, because this store keeps all
// data in memory and none in an object store.
type planner struct{ machine *stream.Machine }

// Plan implements page.Planner.
func (p planner) Plan(_ context.Context, r page.Range) (page.Plan, error) {
	plan, err := p.machine.InheritedPlan(r.Name, r.ID, r.From, r.To)
	return page.Plan{Spans: plan.Spans, Ends: p.machine.RecordEnds(r.Name, r.ID, r.From, r.To)}, err
}

// piece reads the first piece of the stream's bytes between the positions from and to. The piece
// has at most size bytes. The caller holds s.mu.
func (s *Store) piece(ctx context.Context, info *stream.Info, from, to, size uint64) (store.Piece, error) {
	pages := page.Reader{Planner: planner{s.machine}, PieceBytes: size}
	return pages.Piece(ctx, page.Range{Name: info.Name, ID: info.ID, From: from, To: to})
}

// Seek implements store.Seeker. It converts a record number to a position, or the reverse.
func (s *Store) Seek(ctx context.Context, info *stream.Info, at stream.Seek) (uint64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.seek(ctx, info, at)
}

// seek is Seek for a caller that holds s.mu.
func (s *Store) seek(ctx context.Context, info *stream.Info, at stream.Seek) (uint64, error) {
	name, id := info.Name, info.ID
	found, err := s.machine.Seek(name, id, at)
	for ; err == nil && found.Source != nil; found, err = s.machine.Seek(name, id, at) {
		name, id = found.Source.Source, found.Source.SourceID
	}
	if err != nil {
		return 0, err
	}
	pages := page.Reader{Planner: planner{s.machine}, PieceBytes: s.pieceBytes()}
	mark, err := pages.Seek(ctx, name, id, found, at)
	return at.Answer(mark), err
}

// source is the store.Source of a page: it fetches the pieces after the first. It fails once the
// stream no longer exists.
type source struct {
	store *Store
	info  stream.Info

	records bool
}

// Fetch implements store.Source.
func (f *source) Fetch(ctx context.Context, from, to uint64) (store.Piece, error) {
	if err := f.store.before("fetch", f.info.Name); err != nil {
		return store.Piece{}, err
	}
	f.store.mu.Lock()
	defer f.store.mu.Unlock()
	piece, err := f.store.piece(ctx, &f.info, from, to, f.store.pieceBytes())
	if !f.records {
		piece.Ends = nil
	}
	return piece, err
}

// AppendEnd implements store.AppendEnds.
func (f *source) AppendEnd(ctx context.Context, from, to uint64) (uint64, error) {
	f.store.mu.Lock()
	defer f.store.mu.Unlock()
	pages := page.Reader{Planner: planner{f.store.machine}}
	return pages.RecordEnd(ctx, page.Range{Name: f.info.Name, ID: f.info.ID, From: from, To: to})
}

// Close implements store.Source.
func (f *source) Close() { f.store.sources.Add(-1) }
