package peerstore

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/base/stats"
	"ursula/core/objstore"
)

// Defaults of MirrorOptions.
const (
	DefaultSettle = 2 * time.Second
	DefaultEvery  = time.Hour
	// DefaultMaxObject is the size in bytes of a cold object with the largest index and the payload
	// of a flush.
	DefaultMaxObject = 80 << 20
)

// maxFetches is the default of MirrorOptions.Fetches.
const maxFetches = 2

// maxCalls limits the calls of Checked and Scan that wait for Run.
const maxCalls = 1024

// Pauses between two fetches for a damaged copy, each of which may read all members' copies. A lost
// object can still come back, on a member that returns or is repaired.
const (
	retryDamaged = time.Minute
	retryLost    = time.Hour
)

// MirrorOptions configure a Mirror. Local, Remote, Peers and Catalog are required; the first three
// are as in Options.
type MirrorOptions struct {
	Local   objstore.Store
	Remote  Remote
	Peers   func(key string) []string
	Catalog Catalog
	Logger  *slog.Logger // nil discards

	// CatchUp waits until the Catalog is up to date about an object. No object counts as lost
	// before that. Optional.
	CatchUp func(ctx context.Context, key string) error
	// Size returns the size of an object, or 0 if it is unknown. A copy with another size counts as
	// missing. Optional.
	Size func(key string) int64
	// Settle is the delay between a Kick and the scan, in which a push in flight may make a fetch
	// unnecessary. 0 means DefaultSettle.
	Settle time.Duration
	// Pushed reports whether peers push new objects to this node. While they do not, Settle does
	// not apply. Nil means that they do.
	Pushed func() bool
	// Every is the interval between full scans, which list the local objects of all groups. 0 means
	// DefaultEvery.
	Every time.Duration
	// MaxObject bounds the bytes of an object. 0 means DefaultMaxObject.
	MaxObject int64
	// Fetches limits concurrent fetches, and together with MaxObject their memory. 0 means 2.
	Fetches int

	// Replace writes a download over a local copy, if that is still damaged. With an error, it
	// reports Download.Nowhere. It is required for Checked.
	Replace func(ctx context.Context, key string) (nowhere bool, err error)
	// Lost is called when no member has a good copy of a referenced object, unless Replace has
	// found that. It must not block, and may be nil.
	Lost func(key string)
}

// Mirror reconciles the local store with the replicated state: it fetches referenced objects from
// peers, and deletes those that the state has forgotten. Run does the work; the other methods may
// be called concurrently with it.
type Mirror struct {
	options    MirrorOptions
	downloader *Downloader
	calls      chan func(context.Context) // for Run's goroutine
	log        *slog.Logger
	kick       chan struct{}
	retry      chan struct{}
	results    chan fetchResult
	count      MirrorStats
	initial    []string // the prefixes that existed at the start

	mu      sync.Mutex
	dirty   map[string]bool // prefixes to scan; true if the scan must list the local store
	awaited tally

	// The rest belongs to Run's goroutine.
	groups     map[string]*inventory // by prefix
	unseen     map[string]bool       // prefixes that existed at the start and are not checked yet
	queue      queue
	inFlight   int       // number of running fetches
	scanAt     time.Time // zero when nothing is dirty
	fullScanAt time.Time
}

// NewMirror returns a Mirror. It does nothing until Run.
func NewMirror(o MirrorOptions) *Mirror {
	o.Settle = cmp.Or(o.Settle, DefaultSettle)
	if o.Pushed == nil {
		o.Pushed = func() bool { return true }
	}
	o.Every = cmp.Or(o.Every, DefaultEvery)
	o.MaxObject = cmp.Or(o.MaxObject, DefaultMaxObject)
	o.Fetches = cmp.Or(o.Fetches, maxFetches)
	m := &Mirror{
		options:    o,
		downloader: NewDownloader(o.Remote, o.Peers, o.MaxObject, o.Catalog.Verify, nil),
		calls:      make(chan func(context.Context), maxCalls),
		log:        cmp.Or(o.Logger, slog.New(slog.DiscardHandler)),
		kick:       make(chan struct{}, 1),
		retry:      make(chan struct{}, 1),
		results:    make(chan fetchResult, o.Fetches),
		dirty:      make(map[string]bool),
		groups:     make(map[string]*inventory),
		unseen:     make(map[string]bool),
	}
	m.initial = o.Catalog.Prefixes()
	for _, prefix := range m.initial {
		m.unseen[prefix] = true
	}
	m.count.Unseen.Store(int64(len(m.unseen)))
	return m
}

// Kick schedules a scan of a group. Call it when a replica has applied a flush or a sweep, or
// installed a snapshot. It never blocks.
func (m *Mirror) Kick(prefix string) { m.markDirty(false, prefix) }

// KickAll is Kick for every group. It includes the groups that the node has dropped since the
// start, because one that was never checked would otherwise count as Unseen forever.
func (m *Mirror) KickAll() {
	m.markDirty(false, slices.Concat(m.initial, m.options.Catalog.Prefixes())...)
}

// markDirty schedules scans of the given groups. See scanGroup for list.
func (m *Mirror) markDirty(list bool, prefixes ...string) {
	m.mu.Lock()
	for _, prefix := range prefixes {
		before, marked := m.dirty[prefix]
		if !marked {
			m.count.Due.Add(1)
		}
		m.dirty[prefix] = before || list
	}
	m.mu.Unlock()
	notify(m.kick)
}

