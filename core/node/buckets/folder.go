package buckets

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"

	"ursula/core/base/buggify"
	"ursula/core/base/invariants"
	"ursula/core/base/iolock"
	"ursula/core/base/lru"
	"ursula/core/base/pacer"
	"ursula/core/node/fork"
	"ursula/core/node/replica"
	"ursula/core/store/page"
	"ursula/core/stream"
	"ursula/core/stream/fold"
)

const (
	// minUnfolded is the fewest bytes after a fold that are worth another one. A stream's first fold also needs a change
	// message that begins within so many bytes.
	minUnfolded = 4 << 10
	// foldTurn is about the most new bytes in one fold, so that a long history keeps no other stream waiting.
	foldTurn = 64 << 20
	// maxPlain is how many streams the Folder remembers to be no State streams.
	maxPlain = 1 << 14
)

// FolderOptions are the dependencies of a Folder. All but MaxBytes and Pacer are required.
type FolderOptions struct {
	Groups   *replica.Set
	Proposer Proposer
	Policy   *Policy
	// Pages returns a reader of byte ranges that renews no TTL.
	Pages  func() page.Reader
	Memory fork.Memory
	Pacer  *pacer.Pacer
	// MaxBytes is the largest fold that this node has the memory to compute. 0 means fold.MaxBytes.
	MaxBytes int
	// Outdated is told of a stream whose start readers of the object store must no longer take from there.
	Outdated func(group uint32, name stream.Name, id uint64)
	Logger   *slog.Logger
}

// Folder compacts the State streams of buckets with the setting compact_state, in the groups that this node leads. Its methods
// may be called concurrently.
type Folder struct {
	o      FolderOptions
	limits fold.Limits
	busy   iolock.Mutex // one fold at a time bounds the memory
	plain  *lru.Cache[plainStart, one]

	wanted  atomic.Pointer[map[string]bool] // foldLoop.buckets; nil while no bucket has the setting
	written writtenStreams
}

// plainStart is the beginning of a stream that has no change message there.
type plainStart struct {
	name      stream.Name
	id, first uint64
}

// one is a value of a cache that limits the number of its keys.
type one struct{}

// Memory implements lru.Sized.
func (one) Memory() int { return 1 }

// NewFolder returns a Folder. Its background work starts with Run.
func NewFolder(o FolderOptions) *Folder {
	o.MaxBytes = cmp.Or(o.MaxBytes, fold.MaxBytes)
	return &Folder{o: o, limits: fold.Limits{Bytes: o.MaxBytes, Fields: o.MaxBytes / (fold.MaxBytes / fold.MaxFields)}, plain: lru.New[plainStart, one](maxPlain)}
}

// due reports whether a stream needs a new fold. It does when a new reader gets more bytes after the fold than in it. So a
// reader gets at most twice the fold, and all folds together are at most twice the bytes that were appended.
func due(info *stream.Info) bool {
	from, size := info.First, uint64(0)
	if f := info.Fold; f != nil {
		from, size = f.At, f.Size
	}
	return info.Foldable() && info.Tail-from >= max(size, minUnfolded)
}

// unwanted reports whether a stream has a fold that neither its bucket asks for nor its rows need.
func unwanted(info *stream.Info, setting bool) bool {
	return !setting && info.Fold != nil && !info.NeedsFold()
}

// update gives a stream the fold that its bucket's setting asks for, and records that in info.
func (f *Folder) update(ctx context.Context, g *replica.Group, info *stream.Info, setting bool) error {
	if unwanted(info, setting) {
		return f.propose(ctx, g, info, nil, nil)
	}
	if !setting || !due(info) {
		return nil
	}
	if start := (plainStart{info.Name, info.ID, info.First}); info.Fold == nil {
		if _, plain := f.plain.Get(start); plain {
			return nil
		}
		if state, err := f.hasChange(ctx, info, info.First+minUnfolded); err != nil {
			return err
		} else if !state {
			f.plain.Add(start, one{})
			return nil
		}
	}
	return f.advance(ctx, g, info)
}

// BeforeTrim prepares a stream for a trim up to a position, and returns how far it may be trimmed without losing a row. It
// records a change of the fold in info.
func (f *Folder) BeforeTrim(ctx context.Context, g *replica.Group, info *stream.Info, setting bool, before uint64) (uint64, error) {
	switch {
	case unwanted(info, setting):
		return before, f.propose(ctx, g, info, nil, nil)
	case info.Fold != nil:
	case !setting || !info.Foldable():
		return before, nil
	default:
		if state, err := f.hasChange(ctx, info, before); err != nil || !state {
			return before, err
		}
	}
	for info.Foldable() && (info.Fold == nil || info.Fold.At < before) {
		if err := f.advance(ctx, g, info); err != nil {
			return 0, err
		}
	}
	if info.Fold == nil { // a client has trimmed the stream meanwhile
		return 0, stream.ErrStaleFold
	}
	return min(before, info.Fold.At), nil
}

