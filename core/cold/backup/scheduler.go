package backup

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"ursula/core/base/backoff"
	"ursula/core/base/pacer"
	"ursula/core/cold"
	"ursula/core/stream"
)

const (
	firstPoll   = 250 * time.Millisecond // after the record has changed
	stepTimeout = 5 * time.Minute
)

// Scheduler creates backups on a schedule, and deletes those that it has created once newer ones
// replace them. Every node with a schedule runs one and follows the record, so that it can report
// an overdue backup under any leader. Only the leader of group 0 acts. It records each backup by
// compare-and-set before it creates it, so a successor or a former leader continues the same one.
//
// core/cold/DESIGN.md has the reasons for its rules.
type Scheduler struct {
	Schedule
	Manager *Manager
	Leads   func() bool      // reports whether this node leads group 0
	Now     func() time.Time // the wall clock, which may jump
	Log     *slog.Logger

	// Self is this node's id. Members returns all members of its cluster, or none while they are
	// unknown, and must not block. Members is nil on a standalone node.
	Self    string
	Members func() []Member
	// Suspected reports whether some node has damage that its auditor has yet to list or clear.
	// Report tells this node's auditor of damage. Both must not block, and may be nil.
	Suspected func() bool
	Report    func(cold.Damage)
	// Record adds proven damage to the list. It may be nil, and so may Pacer.
	Record func(context.Context, []cold.DamageNote) error
	Pacer  *pacer.Pacer

	// Only Run uses these.
	inspection inspection // the last one
	obstacles  []string   // keys of the objects that hold up rotation; see noteObstacle

	verifications map[handover]*verification // only Run uses the map
	verifying     chan struct{}              // semaphore for their attempts

	// These are readings of the monotonic clock, and only Run uses them.
	awaitsReports time.Time // until when; see firstReportsWithin
	counted       time.Time // up to when record.Uptime includes this leader's time
	pruned        time.Time // the last attempt to delete backups
	finished      time.Time // when this leader last finished an attempt
	suspicion     time.Time // since when Suspected has been true; zero if it is not
	began         observed  // record.Began

	mu      sync.Mutex
	started time.Time // when Run began
	newest  observed  // when the newest intact backup was requested
	absent  []Member  // see Absent
}

// observed is a time in the record, and the monotonic time at which this node first read it.
type observed struct {
	unix  int64
	since time.Time
}

func (o *observed) set(unix int64) {
	if o.unix != unix || o.since.IsZero() {
		*o = observed{unix, time.Now()}
	}
}

// elapsed reports whether a time is at least d old by either clock. It is also true for a time in
// the future, whose age is unknown.
func (s *Scheduler) elapsed(o observed, d time.Duration) bool {
	age := s.Now().Sub(time.Unix(o.unix, 0))
	return o.unix == 0 || age >= d || age < -s.grace() || time.Since(o.since) >= d
}

// Run follows the schedule until ctx ends.
func (s *Scheduler) Run(ctx context.Context) {
	s.mu.Lock()
	s.started, s.counted = time.Now(), time.Now()
	s.mu.Unlock()
	s.verifications, s.verifying = make(map[handover]*verification), make(chan struct{}, 1)
	defer s.keepVerifications(nil)
	polls := backoff.Backoff{First: firstPoll, Longest: min(s.tick(), time.Minute)}
	var version uint64
	var warned time.Time
	for backoff.Sleep(ctx, polls.Next()) == nil {
		stepCtx, cancel := context.WithTimeout(ctx, stepTimeout)
		r, err := s.load(stepCtx)
		changed := false
		if err == nil {
			changed, version = r.version != version, r.version
			var stored bool
			stored, err = s.follow(stepCtx, r)
			changed = changed || stored
		}
		if !s.Leads() {
			s.counted, err = time.Now(), nil
		}
		cancel()
		if changed {
			polls.Reset()
		}
		if err != nil && ctx.Err() == nil && time.Since(warned) >= s.tick() {
			warned = time.Now()
			s.Log.Warn("scheduled backups are held up", "err", err)
		}
	}
}

// follow does the chores of every node, and on the leader also the next step.
func (s *Scheduler) follow(ctx context.Context, r *record) (stored bool, _ error) {
	inspecting, cancel := context.WithTimeout(ctx, inspectTimeout)
	s.inspect(inspecting, r)
	cancel()
	schedules, err := s.shareSchedules(ctx)
	s.noteSuspects()
	if !s.Leads() {
		s.obstacles = nil
		s.keepVerifications(nil)
		return false, nil
	}
	s.noteVerified()
	stored, failed := s.step(ctx, r, schedules, err == nil && !s.awaitsAuditors())
	if errors.Is(err, errMembersUnknown) || errors.Is(err, stream.ErrMetadataConflict) {
		err = nil // both are usual at a start
	}
	return stored, errors.Join(err, failed)
}

// step does what the record calls for, and stores the record if that has changed it. What follows
// from a change is left to the next step, so that it happens only if the change was committed.
func (s *Scheduler) step(ctx context.Context, r *record, schedules retention, mayDelete bool) (stored bool, _ error) {
	now := time.Now()
	uncounted := now.Sub(s.counted)
	// Uptime alone is stored only while a decision depends on it, so an idle group 0 stays idle.
	count := uncounted >= s.tick() && (r.pending() != nil || r.tooSoon(s.Schedule))
	r.Uptime += uncounted
	var changed bool
	var err error
	if r.pending() != nil {
		changed, err = s.advance(ctx, r)
	} else {
		changed, err = s.begin(ctx, r, schedules)
	}
	if !changed && mayDelete && time.Since(s.pruned) >= s.tick() {
		var failed error
		changed, failed = s.prune(ctx, r, schedules)
		err = errors.Join(err, failed)
	}
	if !changed && !count {
		return false, err
	}
	s.counted = now // also if the outcome is unknown: time must not count twice
	r.Format = recordFormat
	failed := s.writeEntry(ctx, scheduleKey, r.version, r)
	return failed == nil, errors.Join(err, failed)
}
