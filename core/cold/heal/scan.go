package heal

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/base/pacer"
	"ursula/core/base/stats"
	"ursula/core/cold/coldobject"
	"ursula/core/objstore"
	"ursula/core/storage/vfs"
)

const (
	// passTime is the time from the beginning of a pass to its planned end, and to the next pass.
	// An object may be read first in one pass and last in the next, so two passes and some days of
	// downtime must fit into two weeks.
	passTime = 6 * 24 * time.Hour
	// A pass reads at the rate that ends it in time, but within these bounds, in bytes a second.
	minRate, maxRate = 1 << 20, 32 << 20
	// objectCost is what opening an object counts for, in bytes.
	objectCost = 64 << 10
	// planEvery is how often a pass adapts its rate to the objects that have come and gone.
	planEvery = 24 * time.Hour

	// scanPause is the pause after a start and after a failure. It is also the time between two
	// writes of the cursor.
	scanPause = time.Minute
	// maxTries is how often an unreadable object is tried before the pass leaves it out.
	maxTries = 3

	maxCursorBytes = 4 << 10
)

// ChecksumScanOptions configure a ChecksumScan. All but Pacer are required.
type ChecksumScanOptions struct {
	Objects objstore.Store // the node's own directory
	Healer  *Store
	FS      vfs.FS
	File    string // path of the cursor file
	Pacer   *pacer.Pacer
	Log     *slog.Logger
}

// ChecksumScan reads all cold objects of a directory in the order of their keys, again and again,
// and has damaged ones healed.
type ChecksumScan struct {
	options ChecksumScanOptions
	count   ChecksumScanStats
	covered atomic.Pointer[time.Time] // cursor.Covered; nil before Run

	mu     sync.Mutex // guards the state of CheckNow
	runs   []string
	pass   *Pass
	cancel context.CancelFunc

	// The rest belongs to Run's goroutine.
	cursor cursor
	saved  time.Time
}

// cursor is how far the checksum scan has got. Losing it only begins a new pass, so it has neither
// a version nor a checksum.
type cursor struct {
	Began time.Time `json:"began"`           // start of the latest pass
	After string    `json:"after,omitempty"` // the last key that it has read
	Done  bool      `json:"done,omitempty"`
	// Covered is when the last complete pass began, or else the first pass. Every object has been
	// read or written since.
	Covered time.Time `json:"covered"`
}

// ChecksumScanStats describe a ChecksumScan's progress.
type ChecksumScanStats struct {
	Read       stats.Counter // bytes, cumulative
	Unreadable stats.Counter // objects that were left out, cumulative
	Left       stats.Counter // bytes that the current pass has yet to read
	Age        stats.Counter // seconds since the last complete pass began, or else the first pass
}

// NewChecksumScan returns a ChecksumScan. It does nothing until Run.
func NewChecksumScan(o ChecksumScanOptions) *ChecksumScan { return &ChecksumScan{options: o} }

// Stats returns the current statistics.
func (p *ChecksumScan) Stats() ChecksumScanStats {
	s := stats.Snapshot(&p.count)
	if covered := p.covered.Load(); covered != nil {
		s.Age.Store(int64(max(time.Since(*covered), 0) / time.Second))
	}
	return s
}

// Run works until ctx is done. It may be called once.
func (p *ChecksumScan) Run(ctx context.Context) {
	p.load()
	for pause := scanPause; backoff.Sleep(ctx, pause) == nil; {
		pause = scanPause
		if p.cursor.Done {
			if left := time.Until(p.cursor.Began.Add(passTime)); left > 0 {
				pause = left
				continue
			}
			p.cursor = cursor{Began: time.Now(), Covered: p.cursor.Covered}
		}
		if err := p.advance(ctx); err != nil && ctx.Err() == nil {
			p.options.Log.Warn("cannot list the local objects to check them; trying again", "err", err)
			pause = time.Hour
		}
		p.save()
	}
}