// hasChange reports whether a change message begins in the retained bytes before a position. It takes a message that is too
// large for any fold for one.
func (f *Folder) hasChange(ctx context.Context, info *stream.Info, before uint64) (found bool, err error) {
	f.busy.Lock()
	defer f.busy.Unlock()
	var rest []byte
	_, err = f.read(ctx, page.Range{Name: info.Name, ID: info.ID, From: info.First, To: info.Tail}, before, func(part []byte) bool {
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

// advance folds the next bytes of a stream into its fold, or records that the result is too large.
func (f *Folder) advance(ctx context.Context, g *replica.Group, info *stream.Info) error {
	f.busy.Lock()
	defer f.busy.Unlock()
	if changed, err := refresh(g, info); changed || err != nil { // while this call waited
		return err
	}
	next, content, err := f.next(ctx, info)
	if errors.Is(err, fold.ErrTooLarge) && f.o.MaxBytes < fold.MaxBytes { // not recorded: a larger node can go on
		return fmt.Errorf("this node has memory for folds of up to %d MiB: %w", f.o.MaxBytes>>20, err)
	}
	if errors.Is(err, fold.ErrTooLarge) {
		f.o.Logger.Warn("a State stream is too large to be compacted further, and retention stops at its fold", "stream", info.Name)
		return f.propose(ctx, g, info, &stream.Fold{TooLarge: true}, nil)
	}
	if err != nil {
		return err
	}
	if err := f.o.Memory.Reserve(int64(len(content))); err != nil {
		return err
	}
	defer f.o.Memory.Release(int64(len(content)))
	buggify.Delay("buckets: between folding a stream and proposing the fold")
	return f.propose(ctx, g, info, &next, content)
}

// next computes a stream's next fold.
func (f *Folder) next(ctx context.Context, info *stream.Info) (next stream.Fold, content []byte, err error) {
	folder, from, records := fold.NewFolder(f.limits), info.First, info.FirstRecord
	unfolded := info.Tail - from
	if info.Fold != nil {
		unfolded = info.Tail - info.Fold.At
	}
	job := f.o.Pacer.Begin(pacer.Fold, int64(min(unfolded, foldTurn)), nil)
	defer job.End()
	folder.Yield = job.Yield
	var refused error
	add := func(part []byte) bool {
		refused = folder.Add(part)
		return refused == nil
	}
	if old := info.Fold; old != nil {
		from, records = old.At, old.Records
		_, err = f.read(ctx, page.Range{Name: info.Name.Fold(), ID: old.ID, To: old.Size}, old.Size, add)
	}
	if err == nil && refused == nil {
		next.At, err = f.read(ctx, page.Range{Name: info.Name, ID: info.ID, From: from, To: info.Tail}, from+foldTurn, func(part []byte) bool {
			records += stream.CountRecords(part)
			return add(part)
		})
	}
	if err = errors.Join(err, refused); err == nil {
		content, err = folder.Fold()
	}
	if next.Size = uint64(len(content)); info.Counted {
		next.Records = records
	}
	return next, content, err
}

// read passes the bytes of a range to use, until that returns false or has got the messages that begin before a position. It
// returns the position after those bytes.
func (f *Folder) read(ctx context.Context, r page.Range, before uint64, use func([]byte) bool) (uint64, error) {
	for pages := f.o.Pages(); r.From < r.To; {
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
		if piece.Release(); !more {
			break
		}
	}
	return r.From, nil
}

// propose changes a stream's fold, and records the result in info. Readers of the object store are told as about trims.
func (f *Folder) propose(ctx context.Context, g *replica.Group, info *stream.Info, next *stream.Fold, content []byte) error {
	err := f.o.Proposer.Do(ctx, g.ID, &stream.Command{Op: stream.OpFold, Name: info.Name, ID: info.ID, Fold: next, Data: content})
	if err != nil {
		return err
	}
	invariants.Mark("buckets: the fold of a stream changes")
	if info.Closed || !info.Fold.HasContent() {
		f.o.Outdated(g.ID, info.Name, info.ID)
	}
	if changed, err := refresh(g, info); !changed { // it has moved, or this node no longer leads
		return errors.Join(err, stream.ErrStaleFold)
	}
	return nil
}

// refresh replaces info if the local replica has another fold of the stream.
func refresh(g *replica.Group, info *stream.Info) (changed bool, err error) {
	now, err := stat(g, info.Name)
	switch {
	case err != nil:
		return false, err
	case now.ID != info.ID:
		return false, stream.ErrNotFound
	case now.Fold == info.Fold, now.Fold != nil && info.Fold != nil && *now.Fold == *info.Fold:
		return false, nil
	}
	*info = now
	return true, nil
}

// stat describes a stream as the local replica has it.
func stat(g *replica.Group, name stream.Name) (info stream.Info, err error) {
	if err := g.Fetch(name); err != nil {
		return info, err
	}
	now := g.Now()
	g.View(func(m *stream.Machine) { info, err = m.Stat(name, now) })
	return info, err
}
