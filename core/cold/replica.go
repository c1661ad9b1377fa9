package cold

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/cold/deletion"
	"ursula/core/cold/manifest"
)

// replica is what a Flusher remembers about one group for its background jobs: flushes,
// checkpoints, compactions, sweeps and scrubs. The lock of its jobRunner protects it.
type replica struct {
	Group
	log   *slog.Logger
	count *FlushStats
	gate  *deletion.Gate
	jobs  *jobRunner
	set   *replicaSet // the set that contains this replica

	// storing is held from the choice of an object's ranges and number until its commit. The state
	// accepts objects only in the order of their numbers, and each unflushed byte only once.
	// Flusher.Run never waits for this lock.
	storing mutex
	// publishing is the job that writes a checkpoint or a backup, or nil. While it runs, only it
	// changes r.published.
	publishing *publishing

	backoff    groupBackoff     // pauses the group's jobs after a failed proposal
	notes      backoff.Cooldown // pauses backups after a refused note or a failed check
	puts       backoff.Cooldown // pauses the group's uploads after a failed one
	failedPuts int              // uploads that have failed in a row
	published  *published       // nil unless this node has claimed the root (see rootClaimer)
	// lastClaim is the previous value of published, from a failed write until the next claim.
	lastClaim *published
	// rewriteTables means that a checkpoint must soon rewrite all stream entries, e.g. to drop
	// deleted bytes.
	rewriteTables bool

	sweep       sweepState
	protection  protection
	descendants descendants
	gateCheck   gateCheckState
	compaction  compactionState
	scrub       *scrub // nil if no scrub is running
	scrubbed    uint64 // request number (see Flusher.Scrub) of the last completed scrub

	failedBackup string // name of the backup whose step failed last
	// replacedFor is the backup that has asked for new tables because one was archived or denied.
	// It is zero if a backup has read the root's tables since.
	replacedFor    manifest.BackupID
	rootUnreadable bool // a backup's last check of the root has failed
}

func newReplica(g Group, set *replicaSet) *replica {
	o := set.options
	return &replica{
		Group:   g,
		log:     o.Logger,
		count:   set.count,
		gate:    deletion.NewGate(o.Store, g, o.Manifest != nil),
		jobs:    set.jobs,
		set:     set,
		storing: newMutex(),
		sweep:   sweepState{moved: make(map[uint64]time.Time)},
	}
}

// beginStoring waits for r.storing, and lets the other jobs run meanwhile. Merely trying again
// later would not do, because a busy group is always flushing. It fails only if ctx is done.
func (r *replica) beginStoring(ctx context.Context) error {
	return r.jobs.call(func() error { return r.storing.await(ctx) })
}

// endStoring releases r.storing, and wakes Flusher.Run, which may have skipped the group.
func (r *replica) endStoring() {
	r.storing.unlock()
	r.jobs.kick()
}

// inClaimedTerm reports whether this node still leads in the term for which it has claimed the
// group's root. If so, all object numbers that were drawn since the claim belong to that term.
func (r *replica) inClaimedTerm() bool { return r.published != nil && r.published.term == r.Term() }

// awaitsClaim reports whether the group's root cannot be claimed yet, because a job still uses the
// former claim.
func (r *replica) awaitsClaim() bool { return r.publishing != nil && !r.inClaimedTerm() }

// commitFailed records that a command for the group could not be built or committed. It starts or
// extends the backoff that pauses the group's background jobs.
func (r *replica) commitFailed(err error) {
	r.count.CommitFailures.Add(1)
	if r.backoff.Fail(time.Now()) {
		r.log.Warn("group does not take part in flushing for now", "group", r.ID(), "err", err)
	}
}

// putFailed records a failed write to the object store, and pauses the group's uploads. The group's
// first failure in a row pauses all uploads too, because the store is probably down. Later ones do
// not: the store may deny only this group's keys, and the group would then take every attempt from
// the others.
func (r *replica) putFailed(ctx context.Context, all *storeBackoff, op string, err error) {
	if ctx.Err() != nil {
		return
	}
	r.puts.Fail(time.Now())
	r.failedPuts++
	switch r.failedPuts {
	case 1:
		all.failed(ctx, op, err)
	case 2:
		r.log.Warn("cold store fails again for a group", "group", r.ID(), "op", op, "err", err)
	}
}

// canPublish reports whether this node has claimed the group's root in the current term, and the
// group is not paused after a failure (see groupBackoff). The claim of an earlier term stays until
// its job has ended.
func (r *replica) canPublish(now time.Time) bool { return r.inClaimedTerm() && !r.backoff.Closed(now) }

// replicaSet holds the groups of a Flusher. Any goroutine may call the methods named add, remove
// and known.
type replicaSet struct {
	options *Options
	count   *FlushStats
	jobs    *jobRunner

	mu     sync.Mutex
	groups map[uint32]Group
	dirty  bool // the map has changed since the last call of refresh

	all []*replica // sorted by ID, as of the last refresh; protected by the lock of jobs
}

func (s *replicaSet) add(g Group) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.groups[g.ID()], s.dirty = g, true
}

func (s *replicaSet) remove(group uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.groups, group)
	s.dirty = true
}

// known returns the groups that are registered now, sorted by ID. Unlike s.all, it may be used from
// any goroutine.
func (s *replicaSet) known() (groups []Group) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(s.groups)) {
		groups = append(groups, s.groups[id])
	}
	return groups
}

// refresh updates s.all after groups were added or removed. A group that is still registered keeps
// its replica value, and thus the progress of its background jobs.
func (s *replicaSet) refresh() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.dirty {
		return
	}
	s.dirty = false
	old := make(map[Group]*replica, len(s.all))
	for _, r := range s.all {
		old[r.Group] = r
	}
	former := s.all
	s.all = nil
	for _, id := range slices.Sorted(maps.Keys(s.groups)) {
		g := s.groups[id]
		s.all = append(s.all, cmp.Or(old[g], newReplica(g, s)))
	}
	for _, r := range former {
		if r.publishing != nil && s.groups[r.ID()] != r.Group {
			r.publishing.cancel()
		}
	}
}
