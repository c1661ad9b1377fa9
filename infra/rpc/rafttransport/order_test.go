package rafttransport_test

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
)

// The requests of a group share one response channel, so a missing or extra response would shift
// all later ones.
func TestRaftAnswersEachRequestOnceAndInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newNetwork().node(t, "1").Group(7)
		config, logs := raft.DefaultConfig(), raft.NewInmemStore()
		config.LocalID, config.LogOutput = "1", io.Discard
		r, err := raft.NewRaft(config, &raft.MockFSM{}, logs, logs, raft.NewInmemSnapshotStore(), g)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = r.Shutdown().Error() }()
		requests := []any{
			entries("2", 1, []byte("accepted")), &raft.RequestVoteRequest{RPCHeader: header("2"), Term: 1},
			entries("2", 9, []byte("after a gap")), &raft.RequestPreVoteRequest{RPCHeader: header("3")},
			&raft.TimeoutNowRequest{RPCHeader: header("2")}, entries("2", 2, []byte("of an earlier term")),
		}
		responses := make(chan raft.RPCResponse, 2*len(requests))
		for _, request := range requests {
			g.Inject(raft.RPC{Command: request, RespChan: responses})
		}
		synctest.Wait()
		if len(responses) != len(requests) {
			t.Fatalf("%d responses to %d requests", len(responses), len(requests))
		}
		for _, request := range requests {
			want := strings.TrimSuffix(fmt.Sprintf("%T", request), "Request") + "Response"
			if got := fmt.Sprintf("%T", (<-responses).Response); got != want {
				t.Errorf("got a %s, want a %s", got, want)
			}
		}
	})
}

func TestQueuedRequestsGetTheirOwnResponses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one, two := pair(t)
		follower, disk := two.Group(7), make(chan struct{})
		follower.CheckResponses(func() error { <-disk; return nil })
		queue := cap(follower.Consumer())
		for term := range uint64(queue) {
			go func() {
				var got raft.RequestVoteResponse
				err := one.Group(7).RequestVote("2", "2", &raft.RequestVoteRequest{RPCHeader: header("1"), Term: term}, &got)
				if err != nil || got.Term != term {
					t.Errorf("request %d got response %d, %v", term, got.Term, err)
				}
			}()
		}
		for range queue { // the main loop must not block while responses wait to be sent
			rpc := <-follower.Consumer()
			rpc.Respond(&raft.RequestVoteResponse{Term: rpc.Command.(*raft.RequestVoteRequest).Term}, nil)
		}
		close(disk)
		synctest.Wait()
	})
}
