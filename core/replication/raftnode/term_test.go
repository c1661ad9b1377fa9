package raftnode_test

import (
	"bytes"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"ursula/core/replication/group/grouptest"
	"ursula/core/replication/raftgroup"
	"ursula/core/replication/raftgroup/enginetest"
	"ursula/core/replication/raftgroup/rafttest"
	"ursula/core/replication/raftnode"
	"ursula/core/storage/raftsnap"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
)

// termlessStore cannot store a term while full is set. Other writes succeed, as when a disk has
// room again a moment later.
type termlessStore struct {
	*raft.InmemStore
	full atomic.Bool
}

func (s *termlessStore) SetUint64(key []byte, value uint64) error {
	if s.full.Load() && string(key) == "CurrentTerm" {
		return errors.New("no space")
	}
	return s.InmemStore.SetUint64(key, value)
}

// fullFollower runs node a of the voters a, b and c. It has acknowledged entry 3 to b in term 2,
// and its disk is full since.
type fullFollower struct {
	*enginetest.Cluster
	store *termlessStore
}

func openFullFollower(t *testing.T) fullFollower {
	snapshots, err := raftsnap.Open(faultfs.New(), "snapshots")
	if err != nil {
		t.Fatal(err)
	}
	f := fullFollower{&enginetest.Cluster{T: t, Net: rafttest.New(1), Nodes: make(map[string]*enginetest.Voter)}, &termlessStore{InmemStore: raft.NewInmemStore()}}
	f.Open(&enginetest.Voter{ID: "a", Options: raftgroup.Options{
		Logs: f.store, Stable: f.store, Snapshots: raftgroup.NewSnapshots(snapshots), Observer: &grouptest.Recorder{},
		Bootstrap: []string{"b", "c", "a"},
	}})
	if err := f.Net.Transport("b", 0).AppendEntries("a", "a", &raft.AppendEntriesRequest{
		RPCHeader: headerOf("b"), Term: 2, PrevLogEntry: 1, PrevLogTerm: 1,
		Entries: []*raft.Log{{Index: 2, Term: 2, Type: raft.LogNoop}, {Index: 3, Term: 2, Type: raft.LogNoop}},
	}, new(raft.AppendEntriesResponse)); err != nil {
		t.Fatal(err)
	}
	f.store.full.Store(true)
	return f
}

// wantDisk checks what peers would be told after a crash and a restart.
func (f fullFollower) wantDisk(want raftgroup.End) {
	f.T.Helper()
	if got, err := raftnode.LogEnd(f.Nodes["a"].Options.Stores()); got != want || err != nil {
		f.T.Errorf("the disk ends at %+v, %v; want %+v", got, err, want)
	}
}

// Peers remember the term of an acknowledgement, and refuse a node that restarts with an earlier
// term or a shorter log.
func TestNoResponseInATermThatIsNotStored(t *testing.T) {
	const term = 3
	appending := func(request raft.AppendEntriesRequest) func(*rafttest.Transport) (bool, error) {
		request.RPCHeader, request.Term = headerOf("c"), term
		return func(c *rafttest.Transport) (bool, error) {
			var response raft.AppendEntriesResponse
			err := c.AppendEntries("a", "a", &request, &response)
			return response.Success, err
		}
	}
	installing := func(index, indexTerm uint64) func(*rafttest.Transport) (bool, error) {
		return func(c *rafttest.Transport) (bool, error) {
			content := bytes.NewBuffer(make([]byte, 8))
			if _, err := stream.NewMachine(0).Freeze().WriteTo(content); err != nil {
				return false, err
			}
			var response raft.InstallSnapshotResponse
			err := c.InstallSnapshot("a", "a", &raft.InstallSnapshotRequest{
				RPCHeader: headerOf("c"), SnapshotVersion: raft.SnapshotVersionMax, Term: term, LastLogIndex: index, LastLogTerm: indexTerm,
				Configuration: raft.EncodeConfiguration(raft.Configuration{}), Size: int64(content.Len()),
			}, &response, content)
			return response.Success, err
		}
	}
	for _, test := range []struct {
		name string
		send func(*rafttest.Transport) (accepted bool, err error)
		last uint64 // last log index once the request is accepted
	}{
		{"heartbeat", appending(raft.AppendEntriesRequest{}), 3},
		{"commit index", appending(raft.AppendEntriesRequest{PrevLogEntry: 3, PrevLogTerm: 2, LeaderCommitIndex: 3}), 3},
		{"repeated entry", appending(raft.AppendEntriesRequest{
			PrevLogEntry: 1, PrevLogTerm: 1, Entries: []*raft.Log{{Index: 2, Term: 2, Type: raft.LogNoop}},
		}), 3},
		{"new entry", appending(raft.AppendEntriesRequest{
			PrevLogEntry: 3, PrevLogTerm: 2, Entries: []*raft.Log{{Index: 4, Term: term, Type: raft.LogNoop}},
		}), 4},
		{"conflicting entry", appending(raft.AppendEntriesRequest{
			PrevLogEntry: 1, PrevLogTerm: 1, Entries: []*raft.Log{{Index: 2, Term: term, Type: raft.LogNoop}},
		}), 2},
		{"snapshot that the log holds", installing(2, 2), 3},
		{"conflicting snapshot", installing(2, term), 2},
		{"vote", func(c *rafttest.Transport) (bool, error) {
			var response raft.RequestVoteResponse
			err := c.RequestVote("a", "a", &raft.RequestVoteRequest{
				RPCHeader: headerOf("c"), Term: term, LastLogTerm: 2, LastLogIndex: 3, LeadershipTransfer: true,
			}, &response)
			return response.Granted, err
		}, 3},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := openFullFollower(t)
				defer f.Close()
				c := f.Net.Transport("c", 0)
				if accepted, err := test.send(c); err == nil {
					t.Errorf("a response in a term that is not stored; accepted: %t", accepted)
				}
				f.wantDisk(raftgroup.End{Term: 2, Index: 3})

				f.store.full.Store(false)
				if accepted, err := test.send(c); !accepted || err != nil {
					t.Errorf("with room on the disk: accepted %t, %v", accepted, err)
				}
				f.wantDisk(raftgroup.End{Term: term, Index: test.last})
			})
		})
	}
}

