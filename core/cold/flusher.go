// Package cold moves a node's older stream data to an object store and reads it back.
//
// It has three parts:
//   - The Budget counts the stream bytes in memory, and wakes the Flusher when they approach one of
//     three watermarks.
//   - The Flusher packs unflushed bytes into cold objects, uploads them, and commits their
//     locations to the group's state. It also evicts flushed bytes from memory, compacts small
//     objects into large ones, and deletes unreferenced objects.
//   - The Reader fetches the ranges that a read needs, while a Pin keeps their objects from being
//     deleted.
//
// Invariants: bytes leave memory only after the group's state has recorded their location; an
// object is never deleted while a state refers to it, a pending proposal may add a reference to it,
// or a Pin may need it; no job of a group starts while one of its proposals has an unknown outcome;
// a failing object store stops flushes, but does not stop appends below the reject watermark.
//
// The package does not know Raft, HTTP, or how a group is implemented: it sees
// groups through Group and the store through objstore.Store. DESIGN.md beside
// this file says why it is built this way.
package cold

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/base/dirty"
	"ursula/core/base/invariants"
	"ursula/core/base/pacer"
	"ursula/core/base/stats"
	"ursula/core/cold/compaction"
	"ursula/core/cold/deletion"
	"ursula/core/cold/manifest"
	"ursula/core/objstore"
	"ursula/core/stream"
)

// Defaults of Options.
const (
	DefaultObjectBytes = 8 << 20
	DefaultScanEvery   = time.Hour
)

// Options configure a Flusher. Store, Reader and Budget are required.
type Options struct {
	Store  objstore.Store
	Reader *Reader // reads the same store as Store; its pins delay the deletion of objects
	Budget *Budget
	Logger *slog.Logger     // nil disables logging
	Pacer  *pacer.Pacer     // nil runs all jobs at full speed
	Now    func() time.Time // the wall clock, on which no timeout depends; default time.Now

	Violations *invariants.Violations // optional

	Manifest    *Manifest   // if nil, no checkpoints are written, only cold objects
	Compact     *Compaction // ignored if Manifest is set; if both are nil, compaction is off
	ObjectBytes int64       // target payload size of an object; 0 means DefaultObjectBytes
	// ScanEvery is the interval between scans for orphans (uncommitted objects); 0 means
	// DefaultScanEvery.
	ScanEvery time.Duration

	// EraseWithin is the time within which deleted bytes leave the objects that a group needs. It
	// must be between MinEraseWithin and MaxEraseWithin; 0 means DefaultEraseWithin.
	EraseWithin time.Duration
	// Compress reports whether a group's new objects may be compressed. It must return false as
	// long as any node or edge that reads the objects might run a release that cannot decompress
	// them. If the field is nil, no objects are compressed. The function must not block, and may be
	// called concurrently.
	Compress func(group uint32) bool
	// Movable returns how many of a group's flushed ranges a compaction may move to a new object
	// now. The limit protects the node's disk: each move rewrites the stream's entry in the stream
	// index, which takes space. Nil means no limit. It may be called concurrently.
	Movable func(group uint32) int
	// CompactedBytes returns the most stream bytes that a compaction of a group may copy into one
	// object, which it holds in memory. It also bounds the objects that all flushes and checkpoints
	// together upload at a time. Nil means compaction.MaxBytes. It may be called concurrently.
	CompactedBytes func(group uint32) int
	// ScrubDigests removes trimmed bytes from the digests of a group's streams. A digest can hold
	// such bytes, because its SHA-256 state buffers up to 63 of the stream's last bytes in clear
	// text. If a stream's digest still holds trimmed bytes afterwards, ScrubDigests passes the
	// stream's name to the callback named left. ScrubDigests runs on a background goroutine, and
	// may be nil.
	ScrubDigests func(ctx context.Context, group uint32, left func(stream.Name)) error
	// Groups returns the number of groups in the cluster. It may be nil, and may be called
	// concurrently.
	Groups func() int
	// AskChild returns the damage that a parent's child has listed, and the child's own children,
	// wherever its replicas are. It may be called concurrently. If it is nil, only the damage of
	// this node's replicas protects objects.
	AskChild func(ctx context.Context, parent, child uint32) (damage []DamageNote, children []uint32, err error)
	// RecordDamage adds proven damage to the list, and waits for that. If it is nil, the damage is
	// only reported by Reader.TakeDamage. It may be called concurrently.
	RecordDamage func(ctx context.Context, notes []DamageNote) error
	// Trace starts the trace of a group's flush, and returns a function that ends it. Nil disables
	// tracing.
	Trace func(ctx context.Context, group uint32) (context.Context, func())
}

