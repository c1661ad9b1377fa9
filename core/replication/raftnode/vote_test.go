package raftnode_test

import (
	"errors"
	"math/rand/v2"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"ursula/core/replication/group/grouptest"
	"ursula/core/replication/raftgroup"
	"ursula/core/replication/raftgroup/enginetest"
	"ursula/core/replication/raftgroup/rafttest"
	"ursula/core/storage/vfs/faultfs"
)

// loneVoter runs node a of the voters a, b and c on a disk. The test plays the other two.
type loneVoter struct {
	*enginetest.Cluster
	disk enginetest.Disk
}

func openLoneVoter(t *testing.T, fs *faultfs.FS) loneVoter {
	v := loneVoter{&enginetest.Cluster{T: t, Net: rafttest.New(1), Nodes: make(map[string]*enginetest.Voter)}, enginetest.OpenDisk(t, fs)}
	o := v.disk.Options(&grouptest.Recorder{})
	o.Bootstrap = []string{"a", "b", "c"}
	v.Open(&enginetest.Voter{ID: "a", Options: o})
	return v
}

func (v loneVoter) shutDown() {
	v.Close()
	v.disk.Close(v.T)
}

// grants asks for a vote as a candidate does after TimeoutNow: without a pre-vote.
func (v loneVoter) grants(candidate string, term uint64, log raftgroup.End) bool {
	v.T.Helper()
	var response raft.RequestVoteResponse
	err := v.Net.Transport(candidate, 0).RequestVote("a", "a", &raft.RequestVoteRequest{
		RPCHeader: headerOf(candidate), Term: term, LastLogTerm: log.Term, LastLogIndex: log.Index, LeadershipTransfer: true,
	}, &response)
	if err != nil {
		v.T.Fatal(err)
	}
	return response.Granted
}

// leaveBehind has the node vote for b in term 2, and then store an entry from c in term 3. It
// returns the ends of their logs.
func (v loneVoter) leaveBehind() (b, c raftgroup.End) {
	v.T.Helper()
	b, c = raftgroup.End{Term: 1, Index: 1}, raftgroup.End{Term: 3, Index: 2}
	if !v.grants("b", 2, b) {
		v.T.Fatal("b got no vote in term 2")
	}
	var response raft.AppendEntriesResponse
	err := v.Net.Transport("c", 0).AppendEntries("a", "a", &raft.AppendEntriesRequest{
		RPCHeader: headerOf("c"), Term: c.Term, PrevLogEntry: b.Index, PrevLogTerm: b.Term,
		Entries: []*raft.Log{{Index: c.Index, Term: c.Term, Type: raft.LogNoop}}, LeaderCommitIndex: c.Index,
	}, &response)
	if err != nil || !response.Success {
		v.T.Fatalf("append: %+v, %v", response, err)
	}
	return b, c
}

type storedVote struct {
	term      uint64
	candidate string
}

func voteIn(t *testing.T, stable raft.StableStore) storedVote {
	t.Helper()
	term, err := stable.GetUint64([]byte("LastVoteTerm"))
	candidate, other := stable.Get([]byte("LastVoteCand"))
	if err = errors.Join(err, other); err != nil {
		t.Fatal(err)
	}
	return storedVote{term, string(candidate)}
}

// Power is lost at every disk operation of a vote. The disk has the old vote or the new one, and
// the previous candidate, which lacks a committed entry, gets no vote in the new term.
func TestVoteIsStoredAtomically(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs, rng := faultfs.New(), rand.New(rand.NewPCG(1, 1))
		v := openLoneVoter(t, fs)
		stale, current := v.leaveBehind()
		var crashes []*faultfs.FS
		fs.Observe(func(faultfs.Op, string) {
			crashes = append(crashes, fs.KillClone(), fs.CrashClone(rng), fs.CrashClone(rng))
		})
		if !v.grants("c", 4, current) {
			t.Error("c got no vote in term 4")
		}
		fs.Observe(func(faultfs.Op, string) {})
		crashes = append(crashes, fs.CrashClone(rng))
		v.shutDown()

		before, after := storedVote{2, "b"}, storedVote{4, "c"}
		for i, crashed := range crashes {
			v := openLoneVoter(t, crashed)
			if got := voteIn(t, v.disk.Logs.Log(0)); got != after && (got != before || i == len(crashes)-1) {
				t.Errorf("crash %d: the stored vote is %+v", i, got)
			}
			if v.grants("b", 4, stale) {
				t.Errorf("crash %d: b got a vote without the committed entry", i)
			}
			if !v.grants("c", 4, current) {
				t.Errorf("crash %d: c got no vote when it asked again", i)
			}
			if v.grants("b", 4, current) {
				t.Errorf("crash %d: a second candidate got a vote in term 4", i)
			}
			v.shutDown()
		}
	})
}

// Earlier releases stored a vote in two writes, so their disks may have the new term with the
// previous candidate.
func TestTornVoteOfAnEarlierRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := faultfs.New()
		v := openLoneVoter(t, fs)
		stale, current := v.leaveBehind()
		v.Close()
		log := v.disk.Logs.Log(0)
		if err := errors.Join(log.SetUint64([]byte("CurrentTerm"), 4), log.SetUint64([]byte("LastVoteTerm"), 4)); err != nil {
			t.Fatal(err)
		}
		v.disk.Close(t)

		v = openLoneVoter(t, fs)
		defer v.shutDown()
		if v.grants("b", 4, stale) {
			t.Error("b got a vote without the committed entry")
		}
		if v.grants("c", 4, current) {
			t.Error("c got a vote in a term whose stored vote names b")
		}
		if !v.grants("c", 5, current) {
			t.Error("c got no vote in the next term")
		}
	})
}
