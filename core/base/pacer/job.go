package pacer

import (
	"context"
	"io"
	"time"

	"ursula/core/base/invariants"
)

const (
	// timeSlice is how long a job computes between two pauses. All jobs without urgency together
	// compute for 1/cpuShare of the time.
	timeSlice = 300 * time.Microsecond
	cpuShare  = 5

	// Without urgency, each kind writes diskRateFactor times as fast as the journal, and at least
	// minDiskRate bytes a second.
	diskRateFactor = 4
	minDiskRate    = 8 << 20

	// minSize is the lower bound of a job's size when computing urgency. Otherwise a single append
	// would make a small job urgent.
	minSize = 1 << 20
	// urgentPieces is how many pieces a job at full speed writes between two syncs.
	urgentPieces = 32

	// maxPause bounds how late a job notices that it has become urgent.
	maxPause = 50 * time.Millisecond
	// timerSlack is the most oversleep that is deducted from the next pause.
	timerSlack = time.Millisecond
)

// Job is one piece of background work, such as a snapshot or the upload of an object. Its methods
// may be called concurrently. Yield, Wrote and WriteAt may sleep, so call them without a lock that
// requests need.
type Job struct {
	p       *Pacer
	kind    Kind
	size    int64
	urgency func() float64
	began   time.Time
	before  int64 // Pacer.appended at the beginning

	// Guarded by p.mu.
	resumed  time.Time // when the last pause ended
	written  int64
	unsynced int64
	ended    bool
}

// Begin begins a job of about size bytes, or 0 if that is unknown. urgency may be nil, and must not
// block.
func (p *Pacer) Begin(k Kind, size int64, urgency func() float64) *Job {
	if p == nil {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	now, w := time.Now(), &p.work[k]
	w.jobs++
	if w.jobs == 1 {
		w.since = now
	}
	w.left += size
	return &Job{p: p, kind: k, size: size, urgency: urgency, began: now, before: p.appended, resumed: now}
}

// End ends the job, which is no longer throttled afterwards. It is idempotent.
func (j *Job) End() {
	if j == nil {
		return
	}
	j.p.mu.Lock()
	defer j.p.mu.Unlock()
	if j.ended {
		return
	}
	j.ended = true
	w := &j.p.work[j.kind]
	w.left -= max(j.size-j.written, 0)
	w.jobs--
	if w.jobs == 0 {
		w.busy += time.Since(w.since)
	}
}

type contextKey struct{}

// With returns a context that carries the job to the code that does its work.
func With(ctx context.Context, j *Job) context.Context {
	return context.WithValue(ctx, contextKey{}, j)
}

// From returns the job of a context, or nil.
func From(ctx context.Context) *Job {
	j, _ := ctx.Value(contextKey{}).(*Job)
	return j
}

// Yield pauses if the job has used up its time slice. Call it between steps that are shorter than
// that.
func (j *Job) Yield() {
	if j == nil {
		return
	}
	j.p.mu.Lock()
	worked := time.Since(j.resumed)
	j.p.mu.Unlock()
	if worked >= timeSlice {
		// A longer step was probably blocked.
		j.throttle(&j.p.cpu, min(worked, 3*timeSlice)*cpuShare)
	}
}

// Wrote counts bytes that the job has written to the disk or the network, and pauses to keep to its
// rate limit.
func (j *Job) Wrote(bytes int64) {
	if j == nil {
		return
	}
	p, w := j.p, &j.p.work[j.kind]
	p.mu.Lock()
	if !j.ended {
		w.left -= min(bytes, max(j.size-j.written, 0))
	}
	j.written += bytes
	rate := max(minDiskRate, diskRateFactor*max(p.current.bytes, p.previous.bytes))
	p.mu.Unlock()
	j.throttle(&w.disk, time.Duration(bytes*int64(time.Second)/rate))
}

// Urgent reports whether the job runs at full speed now.
func (j *Job) Urgent() bool { return j == nil || j.slack() == 0 }

// slack returns 1 minus the urgency, and at least 0.
func (j *Job) slack() float64 {
	urgency := 0.0
	if j.urgency != nil {
		urgency = j.urgency()
	}
	p, now := j.p, time.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	if j.ended || !p.active(now) {
		return 0
	}
	growth := 2 * float64(p.appended-j.before) / float64(max(j.size, j.written, minSize))
	return max(0, 1-max(urgency, growth, float64(now.Sub(j.began))/float64(MaxDelay)))
}

// throttle extends a resource's reservation by period, scaled down by the job's urgency, and sleeps
// until the reservation ends.
func (j *Job) throttle(reservedUntil *time.Time, period time.Duration) {
	if slack := j.slack(); slack > 0 {
		j.p.mu.Lock()
		wait := min(max(time.Until(*reservedUntil), -timerSlack)+time.Duration(slack*float64(period)), maxPause)
		*reservedUntil = time.Now().Add(wait)
		j.p.mu.Unlock()
		if wait > 0 {
			invariants.Mark("pacer: background work rests")
			time.Sleep(wait)
		}
	}
	j.p.mu.Lock()
	defer j.p.mu.Unlock()
	j.resumed = time.Now()
}

// File is a file that a job writes.
type File interface {
	io.WriterAt
	Sync() error
}

// WriteAt writes to f in pieces, and syncs and pauses after each. The kernel would otherwise write
// the whole file at once, at the final sync, and appends would queue behind it. The caller must
// still sync the last piece.
func (j *Job) WriteAt(f File, b []byte, at int64) (n int, err error) {
	if j == nil {
		return f.WriteAt(b, at)
	}
	for n < len(b) && err == nil {
		piece := j.p.piece
		if j.Urgent() {
			piece *= urgentPieces
		}
		var wrote int
		wrote, err = f.WriteAt(b[n:min(len(b), n+int(piece))], at+int64(n))
		n += wrote
		if full := j.addUnsynced(int64(wrote), piece); full > 0 && err == nil {
			err = f.Sync()
			j.Wrote(full)
		}
	}
	return n, err
}

// addUnsynced returns the bytes to sync once they fill a piece, and otherwise 0.
func (j *Job) addUnsynced(bytes, piece int64) (full int64) {
	j.p.mu.Lock()
	defer j.p.mu.Unlock()
	j.unsynced += bytes
	if j.unsynced >= piece {
		full, j.unsynced = j.unsynced, 0
	}
	return full
}