// traceFunc is the type of Options.Trace.
type traceFunc = func(ctx context.Context, group uint32) (context.Context, func())

func noTrace(ctx context.Context, _ uint32) (context.Context, func()) { return ctx, func() {} }

func (o Options) withDefaults() Options {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Groups == nil {
		o.Groups = func() int { return 0 }
	}
	if o.Trace == nil {
		o.Trace = noTrace
	}
	if o.CompactedBytes == nil {
		o.CompactedBytes = func(uint32) int { return compaction.MaxBytes }
	}
	o.Manifest = o.Manifest.orDefault()
	o.ObjectBytes = cmp.Or(o.ObjectBytes, DefaultObjectBytes)
	o.EraseWithin = cmp.Or(o.EraseWithin, DefaultEraseWithin)
	o.ScanEvery = cmp.Or(o.ScanEvery, DefaultScanEvery)
	return o
}

// Flusher runs a node's jobs that change the object store, such as flushes, checkpoints, compaction
// and deletions. Run schedules them all. Each job has its own goroutine (see jobRunner), and so has
// eviction. The Flusher's other methods may be called concurrently with Run.
type Flusher struct {
	options  Options               // defaults are filled in
	claim    atomic.Pointer[claim] // nil until the store is verified to belong to this cluster
	kick     chan struct{}
	retry    chan struct{}
	requests chan func(context.Context) // see Flusher.request
	count    FlushStats
	scrubs   scrubRequests
	replicas *replicaSet
	evictor  *evictor

	// The lock of jobs protects the remaining fields.
	jobs        *jobRunner
	pace        *pace
	uploads     *uploader
	reclaimer   *reclaimer
	publisher   *publisher // nil without a manifest
	backups     *backupLoader
	compactor   *compactor
	gateChecker *gateChecker
	sweeper     *sweeper
	scrubber    *scrubber
}

// NewFlusher returns a Flusher without groups. It does nothing until Run.
func NewFlusher(o Options) *Flusher {
	o = o.withDefaults()
	f := &Flusher{options: o, kick: make(chan struct{}, 1), retry: make(chan struct{}, 1)}
	f.jobs, f.requests = newJobRunner(f.Kick), make(chan func(context.Context), 1)
	f.replicas = &replicaSet{options: &o, count: &f.count, jobs: f.jobs, groups: make(map[uint32]Group)}
	f.evictor = &evictor{budget: o.Budget, groups: f.replicas.known, count: &f.count}
	f.uploads = newUploader(&o, &f.claim, &f.count)
	f.pace = &pace{pacer: o.Pacer, budget: o.Budget}
	// Compactions, scrubs and reads of backups share one slot, which bounds their memory.
	maintenance := f.jobs.slots(1)
	f.reclaimer = &reclaimer{
		budget: o.Budget, replicas: f.replicas, evictor: f.evictor, uploads: f.uploads, trace: o.Trace, pace: f.pace, jobs: f.jobs,
	}
	var checkpoints *checkpointer
	if o.Manifest != nil {
		checkpoints = newCheckpointer(&o, &f.claim, f.uploads, &f.count)
		f.pace.lead = o.Manifest.Interval / leadDivisor
		roots := checkpoints.roots
		f.reclaimer.roots = roots
		f.publisher = &publisher{
			replicas:    f.replicas,
			uploads:     f.uploads,
			roots:       roots,
			checkpoints: checkpoints,
			slots:       f.jobs.slots(maxPublishing),
			kick:        f.Kick,
			pace:        f.pace,
			backups:     &backupWriter{store: o.Store, claim: &f.claim, roots: roots, checkpoints: checkpoints, log: o.Logger, kick: f.Kick},
		}
	}
	f.backups = &backupLoader{store: o.Store, manifest: o.Manifest, claim: &f.claim, replicas: f.replicas, slots: maintenance, log: o.Logger}
	f.backups.pacer, f.backups.tables = o.Pacer, deletion.NewTableCache(o.Pacer)
	f.compactor = &compactor{
		settings:    compactionOf(&o),
		hasManifest: o.Manifest != nil,
		store:       o.Store,
		reader:      o.Reader,
		replicas:    f.replicas,
		uploads:     f.uploads,
		slots:       maintenance,
		movable:     o.Movable,
		maxBytes:    o.CompactedBytes,
		log:         o.Logger,
		count:       &f.count,
		pace:        f.pace,
		now:         o.Now,
		schedule:    scheduleFor(o.EraseWithin),
	}
	f.gateChecker = &gateChecker{
		options:  &o,
		claim:    &f.claim,
		replicas: f.replicas,
		log:      o.Logger,
		count:    &f.count,
		tables:   f.backups.tables,
		slots:    f.jobs.slots(maxGateChecks),
	}
	f.sweeper = &sweeper{
		store:       o.Store,
		manifest:    o.Manifest,
		reader:      o.Reader,
		replicas:    f.replicas,
		scanEvery:   o.ScanEvery,
		count:       &f.count,
		gateChecker: f.gateChecker,
		slots:       f.jobs.slots(1),
		turn:        sweepTurn{uploads: f.uploads, kick: f.Kick},
		kick:        f.Kick,
		puts:        &f.uploads.puts,
		deletes:     storeBackoff{log: o.Logger},
		violations:  o.Violations,
		now:         o.Now,
	}
	f.scrubber = &scrubber{
		store:       o.Store,
		requests:    &f.scrubs,
		replicas:    f.replicas,
		uploads:     f.uploads,
		checkpoints: checkpoints,
		backups:     f.backups,
		slots:       maintenance,
		digests:     o.ScrubDigests,
		reclaim:     f.reclaimer.reclaim,
	}
	return f
}