// Raft asks the voters before it in the configuration, and only then stores its own vote.
func TestNoCampaignInATermThatIsNotStored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := openFullFollower(t)
		defer f.Close()
		b := f.Net.Transport("b", 0)
		f.Node("a").Campaign()
		select {
		case rpc := <-b.Consumer():
			t.Errorf("b got %+v", rpc.Command)
		case <-time.After(time.Millisecond):
		}
		if got := f.Node("a").CurrentTerm(); got != 3 {
			t.Errorf("the node is in term %d, so it did not campaign", got)
		}
	})
}

// A node needs compaction to make room for the term.
func TestCompactionNeedsNoStoredTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := openFullFollower(t)
		defer f.Close()
		_ = f.Net.Transport("c", 0).AppendEntries("a", "a", &raft.AppendEntriesRequest{
			RPCHeader: headerOf("c"), Term: 3, PrevLogEntry: 3, PrevLogTerm: 2, LeaderCommitIndex: 3,
		}, new(raft.AppendEntriesResponse))
		synctest.Wait()
		if err := f.Node("a").Compact(t.Context()); err != nil {
			t.Fatal(err)
		}
		if first, _ := f.store.FirstIndex(); first == 1 {
			t.Error("the log still begins with its first entry")
		}
	})
}

// fastHeartbeats is a transport that keeps Raft's handler of heartbeats for the test.
type fastHeartbeats struct {
	*rafttest.Transport
	handle func(raft.RPC)
}

func (f *fastHeartbeats) SetHeartbeatHandler(handle func(raft.RPC)) { f.handle = handle }

func (f *fastHeartbeats) confirms(term uint64) bool {
	answer := make(chan raft.RPCResponse, 1)
	f.handle(raft.RPC{Command: &raft.AppendEntriesRequest{RPCHeader: headerOf("b"), Term: term}, RespChan: answer})
	response, _ := (<-answer).Response.(*raft.AppendEntriesResponse)
	return response != nil && response.Success
}

// A heartbeat finds a new candidate, and is delayed before it assigns its term. The main loop goes
// on to later terms.
func TestAHeartbeatDoesNotLowerTheTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := enginetest.NewCluster(t)
		defer c.Close()
		transport := new(fastHeartbeats)
		a := c.Open(&enginetest.Voter{
			ID: "a", Options: raftgroup.Options{Observer: &grouptest.Recorder{}, Bootstrap: []string{"a", "b", "c"}},
			Wrap: func(inner *rafttest.Transport) raftgroup.Transport { transport.Transport = inner; return transport },
		})
		tell(transport.Transport, &raft.AppendEntriesRequest{RPCHeader: headerOf("b"), Term: 2})
		if !transport.confirms(2) || transport.confirms(3) {
			t.Fatal("only heartbeats of the current term may bypass the main loop")
		}

		campaign, heartbeat := make(chan struct{}), make(chan struct{})
		a.Observe(func(data any) {
			switch data {
			case raft.Candidate:
				<-campaign
			case raft.Follower:
				<-heartbeat
			}
		})
		a.Campaign()
		synctest.Wait()
		go transport.confirms(2)
		synctest.Wait()
		close(campaign)
		go tell(transport.Transport, &raft.RequestVoteRequest{RPCHeader: headerOf("c"), Term: 4, LastLogTerm: 1, LastLogIndex: 1, LeadershipTransfer: true})
		synctest.Wait()
		close(heartbeat)
		synctest.Wait()
		if term := a.CurrentTerm(); term != 4 {
			t.Errorf("the term is %d after a vote in term 4", term)
		}
		if transport.confirms(2) {
			t.Error("the deposed leader is confirmed")
		}
	})
}
