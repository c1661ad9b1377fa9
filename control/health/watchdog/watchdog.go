// Package watchdog finds out whether its node is stalled, slow or under disk pressure
// (placement.Health).
//
// It samples the age of the disk's unfinished operations, and exchanges Vitals with the other
// members. A node is stalled or slow only in comparison with them, so nothing happens when all are
// overloaded. A stalled node cannot transfer its leaderships, so the watchdog suspends its
// replicas. The reconciler acts on the other conditions.
//
// It also keeps a record of each member, and puts one on probation that keeps failing to take or
// keep leaderships.
//
// Only the probe waits for the disk. A wrong verdict costs an election, and never data. DESIGN.md
// gives the reasons.
//
// The package knows nothing of Raft or the transport.
package watchdog

import (
	"cmp"
	"context"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"ursula/control/placement"
	"ursula/core/base/backoff"
)

// Disk reports on the operations of a file system, as vfs.Watched does. Its methods do not block.
type Disk interface {
	Stall() time.Duration
	Syncs() (count int64, total time.Duration)
}

// Cluster is a member's view of the others. Only Poll may block.
type Cluster interface {
	// Connected has an entry for each other member, which says whether Raft's messages can reach
	// it.
	Connected() map[string]bool
	// Poll returns the result of Watchdog.Vitals on a peer.
	Poll(ctx context.Context, peer string, poll Poll) (Vitals, error)
	// Suspend takes those replicas out of service whose groups have a majority among the given
	// peers, and returns the others to service. It is called repeatedly.
	Suspend(successors []string)
	// Resigned reports that a peer is suspended. It is called repeatedly.
	Resigned(peer string)
	// Changed reports that the result of Watchdog.Health has changed.
	Changed()
}

// Options configure a Watchdog. All fields but Cluster are required.
type Options struct {
	Disk Disk
	// Probe writes and syncs a small file, so that an idle node notices a stall too. A disk on
	// which it keeps failing counts as stalled.
	Probe func() error
	// Space returns the size of the volume, and why the disk is under pressure, or "". It may wait
	// for the disk.
	Space   func() (volume placement.Volume, pressure string)
	Cluster Cluster // nil on a standalone node
	Log     *slog.Logger
}

// Watchdog watches one node. Its methods may be called concurrently. Only Close waits for the disk.
type Watchdog struct {
	options Options
	stop    context.CancelFunc
	running sync.WaitGroup

	mu       sync.Mutex
	state    state
	volume   placement.Volume
	pressure string
	failing  time.Time // when the probes began to fail; zero after a success
}

// Start returns a Watchdog that runs until Close.
func Start(o Options) *Watchdog {
	ctx, stop := context.WithCancel(context.Background())
	w := &Watchdog{options: o, stop: stop}
	w.running.Go(func() { w.sample(ctx) })
	w.measureSpace()
	w.running.Go(func() { w.probe(ctx) })
	return w
}

// Close stops the watchdog.
func (w *Watchdog) Close() {
	w.stop()
	w.running.Wait()
}

// Health describes the node now, without its object store and certificates.
func (w *Watchdog) Health() placement.Health {
	w.mu.Lock()
	defer w.mu.Unlock()
	h := placement.Health{Unfit: w.pressure, Condition: w.state.condition(time.Now())}
	h.DiskPressure = w.pressure != ""
	if h.Suspended {
		h.Unfit = h.Problem()
	}
	return h
}

// Unready returns why the node cannot serve, or "" if it can.
func (w *Watchdog) Unready() string {
	if h := w.Health(); h.Suspended {
		return h.Unfit
	}
	return ""
}

// Volume returns the latest measurement of the data directory's volume.
func (w *Watchdog) Volume() placement.Volume {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.volume
}

// Review completes the health that a peer has reported. A peer cannot know that it keeps
// restarting, and one that has just started does not know the verdict of this
// node.
func (w *Watchdog) Review(peer string, reported placement.Health) placement.Health {
	w.mu.Lock()
	defer w.mu.Unlock()
	reported.Unreliable = cmp.Or(reported.Unreliable, w.state.pollFor(peer).Verdict)
	reported.Probation = reported.Probation || reported.Unreliable != "" || w.state.unsteady(peer)
	return reported
}

