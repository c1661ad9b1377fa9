package rafttransport_test

import (
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
)

func TestAnIdleLeaderRarelyRepeatsItsCommitIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := caughtUp(t)
		for i := 1; i <= 32; i++ {
			sent := l.append(5, 3)
			if sent != (i%16 == 0) {
				t.Fatalf("repetition %d: sent = %v", i, sent)
			}
			if sent {
				l.answered()
			}
		}
		if n := len(l.Consumer()); n != 2 {
			t.Errorf("Raft counts %d contacts for 2 answers", n)
		}
	})
}

func TestACommitIndexIsRepeatedUntilItIsAccepted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := caughtUp(t)
		if !l.append(5, 4) {
			t.Fatal("a new commit index was not sent")
		}
		<-l.peer.Requests
		if !l.append(5, 4) {
			t.Fatal("an unanswered request was not repeated")
		}
		l.peer.respond(<-l.peer.Requests, &raft.AppendEntriesResponse{Term: 1})
		synctest.Wait()
		if !l.append(5, 4) {
			t.Fatal("a rejected request was not repeated")
		}
	})
}

func TestAReopenedReplicaGetsTheCommitIndexAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := caughtUp(t)
		go func() { _ = l.group.AppendEntries("2", "2", beat("1", 1), new(raft.AppendEntriesResponse)) }()
		l.peer.confirm(<-l.peer.Requests, false)
		l.answered()
		if !l.append(5, 3) {
			t.Error("nothing was sent after an unconfirmed heartbeat")
		}
	})
}

func TestAnIdlePipelineEndsWithItsConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := caughtUp(t)
		_ = l.peer.Conn.Close()
		synctest.Wait()
		repeated := entries("1", 5)
		repeated.LeaderCommitIndex = 3
		if _, err := l.AppendEntries(repeated, new(raft.AppendEntriesResponse)); err == nil {
			t.Error("the pipeline goes on")
		}
	})
}
