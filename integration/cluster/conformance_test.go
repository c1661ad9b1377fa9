package cluster

import (
	"context"
	"errors"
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

// TestConformanceThroughARandomNode sends each request of the suite to a node drawn by
// chance, as a load balancer does. The nodes know the balancer's URL, for that is where
// webhooks call back.
func TestConformanceThroughARandomNode(t *testing.T) {
	testtier.In(t, testtier.Load)
	harness.ParallelBusy(t)
	balancer := httptest.NewUnstartedServer(nil)
	t.Cleanup(balancer.Close)
	url := "http://" + balancer.Listener.Addr().String()
	c := Start(t, Config{Args: append(conformance.ServeFlags(), "--public-url", url)})
	balancer.Config.Handler = balance(t, c.URLs())
	balancer.Start()
	conformance.RunQuick(t, url)
}

// TestConformanceWhileGroupsMoveAndSplit runs the suite through one of seven nodes that gets no
// groups, because its disk counts as full. The others leave and join, one after the other, and
// their groups split.
func TestConformanceWhileGroupsMoveAndSplit(t *testing.T) {
	testtier.In(t, testtier.Load)
	harness.ParallelBusy(t)
	const without = 7 // the member list is on five of the others, also while one is away
	c := Start(t, Config{
		Nodes: without, InitialMembers: without - 1, S3: s3server.Start(t), Args: append(conformance.ServeFlags(), "--groups", "11"),
		Own: func(id int) []string {
			if id == without {
				return []string{"--unfit-below", "100000TiB"}
			}
			return nil
		},
	})
	grow(t, c)
	node := c.Node(without)
	stop := leaveInTurn(t, c, node)
	conformance.RunQuick(t, node.URL(), "URSULA_TEST_RETRY=2")
	harness.Await(t, func(ctx context.Context) error { return c.AwaitLogged(ctx, `msg="split is complete"`) })
	if stop() == 0 {
		t.Error("no node with groups has left and joined")
	}
	if status, err := node.Status(t.Context()); err != nil || status.votes(node) > 0 {
		t.Errorf("the node has %d groups, %v", status.votes(node), err)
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

// leaveInTurn has the nodes that have groups leave and join, but the one that stays, until stop is
// called. That tells how many did.
func leaveInTurn(t *testing.T, c *Cluster, stays *Node) (stop func() int) {
	t.Helper()
	lend := func(lent bool) {
		for _, node := range c.Nodes() {
			node.SetDelegated(lent && node != stays)
		}
	}
	enough, times := make(chan struct{}), make(chan int)
	lend(true)
	go func() {
		n := 0
		for i := 0; !closed(enough) && harness.Sleep(t.Context(), again); i++ {
			node := c.Nodes()[i%len(c.Nodes())]
			if status, err := stays.Status(t.Context()); err != nil || node == stays || status.votes(node) == 0 {
				continue
			}
			if err := errors.Join(c.Remove(t.Context(), node), node.Erase(), c.Add(t.Context(), node)); err != nil {
				t.Errorf("node %d: %v", node.ID, err)
				break
			}
			n++
		}
		times <- n
	}()
	return func() int {
		close(enough)
		defer lend(false)
		return <-times
	}
}

func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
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
