package buckets

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"ursula/core/base/lru"
	"ursula/core/base/pacer"
	"ursula/core/cold/coldobject"
	"ursula/core/node/fork"
	"ursula/core/node/replica"
	"ursula/core/store/namespace"
	"ursula/core/stream"
	"ursula/core/stream/fold"
)

const (
	// minUnfolded is the fewest bytes after a fold that justify another one. A stream gets its
	// first fold only if a change message begins within its first minUnfolded bytes.
	minUnfolded = 4 << 10
	// catchUpAfter is the age of a fold from which retention advances it, however little was
	// appended since.
	catchUpAfter = 23 * time.Hour
	// maxPlain limits the cache of streams that are known not to be State streams.
	maxPlain = 1 << 14
)

// FolderOptions are the dependencies of a Folder. All but MaxBytes and Pacer are required.
type FolderOptions struct {
	Groups   *replica.Set
	Proposer Proposer
	Policy   *Policy
	Streams  fork.Streams
	Memory   fork.Memory
	Pacer    *pacer.Pacer
	// MaxBytes is the largest fold that this node has the memory to compute. 0 means fold.MaxBytes.
	MaxBytes int
	Logger   *slog.Logger
}

// Folder compacts the State streams of buckets with the setting compact_state, in the groups that
// this node leads. Its methods may be called concurrently.
type Folder struct {
	foldWriter
	plain *lru.Cache[plainStart, unitSize]

	// Each queue computes one fold at a time, which bounds the memory. A stream is in the slow one
	// if its last attempt was too large: the next must read all that follows the fold, which may
	// take minutes.
	quick, slow *foldQueue

	wanted  atomic.Pointer[map[string]bool] // foldLoop.buckets; nil while no bucket has the setting
	written writtenStreams

	lost   atomic.Pointer[map[coldobject.ID]bool] // missing and damaged objects
	losses atomic.Int64                           // rises when one is added
}

// plainStart identifies a stream, and its first retained position, near which no change message was
// found.
type plainStart struct {
	name      stream.Name
	id, first uint64
}

// unitSize is a cache value of size 1, which makes the cache's limit a number of keys.
type unitSize struct{}

// Memory implements lru.Sized.
func (unitSize) Memory() int { return 1 }

// NewFolder returns a Folder. Its background work starts with Run.
func NewFolder(o FolderOptions) *Folder {
	o.MaxBytes = cmp.Or(o.MaxBytes, fold.MaxBytes)
	f := &Folder{
		foldWriter: foldWriter{o, newFoldPauses(o.Policy, o.Logger)},
		plain:      lru.New[plainStart, unitSize](maxPlain), quick: newFoldQueue(), slow: newFoldQueue(),
	}
	f.lost.Store(new(map[coldobject.ID]bool))
	return f
}

// SetLost records which cold objects are missing or damaged. It does not block, and its calls must
// not overlap.
func (f *Folder) SetLost(objects map[coldobject.ID]bool) {
	before := *f.lost.Swap(&objects)
	for id := range objects {
		if !before[id] {
			f.losses.Add(1)
		}
	}
}

// isLost reports whether a stream's fold has bytes in a lost object.
func (f *Folder) isLost(g *replica.Group, info *stream.Info) bool {
	lost := *f.lost.Load()
	if len(lost) == 0 || !info.Fold.HasContent() {
		return false
	}
	var plan stream.Plan
	_ = g.ViewStream(info.Name.Fold(), func(m *stream.Machine) { plan, _ = m.ColdPlan(info.Name.Fold(), info.Fold.ID, 0, info.Fold.Size) })
	return slices.ContainsFunc(plan.Spans, func(s stream.Span) bool { return lost[coldobject.Of(g.ID, s.Cold.Object)] })
}

// unfolded returns the position at which a stream's fold ends, and its size.
func unfolded(info *stream.Info) (from, size uint64) {
	if f := info.Fold; f.HasContent() {
		return f.At, f.Size
	}
	return info.First, 0
}

// due reports whether a stream needs a new fold. It does when a new reader gets more bytes after
// the fold than in it. So a reader gets at most twice the fold, and all folds together are at most
// twice the bytes that were appended.
func (f *Folder) due(info *stream.Info) bool {
	if _, plain := f.plain.Get(plainStart{info.Name, info.ID, info.First}); plain && info.Fold == nil {
		return false
	}
	from, size := unfolded(info)
	return info.Foldable() && (info.Tail-from >= max(size, minUnfolded) || info.Fold != nil && info.Fold.TooLarge)
}

// dueForTrim reports whether a stream needs a new fold so that it can be trimmed up to a position.
// Retention accepts the same write amplification as due, and one more fold a day.
func (f *Folder) dueForTrim(g *replica.Group, info *stream.Info, before uint64) bool {
	from, size := unfolded(info)
	if from >= before || !info.Foldable() {
		return false
	}
	if info.Tail-from >= size {
		return true
	}
	content, err := stat(g, info.Name.Fold())
	return err == nil && (time.Duration(g.Now()-content.Created)*time.Millisecond).Abs() >= catchUpAfter
}

// unwanted reports whether a stream has a fold that neither its bucket asks for nor its rows need.
func unwanted(info *stream.Info, s namespace.Settings) bool {
	return !bool(s.CompactState) && info.Fold != nil && !info.NeedsFold()
}

// hasWork reports whether update would change a stream's fold. Any replica replaces a lost one,
// since the leader may not know.
func (f *Folder) hasWork(g *replica.Group, info *stream.Info) bool {
	s := f.o.Policy.Of(info.Name.Bucket())
	return g.Engine.Leads() && (unwanted(info, s) || bool(s.CompactState) && f.due(info)) || !info.NeedsFold() && f.isLost(g, info)
}

