package buckets

import (
	"context"
	"errors"
	"fmt"

	"ursula/core/base/invariants"
	"ursula/core/base/pacer"
	"ursula/core/cold/manifest"
	"ursula/core/node/replica"
	"ursula/core/store/configured"
	"ursula/core/store/namespace"
	"ursula/core/store/page"
	"ursula/core/stream"
	"ursula/core/stream/fold"
)

// turnFolds roughly limits the new bytes in one fold, as a multiple of the largest fold, so that a
// long history starves no other stream.
const turnFolds = 4

// foldWriter computes and stores folds. The Folder decides when.
type foldWriter struct {
	o      FolderOptions
	pauses *foldPauses
}

var (
	errPaused   = errors.New("the stream waits after a failed fold")
	errNeedsAll = errors.New("a part of the history has too many rows, which the rest may delete")
)

// advance folds the next bytes of a stream into its fold, and records the result in info. If the
// fold is lost, it begins again, unless the history is trimmed. freed is the space that retention
// can free afterwards.
func (w foldWriter) advance(ctx context.Context, g *replica.Group, info *stream.Info, lost bool, freed int64) error {
	if w.pauses.mustWait(info, freed) {
		return errPaused
	}
	if _, size := unfolded(info); !lost {
		if err := w.admit(ctx, info, size+1, freed, false); err != nil {
			return err
		}
	}
	next, content, err := w.next(ctx, info, lost)
	if errors.Is(err, errRowsLost) && !info.NeedsFold() {
		lost = true
		next, content, err = w.next(ctx, info, lost)
	}
	tooLarge := errors.Is(err, fold.ErrTooLarge)
	switch {
	case tooLarge && next.At < info.Tail:
		w.pauses.tooLarge(info.Name, 0)
		return errNeedsAll
	case err != nil && !tooLarge:
		return err
	case lost:
		// Drop the fold only now: if the history is unreadable, restoring the lost object is the
		// only remedy.
		w.o.Logger.Warn("the fold of a State stream is lost, and is computed again from its history", "stream", info.Name)
		if err := w.propose(ctx, g, info, nil, nil); err != nil {
			return err
		}
	}
	if tooLarge {
		return w.refuse(ctx, g, info)
	}
	if err := w.admit(ctx, info, next.Size, freed, true); err != nil {
		return err
	}
	if err := w.o.Memory.Await(ctx, int64(len(content))); err != nil {
		return err
	}
	defer w.o.Memory.Release(int64(len(content)))
	return w.propose(ctx, g, info, &next, content)
}

// refuse records that a stream's fold would be too large, and returns why it has no new one.
func (w foldWriter) refuse(ctx context.Context, g *replica.Group, info *stream.Info) error {
	tail := info.Tail
	// If this node has a lower limit, a larger node can continue.
	if w.o.MaxBytes == fold.MaxBytes && (info.Fold == nil || !info.Fold.TooLarge) {
		if err := w.propose(ctx, g, info, &stream.Fold{TooLarge: true}, nil); err != nil {
			return err
		}
	}
	w.pauses.tooLarge(info.Name, tail)
	return fmt.Errorf("%w, which is %d MiB on this node; retention stops at the last fold", fold.ErrTooLarge, w.o.MaxBytes>>20)
}

// admit checks the bucket's quota for a fold that takes in inherited bytes. Other folds are smaller
// than what their streams store, or have stored. The cached usage lags, so the last check asks the
// groups.
func (w foldWriter) admit(ctx context.Context, info *stream.Info, size uint64, freed int64, exact bool) error {
	bucket := info.Name.Bucket()
	settings, used := w.o.Policy.Of(bucket), w.o.Policy.Used(bucket)
	from, old := unfolded(info)
	if info.Fork == nil || from >= info.Base || settings.MaxBytes == 0 {
		return nil
	}
	if exact {
		usage, err := w.o.Policy.o.Service().Usage(ctx, bucket)
		if err != nil {
			return err
		}
		used = namespace.UsedBy(usage)
	}
	growth := int64(size) - int64(old)
	err := settings.Admit(used, namespace.Used{Bytes: growth - freed})
	if err != nil {
		w.pauses.overQuota(info.Name, growth)
	}
	return err
}

