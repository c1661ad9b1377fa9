package rafttransport_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"ursula/infra/rpc/rafttransport"
	"ursula/infra/rpc/transport"
)

// follow answers whatever comes to a group, as a follower in the term of each
// request, until the group is closed.
func follow(g *rafttransport.Group, done <-chan struct{}) {
	for {
		select {
		case rpc := <-g.Consumer():
			switch r := rpc.Command.(type) {
			case *raft.AppendEntriesRequest:
				rpc.Respond(&raft.AppendEntriesResponse{Term: r.Term, LastLog: r.PrevLogEntry, Success: true}, nil)
			case *raft.RequestVoteRequest:
				var err error
				if r.Term == 0 {
					err = errors.New("no")
				}
				rpc.Respond(&raft.RequestVoteResponse{Term: r.Term, Granted: true}, err)
			case *raft.RequestPreVoteRequest:
				rpc.Respond(&raft.RequestPreVoteResponse{Term: r.Term, Granted: true}, nil)
			default:
				rpc.Respond(nil, errors.New("no"))
			}
		case <-done:
			return
		}
	}
}

func followUntilTheEnd(t *testing.T, g *rafttransport.Group) {
	done := make(chan struct{})
	t.Cleanup(func() { close(done) })
	go follow(g, done)
}

func TestVotesAndErrorsReachThePeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one, two := pair(t)
		followUntilTheEnd(t, two.Group(7))
		g := one.Group(7)
		var vote raft.RequestVoteResponse
		if err := g.RequestVote("2", "2", &raft.RequestVoteRequest{RPCHeader: header("1"), Term: 3}, &vote); err != nil || !vote.Granted || vote.Term != 3 {
			t.Errorf("vote %+v, %v", vote, err)
		}
		var pre raft.RequestPreVoteResponse
		if err := g.RequestPreVote("2", "2", &raft.RequestPreVoteRequest{RPCHeader: header("1"), Term: 4}, &pre); err != nil || !pre.Granted || pre.Term != 4 {
			t.Errorf("pre-vote %+v, %v", pre, err)
		}
		err := g.RequestVote("2", "2", &raft.RequestVoteRequest{RPCHeader: header("1")}, &vote)
		if remote := (*transport.RemoteError)(nil); !errors.As(err, &remote) || remote.Text != "no" || remote.Peer != "2" {
			t.Errorf("a vote of no term: %v", err)
		}
		err = one.Group(8).AppendEntries("2", "2", beat("1", 1), &raft.AppendEntriesResponse{})
		if remote := (*transport.RemoteError)(nil); !errors.As(err, &remote) {
			t.Errorf("a group that the peer lacks: %v", err)
		}
	})
}

// A peer that is to take over may have been stopped.
func TestTimeoutNowArrivesAndWaitsForNoAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one, two := pair(t)
		g, began := two.Group(7), time.Now()
		err := one.Group(7).TimeoutNow("2", "2", &raft.TimeoutNowRequest{RPCHeader: header("1")}, nil)
		if err != nil || time.Since(began) > 0 {
			t.Errorf("it returned %v after %v", err, time.Since(began))
		}
		rpc := <-g.Consumer()
		if _, ok := rpc.Command.(*raft.TimeoutNowRequest); !ok {
			t.Errorf("%T arrived", rpc.Command)
		}
		rpc.Respond(&raft.TimeoutNowResponse{}, nil) // dropped by the other side
	})
}

// TestAStuckGroupDoesNotDelayAnother: nobody reads group 1's queue.
func TestAStuckGroupDoesNotDelayAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one, two := pair(t)
		two.Group(1)
		followUntilTheEnd(t, two.Group(2))
		for _, requests := range []uint64{32, 32, 1} { // pipelines, for a queue of 64
			p, err := one.Group(1).AppendEntriesPipeline("2", "2")
			if err != nil {
				t.Fatal(err)
			}
			for i := range requests {
				if _, err := p.AppendEntries(entries("1", i+2), new(raft.AppendEntriesResponse)); err != nil {
					t.Fatal(err)
				}
			}
			synctest.Wait()
			if requests > 1 {
				continue
			}
			_, err = p.AppendEntries(entries("1", 3), new(raft.AppendEntriesResponse))
			if !errors.Is(err, transport.ErrBusy) || !errors.Is(err, transport.ErrUnreachable) || len(p.Consumer()) > 0 {
				t.Errorf("after a refusal: %v, and %d answers for Raft", err, len(p.Consumer()))
			}
		}
		if queued := len(two.Group(1).Consumer()); queued != 64 {
			t.Errorf("%d requests are queued", queued)
		}
		var resp raft.AppendEntriesResponse
		if err := one.Group(2).AppendEntries("2", "2", entries("1", 9), &resp); err != nil || resp.LastLog != 8 {
			t.Errorf("the other group: %+v, %v", resp, err)
		}
	})
}