// Add registers a group, replacing any group with the same ID.
func (f *Flusher) Add(g Group) {
	f.replicas.add(g)
	f.Kick()
}

// Remove unregisters a group. A call to the group that is in progress may finish after Remove
// returns.
func (f *Flusher) Remove(group uint32) {
	f.replicas.remove(group)
	f.Kick()
}

// Claimed notifies the flusher that the object store belongs to this cluster. With a manifest, the
// flusher uploads nothing before this call.
func (f *Flusher) Claimed(roots objstore.Conditional, store manifest.StoreIdentity) {
	f.claim.Store(&claim{roots, store})
	f.Kick()
}

// Kick wakes the flusher. Call it when this node gains or loses the leadership of a group, when a
// replica has applied a flush, and when a group has new garbage to delete. It never blocks.
func (f *Flusher) Kick() {
	dirty.Wake(f.kick)
	f.options.Budget.checkFull()
}

// HasLongJob reports whether a group's checkpoint or backup is at work on a table of several
// objects. It never blocks.
func (f *Flusher) HasLongJob(group uint32) (has bool) {
	if f.publisher != nil {
		_, has = f.publisher.checkpoints.longJobs.Load(group)
	}
	return has
}

// Retry ends all backoffs. Call it when the object store or a quorum has probably recovered. It
// never blocks.
func (f *Flusher) Retry() { dirty.Wake(f.retry) }

// Run runs the jobs until ctx is done. It returns after their current steps have finished.
func (f *Flusher) Run(ctx context.Context) {
	f.jobs.mu.lock()
	defer f.jobs.mu.unlock()
	f.sweeper.scanAt = time.Now().Add(f.options.ScanEvery)
	defer f.jobs.unlocked(f.jobs.running.Wait)
	var evicting sync.WaitGroup
	defer evicting.Wait()
	evicting.Go(func() { f.evictor.run(ctx) })
	for ctx.Err() == nil {
		began := time.Now()
		f.replicas.refresh()
		f.startRequests(ctx)
		if r := f.replicas.nextToSettle(began); r != nil {
			r.settle(ctx) // only one group, because each may wait for a stalled log
		}
		if !f.sweeper.turn.holdsUploads() {
			f.startUploads(ctx)
		}
		f.gateChecker.refresh()
		f.sweeper.startDue(ctx)
		f.gateChecker.startDue(ctx)
		f.wait(ctx, began)
	}
}

