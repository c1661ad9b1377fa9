package raftnode_test

// These tests pin behaviour of hashicorp/raft that its documentation does not promise. What depends
// on each is listed in docs/internals/decisions/0041-undocumented-behaviour-of-raft.md.

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"ursula/core/replication/raftgroup/rafttest"
	"ursula/core/storage/journal"
	"ursula/core/storage/raftlog"
	"ursula/core/storage/vfs/faultfs"
)

var errDisk = errors.New("the disk has failed")

func headerOf(id string) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(id), Addr: []byte(id)}
}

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

// bareRaft starts the library by itself, as one of the voters a and b. It never campaigns unless it
// is told to.
func bareRaft(t *testing.T, transport raft.Transport, stable raft.StableStore, fsm raft.FSM) *raft.Raft {
	t.Helper()
	return bareRaftOn(t, transport, stable, fsm, raft.NewInmemStore(), raft.NewInmemSnapshotStore())
}

func bareRaftOn(t *testing.T, transport raft.Transport, stable raft.StableStore, fsm raft.FSM, logs raft.LogStore, snapshots raft.SnapshotStore) *raft.Raft {
	t.Helper()
	c := raft.DefaultConfig()
	c.LocalID, c.Logger, c.NoLegacyTelemetry = raft.ServerID(transport.LocalAddr()), hclog.NewNullLogger(), true
	c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = time.Hour, time.Hour, time.Hour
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

// An observer's filter sees a request for a vote before Raft acts on it, Raft waits for the filter,
// and no channel is needed.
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

// Raft reads from a request, after the call, how far the follower got. It neither commits nor skips
// what the transport left out.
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
				// Raft starts a pipeline after its first request has succeeded.
				time.Sleep(time.Second)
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

// bareLeader starts the voters a and b, and makes a the leader. Its own log and state machine are
// the given ones.
func bareLeader(t *testing.T, logs raft.LogStore, snapshots raft.SnapshotStore, fsm raft.FSM) (leader, follower *raft.Raft) {
	net := rafttest.New(1)
	transport := net.Transport("a", 0)
	leader = bareRaftOn(t, transport, raft.NewInmemStore(), fsm, logs, snapshots)
	follower = bareRaft(t, net.Transport("b", 0), raft.NewInmemStore(), &raft.MockFSM{})
	tell(transport, &raft.TimeoutNowRequest{RPCHeader: headerOf("a")})
	<-leader.LeaderCh()
	synctest.Wait()
	return leader, follower
}

// watchedLog calls a function before each write, and fails with its error.
type watchedLog struct {
	raft.LogStore
	before func([]*raft.Log) error
}

func (l *watchedLog) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

func (l *watchedLog) StoreLogs(entries []*raft.Log) error {
	if l.before != nil {
		if err := l.before(entries); err != nil {
			return err
		}
	}
	return l.LogStore.StoreLogs(entries)
}

// A leader stores a configuration entry by itself. If that fails it steps down, but adopts the
// configuration.
func TestRaftAdoptsAConfigurationThatItCouldNotStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		logs := &watchedLog{LogStore: raft.NewInmemStore()}
		leader, _ := bareLeader(t, logs, raft.NewInmemSnapshotStore(), &raft.MockFSM{})
		var seen callLog
		logs.before = func(entries []*raft.Log) error {
			seen.add("%d %v as %v", len(entries), entries[0].Type, leader.State())
			return errDisk
		}
		if err := leader.RemoveServer("b", 0, 0).Error(); !errors.Is(err, errDisk) {
			t.Fatal(err)
		}
		synctest.Wait()
		seen.want(t, "1 LogConfiguration as Leader")
		if servers := leader.GetConfiguration().Configuration().Servers; len(servers) != 1 || leader.State() != raft.Follower {
			t.Errorf("%v with the servers %v", leader.State(), servers)
		}
	})
}

// While a leader stores an entry, it has neither sent it nor counted itself, and its configuration
// can be read.
func TestRaftStoresAnEntryBeforeItSendsIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		logs := &watchedLog{LogStore: raft.NewInmemStore()}
		leader, follower := bareLeader(t, logs, raft.NewInmemSnapshotStore(), &raft.MockFSM{})
		logs.before = func(entries []*raft.Log) error {
			time.Sleep(time.Minute)
			if index := entries[0].Index; follower.LastIndex() >= index || leader.CommitIndex() >= index {
				t.Errorf("entry %d is sent or committed before it is stored", index)
			}
			return leader.GetConfiguration().Error()
		}
		if err := leader.Apply([]byte("x"), 0).Error(); err != nil {
			t.Error(err)
		}
	})
}

