package cdn

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"ursula/integration/cluster"
	"ursula/integration/front"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

// TestFailover puts every proxy of the manual in front of one cluster, whose nodes hang, become
// unready, die and restart. With -v, it prints the failover times that infra/proxies/README.md
// states.
func TestFailover(t *testing.T) {
	testtier.In(t, testtier.Proxies)
	harness.Parallel(t)
	_, healthPort, _ := net.SplitHostPort(harness.Address(t, "0.0.0.0")) // reserved on every host
	host := func(node int) string { return fmt.Sprint("127.0.0.", 10+node) }
	c := cluster.Start(t, cluster.Config{Host: host, Own: func(node int) []string {
		// The public URL tells which node has responded. Without a drain delay, restarts outrun the
		// health checks.
		return []string{"--health-listen", host(node) + ":" + healthPort, "--public-url", "http://" + host(node), "--drain-delay", "0s", "--groups", "3"}
	}})
	var servers []front.Server
	for _, url := range c.URLs() {
		servers = append(servers, front.Server{Address: strings.TrimPrefix(url, "http://"), HealthPort: healthPort})
	}
	f := failover{t: t, cluster: c, direct: wire.NewPatient(c.URLs()[0])}
	for _, example := range examples() {
		f.proxies = append(f.proxies, proxy{example.name, example.start(t, harness.Address(t, "127.0.0.1"), servers...), newVisitor(t, true)})
	}
	f.hang(c.Node(3))
	f.isolate(c.Node(2))
	f.kill(c.Node(3))
	f.restart()
}

// proxy is a running example, and a client of it.
type proxy struct {
	name, url string
	visitor
}

// endsHeldRequests reports whether the proxy ends the requests of a hung node without waiting for a
// timeout. HAProxy does, and the caches forward to it.
func (p proxy) endsHeldRequests() bool { return p.name != "nginx" && p.name != "caddy" }

// failover injects faults into a cluster behind proxies. Node 1 is only restarted.
type failover struct {
	t       *testing.T
	cluster *cluster.Cluster
	direct  wire.Patient // client of node 1
	proxies []proxy
}

// hang pauses a node. Its kernel still accepts connections and requests.
func (f failover) hang(node *cluster.Node) {
	writers := f.writers("hung")
	node.Pause()
	f.avoid("hung", writers)
	for _, w := range writers {
		if w.endsHeldRequests() {
			w.sent.Wait()
			if slices.Contains(w.statuses, http.StatusGatewayTimeout) {
				f.t.Errorf("%s: appends have waited for the proxy's timeout: %v", w.name, w.statuses)
			}
		}
	}
	node.Resume()
	f.verify(writers)
}

// isolate cuts a node off from the others. It still responds to the proxies, but can store nothing.
func (f failover) isolate(node *cluster.Node) {
	writers := f.writers("unready")
	f.cluster.Network.Isolate(node.ID)
	harness.Until(f.t, "the node is unready", func() bool {
		f.visit()
		return !node.Ready(f.t.Context())
	})
	f.avoid("unready", writers)
	f.cluster.Network.Heal()
	f.verify(writers)
}

// kill ends a node's process, so that its host refuses connections.
func (f failover) kill(node *cluster.Node) {
	writers := f.writers("dead")
	node.Kill()
	f.avoid("dead", writers)
	node.Restart()
	f.verify(writers)
}

// writers waits until every proxy uses every node, and returns a writer of a new stream for each.
func (f failover) writers(fault string) (writers []*writer) {
	f.cluster.AwaitReady()
	for _, p := range f.proxies {
		nodes := map[string]bool{}
		for n, end := 0, time.Now().Add(harness.Timeout); len(nodes) < len(f.cluster.Nodes()); n++ {
			if !harness.Sleep(f.t.Context(), pace) || time.Now().After(end) {
				f.t.Fatalf("%s uses only %v", p.name, nodes)
			}
			reply, _ := p.client().Create(f.t.Context(), fmt.Sprint(p.name, "/", fault, n), nil)
			if node, _, ok := strings.Cut(reply.Header.Get("Location"), wire.Root); ok {
				nodes[node] = true
			}
		}
		w := &writer{proxy: p, stream: p.name + "/" + fault}
		must(f.t, f.direct.Create, w.stream, "")
		writers = append(writers, w)
	}
	for range 32 {
		f.visit()
	}
	return writers
}

