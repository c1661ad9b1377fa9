package raftnode_test

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"ursula/core/replication/raftgroup/enginetest"
)

// A snapshot that was overtaken by entries on its way changes nothing: what the
// follower acknowledged since stays in its log. The sender is told that it is there.
func TestAnOvertakenSnapshotIsNotInstalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewTrailing(t, 1, "a", "b", "c")
		c.Create()
		id, leader := c.Leader()
		for range 20 {
			enginetest.Propose(t, leader, *enginetest.Appended("v1/a", "x"))
		}
		c.Compact(id)
		meta, content := newestOf(c, id)
		for range 20 {
			enginetest.Propose(t, leader, *enginetest.Appended("v1/a", "y"))
		}
		want := strings.Repeat("x", 20) + strings.Repeat("y", 20)
		c.Agree(want)
		follower := c.Node(c.Others(id)[0])
		before := follower.View()
		if response, err := install(c, c.Others(id)[0], before.Term, id, meta, content); err != nil || !response.Success {
			t.Errorf("answered %+v, %v", response, err)
		}
		if after := follower.View(); after.Applied < before.Applied || after.Last < before.Last {
			t.Errorf("was at %+v, went back to %+v", before, after)
		}
		c.Agree(want)
		c.Close()
		time.Sleep(time.Minute)
	})
}

// misreadLog fails the next read of the entry at an index.
type misreadLog struct {
	raft.LogStore
	index atomic.Uint64
}

func (l *misreadLog) GetLog(index uint64, entry *raft.Log) error {
	if index != 0 && l.index.CompareAndSwap(index, 0) {
		return syscall.EIO
	}
	return l.LogStore.GetLog(index, entry)
}

// A failed read does not show that a follower lacks the last entry of a snapshot. Only it and the
// leader have later ones.
func TestAFailedReadDoesNotLetAnOldSnapshotReplaceTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t, "a", "b", "c")
		defer time.Sleep(time.Minute)
		defer c.Close()
		c.Stop("b")
		log := &misreadLog{LogStore: c.Nodes["b"].Options.Logs}
		c.Nodes["b"].Options.Logs = log
		c.Restart("b")
		c.Create()
		c.Take("b")
		c.Take("a")
		c.Settle()
		c.Compact("a") // ends with a barrier, which has no outline
		meta, content := newestOf(c, "a")
		c.Stop("c")
		enginetest.Propose(t, c.Node("a"), *enginetest.Appended("v1/a", "x"))
		term := c.Node("a").Term()
		c.Stop("a")
		log.index.Store(meta.Index)
		if _, err := install(c, "b", term, "a", meta, content); !errors.Is(err, syscall.EIO) {
			t.Errorf("the snapshot got %v", err)
		}
		c.Restart("c")
		c.Agree("x")
	})
}

// Each write that fails on a follower makes the leader go back by an entry, until it is before the
// follower's log. A leader that has just restarted cannot take a later snapshot until that follower
// lets it commit.
func TestALeaderFindsTheLogOfAFollowerWithALaterSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewTrailing(t, 1, "a", "b", "c")
		c.Create()
		disk := tighten(c, "b")
		for _, compacting := range []string{"a", "b"} {
			_, leader := c.Leader()
			for range 100 {
				enginetest.Propose(t, leader, *enginetest.Appended("v1/a", compacting))
			}
			c.Settle()
			c.Compact(compacting)
		}
		c.Close()
		disk.full.Store(true)
		c.Restart("a")
		c.Restart("b")
		time.Sleep(time.Minute)
		if disk.refused.Load() < 2 {
			t.Error("the leader did not go back")
		}
		disk.full.Store(false)
		time.Sleep(time.Minute)
		_, leader := c.Leader("a", "b")
		enginetest.Propose(t, leader, *enginetest.Appended("v1/a", "z"))
		c.Agree(strings.Repeat("a", 100) + strings.Repeat("b", 100) + "z")
		c.Close()
	})
}