// Vitals answers a peer's poll.
func (w *Watchdog) Vitals(caller string, poll Poll) Vitals {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.state.answer(caller, poll)
}

// probePause is the time between two probes. Peers' disks are compared after relativeStall, by when
// each must have had a probe in progress for more than a stallRatio-th of that time.
const probePause = 750 * time.Millisecond

func (w *Watchdog) probe(ctx context.Context) {
	for backoff.Sleep(ctx, probePause) == nil {
		w.noteProbe(w.options.Probe())
		w.measureSpace()
	}
}

func (w *Watchdog) noteProbe(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err == nil {
		w.failing = time.Time{}
	} else if w.failing.IsZero() {
		w.failing = time.Now()
		w.options.Log.Warn("health: the disk fails", "error", err)
	}
}

func (w *Watchdog) measureSpace() {
	volume, pressure := w.options.Space()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.volume, w.pressure = volume, pressure
}

// sample advances the state at each tick, and acts on it.
func (w *Watchdog) sample(ctx context.Context) {
	c := w.options.Cluster
	polls := map[string]context.CancelFunc{}
	for before := (placement.Health{}); backoff.Sleep(ctx, tick) == nil; {
		var connected map[string]bool
		if c != nil {
			connected = c.Connected()
		}
		successors := w.advance(connected)
		now := w.Health()
		changed := w.logChanges(before, now)
		if c != nil {
			w.updatePolls(ctx, polls, connected)
			if now.Suspended || before.Suspended {
				c.Suspend(successors)
			}
			if changed {
				c.Changed()
			}
		}
		before = now
	}
}

func (w *Watchdog) advance(connected map[string]bool) (successors []string) {
	disk := diskSample{stall: w.options.Disk.Stall()}
	disk.syncs, disk.syncTime = w.options.Disk.Syncs()
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.failing.IsZero() {
		disk.stall = max(disk.stall, time.Since(w.failing))
	}
	w.state.advance(time.Now(), disk, connected)
	return w.state.successors()
}

// logChanges logs each condition that has begun or ended, and reports whether there was one.
func (w *Watchdog) logChanges(before, now placement.Health) (changed bool) {
	was, is := before.Flags(), now.Flags()
	for i, flag := range is {
		switch {
		case flag == was[i]:
			continue
		case flag.Holds:
			w.options.Log.Warn("health: a condition of this node begins", "condition", flag.Name, "detail", strings.Join(now.Notes(), "; "))
		default:
			w.options.Log.Info("health: a condition of this node ends", "condition", flag.Name)
		}
		changed = true
	}
	return changed
}

// updatePolls keeps one goroutine polling each peer.
func (w *Watchdog) updatePolls(ctx context.Context, polls map[string]context.CancelFunc, peers map[string]bool) {
	for id, stop := range polls {
		if _, member := peers[id]; !member {
			stop()
			delete(polls, id)
		}
	}
	for id := range peers {
		if polls[id] == nil {
			polling, stop := context.WithCancel(ctx)
			polls[id] = stop
			w.running.Go(func() { w.poll(polling, id) })
		}
	}
}

// pollTimeout bounds one poll.
const pollTimeout = time.Second

// poll polls a peer until ctx ends. The pauses are random, or all polls could miss a pause that
// recurs at a fixed rate.
//
// A timeout counts as a slow answer, so a member that was frozen or cut off returns on probation. A
// refused connection does not count, so one that was restarted leads again at once.
func (w *Watchdog) poll(ctx context.Context, peer string) {
	for ctx.Err() == nil {
		w.mu.Lock()
		poll := w.state.pollFor(peer)
		w.mu.Unlock()
		began := time.Now()
		polling, cancel := context.WithTimeout(ctx, pollTimeout)
		vitals, err := w.options.Cluster.Poll(polling, peer, poll)
		cancel()
		took := time.Since(began)
		w.mu.Lock()
		if err == nil {
			w.state.polled(peer, took, &vitals)
		} else if took >= pollTimeout {
			w.state.polled(peer, took, nil)
		}
		w.mu.Unlock()
		if err == nil && vitals.Suspended {
			w.options.Cluster.Resigned(peer)
		}
		_ = backoff.Sleep(ctx, tick/2+rand.N(tick))
	}
}
