package guard

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ursula/core/httpapi/access"
)

const (
	// sweepPeriod is the time between two checks of all reads in progress.
	sweepPeriod = time.Second

	// maxUnverified limits how long a read may continue after a Guard.Reset until its credential is
	// verified again. It is a number of sweeps, one per sweepPeriod. After that the read is ended,
	// and the client's next request is authorized from scratch. Without this limit, a slow identity
	// provider would delay every revocation.
	maxUnverified = 4
)

// permit holds the inputs of the decision that allowed a read. The guard uses them to authorize the
// read again after the rules or credentials have changed.
type permit struct {
	// op is the operation, such as Read for one stream, Follow for a list of streams, ReadAll for a
	// prefix.
	op         access.Operation
	name       string
	credential string    // "" if the stream is public
	at         time.Time // when the read was allowed
	until      time.Time // the credential's expiry, as known when the read was allowed
}

// lease tracks a read in progress, so that the read can be ended if its permission is revoked.
type lease struct {
	permit
	live       bool
	verdict    atomic.Pointer[verdict] // latest verification of the credential
	unverified atomic.Int32            // sweeps since a Guard.Reset made the verdict outdated
	ended      atomic.Bool
	// seen is the last revision observed; nil unless leases.notify created the lease. Only sweep
	// uses it.
	seen *revision

	mu      sync.Mutex
	revoked func()    // the callback that revoke and observe run; nil after the read has ended
	called  time.Time // when revoke last ran the callback
}

// verdict is the result of checking whether a credential permits a read. Its generation field is
// the version of the rules and credentials that the check used (see state.generation).
type verdict struct {
	generation uint64
	valid      bool // the credential is still accepted
	granted    bool // the rules or the credential's claims permit the read
	until      time.Time
}

// leases tracks the reads in progress, and ends those that are no longer permitted. One timer
// checks all reads periodically (a sweep), and runs only while there are reads. A sweep is cheap,
// because it only compares a few fields of each read. Credentials are verified again only after
// Guard.Reset.
type leases struct {
	guard     *Guard
	verifying atomic.Bool

	mu    sync.Mutex
	all   map[*lease]struct{}
	armed bool // a sweep is due or running
}

// watch returns the function for access.Grant.Watch, given the permit of a read. When the handler
// calls that function, ls starts to track the read. s is the guard's state at the time when the
// read was allowed.
func (ls *leases) watch(s *state, p permit) func(live bool, revoked func()) (stop func()) {
	generation := s.generation
	return func(live bool, revoked func()) func() {
		l := &lease{permit: p, live: live, revoked: revoked}
		l.verdict.Store(&verdict{generation: generation, valid: true, granted: true, until: p.until})
		return ls.add(l)
	}
}

// revision is a value that changes whenever a client's permission to read the streams of a bucket
// may have changed. As long as the credential is valid, that permission depends on only two things,
// which are the two fields: the version of the rules (state.generation), and whether the bucket is
// public.
type revision struct {
	generation uint64
	public     bool
}

func (ls *leases) revision(s *state, name string) revision {
	return revision{s.generation, ls.guard.inPublicBucket(name)}
}

// notify returns the function for access.Grant.Notify, which is used by a request that follows a
// list of streams. s is the guard's state at the time when the request was allowed.
func (ls *leases) notify(s *state, name string) func(changed func()) (stop func()) {
	seen := ls.revision(s, name)
	return func(changed func()) func() {
		return ls.add(&lease{name: name, seen: new(seen), revoked: changed})
	}
}

func (ls *leases) add(l *lease) (stop func()) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.all[l] = struct{}{}
	if !ls.armed {
		ls.armed = true
		time.AfterFunc(sweepPeriod, ls.sweep)
	}
	return func() { ls.remove(l) }
}

// observe runs the lease's callback if the given revision differs from l.seen, because the client's
// permissions may then have changed. The callback makes a request that follows a list of streams
// check its permissions again. Call observe only on leases that leases.notify created.
func (l *lease) observe(now revision) {
	if *l.seen == now {
		return
	}
	*l.seen = now
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.revoked != nil {
		l.revoked()
	}
}

func (ls *leases) remove(l *lease) {
	ls.mu.Lock()
	delete(ls.all, l)
	ls.mu.Unlock()
	l.mu.Lock()
	l.revoked = nil
	l.mu.Unlock()
}

