package buckets

import (
	"errors"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"ursula/core/base/backoff"
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

const (
	// The pause after a failed fold, which may have cost much, doubles from the first to the
	// longest.
	firstPause, longestPause = 2 * time.Second, 30 * time.Minute
	// maxPaused bounds the streams that have a pause. Others are tried again when they are written.
	maxPaused = 1 << 16
	// forgetPause is how long after its end a pause is remembered.
	forgetPause = 24 * time.Hour
)

// foldPauses tracks the retry backoff of streams whose fold has failed. Its methods may be called
// concurrently.
type foldPauses struct {
	policy   *Policy
	log      *slog.Logger
	warnings *rate.Limiter

	mu      sync.Mutex
	streams map[stream.Name]*foldPause
}

type foldPause struct {
	backoff.Cooldown
	retry  bool   // the stream waits for the end of the pause
	slow   bool   // an attempt was too large
	tail   uint64 // the stream's tail at that attempt; a retry is pointless until it moves
	growth int64  // bytes that did not fit into the bucket's quota
}

func newFoldPauses(policy *Policy, log *slog.Logger) *foldPauses {
	return &foldPauses{policy: policy, log: log, warnings: rate.NewLimiter(rate.Every(time.Second), 20), streams: make(map[stream.Name]*foldPause)}
}

func (ps *foldPauses) change(name stream.Name, change func(*foldPause)) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if ps.streams[name] == nil && len(ps.streams) < maxPaused {
		ps.streams[name] = &foldPause{First: firstPause, Longest: longestPause, Until: time.Now()}
	}
	if p := ps.streams[name]; p != nil {
		change(p)
	}
}

// fail starts a pause and logs the error, unless the bucket is merely full.
func (ps *foldPauses) fail(name stream.Name, err error) {
	ps.change(name, func(p *foldPause) { p.Fail(time.Now()); p.retry = true })
	if !errors.Is(err, stream.ErrBucketFull) && ps.warnings.Allow() {
		ps.log.Warn("cannot yet compact a State stream", "stream", name, "error", err)
	}
}

// tooLarge records that a fold was too large. tail is the stream's tail, or 0 if the fold covered
// only part of the history.
func (ps *foldPauses) tooLarge(name stream.Name, tail uint64) {
	ps.change(name, func(p *foldPause) { p.slow, p.tail = true, tail })
}

func (ps *foldPauses) overQuota(name stream.Name, growth int64) {
	ps.change(name, func(p *foldPause) { p.growth = growth })
}

// reset forgets a stream's failures.
func (ps *foldPauses) reset(name stream.Name) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	delete(ps.streams, name)
}

func (ps *foldPauses) isSlow(name stream.Name) bool {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	return ps.streams[name] != nil && ps.streams[name].slow
}

// mustWait reports whether a stream is still paused, given that retention would release freed
// bytes. If so, ended returns it later.
func (ps *foldPauses) mustWait(info *stream.Info, freed int64) bool {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	p := ps.streams[info.Name]
	if p == nil || p.tail == info.Tail {
		return p != nil
	}
	p.retry = !ps.over(info.Name, p, freed)
	return p.retry
}

func (ps *foldPauses) over(name stream.Name, p *foldPause, freed int64) bool {
	bucket := name.Bucket()
	return !p.Paused(time.Now()) && ps.policy.Of(bucket).Admit(ps.policy.Used(bucket), namespace.Used{Bytes: p.growth - freed}) == nil
}

// ended returns the streams that have waited long enough.
func (ps *foldPauses) ended() (names []stream.Name) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for name, p := range ps.streams {
		if p.retry && ps.over(name, p, 0) {
			p.retry, names = false, append(names, name)
		} else if time.Since(p.Until) > forgetPause {
			delete(ps.streams, name)
			names = append(names, name)
		}
	}
	return names
}
