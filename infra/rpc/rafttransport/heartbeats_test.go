package rafttransport_test

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"ursula/infra/rpc/rafttransport/message"
	"ursula/infra/rpc/transport"
	"ursula/infra/rpc/transport/wire"
)

// beatFrom sends a heartbeat of a group in term 1 and returns its outcome.
func beatFrom(n *node, group uint32) <-chan error {
	done := make(chan error, 1)
	go func() {
		var resp raft.AppendEntriesResponse
		err := n.Group(group).AppendEntries("2", "2", beat("1", 1), &resp)
		if err == nil && (!resp.Success || resp.Term != 1) {
			err = errors.New("refused")
		}
		done <- err
	}()
	synctest.Wait()
	return done
}

func wantWaiting(t *testing.T, what string, done <-chan error) {
	t.Helper()
	synctest.Wait()
	select {
	case err := <-done:
		t.Errorf("%s was answered: %v", what, err)
	default:
	}
}

func TestHeartbeatsOfManyGroupsShareAMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, peer := scriptedPeer(t)
		var all []<-chan error
		for group := range uint32(8) {
			all = append(all, beatFrom(n, group))
		}
		peer.confirm(<-peer.Requests, true)
		for group, done := range all {
			if err := <-done; err != nil {
				t.Errorf("group %d: %v", group, err)
			}
		}
		synctest.Wait()
		if len(peer.Requests) > 0 {
			t.Errorf("%d messages more", len(peer.Requests))
		}
	})
}

// TestAHeartbeatIsAnsweredByWhatWasSentAfterIt: Raft takes the end of the call for
// a contact, so the peer must have lived after its beginning.
func TestAHeartbeatIsAnsweredByWhatWasSentAfterIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, peer := scriptedPeer(t)
		early := beatFrom(n, 1)
		first := <-peer.Requests
		late := beatFrom(n, 2)
		peer.confirm(first, true)
		if err := <-early; err != nil {
			t.Error(err)
		}
		wantWaiting(t, "a heartbeat after the message", late)
		second := <-peer.Requests
		wantWaiting(t, "an unanswered heartbeat", late)
		peer.confirm(second, true)
		if err := <-late; err != nil {
			t.Error(err)
		}
	})
}

// TestAHeartbeatThatIsNotConfirmedGoesByItself, to be answered by the main loop.
func TestAHeartbeatThatIsNotConfirmedGoesByItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one, two := pair(t)
		in := func(term uint64) func(raft.RPC) {
			return func(rpc raft.RPC) {
				rpc.Respond(&raft.AppendEntriesResponse{Term: term, Success: term == rpc.Command.(*raft.AppendEntriesRequest).Term}, nil)
			}
		}
		for group := range uint32(3) {
			two.Group(group)
			first := beatFrom(one, group)
			in(1)(<-two.Group(group).Consumer())
			if err := <-first; err != nil { // now it is known to follow in term 1
				t.Fatal(err)
			}
		}
		two.Group(0).SetHeartbeatHandler(in(1))
		two.Group(1).SetHeartbeatHandler(in(2))             // it has voted meanwhile
		two.Group(2).SetHeartbeatHandler(func(raft.RPC) {}) // it was shut down
		first, second, third := beatFrom(one, 0), beatFrom(one, 1), beatFrom(one, 2)
		if err := <-first; err != nil {
			t.Errorf("a group that follows: %v", err)
		}
		in(2)(<-two.Group(1).Consumer())
		if err := <-second; err == nil {
			t.Error("a group that has voted in a later term follows")
		}
		<-two.Group(2).Consumer()
		_ = two.Group(2).Close() // as Raft does when it is shut down
		if err := <-third; err == nil {
			t.Error("a group that was shut down follows")
		}
	})
}

func TestARoundIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, peer := scriptedPeer(t)
		for group := range uint32(message.MaxHeartbeats + 1) {
			go func() {
				_ = n.Group(group).AppendEntries("2", "2", beat("1", 1<<63), &raft.AppendEntriesResponse{})
			}()
		}
		first, second := (<-peer.Requests).Length, (<-peer.Requests).Length
		if large, small := max(first, second), min(first, second); large < message.MaxHeartbeats || small > 100 {
			t.Errorf("%d and %d bytes", first, second)
		}
	})
}

func TestHeartbeatsEndWithTheirConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, peer := scriptedPeer(t)
		sent := beatFrom(n, 1)
		<-peer.Requests
		collecting := beatFrom(n, 2)
		_ = peer.Conn.Close()
		if err := <-sent; !errors.Is(err, transport.ErrLost) {
			t.Errorf("under way: %v", err)
		}
		if err := <-collecting; !errors.Is(err, transport.ErrUnreachable) {
			t.Errorf("not yet sent: %v", err)
		}
	})
}

func TestHeartbeatsWithoutAnswerEndAfterTheirTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, peer := scriptedPeer(t)
		began := time.Now()
		if err := <-beatFrom(n, 1); !errors.Is(err, transport.ErrLost) || time.Since(began) > 6*time.Second {
			t.Errorf("unanswered: %v after %v", err, time.Since(began))
		}
		<-peer.Requests
		done := beatFrom(n, 1)
		peer.answer(<-peer.Requests, 1) // not what was asked
		if err := <-done; !errors.Is(err, wire.ErrMalformed) {
			t.Errorf("a wrong answer: %v", err)
		}
	})
}

// TestAVoterConfirmsHeartbeatsOfItsLeader while its main loop waits for the disk: otherwise a
// new leader could lose its lease before its first entry is stored.
func TestAVoterConfirmsHeartbeatsOfItsLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one, two := pair(t)
		voter, stored := two.Group(7), make(chan struct{})
		voter.SetHeartbeatHandler(func(rpc raft.RPC) {
			rpc.Respond(&raft.AppendEntriesResponse{Term: 1, Success: true}, nil)
		})
		go follow(voter, stored)
		vote := &raft.RequestVoteRequest{RPCHeader: header("1"), Term: 1}
		if err := one.Group(7).RequestVote("2", "2", vote, &raft.RequestVoteResponse{}); err != nil {
			t.Fatal(err)
		}
		close(stored) // nobody reads the queue any more
		synctest.Wait()
		if err := <-beatFrom(one, 7); err != nil {
			t.Error(err)
		}
	})
}

// A group that cannot store its term sends no response, and so confirms no heartbeat of that term
// either.
func TestAFailedCheckWithholdsResponses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one, two := pair(t)
		var full atomic.Bool
		g := two.Group(7)
		g.CheckResponses(func() error {
			if full.Load() {
				return errors.New("no space")
			}
			return nil
		})
		accept := func(rpc raft.RPC) { rpc.Respond(&raft.AppendEntriesResponse{Term: 1, Success: true}, nil) }
		g.SetHeartbeatHandler(accept)
		for _, fails := range []bool{true, true, false} {
			full.Store(fails)
			done := beatFrom(one, 7)
			accept(<-g.Consumer())
			if err := <-done; (err != nil) != fails {
				t.Errorf("the check fails: %t; the heartbeat: %v", fails, err)
			}
		}
	})
}