// Adding a learner again writes a configuration, whose index a later change can require. Each has a
// slice of its own.
func TestRaftWritesAnUnchangedConfiguration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader, _ := bareLeader(t, raft.NewInmemStore(), raft.NewInmemSnapshotStore(), &raft.MockFSM{})
		add := func() (uint64, *raft.Server) {
			f := leader.AddNonvoter("c", "c", 0, 0)
			if err := f.Error(); err != nil {
				t.Fatal(err)
			}
			return f.Index(), &leader.GetConfiguration().Configuration().Servers[0]
		}
		first, before := add()
		second, after := add()
		if second <= first || before == after {
			t.Errorf("indexes %d and %d, slices %p and %p", first, second, before, after)
		}
		if leader.AddVoter("c", "c", first, 0).Error() == nil {
			t.Error("a promotion for the earlier configuration succeeded")
		}
	})
}

// watchedStable calls a function before it stores a number.
type watchedStable struct {
	raft.StableStore
	before func(key string, value uint64)
}

func (s *watchedStable) SetUint64(key []byte, value uint64) error {
	s.before(string(key), value)
	return s.StableStore.SetUint64(key, value)
}

// That also holds for the first term of a new group and its first entry, and for the term that Raft
// starts with.
func TestRaftStoresATermBeforeItUsesIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var seen callLog
		var started atomic.Pointer[raft.Raft]
		logs := &watchedLog{raft.NewInmemStore(), func(entries []*raft.Log) error {
			seen.add("entry %d", entries[0].Index)
			return nil
		}}
		stable := &watchedStable{raft.NewInmemStore(), func(key string, value uint64) {
			if r := started.Load(); r == nil {
				seen.add("%s=%d", key, value)
			} else if key == "CurrentTerm" {
				seen.add("%d after %d", value, r.CurrentTerm())
			}
		}}
		transport := rafttest.New(1).Transport("a", 0)
		started.Store(bareRaftOn(t, transport, stable, &raft.MockFSM{}, logs, raft.NewInmemSnapshotStore()))
		seen.want(t, "CurrentTerm=1", "entry 1", "CurrentTerm=1")
		askForVote(transport)
		tell(transport, &raft.AppendEntriesRequest{RPCHeader: headerOf("b"), Term: 3})
		tell(transport, &raft.TimeoutNowRequest{RPCHeader: headerOf("a")})
		synctest.Wait()
		seen.want(t, "2 after 1", "3 after 2", "4 after 3")
	})
}

// Raft reads the last vote before it votes, and accepts the error of a missing key only by its
// text.
func TestRaftKnowsAMissingKeyByItsText(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		logs, err := raftlog.Open(journal.Options{FS: faultfs.New(), Dir: "journal", Shards: 1, SegmentBytes: 256 << 10, OnFatal: func(err error) { t.Error(err) }})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := logs.Close(); err != nil {
				t.Error(err)
			}
		})
		transport := rafttest.New(1).Transport("a", 0)
		bareRaft(t, transport, logs.Log(0), &raft.MockFSM{})
		if !askForVote(transport) {
			t.Error("no first vote")
		}
	})
}

// datalessLog returns commands without their data.
type datalessLog struct{ raft.LogStore }

func (l datalessLog) GetLog(index uint64, entry *raft.Log) error {
	err := l.LogStore.GetLog(index, entry)
	if entry.Type == raft.LogCommand {
		entry.Data = nil
	}
	return err
}

// Raft passes what GetLog returns to the transport and to the state machine, and does not look at a
// command's data.
func TestRaftIgnoresTheDataOfCommands(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net, fsm, received := rafttest.New(1), &raft.MockFSM{}, raft.NewInmemStore()
		transport := net.Transport("a", 0)
		leader := bareRaftOn(t, transport, raft.NewInmemStore(), &raft.MockFSM{}, datalessLog{raft.NewInmemStore()}, raft.NewInmemSnapshotStore())
		bareRaftOn(t, net.Transport("b", 0), raft.NewInmemStore(), fsm, received, raft.NewInmemSnapshotStore())
		tell(transport, &raft.TimeoutNowRequest{RPCHeader: headerOf("a")})
		<-leader.LeaderCh()
		if err := leader.Apply([]byte("x"), 0).Error(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if applied := fsm.Logs(); len(applied) != 1 || applied[0] != nil {
			t.Errorf("the follower applied %q", applied)
		}
	})
}

