package sim

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"path"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"ursula/core/base/buggify"
)

// seam is an interface through which all calls of some sort pass.
type seam string

const (
	raftSeam  seam = "raft" // see buggify.Seam
	diskSeam  seam = "disk"
	storeSeam seam = "store"
	peerSeam  seam = "peer"
)

// callKind identifies the calls that perform the same step of a procedure.
type callKind struct {
	seam    seam
	name    string
	changes bool // the call writes to a disk or a store
	after   bool // the call has taken effect, and is about to return
}

// String names the kind.
func (k callKind) String() string {
	if k.after {
		return fmt.Sprintf("%s: after %s", k.seam, k.name)
	}
	return fmt.Sprintf("%s: %s", k.seam, k.name)
}

// call is a call that has reached a seam.
type call struct {
	callKind
	from     netip.Addr
	possible buggify.Fault
	number   int // ordinal among all calls of its kind so far, from 1
}

// callFate is what happens to a call. The zero value lets it pass.
type callFate struct {
	delay time.Duration // delay of the call, or of its effect if it is late
	fault buggify.Fault
}

// A long delay outlasts the timeouts of most callers.
const shortestLongDelay, longestDelay = 8 * time.Second, 45 * time.Second

// someFailure draws one of the possible faults.
func someFailure(r *rand.Rand, possible buggify.Fault, late time.Duration) callFate {
	all := []buggify.Fault{buggify.Refused, buggify.Broken, buggify.Unconfirmed, buggify.Late}
	fault := pick(r, slices.DeleteFunc(all, func(f buggify.Fault) bool { return f&possible == 0 })...)
	if fault == buggify.Late {
		return callFate{late, fault}
	}
	return callFate{fault: fault}
}

// seams passes every call at a seam to the registered fault injectors.
type seams struct {
	mu       sync.Mutex
	seen     map[callKind]int
	deciders []*func(call) callFate
}

// add lets decide choose the effect on each call until remove is called. Calls of decide do not
// overlap, and some hold the network's lock.
func (s *seams) add(decide func(call) callFate) (remove func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.deciders = append(s.deciders, &decide)
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.deciders = slices.DeleteFunc(s.deciders, func(other *func(call) callFate) bool { return other == &decide })
	}
}

func (s *seams) decide(c call) (all callFate) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.seen == nil {
		s.seen = make(map[callKind]int)
	}
	s.seen[c.callKind]++
	c.number = s.seen[c.callKind]
	for _, decide := range s.deciders {
		one := (*decide)(c)
		all.delay = max(all.delay, one.delay)
		if one.fault&c.possible != 0 {
			all.fault = one.fault
		}
	}
	return all
}

// fateOf is the seam of the messages between servers. One that is delayed for long takes effect
// after its call has failed.
func (s *seams) fateOf(m message) fate {
	if !m.betweenServers {
		return fate{}
	}
	e := s.decide(call{seam: peerSeam, name: m.kind, from: m.from, possible: buggify.Refused})
	return fate{drop: e.fault != 0, delay: e.delay}
}

// intercept returns the fate of a call by the process. A stopping or reserved process gets no I/O
// errors, because it is not expected to crash.
func (p *process) intercept(kind callKind, possible buggify.Fault) callFate {
	if p.dead.Load() {
		return callFate{}
	}
	if p.isWatched() {
		possible &^= buggify.Broken
	}
	e := p.server.cluster.seams.decide(call{callKind: kind, from: p.server.ip, possible: possible})
	if p.stopping.Err() != nil { // so that it stops within its timeout
		e.delay = min(e.delay, time.Second)
	}
	return e
}

func (p *process) isWatched() bool { return len(p.server.reserved) > 0 || p.stopping.Err() != nil }

// pause waits for d, or until end is closed.
func pause(d time.Duration, end <-chan struct{}) {
	if d > 0 {
		timer := time.NewTimer(d)
		defer timer.Stop()
		select {
		case <-timer.C:
		case <-end:
		}
	}
}

// Before implements buggify.Seam.
func (p *process) Before(c buggify.Call) (buggify.Fault, time.Duration) {
	e := p.intercept(callKind{seam: raftSeam, name: c.Name}, c.Possible)
	if e.fault != buggify.Late {
		pause(e.delay, p.gone)
	}
	return e.fault, e.delay
}

// After implements buggify.Seam.
func (p *process) After(c buggify.Call) {
	pause(p.intercept(callKind{seam: raftSeam, name: c.Name, after: true}, 0).delay, p.gone)
}

// raftPanics names the statistic that counts the calls of Crash.
const raftPanics = "panics of Raft"

// Crash implements buggify.Seam.
func (p *process) Crash(cause error) {
	p.server.cluster.Count(raftPanics, 1)
	p.crash(fmt.Sprint("crashes: Raft panics: ", cause))
}

// isInjected reports whether an error stems from a fault at a seam. Raft does not wrap errors.
func isInjected(err error) bool {
	return err != nil && strings.Contains(err.Error(), buggify.ErrInjected.Error())
}

// useDisk is the seam of the disk. A sync that fails leaves its data to be written later. A server
// that stops abandons a stalled disk and reports that, so its operations do not wait.
func (p *process) useDisk(kind access, name string) (err error) {
	defer func() {
		if err != nil {
			p.diskFailed.Store(true)
		}
	}()
	if err := p.applyDiskFaults(kind, name); err != nil || kind == queries {
		return err
	}
	e := p.intercept(callKind{seam: diskSeam, name: kind.String() + " of " + fileKind(name), changes: kind != reads}, buggify.Broken)
	if !p.isWatched() {
		pause(e.delay, p.stopping.Done())
	}
	if e.fault != 0 {
		return fmt.Errorf("%s: %w: %w", name, buggify.ErrInjected, syscall.EIO)
	}
	return nil
}

// fileKind returns a path without the parts that differ between files of one kind.
func fileKind(name string) string {
	top, _, below := strings.Cut(strings.TrimPrefix(name, dataDir+"/"), "/")
	if below {
		return top + "/" + strings.TrimRight(path.Ext(name), "0123456789")
	}
	return top
}
