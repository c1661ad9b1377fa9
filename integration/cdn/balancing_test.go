package cdn

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ursula/integration/front"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
)

// TestBalancing puts each proxy in front of fake nodes, which fail at moments that real ones cannot
// be made to hit.
func TestBalancing(t *testing.T) {
	testtier.In(t, testtier.Proxies)
	harness.Parallel(t)
	var all sync.WaitGroup
	for _, example := range examples() {
		all.Go(func() { // these only wait, so they need no turn of their own
			t.Run(example.name, func(t *testing.T) {
				nodes := newFakeNodes(t)
				p := proxy{example.name, example.start(t, harness.Address(t, "127.0.0.1"), nodes.servers...), newVisitor(t, true)}
				nodes.repeatsNoAppend(p)
				nodes.repeatsNoAppend(proxy{p.name, p.url, newVisitor(t, false)})
				if !p.endsHeldRequests() {
					nodes.givesUpAppendsFirst(p)
				}
				nodes.finishesWhileUnready(p)
				if p.name != "caddy" { // it answers 503 itself
					for range 2 * len(nodes.servers) {
						p.expect(http.StatusNoContent, http.MethodPost, p.url+"/unready", "1")
					}
				}
			})
		})
	}
	all.Wait()
}

// TestProxiesWithoutChecks uses the TLS proxies as the manual changes them for a server without
// /readyz.
func TestProxiesWithoutChecks(t *testing.T) {
	testtier.In(t, testtier.Proxies)
	harness.Parallel(t)
	cache := front.Server{Address: newFakeNodes(t).servers[0].Address}
	for _, example := range []example{{"nginx", front.Rules{}.Nginx}, {"haproxy", front.Rules{}.HAProxy}, {"caddy", front.ExampleCaddy}} {
		newVisitor(t, true).expect(http.StatusNoContent, http.MethodPost, example.start(t, harness.Address(t, "127.0.0.1"), cache)+"/", "1")
	}
}

// fakeNodes are three servers with one health port. They answer 204, except at /crash and below
// /slow.
type fakeNodes struct {
	servers           []front.Server
	unready           atomic.Bool
	refusals, crashes atomic.Int64  // counts of failed health checks, and of requests for /crash
	held, release     chan struct{} // a request below /slow has arrived, and may finish
	abandoned         atomic.Int64  // requests below /slow that the proxy has abandoned
}

func newFakeNodes(t *testing.T) *fakeNodes {
	n := &fakeNodes{held: make(chan struct{}, 1), release: make(chan struct{})}
	serve := func(handler http.HandlerFunc) string {
		server := httptest.NewServer(handler)
		t.Cleanup(server.Close)
		return server.Listener.Addr().String()
	}
	_, healthPort, _ := net.SplitHostPort(serve(func(w http.ResponseWriter, _ *http.Request) {
		if n.unready.Load() {
			n.refusals.Add(1)
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	for range 3 {
		n.servers = append(n.servers, front.Server{HealthPort: healthPort, Address: serve(func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			switch {
			case r.URL.Path == "/crash":
				n.crashes.Add(1)
				panic(http.ErrAbortHandler)
			case strings.HasPrefix(r.URL.Path, "/slow/"):
				n.held <- struct{}{}
				select {
				case <-n.release:
				case <-r.Context().Done():
					n.abandoned.Add(1)
				}
			}
			w.WriteHeader(http.StatusNoContent)
		})})
	}
	return n
}

// repeatsNoAppend has nodes close the connection after they have read an append. The connections
// were used before, which makes proxies take that for an idle timeout. The client must get an error
// status: browsers repeat a request whose connection is closed or whose HTTP/2 stream is refused.
func (n *fakeNodes) repeatsNoAppend(p proxy) {
	for range n.servers {
		for range 3 * len(n.servers) {
			p.expect(http.StatusNoContent, http.MethodPost, p.url+"/", "1")
		}
		reply, err := p.client().Do(p.t.Context(), http.MethodPost, "/crash", []byte("1"))
		if got := n.crashes.Swap(0); !reply.Unsure() || got != 1 {
			p.t.Fatalf("an append has reached the nodes %d times, and got %v, %v", got, reply, err)
		}
	}
}

// hold sends a request, and returns when a node holds it. The result is nil if the node's response
// arrives.
func (n *fakeNodes) hold(p proxy, method, target string) <-chan error {
	result := make(chan error, 1)
	go func() {
		reply, err := p.client().Do(p.t.Context(), method, "/slow"+target, nil)
		if err == nil && !reply.OK() {
			err = fmt.Errorf("%s %s: status %d", method, target, reply.Status)
		}
		result <- err
	}()
	select {
	case <-n.held:
	case err := <-result:
		p.t.Fatalf("no node holds %s %s: %v", method, target, err)
	}
	return result
}

// finish lets the nodes respond to some held requests, which must still be open.
func (n *fakeNodes) finish(p proxy, results ...<-chan error) {
	for range results {
		select {
		case n.release <- struct{}{}:
		case <-time.After(harness.Timeout):
			p.t.Fatal("the proxy has abandoned a request")
		}
	}
	for _, result := range results {
		if err := <-result; err != nil {
			p.t.Error(err)
		}
	}
}

// givesUpAppendsFirst has the nodes hold requests that may take long, and then an append, which
// alone must time out.
func (n *fakeNodes) givesUpAppendsFirst(p proxy) {
	patient := []<-chan error{
		n.hold(p, http.MethodGet, "/s?live=long-poll"),
		n.hold(p, http.MethodPost, "/streams?live=sse"),
		n.hold(p, http.MethodPost, "/__ds/subscriptions/s/claim"),
	}
	if err := <-n.hold(p, http.MethodPost, "/s"); err == nil {
		p.t.Error("an append has succeeded without a response")
	}
	harness.Until(p.t, "the node has dropped the append", func() bool { return n.abandoned.Load() > 0 })
	if got := n.abandoned.Load(); got != 1 {
		p.t.Fatalf("%d requests have timed out, want only the append", got)
	}
	n.finish(p, patient...)
}

// finishesWhileUnready makes all nodes unready during a request, as a stop does. The proxy must
// wait for the response.
func (n *fakeNodes) finishesWhileUnready(p proxy) {
	result := n.hold(p, http.MethodPut, "/s")
	n.unready.Store(true)
	harness.Until(p.t, "each node has failed checks", func() bool {
		if p.name != "nginx" {
			return n.refusals.Load() >= int64(3*len(n.servers))
		}
		// nginx checks only for a request, and then skips the node.
		p.expect(http.StatusNoContent, http.MethodPost, p.url+"/", "1")
		return n.refusals.Load() >= int64(len(n.servers))
	})
	n.finish(p, result)
}