// markedSnapshots is a snapshot store and a state machine that records what happens to a sink.
type markedSnapshots struct {
	raft.SnapshotStore
	raft.MockFSM
	callLog
}

type markedSink struct {
	raft.SnapshotSink
	store *markedSnapshots
}

func (s *markedSnapshots) Create(v raft.SnapshotVersion, index, term uint64, c raft.Configuration, at uint64, t raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.SnapshotStore.Create(v, index, term, c, at, t)
	return markedSink{sink, s}, err
}

func (s *markedSnapshots) Snapshot() (raft.FSMSnapshot, error) { return s, nil }
func (s *markedSnapshots) Release()                            {}

func (s *markedSnapshots) Persist(sink raft.SnapshotSink) error {
	s.add("persist to %T", sink)
	return nil
}

func (s markedSink) Close() error {
	s.store.add("close")
	return s.SnapshotSink.Close()
}

// Persist gets the store's own sink, and Raft closes it afterwards.
func TestRaftDoesNotWrapASink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		snapshots := &markedSnapshots{SnapshotStore: raft.NewInmemSnapshotStore()}
		leader, _ := bareLeader(t, raft.NewInmemStore(), snapshots, snapshots)
		if err := errors.Join(leader.Apply([]byte("x"), 0).Error(), leader.Snapshot().Error()); err != nil {
			t.Fatal(err)
		}
		snapshots.want(t, "persist to raftnode_test.markedSink", "close")
	})
}

// futureless is a transport whose pipelines return no futures. It counts requests by their shape.
type futureless struct {
	*raft.InmemTransport
	heartbeats, pipelined atomic.Int64
}

func (f *futureless) AppendEntries(
	id raft.ServerID, to raft.ServerAddress, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse,
) error {
	if request.PrevLogEntry == 0 && request.PrevLogTerm == 0 && len(request.Entries) == 0 && request.LeaderCommitIndex == 0 {
		f.heartbeats.Add(1)
	}
	return f.InmemTransport.AppendEntries(id, to, request, response)
}

func (f *futureless) AppendEntriesPipeline(id raft.ServerID, to raft.ServerAddress) (raft.AppendPipeline, error) {
	p, err := f.InmemTransport.AppendEntriesPipeline(id, to)
	return futurelessPipeline{p, f}, err
}

type futurelessPipeline struct {
	raft.AppendPipeline
	transport *futureless
}

func (p futurelessPipeline) AppendEntries(request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	p.transport.pipelined.Add(1)
	_, err := p.AppendPipeline.AppendEntries(request, response)
	return nil, err
}

// Raft takes a pipeline's answers only from its Consumer. Heartbeats bypass the pipeline, and name
// no index.
func TestRaftsPipelinesAndHeartbeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, a := raft.NewInmemTransport("a")
		_, b := raft.NewInmemTransport("b")
		a.Connect("b", b)
		b.Connect("a", a)
		transport := &futureless{InmemTransport: a}
		leader := bareRaft(t, transport, raft.NewInmemStore(), &raft.MockFSM{})
		bareRaft(t, b, raft.NewInmemStore(), &raft.MockFSM{})
		if err := b.TimeoutNow("a", "a", &raft.TimeoutNowRequest{RPCHeader: headerOf("b")}, &raft.TimeoutNowResponse{}); err != nil {
			t.Fatal(err)
		}
		<-leader.LeaderCh()
		time.Sleep(time.Second)
		if err := leader.Apply([]byte("x"), 0).Error(); err != nil || transport.pipelined.Load() == 0 {
			t.Errorf("%v after %d pipelined requests", err, transport.pipelined.Load())
		}
		// VerifyLeader sends a heartbeat at once.
		if err := leader.VerifyLeader().Error(); err != nil || transport.heartbeats.Load() == 0 {
			t.Errorf("%v after %d heartbeats", err, transport.heartbeats.Load())
		}
	})
}
