package node

import (
	"bytes"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/storage/vfs/faultfs"
	"ursula/integration/lib/testtier"
)

// logRecorder keeps what a node logs about clocks.
type logRecorder struct {
	mu   sync.Mutex
	text bytes.Buffer
}

// Write implements io.Writer.
func (j *logRecorder) Write(line []byte) (int, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if bytes.Contains(line, []byte("clock")) {
		j.text.Write(line)
	}
	return len(line), nil
}

// wantLogged checks what was logged since the last call, and that the node counts as many jumps.
func (j *logRecorder) wantLogged(t *testing.T, n *Node, jumps uint64, want ...string) {
	t.Helper()
	time.Sleep(5 * time.Minute)
	// A checkpoint is due at this instant, and must not be stamped by the next clock.
	synctest.Wait()
	j.mu.Lock()
	defer j.mu.Unlock()
	lines := strings.Split(strings.TrimSpace(j.text.String()), "\n")
	j.text.Reset()
	if len(want) == 0 {
		want = []string{""}
	}
	if len(lines) != len(want) || n.Stats().ClockJumps != jumps {
		t.Fatalf("%d jumps, want %d, and logged\n%s", n.Stats().ClockJumps, jumps, strings.Join(lines, "\n"))
	}
	for i := range want {
		if !strings.Contains(lines[i], want[i]) {
			t.Errorf("logged %s, want %s", lines[i], want[i])
		}
	}
}

// A clock that jumps is told of once, and so is its correction, also over a restart.
func TestAClockThatJumpsIsToldOf(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, clock := forgiving(t, faultfs.New(), RaftWAL)
		var log logRecorder
		o.Logger = slog.New(slog.NewTextHandler(&log, nil))
		n := open(t, o)
		mustCreate(t, n, living("v1/a", time.Hour))
		clock.set(20 * time.Second)
		log.wantLogged(t, n, 0)
		clock.set(72 * time.Hour)
		log.wantLogged(t, n, 1, `msg="clock jumped" by=71h59m40s`)
		clock.set(0)
		log.wantLogged(t, n, 2, `msg="clock jumped" by=-72h0m0s`)
		closeNode(t, n)

		clock.set(72 * time.Hour)
		n = open(t, o)
		log.wantLogged(t, n, 1, "streams=1 since=72h")
		closeNode(t, n)

		clock.set(0)
		n = open(t, o)
		log.wantLogged(t, n, 1, `msg="clock is behind the newest change" by=71h`)
		wantContent(t, n, "v1/a", "v1/a")
		closeNode(t, n)
	})
}

// Members notice when the clock of one that leads differs from theirs.
func TestClocksThatDifferAreToldOf(t *testing.T) {
	testtier.Slow(t)
	testtier.Large(t)
	var logs [3]logRecorder
	observed := func(c *trio) {
		c.peers[2].set(2 * time.Hour)
		c.tune = func(o *Options) {
			for i, p := range c.peers {
				if p.disk == o.FS {
					o.Logger = slog.New(slog.NewTextHandler(&logs[i], nil))
				}
			}
		}
	}
	onTrio(t, observed, func(t *testing.T, c *trio) {
		mustCreate(t, c.peers[0].Node, creation("v1/a", octets))
		c.move("v1/a", c.peers[2])
		mustAppend(t, c.peers[0].Node, addition("v1/a", octets, []byte("x")))
		for _, p := range c.peers {
			if _, err := p.Head(t.Context(), "v1/a"); err != nil {
				t.Error(err)
			}
		}
		logs[0].wantLogged(t, c.peers[0].Node, 1, `msg="another node's clock differs" node=c ahead=2h0m0s`)
		logs[0].wantLogged(t, c.peers[0].Node, 1)
	})
}
