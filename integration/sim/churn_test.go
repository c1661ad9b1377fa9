package sim

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"net/http"
	"slices"
	"sync"
	"time"

	"ursula/control/admin"
	"ursula/integration/lib/wire"
)

const (
	// churnMode names the mode as a feature. In it, the operator changes the members without a
	// pause, while groups split, nodes take snapshots, and new edges replace the old ones.
	churnMode  = "mode/churn"
	churnShare = 6

	churnPrefix                             = "churn/"
	churnSplits, churnSnapshots, churnEdges = "splits", "snapshots", "edges"
)

// fitChurn gives a plan with the churn mode a cluster, an edge, and few groups to begin with.
func fitChurn(p Plan) Plan {
	if p.Mix.Has(churnMode, churnShare) && !p.Grows {
		p.Nodes, p.Edges, p.PerNode = max(p.Nodes, 3), max(p.Edges, 1), 1
		if p.Config.Cold.Store.Shared() {
			p.Nodes = max(p.Nodes, 4) // or no group could split
		}
	}
	return p
}

// churn makes the changes that go on beside those of the members, until ctx ends.
func (o *operator) churn(ctx context.Context) {
	o.load.disturb(churnMode, true)
	defer o.load.disturb(churnMode, false)
	var all sync.WaitGroup
	repeat := func(kind string, longest time.Duration, change func() (bool, error)) {
		if !o.uses(churnPrefix+kind, 1) {
			return
		}
		all.Go(func() {
			for r := o.Plan.Rand(kind); sleep(ctx, between(r, longest/10, longest)) && !o.Failed(); {
				o.load.burst()
				if done, err := change(); err != nil {
					o.Fail(err)
				} else if done {
					o.Count(churnPrefix+kind, 1)
				}
			}
		})
	}
	repeat(churnSplits, 15*time.Second, func() (bool, error) { return o.Split(ctx), nil })
	repeat(churnSnapshots, 5*time.Second, func() (bool, error) { return o.snapshot(ctx), nil })
	if len(o.Edges()) > 0 {
		repeat(churnEdges, 10*time.Second, func() (bool, error) { return true, o.replaceEdge() })
	}
	all.Wait()
}

// snapshot asks all nodes to take a Raft snapshot of each replica, with that step of a scrub. It
// reports whether one has done so within a few seconds.
func (c *Cluster) snapshot(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	nodes := c.Nodes()
	client := wire.Over(nodes[c.intN(len(nodes))].AdminURL(), c.Client().Transport)
	defer client.CloseIdleConnections()
	request, _ := json.Marshal(admin.ScrubRequest{Request: rand.Text(), Step: admin.ScrubFiles})
	for sleep(ctx, 300*time.Millisecond) {
		var status admin.ScrubStatus
		reply, err := client.Do(ctx, http.MethodPost, "/v1/scrub", request,
			wire.Type("application/json"), wire.Field{Name: "Authorization", Value: "Bearer " + secret(nodes)})
		if err == nil && json.Unmarshal(reply.Body, &status) == nil && slices.ContainsFunc(status.Nodes, func(n admin.NodeScrub) bool { return n.Done }) {
			return true
		}
	}
	return false
}
