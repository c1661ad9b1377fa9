package cluster

import (
	"context"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"testing"

	"ursula/integration/conformance"
	"ursula/integration/front"
	"ursula/integration/lib/certificate"
	"ursula/integration/lib/credentials"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/s3server"
	"ursula/integration/lib/testtier"
)

// TestConformanceThroughEdges runs the whole official suite through the most complete deployment:
// by HTTPS and with a token, through a load balancer, to two edges with certificates in front of
// three nodes.
func TestConformanceThroughEdges(t *testing.T) {
	testtier.In(t, testtier.Load)
	harness.ParallelBusy(t)
	access, balancer := credentials.New(t), harness.Address(t, "127.0.0.1")
	common := append(access.Flags(), "--public-url", "https://"+balancer, "--trusted-proxies", "127.0.0.1", "--sse-heartbeat", "2s")
	path, _ := certificate.Write(t, t.TempDir())
	c := Start(t, Config{Args: append(conformance.ServeFlags(), common...), Edges: 2,
		EdgeArgs: slices.Concat(conformance.EdgeFlags(), common, []string{"--tls-cert", path, "--tls-key", path})})
	var urls []string
	for _, url := range URLs(c.Edges()) {
		urls = append(urls, strings.Replace(url, "http:", "https:", 1))
	}
	conformance.Run(t, front.LoadBalancer(t, balancer, access.Token, urls...), "NODE_TLS_REJECT_UNAUTHORIZED=0")
}

// TestConformanceThroughOneServer runs the suite against one edge, and in a long run against one
// node, of a cluster of three.
func TestConformanceThroughOneServer(t *testing.T) {
	t.Parallel()
	const node, edge = 2, 4
	for name, id := range testtier.Scale(map[string]int{"edge": edge}, map[string]int{"edge": edge, "node": node}) {
		t.Run(name, func(t *testing.T) {
			harness.ParallelBusy(t)
			c := Start(t, Config{Args: conformance.ServeFlags(), Edges: 1, EdgeArgs: conformance.EdgeFlags()})
			conformance.RunQuick(t, c.Node(id).URL())
		})
	}
}

// TestConformanceAfterGroupsMovedAndSplit sends each request of the suite to a random one of six
// nodes, as a load balancer does. Each group of streams is on three of them, and one node has none,
// because its disk counts as full.
//
// The suite begins when the groups have settled. Its appends have no producer, so it cannot resolve
// the unknown outcome of one whose leader leaves. Package chaos and the simulation check requests
// during moves and splits.
func TestConformanceAfterGroupsMovedAndSplit(t *testing.T) {
	testtier.In(t, testtier.Load)
	harness.ParallelBusy(t)
	const (
		unfit  = 6  // the last node
		groups = 24 // enough for six nodes, so only the group with the member list splits
	)
	balancer := httptest.NewUnstartedServer(nil)
	t.Cleanup(balancer.Close)
	url := "http://" + balancer.Listener.Addr().String() // webhooks call back there
	c := Start(t, Config{
		Nodes:          unfit,
		InitialMembers: unfit - 1,
		S3:             s3server.Start(t),
		Args:           append(conformance.ServeFlags(), "--groups", strconv.Itoa(groups), "--public-url", url),
		Own: func(id int) []string {
			if id == unfit {
				return []string{"--unfit-below", "100000TiB"}
			}
			return nil
		},
	})
	grow(t, c)
	harness.Await(t, func(ctx context.Context) error { return c.AwaitLogged(ctx, `msg="split is complete"`) })
	harness.Await(t, c.AwaitSpread)

	balancer.Config.Handler = balance(t, c.URLs())
	balancer.Start()
	conformance.RunQuick(t, url)
	node := c.Node(unfit)
	if status, err := node.Status(t.Context()); err != nil || status.votes(node) > 0 || len(status.Groups) != groups+1 {
		t.Errorf("the unfit node votes in %d of %d groups, want 0 of %d: %v", status.votes(node), len(status.Groups), groups+1, err)
	}
}

// votes is in how many groups a node votes.
func (s Status) votes(node *Node) (votes int) {
	for _, m := range s.Members {
		if m.ID == strconv.Itoa(node.ID) {
			votes = m.Votes
		}
	}
	return votes
}

// balance is a reverse proxy to all of the addresses. It tells nodes the host that
// the client has asked, for that is where the client will look for what they name.
func balance(t *testing.T, addresses []string) http.Handler {
	t.Helper()
	targets := make([]*url.URL, len(addresses))
	for i, address := range addresses {
		target, err := url.Parse(address)
		if err != nil {
			t.Fatal(err)
		}
		targets[i] = target
	}
	random := testtier.Random(t)
	return &httputil.ReverseProxy{
		FlushInterval: -1, // events must not wait for a buffer
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(targets[random.IntN(len(targets))])
			r.Out.Host = r.In.Host
		},
	}
}
