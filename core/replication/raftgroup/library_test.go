package raftgroup_test

// These tests pin behaviour of hashicorp/raft that its documentation does not promise. core/replication/group/DESIGN.md lists what depends
// on each.

import (
	"bytes"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"ursula/core/replication/group/grouptest"
	"ursula/core/replication/raftgroup"
	"ursula/core/replication/raftgroup/rafttest"
)

// callLog records calls in their order.
type callLog struct {
	mu    sync.Mutex
	calls []string
}

func (l *callLog) add(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.calls = append(l.calls, fmt.Sprintf(format, args...))
}

// take returns the calls since the last take.
func (l *callLog) take() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	calls := l.calls
	l.calls = nil
	return calls
}

func (l *callLog) want(t *testing.T, want ...string) {
	t.Helper()
	if got := l.take(); !slices.Equal(got, want) {
		t.Errorf("calls are\n%q, want\n%q", got, want)
	}
}

// recordingStable records writes and reads of the candidate, and fails the writes of one key.
type recordingStable struct {
	raft.StableStore
	callLog
	failing string
}

func (s *recordingStable) Get(key []byte) ([]byte, error) {
	s.add("get %s", key)
	return s.StableStore.Get(key)
}

func (s *recordingStable) Set(key, value []byte) error {
	if s.add("set %s=%s", key, value); string(key) == s.failing {
		return errDisk
	}
	return s.StableStore.Set(key, value)
}

func (s *recordingStable) SetUint64(key []byte, value uint64) error {
	if s.add("set %s=%d", key, value); string(key) == s.failing {
		return errDisk
	}
	return s.StableStore.SetUint64(key, value)
}

// bareRaft starts the library by itself, as one of the voters a and b. It never campaigns unless it is told to.
func bareRaft(t *testing.T, transport raft.Transport, stable raft.StableStore, fsm raft.FSM) *raft.Raft {
	t.Helper()
	c := raft.DefaultConfig()
	c.LocalID, c.Logger, c.NoLegacyTelemetry = raft.ServerID(transport.LocalAddr()), hclog.NewNullLogger(), true
	c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = time.Hour, time.Hour, time.Hour
	logs, snapshots := raft.NewInmemStore(), raft.NewInmemSnapshotStore()
	voters := raft.Configuration{Servers: []raft.Server{{ID: "a", Address: "a"}, {ID: "b", Address: "b"}}}
	if err := raft.BootstrapCluster(c, logs, stable, snapshots, transport, voters); err != nil {
		t.Fatal(err)
	}
	r, err := raft.NewRaft(c, fsm, logs, stable, snapshots, transport)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = r.Shutdown().Error() })
	return r
}

// tell gives Raft a message and returns the answer.
func tell(to *rafttest.Transport, message any) any {
	answer := make(chan raft.RPCResponse, 1)
	to.Inject(raft.RPC{Command: message, RespChan: answer})
	return (<-answer).Response
}

func askForVote(to *rafttest.Transport) bool {
	request := &raft.RequestVoteRequest{RPCHeader: headerOf("b"), Term: 2, LastLogTerm: 1, LastLogIndex: 1}
	return tell(to, request).(*raft.RequestVoteResponse).Granted
}

// recordedVoter starts node a, and forgets the calls of its start.
func recordedVoter(t *testing.T, failing string) (*raft.Raft, *rafttest.Transport, *recordingStable) {
	transport, stable := rafttest.New(1).Transport("a", 0), &recordingStable{StableStore: raft.NewInmemStore(), failing: failing}
	r := bareRaft(t, transport, stable, &raft.MockFSM{})
	stable.take()
	return r, transport, stable
}

func TestRaftStableKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, transport, stable := recordedVoter(t, "")
		if !askForVote(transport) {
			t.Error("no vote")
		}
		stable.want(t, "set CurrentTerm=2", "get LastVoteCand", "set LastVoteTerm=2", "set LastVoteCand=b")

		tell(transport, &raft.TimeoutNowRequest{RPCHeader: headerOf("a")})
		synctest.Wait()
		// Nobody answers, so this also shows that TimeoutNow skips the pre-vote.
		stable.want(t, "set CurrentTerm=3", "set LastVoteTerm=3", "set LastVoteCand=a")
	})
}

func TestRaftGrantsNoVoteThatItCouldNotStore(t *testing.T) {
	for _, key := range []string{"LastVoteTerm", "LastVoteCand"} {
		synctest.Test(t, func(t *testing.T) {
			_, transport, stable := recordedVoter(t, key)
			if askForVote(transport) {
				t.Errorf("a vote was granted without %s", key)
			}
			if calls := stable.take(); !strings.HasPrefix(calls[len(calls)-1], "set "+key) {
				t.Errorf("calls after the failure of %s: %q", key, calls)
			}
		})
	}
}

// An observer's filter sees a request for a vote before Raft acts on it, Raft waits for the filter, and no channel is needed.
func TestRaftObservesAVoteRequestFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, transport, stable := recordedVoter(t, "")
		r.RegisterObserver(raft.NewObserver(nil, false, func(o *raft.Observation) bool {
			if request, ok := o.Data.(raft.RequestVoteRequest); ok {
				time.Sleep(time.Second)
				stable.add("request of term %d in term %d", request.Term, r.CurrentTerm())
			}
			return false
		}))
		askForVote(transport)
		stable.want(t, "request of term 2 in term 1", "set CurrentTerm=2", "get LastVoteCand", "set LastVoteTerm=2", "set LastVoteCand=b")
		askForVote(transport)
		stable.want(t, "request of term 2 in term 2", "get LastVoteCand")
	})
}

// An observer that hears of a change of state or leader finds Raft changed already.
func TestRaftObservesChangesAfterMakingThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, transport, _ := recordedVoter(t, "")
		var seen callLog
		r.RegisterObserver(raft.NewObserver(nil, false, func(o *raft.Observation) bool {
			switch o.Data.(type) {
			case raft.LeaderObservation:
				_, id := r.LeaderWithID()
				seen.add("leader %q", id)
			case raft.RaftState:
				seen.add("state %v", r.State())
			}
			return false
		}))
		tell(transport, &raft.AppendEntriesRequest{RPCHeader: headerOf("b"), Term: 2})
		seen.want(t, `leader "b"`)
		tell(transport, &raft.TimeoutNowRequest{RPCHeader: headerOf("a")})
		seen.want(t, `leader ""`, "state Candidate") // before the answer
	})
}

// shortening is a transport that sends only the first entry of each request, and takes its time.
type shortening struct {
	*raft.InmemTransport
	t         *testing.T
	pipelined bool
	sent      atomic.Uint64 // index of the last entry that was sent
	shortened atomic.Int64  // requests, of the kind that is tested
}

func (s *shortening) shorten(request *raft.AppendEntriesRequest, pipelined bool) {
	if len(request.Entries) == 0 {
		return
	}
	time.Sleep(time.Millisecond)
	if len(request.Entries) > 1 && pipelined == s.pipelined {
		s.shortened.Add(1)
	}
	request.Entries = request.Entries[:1]
	if index, last := request.Entries[0].Index, s.sent.Swap(request.Entries[0].Index); last != 0 && index != last+1 {
		s.t.Errorf("entry %d was sent after entry %d", index, last)
	}
}

func (s *shortening) AppendEntries(
	id raft.ServerID, to raft.ServerAddress, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse,
) error {
	s.shorten(request, false)
	return s.InmemTransport.AppendEntries(id, to, request, response)
}

func (s *shortening) AppendEntriesPipeline(id raft.ServerID, to raft.ServerAddress) (raft.AppendPipeline, error) {
	if !s.pipelined {
		return nil, raft.ErrPipelineReplicationNotSupported
	}
	p, err := s.InmemTransport.AppendEntriesPipeline(id, to)
	return shorteningPipeline{p, s}, err
}