// next computes a stream's next fold. If the current one is lost, it uses the history alone.
func (w foldWriter) next(ctx context.Context, info *stream.Info, lost bool) (next stream.Fold, content []byte, err error) {
	from, old := unfolded(info)
	if lost && info.NeedsFold() {
		return next, nil, errRowsLost
	} else if lost {
		from, old = info.First, 0
	}
	next.At = info.Tail
	if end := from + turnFolds*uint64(w.o.MaxBytes); end < info.Tail && !w.pauses.isSlow(info.Name) {
		next.At, err = w.read(ctx, historyOf(info, end-1, info.Tail), end, func([]byte) bool { return true })
		if err != nil {
			return next, nil, err
		}
	}
	job := w.o.Pacer.Begin(pacer.Fold, int64(next.At-from), nil)
	defer job.End()
	source := fold.Source{Size: int64(old + next.At - from), Yield: job.Yield, Read: func(dst []byte, position int64) error {
		at := uint64(position)
		if n := min(uint64(len(dst)), old-min(old, at)); n > 0 {
			if err := w.fill(ctx, dst[:n], foldOf(info, at, at+n)); err != nil {
				return w.explain(ctx, info, err)
			}
			dst, at = dst[n:], at+n
		}
		return w.fill(ctx, dst, historyOf(info, from+at-old, from+at-old+uint64(len(dst))))
	}}
	content, err = fold.Fold(source, fold.Limits{Bytes: w.o.MaxBytes, Fields: w.o.MaxBytes / (fold.MaxBytes / fold.MaxFields)})
	next.Size, next.Records = uint64(len(content)), info.Records
	if err == nil && info.Counted && next.At < info.Tail {
		next.Records, err = w.o.Streams.Seek(ctx, info, stream.Seek{Number: next.At, ByPosition: true})
	}
	return next, content, err
}

func historyOf(info *stream.Info, from, to uint64) page.Range {
	return page.Range{Name: info.Name, ID: info.ID, From: from, To: to}
}

func foldOf(info *stream.Info, from, to uint64) page.Range {
	return page.Range{Name: info.Name.Fold(), ID: info.Fold.ID, From: from, To: to}
}

// verify reads a stream's whole fold.
func (w foldWriter) verify(ctx context.Context, info *stream.Info) error {
	_, err := w.read(ctx, foldOf(info, 0, info.Fold.Size), info.Fold.Size, func([]byte) bool { return true })
	return w.explain(ctx, info, err)
}

// explain wraps an error of reading a stream's fold in errRowsLost if the fold is lost.
func (w foldWriter) explain(ctx context.Context, info *stream.Info, err error) error {
	if errors.Is(err, stream.ErrNotFound) {
		err = configured.CheckMissingFold(ctx, w.o.Streams, info, err)
	}
	if manifest.IsLost(err) {
		return fmt.Errorf("%w: %w", errRowsLost, err)
	}
	return err
}

// hasChange reports whether a change message begins in the retained bytes before a position. A
// message too large for any fold counts as one.
func (w foldWriter) hasChange(ctx context.Context, info *stream.Info, before uint64) (found bool, err error) {
	var rest []byte
	_, err = w.read(ctx, historyOf(info, info.First, info.Tail), before, func(part []byte) bool {
		whole := stream.CutJSON(part)
		if whole > 0 {
			found, rest = fold.HasChange(append(rest, part[:whole]...)), rest[:0]
		}
		rest = append(rest, part[whole:]...)
		found = found || len(rest) > fold.MaxBytes
		return !found
	})
	return found, err
}

// fill copies a range to dst, which has its size.
func (w foldWriter) fill(ctx context.Context, dst []byte, r page.Range) error {
	_, err := w.read(ctx, r, r.To, func(part []byte) bool {
		dst = dst[copy(dst, part):]
		return true
	})
	return err
}

// read passes the bytes of a range to use, until that returns false or has got the messages that
// begin before a position. It returns the position after those bytes. It renews no TTL.
func (w foldWriter) read(ctx context.Context, r page.Range, before uint64, use func([]byte) bool) (uint64, error) {
	for pages := w.o.Streams.Pages(); r.From < r.To; {
		piece, err := pages.Piece(ctx, r)
		if err != nil {
			return 0, err
		}
		more := true
		for i := 0; i < len(piece.Parts) && more; i++ {
			part := piece.Parts[i]
			if last := before - min(before, r.From+1); last < uint64(len(part)) {
				if length, found := stream.SkipJSON(part[last:], 1); found > 0 {
					part, more = part[:last+uint64(length)], false
				}
			}
			r.From += uint64(len(part))
			more = use(part) && more
		}
		piece.Release()
		if !more {
			break
		}
	}
	return r.From, nil
}

// propose changes a stream's fold, and records the result in info.
func (w foldWriter) propose(ctx context.Context, g *replica.Group, info *stream.Info, next *stream.Fold, content []byte) error {
	err := w.o.Proposer.Do(ctx, g.ID, &stream.Command{Op: stream.OpFold, Name: info.Name, ID: info.ID, Fold: next, Data: content})
	if err != nil {
		return err
	}
	invariants.Mark("buckets: the fold of a stream changes")
	w.pauses.reset(info.Name)
	now, err := w.o.Streams.Head(ctx, info.Name)
	if err == nil && now.ID != info.ID {
		err = stream.ErrNotFound
	}
	if err == nil {
		*info = now
	}
	return err
}