// A follower's log has only an entry that was never committed, and the leader's snapshot ends where
// the follower's does. The leader can neither go back further nor take a later snapshot, because it
// needs this follower to commit.
func TestALeaderReplacesTheOnlyEntryAfterASnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewTrailing(t, 1, "a", "b", "c")
		c.Create()
		lead(c, "b")
		enginetest.Propose(t, c.Node("b"), *enginetest.Appended("v1/a", "x"))
		c.Settle()
		last := c.Node("b").View().Last
		c.Compact("a")
		c.Stop("c")
		c.Net.Isolate("b")
		if _, err := c.Node("b").Propose(t.Context(), enginetest.Appended("v1/a", "lost")); err == nil {
			t.Fatal("an isolated leader has committed")
		}
		c.Compact("b")
		c.Nodes["c"].Options.Logs = shortLog{c.Nodes["c"].Options.Logs, last}
		c.Restart("c")
		for c.Node("a").View().Last == last { // until it is elected
			time.Sleep(100 * time.Millisecond)
		}
		c.Stop("c")
		c.Net.Delay(50 * time.Millisecond) // otherwise endless attempts would take no time
		c.Net.Heal()
		_, leader := c.Leader("a")
		enginetest.Propose(t, leader, *enginetest.Appended("v1/a", "y"))
		c.Agree("xy")
		c.Close()
	})
}

// A follower has installed a former leader's snapshot, which ends after that of the present leader.
func TestAFollowerWithALaterSnapshotCatchesUp(t *testing.T) {
	onReceiving(t, func(t *testing.T, c *receiving) {
		c.Net.Cut(func(from, to string) bool {
			return from != "elsewhere" && to != "elsewhere" && (from == "b" || to == "b")
		})
		appendMany(t, c.Node("a"), 20) // without a pause, in which b would become a candidate
		c.written += 20
		c.Compact("a")
		c.append(20)
		c.Compact("c")
		meta, content := newestOf(c.Cluster, "c")
		if sent, _ := newestOf(c.Cluster, "a"); sent.Index >= meta.Index {
			t.Fatalf("the leader's snapshot ends at %d, the other one's at %d", sent.Index, meta.Index)
		}
		if response, err := install(c.Cluster, "b", c.Node("a").View().Term, "c", meta, content); err != nil || !response.Success {
			t.Fatalf("answered %+v, %v", response, err)
		}
		c.Net.Heal()
		time.Sleep(time.Minute)
		c.append(1)
		c.wantAll()
	})
}

// damagedSnapshot is a store in which one snapshot cannot be opened.
type damagedSnapshot struct {
	raft.SnapshotStore
	id *atomic.Value
}

func (s damagedSnapshot) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if s.id.Load() == id {
		return nil, nil, errors.New("damaged")
	}
	return s.SnapshotStore.Open(id)
}

// The leader commits with the other follower, so it does not resign.
func TestALeaderReplacesASnapshotThatItCannotSend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewTrailing(t, 1, "a", "b", "c")
		defer c.Close()
		c.Create()
		var damaged atomic.Value
		c.Stop("a")
		c.Nodes["a"].Options.Snapshots = damagedSnapshot{c.Nodes["a"].Options.Snapshots, &damaged}
		leader := c.Restart("a")
		c.Take("a")
		c.Stop("c")
		appendMany(t, leader, 20)
		c.Compact("a")
		meta, _ := newestOf(c, "a")
		damaged.Store(meta.ID)
		appendMany(t, leader, 1)
		wantApplied(t, c.Restart("c"), leader.Applied(), time.Minute)
	})
}

// install sends a snapshot to a node in the name of a leader.
func install(c *enginetest.Cluster, to string, term uint64, leader string, meta *raft.SnapshotMeta, content []byte) (response raft.InstallSnapshotResponse, err error) {
	request := &raft.InstallSnapshotRequest{
		ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(leader), Addr: []byte(leader),
		SnapshotVersion: meta.Version, Term: term, Leader: []byte(leader),
		LastLogIndex: meta.Index, LastLogTerm: meta.Term,
		Configuration:      raft.EncodeConfiguration(meta.Configuration),
		ConfigurationIndex: meta.ConfigurationIndex, Size: int64(len(content)),
	}
	err = c.Net.Transport("elsewhere", 0).InstallSnapshot("", raft.ServerAddress(to), request, &response, bytes.NewReader(content))
	return response, err
}

// newestOf is the newest snapshot of a node.
func newestOf(c *enginetest.Cluster, id string) (*raft.SnapshotMeta, []byte) {
	c.T.Helper()
	store := c.Nodes[id].Options.Snapshots
	list, err := store.List()
	if err != nil || len(list) == 0 {
		c.T.Fatalf("no snapshot: %v", err)
	}
	meta, reader, err := store.Open(list[0].ID)
	if err != nil {
		c.T.Fatal(err)
	}
	defer reader.Close()
	content, err := io.ReadAll(reader)
	if err != nil {
		c.T.Fatal(err)
	}
	return meta, content
}
