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

	// maxUnverified is how many sweeps a read may wait for its credential to be verified again after a
	// Reset. Then it ends, and the client's next request is decided as any other. Without this bound a
	// slow identity provider would delay every revocation.
	maxUnverified = 4
)

// permit records how a read was authorized, so that the decision can be repeated.
type permit struct {
	op         access.Operation // Read, or Follow or ReadAll for a list or a prefix
	name       string
	credential string    // "" if the stream is public
	at         time.Time // of the decision
	until      time.Time // the expiry that was known then
}

// lease is a read in progress.
type lease struct {
	permit
	live       bool
	verdict    atomic.Pointer[verdict] // latest verification of the credential
	unverified atomic.Int32            // sweeps since the verdict became outdated
	ended      atomic.Bool
	seen       *revision // last revision, for a lease from notify; otherwise nil. Only sweep uses it

	mu      sync.Mutex
	revoked func()    // nil after the read has ended
	called  time.Time // when revoked was called last
}

// verdict says whether a credential permits a read, according to one generation of the guard's state.
type verdict struct {
	generation uint64
	allowed    bool
	until      time.Time
}

// leases ends the reads whose permission is gone. One timer serves all of them, and runs only while
// there are any. A sweep compares a few words for each read; credentials are verified only after a Reset.
type leases struct {
	guard     *Guard
	verifying atomic.Bool

	mu    sync.Mutex
	all   map[*lease]struct{}
	armed bool // a sweep is due or running
}

// watch returns the access.Grant.Watch of a read that s has allowed.
func (ls *leases) watch(s *state, p permit) func(live bool, revoked func()) (stop func()) {
	generation := s.generation
	return func(live bool, revoked func()) func() {
		l := &lease{permit: p, live: live, revoked: revoked}
		l.verdict.Store(&verdict{generation, true, p.until})
		return ls.add(l)
	}
}

// revision identifies the inputs that determine which streams of a bucket a valid credential may read.
type revision struct {
	generation uint64
	public     bool
}

func (ls *leases) revision(s *state, name string) revision {
	return revision{s.generation, ls.guard.inPublicBucket(name)}
}

// notify returns the access.Grant.Notify of a list that s has allowed.
func (ls *leases) notify(s *state, name string) func(changed func()) (stop func()) {
	seen := ls.revision(s, name)
	return func(changed func()) func() {
		return ls.add(&lease{permit: permit{name: name}, seen: new(seen), revoked: changed})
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

// observe calls the callback of a lease from notify if the revision has changed.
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

// revoke ends a read. The calls are a period apart, because a read has until the second one to end cleanly.
func (l *lease) revoke() {
	l.ended.Store(true)
	l.mu.Lock()
	defer l.mu.Unlock()
	if now := time.Now(); l.revoked != nil && now.Sub(l.called) >= sweepPeriod {
		l.called = now
		l.revoked()
	}
}

// sweep checks all leases. It does not wait for authenticators.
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

// reverifyAll starts to verify all reads with a credential after a Reset, so that they need not wait for a sweep.
func (ls *leases) reverifyAll() {
	ls.mu.Lock()
	all := slices.Collect(maps.Keys(ls.all))
	ls.mu.Unlock()
	ls.startVerifying(slices.DeleteFunc(all, func(l *lease) bool { return l.credential == "" || l.ended.Load() }))
}

// startVerifying does nothing while other reads are being verified. The next sweep then tries again.
func (ls *leases) startVerifying(outdated []*lease) {
	if len(outdated) > 0 && ls.verifying.CompareAndSwap(false, true) {
		go ls.verify(outdated)
	}
}

// mayContinue reports whether a read may continue, and counts the sweep if its verdict is outdated.
func (ls *leases) mayContinue(s *state, l *lease, now time.Time) bool {
	if l.credential == "" {
		return ls.guard.isPublic(s, access.Read, l.name)
	}
	v := l.verdict.Load()
	// The content of a response that is not live was fixed while the credential was valid. If the known
	// expiry cut it off, a slow client with short-lived tokens could never complete it.
	expires := !v.until.IsZero() && (l.live || !v.until.Equal(l.until))
	if !v.allowed || expires && !now.Before(v.until) {
		return false
	}
	return v.generation >= s.generation || l.unverified.Add(1) <= maxUnverified
}

// verify authorizes reads again with the current rules and keys, as of the time of each request. It revokes those that
// are refused.
func (ls *leases) verify(outdated []*lease) {
	defer ls.verifying.Store(false)
	refusedBy := make(map[string]*state) // by credential: the guard itself remembers only valid ones
	for _, l := range outdated {
		s := ls.guard.state.Load()
		v := &verdict{generation: s.generation}
		if refusedBy[l.credential] != s {
			if who, err := ls.guard.clientOf(s, l.credential, l.at); err != nil {
				refusedBy[l.credential] = s
			} else {
				v.allowed = who.grants.Decide(l.op, l.name) == nil || ls.guard.isPublic(s, l.op, l.name)
				v.until = who.until
			}
		}
		l.verdict.Store(v)
		l.unverified.Store(0)
		if !v.allowed {
			l.revoke()
		}
	}
}