// revoke ends a read by running its callback. The first run of the callback asks the read to finish
// cleanly, and the second aborts the read. To give the read time to finish, revoke runs the
// callback at most once per sweepPeriod.
func (l *lease) revoke() {
	l.ended.Store(true)
	l.mu.Lock()
	defer l.mu.Unlock()
	if now := time.Now(); l.revoked != nil && now.Sub(l.called) >= sweepPeriod {
		l.called = now
		l.revoked()
	}
}

// sweep is the periodic check of all reads in progress. It ends those that are no longer permitted.
// Credentials that must be verified again are handed to a background goroutine, so a slow
// authenticator does not delay the sweep.
func (ls *leases) sweep() {
	ls.mu.Lock()
	all := slices.AppendSeq(make([]*lease, 0, len(ls.all)), maps.Keys(ls.all))
	ls.armed = len(all) > 0
	ls.mu.Unlock()
	if len(all) == 0 {
		return
	}
	s, now := ls.guard.state.Load(), ls.guard.options.Now()
	var outdated []*lease
	for _, l := range all {
		switch {
		case l.seen != nil:
			l.observe(ls.revision(s, l.name))
		case l.ended.Load() || !ls.mayContinue(s, l, now):
			l.revoke()
		case l.unverified.Load() > 0:
			outdated = append(outdated, l)
		}
	}
	ls.startVerifying(outdated)
	time.AfterFunc(sweepPeriod, ls.sweep)
}

// reverifyAll checks in the background whether the reads in progress are still authorized. It skips
// reads that have no credential or are already revoked. Guard.Reset calls it, so that the check
// does not wait for the next sweep.
func (ls *leases) reverifyAll() {
	ls.mu.Lock()
	all := slices.Collect(maps.Keys(ls.all))
	ls.mu.Unlock()
	ls.startVerifying(slices.DeleteFunc(all, func(l *lease) bool { return l.credential == "" || l.ended.Load() }))
}

// startVerifying authorizes the given reads again in the background. It does nothing if a
// verification is already running; the next sweep then tries again.
func (ls *leases) startVerifying(outdated []*lease) {
	if len(outdated) > 0 && ls.verifying.CompareAndSwap(false, true) {
		go ls.verify(outdated)
	}
}

// mayContinue reports whether a read in progress is still permitted. It is called once per sweep,
// the periodic check of all reads.
//
// After a Guard.Reset, each read must be authorized again in the background. mayContinue counts the
// sweeps that pass until then in l.unverified, and returns false after maxUnverified of them.
func (ls *leases) mayContinue(s *state, l *lease, now time.Time) bool {
	if l.credential == "" {
		return ls.guard.isPublic(s, access.Read, l.name)
	}
	v := l.verdict.Load()
	// Decide whether the credential's expiry ends this read. l.until is the expiry as known when
	// the read began, and v.until is the expiry according to the latest verification.
	//   - A live read always ends when its credential expires.
	//   - Any other read may continue past the expiry, because its content was determined while the
	//     credential was valid. Otherwise a slow client with short-lived tokens could never
	//     complete a download.
	//   - But if the expiry was changed after the read began, for example in the token file, every
	//     kind of read ends at the new expiry.
	expires := !v.until.IsZero() && (l.live || !v.until.Equal(l.until))
	if !ls.permits(s, l, v) || expires && !now.Before(v.until) {
		return false
	}
	return v.generation >= s.generation || l.unverified.Add(1) <= maxUnverified
}

// permits reports whether a verdict lets a read continue. Whether the stream is public is no part
// of the verdict, because the settings of a bucket change without a Guard.Reset.
func (ls *leases) permits(s *state, l *lease, v *verdict) bool {
	return v.granted || v.valid && ls.guard.isPublic(s, l.op, l.name)
}

// verify authorizes the given reads again with the current rules and keys, and revokes those that
// are refused.
//
// It validates each credential against the time at which the read began (l.at), and not against the
// current time. So it does not refuse a token that has merely expired since then. mayContinue
// handles expiry.
func (ls *leases) verify(outdated []*lease) {
	defer ls.verifying.Store(false)
	// refusedBy caches refused credentials, because the guard caches only valid ones.
	refusedBy := make(map[string]*state)
	for _, l := range outdated {
		s := ls.guard.state.Load()
		v := &verdict{generation: s.generation}
		if refusedBy[l.credential] != s {
			if who, err := ls.guard.clientOf(s, l.credential, l.at); err != nil {
				refusedBy[l.credential] = s
			} else {
				v.valid, v.granted, v.until = true, who.grants.Decide(l.op, l.name) == nil, who.until
			}
		}
		l.verdict.Store(v)
		l.unverified.Store(0)
		if !ls.permits(s, l, v) {
			l.revoke()
		}
	}
}