// startUploads starts the jobs that upload objects, and those that share a slot with compactions.
// For that slot, a scrub has priority over the read of a backup, and that over a compaction.
func (f *Flusher) startUploads(ctx context.Context) {
	f.reclaimer.reclaim(ctx)
	if f.publisher != nil {
		f.publisher.publish(ctx)
	}
	if f.compactor.settings.Interval != 0 {
		f.scrubber.scrub(ctx)
		f.backups.startDue(ctx)
		f.compactor.startDue(ctx)
	}
}

// wait returns when there may be something to do, after a round of the jobs that began at the given
// time.
func (f *Flusher) wait(ctx context.Context, began time.Time) {
	var due <-chan time.Time
	if next := f.nextTimer(began); !next.IsZero() {
		timer := time.NewTimer(time.Until(next))
		defer timer.Stop()
		due = timer.C
	}
	memory := f.options.Budget.Wake()
	if f.sweeper.turn.holdsUploads() {
		memory = nil
	}
	retry := false
	f.jobs.unlocked(func() {
		select {
		case <-ctx.Done():
		case <-memory:
		case <-f.kick:
		case <-f.retry:
			retry = true
		case <-due:
		}
	})
	if retry {
		f.endPauses()
	}
}

// nextTimer returns the earliest time at which a backoff ends or a job is due, or the zero time. A
// backoff that has ended since the round began counts too, because the round may have skipped a job
// for it.
func (f *Flusher) nextTimer(began time.Time) time.Time {
	now := time.Now()
	next := earlier(f.sweeper.nextDue(now), f.gateChecker.nextDue(now))
	for _, pause := range f.pauses() {
		if pause.Paused(began) {
			next = earlier(next, pause.Until)
		}
	}
	if f.sweeper.turn.holdsUploads() {
		return next
	}
	if f.publisher != nil {
		next = earlier(next, f.publisher.nextDue(now))
	}
	next = earlier(next, f.backups.nextDue(now))
	next = earlier(next, f.compactor.nextDue(now))
	return earlier(next, f.scrubber.nextDue(now))
}

// earlier returns the earlier of two times. The zero time means never.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}

func (f *Flusher) endPauses() {
	for _, pause := range f.pauses() {
		pause.Resume()
	}
}

func (f *Flusher) pauses() []*backoff.Cooldown {
	all := []*backoff.Cooldown{&f.uploads.puts.Cooldown, &f.sweeper.deletes.Cooldown, &f.reclaimer.stalled}
	for _, r := range f.replicas.all {
		all = append(all, &r.backoff.Cooldown, &r.notes, &r.puts, &r.gateCheck.pause, &r.descendants.pause)
	}
	return all
}

// FlushStats holds a Flusher's counters. All but the gauges are cumulative.
type FlushStats struct {
	Objects      stats.Counter // objects uploaded and committed
	ObjectBytes  stats.Counter // total size of those objects
	StreamBytes  stats.Counter // stream bytes in them
	EvictedBytes stats.Counter // memory freed
	// CommitFailures counts the flushes and deletions whose commit failed or has an unknown
	// outcome.
	CommitFailures stats.Counter
	Checkpoints    stats.Counter // checkpoints written to the manifest
	Compactions    stats.Counter // objects written by compaction
	CompactedBytes stats.Counter // stream bytes in the objects written by compaction
	Deleted        stats.Counter // objects deleted as garbage
	Orphans        stats.Counter // objects deleted as orphans
	// Overdue is a gauge of the objects that are kept beyond their grace periods, although no
	// backup is known to need them; see Flusher.OverdueCause.
	Overdue stats.Counter
	// OverdueUnpinned is Overdue without the objects of unfinished or unreadable backups.
	OverdueUnpinned stats.Counter

	// These gauges are about the groups that this node leads; see gateChecker.measure.
	Missing        stats.Counter // missing objects that hold up deletions
	DamagedBackups stats.Counter
	NewestBackup   stats.Counter // Unix time of the newest complete backup, or 0
	BackupAge      stats.Counter // age of NewestBackup in seconds, at least 1; 0 if there is none

	AutomaticBackups stats.Counter // a gauge; see deletion.IsAutomatic
}

// Stats returns the current values of the Flusher's counters.
func (f *Flusher) Stats() FlushStats {
	s := stats.Snapshot(&f.count)
	if s.NewestBackup != 0 {
		s.BackupAge = max(stats.Counter(f.options.Now().Unix())-s.NewestBackup, 1)
	}
	return s
}