func (m *Mirror) takeDirty() map[string]bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	marked := m.dirty
	m.dirty = make(map[string]bool)
	return marked
}

// Retry ends the pauses after failed fetches. Call it when a peer is reachable again. It never
// blocks.
func (m *Mirror) Retry() { notify(m.retry) }

// Run works until ctx is done. It may be called once.
func (m *Mirror) Run(ctx context.Context) {
	for ctx.Err() == nil {
		_ = m.scan(ctx) // it is repeated
		m.startFetches(ctx)
		m.wait(ctx)
	}
	for ; m.inFlight > 0; m.inFlight-- {
		<-m.results
	}
}

// wait returns when there may be something to do.
func (m *Mirror) wait(ctx context.Context) {
	timer := time.NewTimer(time.Until(m.nextTimer()))
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-m.kick:
		if m.scanAt.IsZero() {
			m.scanAt = time.Now().Add(m.scanDelay())
		}
	case <-m.retry:
		m.queue.pause.Resume()
		m.queue.hasten("")
	case call := <-m.calls:
		call(ctx)
	case l := <-m.results:
		m.finishFetch(l)
	case <-timer.C:
	}
}

// minScanDelay batches changes into one scan when there is no push to wait for.
const minScanDelay = 20 * time.Millisecond

func (m *Mirror) scanDelay() time.Duration {
	if m.options.Pushed() {
		return m.options.Settle
	}
	return minScanDelay
}

// nextTimer returns the time of the next scan or the end of a pause, whichever is earlier.
func (m *Mirror) nextTimer() time.Time {
	next := m.fullScanAt
	if !m.scanAt.IsZero() && m.scanAt.Before(next) {
		next = m.scanAt
	}
	if wake := m.queue.wake; m.inFlight < m.options.Fetches && !wake.IsZero() && wake.Before(next) {
		next = wake
	}
	return next
}

// notify signals c without blocking.
func notify(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Catalog describes the objects known to this node's replicas. Its methods may be called
// concurrently, and must not wait for disk or network.
type Catalog interface {
	// Prefixes returns each group's key prefix, which matches that group's objects only.
	Prefixes() []string

	// Named returns the keys under a prefix that a read may need. That excludes garbage and
	// uncommitted objects.
	Named(prefix string) []string

	// Forgotten reports whether the state does not know an object, even as garbage, and will never
	// reference it. When in doubt it returns false. If the state accepts only increasing object
	// numbers, an unknown object qualifies once the state has seen its number or a higher one,
	// because a pending proposal for it has no effect. This holds for a lagging replica too.
	Forgotten(key string) bool

	// Verify returns an error unless content is the intact object with the given key. It does not
	// retain content.
	Verify(key string, content []byte) error
}

// MirrorStats describe a Mirror's progress.
type MirrorStats struct {
	Unseen  stats.Counter // groups that have never been scanned
	Due     stats.Counter // groups that have changed since their last scan
	Missing stats.Counter // objects referenced at the last scan, without a good local copy
	Lost    stats.Counter // missing objects of which no peer has an intact copy

	Fetched      stats.Counter // objects, cumulative
	FetchedBytes stats.Counter
	Failures     stats.Counter // fetches that failed
	Removed      stats.Counter // objects that the state had forgotten
}

// Stats returns the current statistics.
func (m *Mirror) Stats() MirrorStats { return stats.Snapshot(&m.count) }

func (c *MirrorStats) fetch(bytes int64) {
	if bytes > 0 {
		c.Fetched.Add(1)
		c.FetchedBytes.Add(bytes)
	}
}

// want is an object to be fetched.
type want struct {
	prefix, key string
	due         time.Time // it is not fetched earlier
}

// failuresBeforePause is the number of consecutive failures after which all fetches back off.
const failuresBeforePause = 8

// queue holds the objects to fetch, oldest first. A failed fetch goes to the end, so
// that a lost object does not hold up the others. Fetching pauses when
// nothing else succeeds in between.
type queue struct {
	waiting []want
	streak  int // failures since the last success
	pause   backoff.Cooldown
	wake    time.Time // when the last call of next could have succeeded; zero if never
}

func (q *queue) add(w want) { q.waiting = append(q.waiting, w) }

// next returns the next object that is due, if no pause is under way.
func (q *queue) next(now time.Time) (want, bool) {
	if q.wake = (time.Time{}); q.pause.Paused(now) {
		q.wake = q.pause.Until
		return want{}, false
	}
	for range len(q.waiting) {
		w := q.waiting[0]
		if q.waiting = q.waiting[1:]; !now.Before(w.due) {
			return w, true
		}
		if q.add(w); q.wake.IsZero() || w.due.Before(q.wake) {
			q.wake = w.due
		}
	}
	return want{}, false
}

// hasten makes the objects with a prefix due.
func (q *queue) hasten(prefix string) {
	for i, w := range q.waiting {
		if strings.HasPrefix(w.key, prefix) {
			q.waiting[i].due = time.Time{}
		}
	}
}

// failed puts an object back and reports whether a pause begins with it.
func (q *queue) failed(w want, now time.Time) bool {
	q.add(w)
	q.streak++
	if q.streak < min(failuresBeforePause, len(q.waiting)) || q.pause.Paused(now) {
		return false
	}
	q.pause.Fail(now)
	return true
}

func (q *queue) succeeded() {
	q.streak = 0
	q.pause.Succeed()
}
