package configured

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"ursula/core/base/lru"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/store"
	"ursula/core/stream"
)

// Folds adds folds to a store.Reader of the bytes that were appended. A read from the start, or
// from an offset of the current fold, returns a page that begins in the fold and continues after
// it. Other reads are unchanged.
//
// A fold is never longer than the messages that it replaces, so it takes the last positions before
// the rest of the stream, with the incarnation of its own internal stream. A page therefore is a
// range of positions as always, and an offset inside a fold is foreign to any other fold.
//
// A page has all the rest of the fold, however large, unless the request is Limited: the fold may
// be replaced before the next read.
//
// The fold of an untrimmed stream is only a cache. Once a read has found it lost, new readers get
// the history.
type Folds struct {
	store.Reader
	lost *lru.Cache[uint64, loss] // by the fold's incarnation
}

// loss is when a read found a fold missing or damaged.
type loss struct{ at time.Time }

// Memory implements lru.Sized.
func (loss) Memory() int { return 1 }

const (
	maxLost = 4096
	// lostFor is how long a lost fold is skipped. Its object may be restored, and the history may
	// be damaged too.
	lostFor = 10 * time.Minute
)

// NewFolds wraps written, which reads streams as they were appended.
func NewFolds(written store.Reader) Folds { return Folds{written, lru.New[uint64, loss](maxLost)} }

// skipsFold reports whether readers get a stream's history although it has a fold.
func (r Folds) skipsFold(info *stream.Info) bool {
	found, lost := r.lost.Get(info.Fold.ID)
	return lost && time.Since(found.at) < lostFor && !info.NeedsFold()
}

// checkLost turns an error of reading a fold into store.ErrFoldLost if the fold is lost and the
// history replaces it.
func (r Folds) checkLost(info *stream.Info, err error) error {
	if !manifest.IsLost(err) || info.NeedsFold() {
		return err
	}
	r.lost.Remove(info.Fold.ID)
	r.lost.Add(info.Fold.ID, loss{time.Now()})
	return store.ErrFoldLost
}

// Read implements store.Reader.
func (r Folds) Read(ctx context.Context, name stream.Name, q store.ReadRequest) (*store.Page, error) {
	page, err := r.read(ctx, name, q)
	if err == store.ErrFoldLost { // the fold is skipped now
		page, err = r.read(ctx, name, q)
	}
	if err != store.ErrReplaced {
		return page, err
	}
	failed := store.Restart(ctx, r.Reader, name, func(*stream.Info) bool {
		page, err = r.read(ctx, name, q)
		return err == store.ErrReplaced || err == store.ErrFoldLost
	})
	return page, cmp.Or(failed, err)
}

func (r Folds) read(ctx context.Context, name stream.Name, q store.ReadRequest) (*store.Page, error) {
	page, err := r.Reader.Read(ctx, name, q)
	switch {
	case err == nil && q.Earliest && page.Info.Fold.HasContent():
		if q.CatchUp != nil {
			q.CatchUp.Close() // the source of this page does not read ahead
		}
		if r.skipsFold(&page.Info) {
			page.Info.Fold = nil
			return page, nil
		}
		page.Release()
		return r.readFold(ctx, page.Info, q)
	case !refusesOffset(err):
		return page, err
	}
	info, failed := r.Head(ctx, name)
	if errors.Is(failed, store.ErrUnavailable) {
		return nil, failed
	}
	if failed != nil || !info.InFold(q.From) && !(q.Earliest && info.Fold.HasContent()) || r.skipsFold(&info) {
		return nil, err
	}
	return r.readFold(ctx, info, q)
}

// refusesOffset reports whether err is how a stream may refuse an offset of its fold. One with
// legacy offsets takes the fold's incarnation in stream.Info.Beginning for a position.
func refusesOffset(err error) bool {
	return errors.Is(err, stream.ErrTrimmed) || errors.Is(err, stream.ErrForeignOffset) || errors.Is(err, stream.ErrBeyondTail)
}

// readFold returns a page that begins in the fold that info describes.
func (r Folds) readFold(ctx context.Context, info stream.Info, q store.ReadRequest) (*store.Page, error) {
	f := info.Fold
	from := max(q.From.Position, f.Start())
	part := store.ReadRequest{
		From: stream.Offset{Position: from - f.Start(), Incarnation: f.ID}, Max: q.Max, Limited: q.Limited, Searches: q.Searches,
	}
	if !q.Limited {
		part.Max = stream.MaxOffset
	}
	rows, err := r.part(ctx, info.Name.Fold(), f.ID, part)
	if err == store.ErrReplaced {
		err = CheckMissingFold(ctx, r, &info, err)
	}
	if err != nil {
		return nil, r.checkLost(&info, err)
	}
	var rest *store.Page
	next := f.Start() + rows.Next
	if continues(&info, rows) {
		remaining := q.Max - min(q.Max, next-from)
		q.From, q.Earliest, q.Max, q.Since = info.At(f.At), false, max(remaining, 1), time.Time{}
		if rest, err = r.part(ctx, info.Name, info.ID, q); err != nil {
			rows.Release()
			return nil, err
		}
		info = rest.Info
		if rows.AtTail && rest.Next-rest.From <= remaining {
			next = rest.Next
		}
	}
	info.Fold, info.Folded = f, true
	rows.MapErrors(func(err error) error { return r.checkLost(&info, replacedIfNotFound(err)) })
	return store.Join(info, rows, f.Start(), rest, next), nil
}

// CheckMissingFold explains why the content of a stream's fold was not found. If the stream still
// has that fold, a restore has lost the content, and the result wraps objstore.ErrNotFound.
// Otherwise it is err.
func CheckMissingFold(ctx context.Context, r store.Reader, info *stream.Info, err error) error {
	if now, failed := r.Head(ctx, info.Name); failed == nil && now.Fold.HasContent() && now.Fold.ID == info.Fold.ID {
		return fmt.Errorf("the fold of %s: %w", info.Name, objstore.ErrNotFound)
	}
	return err
}

// continues reports whether the stream itself must be read after a page of its fold. Such a read
// also finds the present tail, and renews a TTL. An Info with an Age comes from the object store,
// which cannot read at the tail of an open stream.
func continues(info *stream.Info, rows *store.Page) bool {
	if info.Age > 0 && info.Fold.At == info.Tail {
		return false
	}
	return rows.AtTail || info.Expiry.TTL >= 0
}

// part reads from one incarnation. It returns store.ErrReplaced if that no longer has the bytes.
func (r Folds) part(ctx context.Context, name stream.Name, id uint64, q store.ReadRequest) (*store.Page, error) {
	page, err := store.ReadIncarnation(ctx, r.Reader, name, id, q)
	for _, gone := range []error{stream.ErrNotFound, stream.ErrTrimmed, stream.ErrForeignOffset} {
		if errors.Is(err, gone) {
			return nil, store.ErrReplaced
		}
	}
	return page, err
}