type shorteningPipeline struct {
	raft.AppendPipeline
	transport *shortening
}

func (p shorteningPipeline) AppendEntries(request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	p.transport.shorten(request, true)
	return p.AppendPipeline.AppendEntries(request, response)
}

// Raft reads from a request, after the call, how far the follower got. It neither commits nor skips what the transport left out.
func TestRaftContinuesAfterAShortenedRequest(t *testing.T) {
	for _, pipelined := range []bool{false, true} {
		t.Run(fmt.Sprint("pipelined=", pipelined), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				_, a := raft.NewInmemTransport("a")
				_, b := raft.NewInmemTransport("b")
				a.Connect("b", b)
				b.Connect("a", a)
				transport := &shortening{InmemTransport: a, t: t, pipelined: pipelined}
				leader := bareRaft(t, transport, raft.NewInmemStore(), &raft.MockFSM{})
				follower := bareRaft(t, b, raft.NewInmemStore(), &raft.MockFSM{})
				if err := b.TimeoutNow("a", "a", &raft.TimeoutNowRequest{RPCHeader: headerOf("b")}, &raft.TimeoutNowResponse{}); err != nil {
					t.Fatal(err)
				}
				<-leader.LeaderCh()
				time.Sleep(time.Second) // Raft starts a pipeline after its first request has succeeded
				var applied []raft.ApplyFuture
				for range 10 {
					applied = append(applied, leader.Apply([]byte("x"), 0))
				}
				for _, f := range applied {
					if err := f.Error(); err != nil || follower.LastIndex() < f.Index() {
						t.Errorf("entry %d: %v, and the follower has entries up to %d", f.Index(), err, follower.LastIndex())
					}
				}
				if transport.shortened.Load() == 0 {
					t.Error("no request was shortened")
				}
			})
		})
	}
}

// addressFSM answers with the address of an entry's bytes.
type addressFSM struct{ raft.MockFSM }

func (*addressFSM) Apply(entry *raft.Log) any { return &entry.Data[0] }

func TestRaftDoesNotCopyAnEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := rafttest.New(1)
		transport := net.Transport("a", 0)
		leader := bareRaft(t, transport, raft.NewInmemStore(), &addressFSM{})
		bareRaft(t, net.Transport("b", 0), raft.NewInmemStore(), &raft.MockFSM{})
		tell(transport, &raft.TimeoutNowRequest{RPCHeader: headerOf("a")})
		<-leader.LeaderCh()
		entry := []byte("x")
		if f := leader.Apply(entry, 0); f.Error() != nil || f.Response() != &entry[0] {
			t.Errorf("applied %v, %v, want %p", f.Response(), f.Error(), entry)
		}
	})
}

// Shortening the heartbeat timeout wakes a follower, so an only voter leads before any timer expires.
func TestRaftWakesWhenItsTimeoutIsShortened(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, "a")
		synctest.Wait()
		if !c.node("a").Leads() {
			t.Error("the only voter waits for its timer")
		}
		c.close()
	})
}

// What Raft logs for each failed attempt to reach a node is recognised by its text, and logged at debug level.
func TestRaftMessagesAboutAbsentNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.start("b", "a", "b", "c")
		var lines bytes.Buffer
		o := defaults(t)
		transport := c.net.Transport("a", 0)
		o.NodeID, o.Bootstrap, o.Transport, o.Observer = "a", []string{"a", "b", "c"}, transport, &grouptest.Recorder{}
		o.Logger = slog.New(slog.NewTextHandler(&lines, &slog.HandlerOptions{Level: slog.LevelDebug}))
		e, err := raftgroup.Open(o)
		if err != nil {
			t.Fatal(err)
		}
		e.Campaign()
		time.Sleep(5 * time.Second)
		c.stop("b")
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