// advance goes on with the pass until it is complete, or needs a new plan.
func (p *ChecksumScan) advance(ctx context.Context) error {
	var objects, bytes int64
	err := p.each(ctx, func(_ coldobject.ID, object objstore.Object) bool {
		objects, bytes = objects+1, bytes+object.Size
		return true
	})
	if err != nil {
		return err
	}
	p.count.Left.Store(bytes)
	left := max(time.Until(p.cursor.Began.Add(passTime)).Seconds(), 1)
	rate := min(max(float64(bytes+objects*objectCost)/left, minRate), maxRate)
	planned, complete := time.Now(), true
	next := planned // when the next object is due
	err = p.each(ctx, func(id coldobject.ID, object objstore.Object) bool {
		if complete = time.Since(planned) < planEvery && backoff.Sleep(ctx, time.Until(next)) == nil; !complete {
			return false
		}
		next = time.Now().Add(time.Duration(float64(object.Size+objectCost) / rate * float64(time.Second)))
		if complete = p.check(ctx, id, object); !complete {
			return false
		}
		bytes = max(bytes-object.Size, 0)
		p.count.Left.Store(bytes)
		if p.cursor.After = object.Key; time.Since(p.saved) >= scanPause {
			p.save()
		}
		return true
	})
	if err == nil && complete {
		p.cursor = cursor{Began: p.cursor.Began, Done: true, Covered: p.cursor.Began}
		p.count.Left.Store(0)
		p.covered.Store(new(p.cursor.Covered))
	}
	return err
}

// each visits the cold objects after the cursor, until visit returns false.
func (p *ChecksumScan) each(ctx context.Context, visit func(coldobject.ID, objstore.Object) bool) error {
	for object, err := range p.options.Objects.List(ctx, "") {
		if err != nil {
			return err
		}
		if id, ok := coldobject.ParseAnyKey(object.Key); ok && object.Key > p.cursor.After && !visit(id, object) {
			break
		}
	}
	return nil
}

// check reads one object, and has it healed if that fails. It returns false if ctx has ended.
func (p *ChecksumScan) check(ctx context.Context, id coldobject.ID, object objstore.Object) bool {
	for try := 1; ; try++ {
		err := p.read(ctx, id, object)
		if !isBad(err) {
			return true
		}
		if ctx.Err() != nil {
			return false
		}
		if found, err := p.options.Healer.Heal(ctx, object.Key); found != Intact || err == nil {
			return true
		}
		if try == maxTries && ctx.Err() == nil {
			p.count.Unreadable.Add(1)
			p.options.Log.Error("a local cold object cannot be read; check this node's disk", "key", object.Key, "err", err)
			return true
		}
		if backoff.Sleep(ctx, scanPause) != nil {
			return false
		}
	}
}

func (p *ChecksumScan) read(ctx context.Context, id coldobject.ID, object objstore.Object) error {
	job := p.options.Pacer.Begin(pacer.ChecksumScan, object.Size, nil)
	defer job.End()
	src := pacedSource{objstore.Source{Store: p.options.Objects, Key: object.Key}, job, &p.count.Read}
	return verify(pacer.With(objstore.Direct(ctx), job), p.options.Objects, src, id, object.Key)
}

// pacedSource pauses after each read while the node is busy.
type pacedSource struct {
	coldobject.Source
	job  *pacer.Job
	read *stats.Counter
}

// ReadAt implements coldobject.Source.
func (s pacedSource) ReadAt(ctx context.Context, dst []byte, offset int64) (int, error) {
	n, err := s.Source.ReadAt(ctx, dst, offset)
	s.read.Add(int64(n))
	s.job.Wrote(int64(n))
	return n, err
}

// load reads the cursor. One from the future is dropped, because it would put off the next pass.
func (p *ChecksumScan) load() {
	content, err := vfs.ReadFile(p.options.FS, p.options.File, maxCursorBytes)
	if err == nil {
		err = json.Unmarshal(content, &p.cursor)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		p.options.Log.Warn("the check of the local objects begins anew", "file", p.options.File, "err", err)
	}
	if now, c := time.Now(), &p.cursor; err != nil || c.Covered.IsZero() || c.Began.After(now) || c.Covered.After(c.Began) {
		p.cursor = cursor{Began: now, Covered: now}
	}
	p.saved = time.Now()
	p.covered.Store(new(p.cursor.Covered))
}

func (p *ChecksumScan) save() {
	p.saved = time.Now()
	content, err := json.Marshal(p.cursor)
	if err == nil {
		err = vfs.ReplaceFile(p.options.FS, p.options.File, content)
	}
	if err != nil {
		p.options.Log.Warn("cannot record how far the local objects have been checked", "file", p.options.File, "err", err)
	}
}
