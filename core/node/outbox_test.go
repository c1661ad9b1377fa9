package node

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/replication/group"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// commitTime is the time between two commits of a metered engine.
const commitTime = 10 * time.Millisecond

// meter makes commands wait for the next multiple of commitTime, and counts those that wait
// together as one commit.
type meter struct {
	mu      sync.Mutex
	commits map[meteredCommit]bool
	// hangs, if set, selects the commands that time out without effect.
	hangs atomic.Pointer[func(*stream.Command) bool]
}

type meteredCommit struct {
	op stream.Op
	at int64
}

type metered struct {
	group.Engine
	*meter
}

func (e metered) Propose(ctx context.Context, c *stream.Command) (stream.Result, error) {
	if hangs := e.hangs.Load(); hangs != nil && (*hangs)(c) {
		select {
		case <-ctx.Done():
		case <-time.After(time.Minute):
		}
		return stream.Result{}, errInterrupted
	}
	at := time.Now().Truncate(commitTime).Add(commitTime)
	time.Sleep(time.Until(at))
	e.mu.Lock()
	e.commits[meteredCommit{c.Op, at.UnixNano()}] = true
	e.mu.Unlock()
	return e.Engine.Propose(ctx, c)
}

func (m *meter) count(op stream.Op) (commits int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for c := range m.commits {
		if c.op == op {
			commits++
		}
	}
	return commits
}

func onMetered(t *testing.T, test func(t *testing.T, n *Node, m *meter)) {
	synctest.Test(t, func(t *testing.T) {
		m, o := &meter{commits: make(map[meteredCommit]bool)}, small(t, faultfs.New(), RaftWAL)
		o.CacheStreams, o.SegmentBytes, o.JournalBytes, o.ExpiryGrace = 100_000, 4<<20, 64<<20, 0
		o.wrapEngine = func(e group.Engine) group.Engine { return metered{e, m} }
		n := open(t, o)
		// The first round of the fork driver would resume the forks that a test leaves pending.
		settled()
		test(t, n, m)
		closeNode(t, n)
	})
}

// proposeForks applies steps to each of a number of forks in group 1. It bypasses the meter and the
// source, which need not exist.
func proposeForks(t *testing.T, n *Node, source stream.Name, sourceID uint64, forks int, expiry stream.Expiry, steps ...stream.Op) {
	engine := n.groups.Get(1).Engine.(metered).Engine
	var all sync.WaitGroup
	for i := range forks {
		ref := fmt.Sprintf("%s-%d-", source[len("v1/"):], i)
		all.Go(func() {
			for _, op := range steps {
				c := &stream.Command{Op: op, Now: time.Now().UnixMilli(), Name: inGroup(n, 1, ref), Ref: ref}
				if op == stream.OpCreate {
					c.Expiry, c.Fork = expiry, &stream.Fork{Source: source, SourceID: sourceID, Ref: ref}
				}
				if r, err := engine.Propose(t.Context(), c); errors.Join(err, r.Err) != nil {
					t.Errorf("op %d: %v, %v", op, err, r.Err)
				}
			}
		})
	}
	all.Wait()
}

func queueReleases(t *testing.T, n *Node, source stream.Name, forks int) {
	proposeForks(t, n, source, 1, forks, stream.Forever(), stream.OpCreate, stream.OpAbandon)
}

func queuedReleases(n *Node) (releases int) {
	n.groups.Get(1).View(func(m *stream.Machine) { releases = len(m.Releases()) })
	return releases
}

func TestReleasesShareCommits(t *testing.T) {
	for _, forks := range []int{120, 1200} {
		onMetered(t, func(t *testing.T, n *Node, m *meter) {
			queueReleases(t, n, inGroup(n, 0, "source"), forks)
			wantEmpty(t, n)
			commits := m.count(stream.OpRelease) + m.count(stream.OpSettle)
			if t.Logf("%d releases take %d commits", forks, commits); commits > 6+forks/400 {
				t.Fail()
			}
		})
	}
}

func TestAnUnavailableSourceDelaysNoOtherRelease(t *testing.T) {
	onMetered(t, func(t *testing.T, n *Node, m *meter) {
		const stuck = 1100 // more than a batch
		down, up := inGroup(n, 0, "down"), inGroup(n, 2, "up")
		var attempts atomic.Int64
		m.hangs.Store(new(func(c *stream.Command) bool { return c.Name == down && attempts.Add(1) > 0 }))
		queueReleases(t, n, down, stuck)
		for range 2 { // the second round comes during a retry
			queueReleases(t, n, up, 100)
			if settled(); queuedReleases(n) != stuck {
				t.Fatalf("%d releases are left, and %d are for the unavailable group", queuedReleases(n), stuck)
			}
			time.Sleep(time.Minute)
		}
		if attempts.Load() > 3 {
			t.Errorf("%d commands went to the unavailable group", attempts.Load())
		}
		m.hangs.Store(nil)
		time.Sleep(time.Minute)
		wantEmpty(t, n)
	})
}

func TestExpiryWaitsForTheOutbox(t *testing.T) {
	testtier.Slow(t)
	onMetered(t, func(t *testing.T, n *Node, m *meter) {
		most := 0
		m.hangs.Store(new(func(c *stream.Command) bool {
			if c.Op == stream.OpSettle {
				time.Sleep(900 * time.Millisecond)
			}
			return false
		}))
		expiry := stream.Forever()
		expiry.ExpiresAt = time.Now().Add(time.Minute).UnixMilli()
		proposeForks(t, n, inGroup(n, 0, "source"), 1, 3*expireAtOnce+100, expiry, stream.OpCreate, stream.OpActivate)
		time.Sleep(time.Minute)
		for range 20 {
			time.Sleep(250 * time.Millisecond)
			most = max(most, queuedReleases(n))
		}
		if most == 0 || most > 3*expireAtOnce {
			t.Errorf("the outbox had up to %d entries", most)
		}
		wantEmpty(t, n)
	})
}

func TestInterruptedForksShareCommits(t *testing.T) {
	for _, forks := range []int{30, 300} {
		onMetered(t, func(t *testing.T, n *Node, m *meter) {
			source := inGroup(n, 0, "source")
			mustCreate(t, n, creation(source, octets))
			info, err := n.Head(t.Context(), source)
			if err != nil {
				t.Fatal(err)
			}
			proposeForks(t, n, source, info.ID, forks, stream.Forever(), stream.OpCreate)
			settled()
			n.groups.Get(1).View(func(m *stream.Machine) {
				if m.HasPendingForks() || m.Streams() != forks {
					t.Errorf("%d of %d forks are pending", len(m.PendingForks()), m.Streams())
				}
			})
			commits := m.count(stream.OpRetain) + m.count(stream.OpActivate)
			if t.Logf("%d forks take %d commits", forks, commits); commits > 2+forks/20 {
				t.Fail()
			}
		})
	}
}

// TestWaitingReleasesRefuseNoWrite deletes many forks while the group of their source is down.
func TestWaitingReleasesRefuseNoWrite(t *testing.T) {
	onMetered(t, func(t *testing.T, n *Node, m *meter) {
		down, other := inGroup(n, 0, "down"), creation(inGroup(n, 2, "other"), octets)
		m.hangs.Store(new(func(c *stream.Command) bool { return c.Name == down }))
		n.memory.maxExcess.Store(32 << 10)
		queueReleases(t, n, down, 500)
		other.Data = []byte("a")
		mustCreate(t, n, other)
		m.hangs.Store(nil)
	})
}