// visit sends each proxy a request that any node refuses at once. nginx then has cached health
// checks, as it has under load.
func (f failover) visit() {
	for _, p := range f.proxies {
		_, _ = p.client().Head(f.t.Context(), "a//b")
	}
}

// avoid returns when appends and live reads through every proxy no longer meet the faulty node.
func (f failover) avoid(fault string, writers []*writer) {
	var all sync.WaitGroup
	for _, w := range writers {
		all.Go(func() {
			ctx, cancel := context.WithTimeout(f.t.Context(), harness.Timeout)
			defer cancel()
			took, err := w.appendUntilSteady(ctx)
			if err == nil {
				f.t.Logf("%s avoids the %s node after %.1f s", w.name, fault, took.Seconds())
				err = harness.Poll(ctx, w.readLive)
			}
			if err != nil {
				f.t.Errorf("%s with the %s node: %v", w.name, fault, err)
			}
		})
	}
	all.Wait()
	if f.t.Failed() {
		f.t.FailNow()
	}
}

// verify checks that each acknowledged append is stored, and that none is stored twice.
func (f failover) verify(writers []*writer) {
	for _, w := range writers {
		w.sent.Wait()
		reply, err := f.direct.ReadAll(f.t.Context(), w.stream)
		if err != nil || !reply.OK() {
			f.t.Fatalf("%s: %v, %v", w.stream, reply, err)
		}
		for i, status := range w.statuses {
			if n := strings.Count(string(reply.Body), message(i)); n > 1 || n == 0 && status == http.StatusNoContent {
				f.t.Errorf("%s: append %d got the status %d, and is stored %d times", w.stream, i, status, n)
			}
		}
	}
}

// restart stops each node as soon as the one before is ready. Meanwhile, readers reconnect through
// every proxy as an EventSource does, which gives up after any status but 200, and writers
// append through every proxy.
func (f failover) restart() {
	t := f.t
	writers := f.writers("restarted")
	offset := must(t, f.direct.Create, "s", "x").Next()
	var clients sync.WaitGroup
	defer clients.Wait()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var reconnects []func()
	for _, p := range f.proxies {
		request := p.request(http.MethodGet, p.url+wire.Root+"s?offset=-1&live=sse", "", wire.Field{Name: "Last-Event-ID", Value: offset})
		reconnect := func() {
			if err := p.reconnect(request); err != nil {
				t.Errorf("%s during restarts: %v", p.name, err)
				stop()
			}
		}
		reconnects = append(reconnects, reconnect)
		clients.Go(func() {
			for harness.Sleep(ctx, 50*time.Millisecond) {
				reconnect()
			}
		})
	}
	appendToAll := func() {
		for _, w := range writers {
			w.send()
		}
	}
	clients.Go(func() {
		for harness.Sleep(ctx, pace) {
			appendToAll()
		}
	})
	for range testtier.Scale(2, 5) {
		for _, node := range f.cluster.Nodes() {
			appendToAll() // so that the node is likely to stop with requests in progress
			node.Terminate()
			node.Wait(t.Context())
			for range f.cluster.Nodes() { // so that the proxy meets the stopped node
				appendToAll()
			}
			for _, reconnect := range reconnects {
				for range f.cluster.Nodes() {
					reconnect()
				}
			}
			node.Restart()
		}
	}
	stop()
	clients.Wait()
	f.verify(writers)
	for _, w := range writers {
		counts := map[int]int{}
		for _, status := range w.statuses {
			counts[status]++
		}
		t.Logf("%s during restarts, appends by status: %v", w.name, counts)
		if counts[http.StatusNoContent] == 0 {
			t.Errorf("%s has acknowledged no append during the restarts", w.name)
		}
	}
}