// TestAStuckGroupKeepsNoRepetitions: the leader sends its entries again after each timeout.
func TestAStuckGroupKeepsNoRepetitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one, two := pair(t)
		stuck := two.Group(1)
		var err error
		for range 10 {
			err = one.Group(1).AppendEntries("2", "2", entries("1", 2), new(raft.AppendEntriesResponse))
		}
		if queued := len(stuck.Consumer()); queued > 2 || !errors.Is(err, transport.ErrBusy) {
			t.Errorf("%d requests are queued; the last one got %v", queued, err)
		}
		followUntilTheEnd(t, stuck)
		synctest.Wait()
		if err := one.Group(1).AppendEntries("2", "2", entries("1", 2), new(raft.AppendEntriesResponse)); err != nil {
			t.Errorf("when the group goes on: %v", err)
		}
	})
}

// TestAHeartbeatOfANewTermGoesToTheMainLoop: it writes to the stable store.
func TestAHeartbeatOfANewTermGoesToTheMainLoop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one, two := pair(t)
		fast, looped, loop := 0, 0, make(chan struct{})
		g := two.Group(7)
		g.SetHeartbeatHandler(func(rpc raft.RPC) {
			fast++
			rpc.Respond(&raft.AppendEntriesResponse{Term: rpc.Command.(*raft.AppendEntriesRequest).Term, Success: true}, nil)
		})
		go func() {
			for rpc := range g.Consumer() {
				select {
				case <-loop:
					return
				default:
				}
				looped++
				rpc.Respond(&raft.AppendEntriesResponse{Term: rpc.Command.(*raft.AppendEntriesRequest).Term, Success: true}, nil)
			}
		}()
		defer func() { close(loop); g.Inject(raft.RPC{}) }()
		followUntilTheEnd(t, one.Group(7))
		for i, step := range []struct {
			term         uint64
			stands       bool // the follower has asked for votes before
			fast, looped int
		}{{5, false, 0, 1}, {5, false, 1, 1}, {6, false, 1, 2}, {6, false, 2, 2}, {6, true, 2, 3}, {6, false, 3, 3}} {
			if step.stands {
				_ = g.RequestPreVote("1", "1", &raft.RequestPreVoteRequest{RPCHeader: header("2")}, &raft.RequestPreVoteResponse{})
			}
			if err := one.Group(7).AppendEntries("2", "2", beat("1", step.term), &raft.AppendEntriesResponse{}); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			if fast != step.fast || looped != step.looped {
				t.Errorf("step %d: %d fast, %d in the loop", i, fast, looped)
			}
		}
	})
}

func TestInjectDoesNotWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newNetwork().node(t, "1").Group(7)
		n := 0
		for g.Inject(raft.RPC{}) {
			n++
		}
		if n != cap(g.Consumer()) {
			t.Errorf("%d of %d", n, cap(g.Consumer()))
		}
	})
}

func TestAClosedGroupAnswersWhatItOwes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one, two := pair(t)
		g := two.Group(7)
		done := make(chan error)
		go func() { done <- one.Group(7).AppendEntries("2", "2", entries("1", 2), &raft.AppendEntriesResponse{}) }()
		<-g.Consumer()
		_ = g.Close()
		if err := <-done; err == nil || errors.Is(err, transport.ErrLost) {
			t.Errorf("%v", err)
		}
		if two.Group(7) == g {
			t.Error("the group is still there")
		}
	})
}

func TestRequestsAreRevised(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one, two := pair(t)
		followUntilTheEnd(t, two.Group(7))
		two.Group(7).ReviseRequests(func(request any) any {
			switch request.(type) {
			case *raft.RequestPreVoteRequest:
				return &raft.RequestPreVoteRequest{Term: 8}
			case *raft.AppendEntriesRequest:
				return &raft.AppendEntriesRequest{Term: 7}
			}
			return &raft.RequestVoteRequest{Term: 9}
		})
		g, vote, pre, entries := one.Group(7), new(raft.RequestVoteResponse), new(raft.RequestPreVoteResponse), new(raft.AppendEntriesResponse)
		err := errors.Join(
			g.RequestVote("2", "2", &raft.RequestVoteRequest{RPCHeader: header("1"), Term: 3}, vote),
			g.RequestPreVote("2", "2", &raft.RequestPreVoteRequest{RPCHeader: header("1"), Term: 3}, pre),
			g.AppendEntries("2", "2", &raft.AppendEntriesRequest{RPCHeader: header("1"), Term: 3, PrevLogEntry: 1, PrevLogTerm: 1}, entries),
		)
		if err != nil || vote.Term != 9 || pre.Term != 8 || entries.Term != 7 {
			t.Errorf("the peer answered in the terms %d, %d and %d: %v", vote.Term, pre.Term, entries.Term, err)
		}
	})
}
