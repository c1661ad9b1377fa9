package node

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"ursula/core/stream"
	"ursula/integration/chaos/clients"
	"ursula/integration/lib/linear"
	"ursula/integration/lib/wire"
)

// clusterWorkload runs the shared workload on a cluster whose nodes are all up. Each request goes
// to a random node, and none may fail.
type clusterWorkload struct {
	workload *clients.Workload
	cluster  *trio
	rng      *rand.Rand
	// metadata is written by the shared clients only through subscriptions, which a node does not
	// serve.
	metadata map[string]string
}

func (c *trio) newWorkload(seed uint64) *clusterWorkload {
	c.t.Helper()
	roles := []string{"producers", "writers", "readers", "forks", "bulk", "TTLs", "buckets", "documents", "records"}
	o := clients.Options{
		Seed: seed, Quiet: 100 * time.Millisecond, Bulk: 6000, Owners: 1,
		Uses: func(role string) bool { return slices.Contains(roles, role) },
	}
	h := c.newHistory()
	for _, p := range c.peers {
		o.Nodes = append(o.Nodes, wire.Over("http://node", available{h, p}))
	}
	made := &clusterWorkload{workload: clients.NewWith(o), cluster: c, rng: rand.New(rand.NewPCG(seed, 0)), metadata: map[string]string{}}
	if err := made.workload.Prepare(c.t.Context()); err != nil {
		c.t.Fatal(err)
	}
	return made
}

// available sends requests to the node that a peer runs, and fails the test for each server error.
type available struct {
	history *history
	peer    *peer
}

func (a available) RoundTrip(r *http.Request) (*http.Response, error) {
	answer, err := a.history.transport(a.peer.Node).RoundTrip(r)
	if err == nil && answer.StatusCode >= http.StatusInternalServerError {
		a.history.cluster.t.Errorf("node %s: %s %s: %s", a.peer.id, r.Method, r.URL, answer.Status)
	}
	return answer, err
}

// during lets the clients work while test runs. No request is in progress when it returns.
func (c *clusterWorkload) during(test func()) {
	t := c.cluster.t
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	running.Go(func() { c.workload.Run(ctx) })
	running.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(time.Second) {
			key, value := fmt.Sprint("sub/key-", c.rng.IntN(5)), filler(c.rng.IntN(100), 1+c.rng.IntN(12_000))
			batch := stream.MetadataBatch{Sets: []stream.MetadataSet{{Key: key, Value: value}}}
			if err := c.cluster.peers[c.rng.IntN(len(c.cluster.peers))].Metadata().Commit(t.Context(), key, batch); err != nil {
				t.Errorf("set %s: %v", key, err)
			}
			c.metadata[key] = string(value)
		}
	})
	test()
}

// verify checks the history, and then the methods of each node that the clients do not reach.
func (c *clusterWorkload) verify() {
	t := c.cluster.t
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	if err := c.workload.Finish(ctx); err != nil {
		t.Fatal(err)
	}
	if err := c.workload.Check(); err != nil {
		t.Fatal(err)
	}
	done := c.workload.Done()
	for _, kind := range []string{"append of a producer", "transaction", "fork", "delete of a forked source", "end of a TTL", "snapshot", "read by record"} {
		if done[kind] == 0 {
			t.Errorf("no %s succeeded: %v", kind, done)
		}
	}
	h, _ := c.workload.History()
	for i, p := range c.cluster.peers {
		c.wantFinals(p, slices.DeleteFunc(slices.Clone(h.Finals), func(f linear.Final) bool { return f.Node != i+1 }))
		for key, want := range c.metadata {
			if got, _, err := p.Metadata().Get(ctx, key, key); err != nil || string(got) != want {
				t.Errorf("node %s: %s has %d bytes, want %d: %v", p.id, key, len(got), len(want), err)
			}
		}
	}
}

// wantFinals compares the final streams with reads of random ranges, and with the lists and tails
// that subscriptions get.
func (c *clusterWorkload) wantFinals(p *peer, finals []linear.Final) {
	t := c.cluster.t
	t.Helper()
	for _, prefix := range []string{"lasting/", "reborn/", "closing/", "fork/", "left/", "heir/", "hauled/", "owned/"} {
		var names, want, got []stream.Name
		var tails []uint64
		for _, f := range finals {
			if !strings.HasPrefix(f.Stream, prefix) {
				continue
			}
			name := stream.Name("v1/" + f.Stream)
			names, tails = append(names, name), append(tails, uint64(f.Tail))
			if f.Present {
				want = append(want, name)
				wantRange(t, p.Node, c.rng, &modelStream{name: name, data: []byte(f.Content), closed: f.Closed})
			}
		}
		infos, err := p.Streams().Tails(t.Context(), names)
		if err != nil || !slices.EqualFunc(infos, tails, func(i stream.Info, tail uint64) bool { return i.Tail == tail }) {
			t.Errorf("node %s: %v are %+v, want the tails %v: %v", p.id, names, infos, tails, err)
		}
		err = eachListed(t.Context(), p.Node, "v1/"+prefix, func(i stream.Info) bool {
			got = append(got, i.Name)
			return true
		})
		slices.Sort(want)
		if slices.Sort(got); err != nil || !slices.Equal(got, want) {
			t.Errorf("node %s lists %v, want %v: %v", p.id, got, want, err)
		}
	}
}