// reconnect sends a request until it gets a response, which must have the status 200.
func (v visitor) reconnect(request *http.Request) error {
	ctx, cancel := context.WithTimeout(request.Context(), harness.Timeout)
	defer cancel()
	var status int
	err := harness.Poll(ctx, func(ctx context.Context) error {
		response, err := v.transport.RoundTrip(request.Clone(ctx))
		if err == nil {
			status = response.StatusCode
			response.Body.Close()
		}
		return err
	})
	if err == nil && status != http.StatusOK {
		return fmt.Errorf("status %d", status)
	}
	return err
}

func (p proxy) client() *wire.Client { return wire.Over(p.url, p.transport) }

const (
	pace = 100 * time.Millisecond // interval between a writer's appends
	// steady is how many appends in a row must succeed. A proxy that chose among three nodes at
	// random would miss the faulty one that often in one of 190,000 attempts.
	steady = 30
)

// writer appends through a proxy. It sends no producer headers, so the server would store a
// repeated request twice.
type writer struct {
	proxy
	stream   string
	sent     sync.WaitGroup
	mu       sync.Mutex
	statuses []int // status of each append in sending order; 0 while there is no response
}

func message(i int) string { return fmt.Sprintf("<%d>", i) }

// send starts the next append, and does not wait for its response.
func (w *writer) send() {
	w.mu.Lock()
	defer w.mu.Unlock()
	i := len(w.statuses)
	w.statuses = append(w.statuses, 0)
	w.sent.Go(func() {
		reply, _ := w.client().Append(w.t.Context(), w.stream, []byte(message(i)))
		w.mu.Lock()
		defer w.mu.Unlock()
		w.statuses[i] = reply.Status
	})
}

// appendUntilSteady appends without waiting for responses, until enough appends in a row have
// succeeded. It returns how long after its start the first of those was sent. Other appends may
// still be open.
func (w *writer) appendUntilSteady(ctx context.Context) (time.Duration, error) {
	var times []time.Time
	for i := 0; harness.Sleep(ctx, min(time.Duration(i), 1)*pace); i++ {
		w.mu.Lock()
		statuses := slices.Clone(w.statuses)
		w.mu.Unlock()
		times = append(times, time.Now())
		w.send()
		first := 0
		for j, status := range statuses {
			if status != http.StatusNoContent {
				first = j + 1
			} else if j+1-first == steady {
				return times[first].Sub(times[0]), nil
			}
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return 0, fmt.Errorf("appends keep failing or waiting: %v", w.statuses[max(0, len(w.statuses)-steady):])
}

// readLive waits at the tail of a new stream with as many long-polls and event streams as there are
// nodes, and closes the stream with a last message, which all of them must get.
func (w *writer) readLive(ctx context.Context) error {
	stream := fmt.Sprint(w.stream, "-live", time.Now().UnixNano())
	created, err := w.client().Create(ctx, stream, nil, wire.Type("text/plain"))
	if err != nil || !created.OK() {
		return fmt.Errorf("create: %v, %v", created, err)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	modes := slices.Repeat([]string{"long-poll", "sse"}, 3)
	results := make(chan error, len(modes))
	for i, mode := range modes {
		request := w.request(http.MethodGet, fmt.Sprintf("%s%s%s?offset=%s&live=%s&reader=%d", w.url, wire.Root, stream, created.Next(), mode, i), "")
		go func() {
			response, err := w.transport.RoundTrip(request.WithContext(ctx))
			if err == nil {
				defer response.Body.Close()
				if body, _ := io.ReadAll(response.Body); !strings.Contains(string(body), "goodbye") {
					err = fmt.Errorf("%s: %s %q", mode, response.Status, body)
				}
			}
			results <- err
		}()
	}
	harness.Sleep(ctx, pace) // so that the readers are likely to wait
	if reply, err := w.client().Append(ctx, stream, []byte("goodbye"), wire.Type("text/plain"), wire.Closing()); err != nil || !reply.OK() {
		return fmt.Errorf("close: %v, %v", reply, err)
	}
	for range modes {
		if err := <-results; err != nil {
			return err
		}
	}
	return nil
}
