package raftnode_test

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/replication/group/grouptest"
	"ursula/core/replication/raftgroup"
	"ursula/core/replication/raftgroup/enginetest"
)

// These tests pin behaviour of hashicorp/raft that shows only in a whole engine. The others are in
// library_test.go.

// Shortening the heartbeat timeout wakes a follower, so an only voter leads before any timer
// expires.
func TestRaftWakesWhenItsTimeoutIsShortened(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a")
		synctest.Wait()
		if !c.Node("a").Leads() {
			t.Error("the only voter waits for its timer")
		}
		c.Close()
	})
}

// What Raft logs for each failed attempt to reach a node is recognised by its text, and logged at
// debug level.
func TestRaftMessagesAboutAbsentNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t)
		c.Start("b", "a", "b", "c")
		var lines bytes.Buffer
		o := enginetest.Defaults(t)
		transport := c.Net.Transport("a", 0)
		o.NodeID, o.Bootstrap, o.Transport, o.Observer = "a", []string{"a", "b", "c"}, transport, &grouptest.Recorder{}
		o.Logger = slog.New(slog.NewTextHandler(&lines, &slog.HandlerOptions{Level: slog.LevelDebug}))
		e, err := raftgroup.Open(o)
		if err != nil {
			t.Fatal(err)
		}
		e.Campaign()
		time.Sleep(5 * time.Second)
		c.Stop("b")
		time.Sleep(time.Minute)
		if err := e.Close(); err != nil {
			t.Fatal(err)
		}
		for _, text := range []string{"failed to heartbeat to", "failed to appendEntries to", "requestVote RPC"} {
			if !strings.Contains(lines.String(), text) {
				t.Errorf("Raft did not log %q", text)
			}
		}
		for line := range strings.Lines(lines.String()) {
			if !strings.Contains(line, "level=DEBUG") {
				t.Errorf("above debug level: %s", line)
			}
		}
	})
}
