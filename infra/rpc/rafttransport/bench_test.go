package rafttransport_test

import (
	"sync"
	"testing"

	"github.com/hashicorp/raft"

	"ursula/infra/rpc/rafttransport"
	"ursula/infra/rpc/transport"
	"ursula/infra/rpc/transport/transporttest"
)

// benchPair starts a node whose system calls are counted, and one that follows in groups with
// ids from 0 on.
func benchPair(b *testing.B, groups int) (one *node, calls *transporttest.Calls) {
	calls = new(transporttest.Calls)
	one, two := onTCP(b, "1", calls.Count()), onTCP(b, "2")
	done := make(chan struct{})
	b.Cleanup(func() { close(done) })
	for id := range groups {
		g := two.Group(uint32(id))
		confirmed := raft.AppendEntriesResponse{RPCHeader: header("2"), Term: 1, Success: true}
		g.SetHeartbeatHandler(func(rpc raft.RPC) { rpc.Respond(&confirmed, nil) })
		go follow(g, done)
	}
	one.SetPeers(map[string]string{"2": two.Address})
	transporttest.AwaitThat(b, one.Node, func(l transport.LinkStatus) bool { return l.Connected })
	return one, calls
}

func tenEntries(index uint64) *raft.AppendEntriesRequest {
	r := entries("1", index)
	for i := range uint64(10) {
		r.Entries = append(r.Entries, &raft.Log{Index: index + i, Term: 1, Data: make([]byte, 256)})
	}
	return r
}

// BenchmarkAppendEntries sends 10 entries of 256 bytes from each of several
// groups, one request at a time.
func BenchmarkAppendEntries(b *testing.B) {
	for name, groups := range map[string]int{"groups=1": 1, "groups=64": 64} {
		b.Run(name, func(b *testing.B) {
			one, calls := benchPair(b, groups)
			calls.Measure(b, func() {
				transporttest.Share(b, groups, func(id uint32, n int) {
					g, r := one.Group(id), tenEntries(2)
					var resp raft.AppendEntriesResponse
					for range n {
						if err := g.AppendEntries("2", "2", r, &resp); err != nil {
							b.Error(err)
						}
					}
				})
			})
		})
	}
}

// BenchmarkPipeline is the same with many requests of a group under way.
func BenchmarkPipeline(b *testing.B) {
	for name, groups := range map[string]int{"groups=1": 1, "groups=64": 64} {
		b.Run(name, func(b *testing.B) {
			one, calls := benchPair(b, groups)
			calls.Measure(b, func() {
				transporttest.Share(b, groups, func(id uint32, n int) { pipeline(b, one.Group(id), n) })
			})
		})
	}
}

func pipeline(b *testing.B, g *rafttransport.Group, n int) {
	p, err := g.AppendEntriesPipeline("2", "2")
	if err != nil {
		b.Error(err)
		return
	}
	var running sync.WaitGroup
	running.Go(func() {
		for range n {
			if err := (<-p.Consumer()).Error(); err != nil {
				b.Error(err)
			}
		}
	})
	r := tenEntries(2)
	for range n {
		if _, err := p.AppendEntries(r, new(raft.AppendEntriesResponse)); err != nil {
			b.Error(err)
		}
	}
	running.Wait()
	_ = p.Close()
}

// BenchmarkHeartbeats is what 1024 idle groups cost for each heartbeat, when
// many are due at once.
func BenchmarkHeartbeats(b *testing.B) {
	const groups = 1024
	one, calls := benchPair(b, groups)
	var resp [groups]raft.AppendEntriesResponse
	transporttest.Share(b, groups, func(id uint32, _ int) { // the first one goes to the main loop
		_ = one.Group(id).AppendEntries("2", "2", beat("1", 1), &resp[id])
	})
	calls.Measure(b, func() {
		transporttest.Share(b, groups, func(id uint32, n int) {
			g, r := one.Group(id), beat("1", 1)
			for range n {
				if err := g.AppendEntries("2", "2", r, &resp[id]); err != nil {
					b.Error(err)
				}
			}
		})
	})
}
