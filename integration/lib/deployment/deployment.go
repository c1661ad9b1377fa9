// Package deployment runs a standalone node, a cluster of three, or the edges of such a cluster
// behind one address, and kills servers while clients use them.
//
// The address outlives every node. In a cluster, Fail kills the node that has the clients'
// connections, so that no test depends on the load balancer's choice.
//
// Connections are forwarded unchanged at the TCP level, including closes and resets.
package deployment

import (
	"context"
	"net/http"
	"sync"
	"testing"

	"ursula/integration/cluster"
	"ursula/integration/lib/harness"
)

// Deployment is safe for concurrent use.
type Deployment struct {
	url     string
	nodes   []string // the public addresses behind the URL
	failing sync.Mutex
	fail    func(context.Context) error
}

// Standalone starts one node with further flags of "ursula serve".
func Standalone(t testing.TB, args ...string) *Deployment {
	t.Helper()
	server := harness.Start(t, harness.Config{Args: args})
	return &Deployment{url: server.URL(), nodes: []string{server.URL()}, fail: server.Revive}
}

// Cluster starts three nodes with further flags, and a load balancer in front of them.
func Cluster(t testing.TB, args ...string) *Deployment {
	t.Helper()
	c := cluster.Start(t, cluster.Config{Args: args})
	front := newBalancer(t, c.URLs())
	return &Deployment{url: "http://" + front.address(), nodes: c.URLs(), fail: oneDead(front, c.Nodes(), front.current)}
}

// URL is the address of the deployment without a path.
func (d *Deployment) URL() string { return d.url }

// Nodes are the public addresses of the nodes, or edges, behind the URL.
func (d *Deployment) Nodes() []string { return d.nodes }

// Fail kills the node or edge that carries the clients' connections, and returns when these have
// ended. A single one is started again, and Fail returns when it is ready. One of several stays
// dead until the next call, which restarts it before it kills another.
func (d *Deployment) Fail(ctx context.Context) error {
	d.failing.Lock()
	defer d.failing.Unlock()
	return d.fail(ctx)
}

// ServeHTTP calls Fail, for tests in other languages.
func (d *Deployment) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if err := d.Fail(r.Context()); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
	}
}

// Edges starts three nodes and n edges, all with the given flags, and a load balancer if there are
// several edges. Fail kills the edges in turn, whichever has the connections.
func Edges(t testing.TB, n int, args ...string) *Deployment {
	t.Helper()
	c := cluster.Start(t, cluster.Config{Args: args, Edges: n, EdgeArgs: args})
	urls := cluster.URLs(c.Edges())
	if n == 1 {
		return &Deployment{url: urls[0], nodes: urls, fail: c.Edges()[0].Revive}
	}
	front, last := newBalancer(t, urls), n-1
	inTurn := func() int {
		last = (last + 1) % n
		return last
	}
	return &Deployment{url: "http://" + front.address(), nodes: urls, fail: oneDead(front, c.Edges(), inTurn)}
}

// oneDead returns a function that restarts the previously killed node, kills the one that choose
// selects, and waits until the load balancer has closed that node's client connections.
func oneDead(front *balancer, nodes []*cluster.Node, choose func() int) func(context.Context) error {
	var dead *cluster.Node
	return func(ctx context.Context) error {
		if dead != nil {
			if err := dead.Revive(ctx); err != nil {
				return err
			}
		}
		chosen := choose()
		dead = nodes[chosen]
		dead.Kill()
		front.awaitClosed(chosen)
		return nil
	}
}