// trimRequest is a trim by a bucket's settings.
type trimRequest struct {
	id       uint64 // the stream's incarnation
	before   uint64
	settings namespace.Settings
	trim     func(ctx context.Context, info *stream.Info, before uint64) error
}

// needsNoFold reports whether a stream has no fold, and needs none before the trim.
func (t *trimRequest) needsNoFold(info *stream.Info) bool {
	return info.Fold == nil && (!bool(t.settings.CompactState) || !info.Foldable())
}

// upTo trims a stream as far as its fold allows.
func (t *trimRequest) upTo(ctx context.Context, info *stream.Info) error {
	before := t.before
	if info.Fold != nil {
		before = min(before, info.Fold.At)
	}
	if before <= info.First {
		return nil
	}
	return t.trim(ctx, info, before)
}

var errRowsLost = errors.New("the fold is lost, and has the only copy of trimmed rows; the rest of the stream is kept")

// trim trims a stream as far as it can without losing a row. A trim that first needs work on the
// fold is queued, so retention never waits.
func (f *Folder) trim(ctx context.Context, g *replica.Group, info *stream.Info, t *trimRequest) error {
	switch {
	case t.needsNoFold(info):
	case !info.NeedsFold():
		f.enqueue(foldJob{info.Name, t})
		return nil
	case f.isLost(g, info):
		return errRowsLost
	case f.dueForTrim(g, info, t.before):
		defer f.enqueue(foldJob{info.Name, t})
	}
	return t.upTo(ctx, info)
}

// enqueue reports false if the bucket has too many jobs.
func (f *Folder) enqueue(job foldJob) bool {
	if f.pauses.isSlow(job.name) {
		return f.slow.add(job)
	}
	return f.quick.add(job)
}

func (f *Folder) work(ctx context.Context, q *foldQueue) {
	q.run(ctx, func(job foldJob) {
		g := f.o.Groups.Get(f.o.Groups.CurrentGroup(job.name))
		if g == nil {
			return
		}
		switch err := f.do(ctx, g, job); {
		case err == nil, errors.Is(err, errPaused), ctx.Err() != nil:
		case errors.Is(err, errNeedsAll) && f.pauses.isSlow(job.name) && f.slow.add(job):
		case changedMeanwhile(err):
			f.written.add(job.name)
		default:
			f.pauses.fail(job.name, err)
		}
	})
}

func (f *Folder) do(ctx context.Context, g *replica.Group, job foldJob) error {
	if err := g.Confirm(ctx); err != nil {
		return err
	}
	info, err := stat(g, job.name)
	defer func(before *stream.Fold) {
		if info.Fold != before { // it may need a further one
			f.written.add(job.name)
		}
	}(info.Fold)
	switch t := job.trim; {
	case err != nil:
		return err
	case t != nil && t.id == info.ID && t.settings == f.o.Policy.Of(job.name.Bucket()) && g.Engine.Leads():
		return f.prepareTrim(ctx, g, &info, t)
	case !f.hasWork(g, &info):
		return nil
	}
	return f.update(ctx, g, &info)
}

// update gives a stream the fold that its bucket's setting asks for.
func (f *Folder) update(ctx context.Context, g *replica.Group, info *stream.Info) error {
	if unwanted(info, f.o.Policy.Of(info.Name.Bucket())) {
		return f.propose(ctx, g, info, nil, nil)
	}
	if f.pauses.mustWait(info, 0) {
		return errPaused
	}
	if info.Fold == nil {
		if state, err := f.hasChange(ctx, info, info.First+minUnfolded); err != nil {
			return err
		} else if !state {
			f.plain.Add(plainStart{info.Name, info.ID, info.First}, unitSize{})
			return nil
		}
	}
	return f.advance(ctx, g, info, f.isLost(g, info), 0)
}

// prepareTrim gives a stream the fold that a trim needs, and then trims it.
func (f *Folder) prepareTrim(ctx context.Context, g *replica.Group, info *stream.Info, t *trimRequest) (err error) {
	lost, state := f.isLost(g, info), true
	switch {
	case unwanted(info, t.settings):
		state, err = false, f.propose(ctx, g, info, nil, nil)
	case t.needsNoFold(info):
		state = false
	case info.Fold == nil:
		state, err = f.hasChange(ctx, info, t.before)
	case info.Fold.HasContent() && !info.NeedsFold() && !lost:
		// The first trim makes the fold the only copy of some rows.
		if err = f.verify(ctx, info); errors.Is(err, errRowsLost) {
			lost, err = true, nil
		}
	}
	if err != nil {
		return err
	}
	if state && (lost || f.dueForTrim(g, info, t.before)) {
		err = f.advance(ctx, g, info, lost, freedBy(info, t.before))
	}
	if lost && err != nil || state && info.Fold == nil || errors.Is(err, errRowsLost) {
		return err
	}
	return cmp.Or(err, t.upTo(ctx, info))
}

// freedBy returns how many of a stream's own bytes precede a position. A fork in its source's
// bucket owns no inherited ones.
func freedBy(info *stream.Info, before uint64) int64 {
	from := info.First
	if info.Fork != nil && !info.Fork.Copied() {
		from = max(from, info.Base)
	}
	return int64(before - min(before, from))
}

// stat describes a stream as the local replica has it.
func stat(g *replica.Group, name stream.Name) (info stream.Info, err error) {
	now := g.Now()
	if failed := g.ViewStream(name, func(m *stream.Machine) { info, err = m.Stat(name, now) }); failed != nil {
		return info, failed
	}
	return info, err
}
