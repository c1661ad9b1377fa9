package replay

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"ursula/integration/lambda"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/s3proxy"
	"ursula/integration/lib/s3server"
)

// rig is a node, with any edges and functions, whose reads of the object store pass one distance.
type rig struct {
	b        *testing.B
	distance distance
	node     *harness.Server
	peer     string         // the node's address for edges
	store    s3server.Store // the object store as the node reaches it
	front    string         // the endpoint of the store for edges and functions
	evicted  atomic.Bool
	backups  int
	warm     atomic.Bool // the node has read cold objects since its start
	trusted  time.Time   // when all edges trust the manifest
}

// trustAfter is how long an edge needs after it has connected to a node, until it trusts the
// manifest. It would otherwise ask the node, and show too few waves.
const trustAfter = 22 * time.Second

func newRig(b *testing.B) *rig {
	r := &rig{b: b, peer: harness.Address(b, "127.0.0.1")}
	s3 := s3server.Start(b)
	own, front := s3proxy.Start(b, s3), s3proxy.Start(b, s3)
	r.store, r.front = s3.NewStore(b, own.URL), front.URL
	// No read at a node waits for its other requests, which concern the heartbeat and the manifest.
	own.Set(s3proxy.Rule{Key: ".cold", Fault: r.serveNode})
	front.Set(s3proxy.Rule{Fault: r.distance.serve})
	r.node = harness.Start(b, harness.Config{Args: r.flags(), Env: r.store.Env})
	return r
}

// serveNode handles the node's requests for cold objects. A node compacts when it starts, which
// would join the objects that the reads are meant to find, so that upload never ends.
func (r *rig) serveNode(w http.ResponseWriter, request *http.Request, store http.Handler) {
	switch {
	case request.Method == http.MethodGet || request.Method == http.MethodHead:
		r.warm.Store(true)
		r.distance.serve(w, request, store)
	case r.evicted.Load() && request.ContentLength > 1<<20:
		_, _ = io.Copy(io.Discard, request.Body)
		for harness.Sleep(request.Context(), 5*time.Second) {
			// After a timeout, the node would read the objects again.
			w.WriteHeader(http.StatusProcessing)
		}
	default:
		store.ServeHTTP(w, request)
	}
}

// flags has an interval that leaves the flushes to the benchmark.
func (r *rig) flags(more ...string) []string {
	return append(r.store.Serve("--groups", "1", "--cold-interval", "24h"), more...)
}

// flush stands for one --cold-interval.
func (r *rig) flush() {
	r.backups++
	harness.Command(r.b, nil, "ctl", "backup", "create", "b"+strconv.Itoa(r.backups), "--admin", r.node.AdminURL(), "--secret-file", r.node.AdminSecret())
}

// evict restores the node from the store, which leaves no bytes of streams in its memory or
// journal.
func (r *rig) evict() {
	r.node.Kill()
	r.evicted.Store(true)
	check(r.b, os.RemoveAll(r.node.Dir()))
	harness.Command(r.b, r.store.Env, append([]string{"ctl", "restore", "--from", r.store.URL, "--data", r.node.Dir(), "--force"}, r.store.Flags...)...)
	r.node.WithArgs(r.flags("--cluster-listen", r.peer)...)
	r.restart()
}

func (r *rig) restart() {
	r.node.Kill()
	r.node.Restart()
	r.trusted = time.Now().Add(trustAfter)
	r.settle(time.Second) // the node begins with a compaction
	r.warm.Store(false)
}

// chill empties the node's caches, and returns its URL.
func (r *rig) chill() string {
	if r.warm.Load() {
		r.restart()
	}
	return r.node.URL()
}

// settle returns when no cold object has been read for a time.
func (r *rig) settle(pause time.Duration) {
	time.Sleep(pause)
	harness.Until(r.b, "no cold object is read", func() bool { return r.distance.quiet(time.Now().Add(-pause)) })
}

func (r *rig) frontEnv(more ...string) []string {
	return slices.Concat(r.store.Env, more, []string{"URSULA_COLD=" + r.store.URL, "URSULA_S3_ENDPOINT=" + r.front, "URSULA_S3_PATH_STYLE=true"})
}

func (r *rig) startEdge() *harness.Server {
	edge := harness.Start(r.b, harness.Config{Nodes: r.peer, Env: r.frontEnv()})
	r.trusted = time.Now().Add(trustAfter)
	return edge
}

// startFunction starts an instance of the Lambda function, and returns the URL of its load
// balancer.
func (r *rig) startFunction() (url string, stop func()) {
	runtime := lambda.NewRuntime()
	api, balancer := httptest.NewServer(runtime), httptest.NewServer(lambda.Balancer{Runtime: runtime, Multi: true})
	cmd := exec.CommandContext(r.b.Context(), setting(r.b, "BENCH_FUNCTION"))
	cmd.Env = r.frontEnv("AWS_LAMBDA_RUNTIME_API="+api.Listener.Addr().String(), "URSULA_INSECURE=true", "URSULA_FORWARD="+r.node.URL(),
		"URSULA_LOG_LEVEL=warn", "AWS_EC2_METADATA_DISABLED=true", "TMPDIR="+r.b.TempDir())
	cmd.Stderr = os.Stderr
	check(r.b, cmd.Start())
	select {
	case <-runtime.Ready:
	case <-time.After(harness.Timeout):
		r.b.Fatal("the function does not start")
	}
	r.settle(300 * time.Millisecond)
	return balancer.URL, func() {
		_ = cmd.Process.Kill() // it may have ended
		_ = cmd.Wait()
		api.Close()
		balancer.Close()
	}
}

// cost is what a read has asked of the object store.
type cost struct {
	waves, requests, bytes, objects int
	elapsed                         time.Duration // divided by the slowdown
	trace                           []byte        // a line for each request
}

// measure runs a read. A slowdown above 1 makes the time of the processes matter less.
func (r *rig) measure(slowdown float64, url string, read reader) cost {
	r.b.Helper()
	r.distance.reset(slowdown)
	begun := time.Now()
	check(r.b, read(r.b.Context(), url))
	finished := time.Now()
	r.settle(200 * time.Millisecond) // what was requested ahead is billed, too
	log, objects := r.distance.reset(0), map[string]bool{}
	c := cost{waves: waves(log, finished), requests: len(log), elapsed: time.Duration(float64(finished.Sub(begun)) / slowdown)}
	for _, request := range log {
		c.bytes += request.bytes
		c.trace = fmt.Appendf(c.trace, "%6d to %6d ms %9d B %s\n",
			request.begun.Sub(begun).Milliseconds(), max(request.end.Sub(begun).Milliseconds(), -1), request.bytes, request.path)
		if isCold(request.path) {
			objects[request.path] = true
		}
	}
	c.objects = len(objects)
	return c
}

// record saves the figures, and beside them the requests, which explain a missed goal.
func (c cost) record(b *testing.B, run, target string, more ...figure) {
	check(b, os.WriteFile(reportPath(b, run, target)+".log", c.trace, 0o644))
	record(b, run, target, append([]figure{
		{"waves", float64(c.waves), ""}, {"requests", float64(c.requests), ""}, {"objects", float64(c.objects), ""},
		{"fetched", float64(c.bytes) / 1e6, "MB"}, {"time", c.elapsed.Seconds(), "s"},
	}, more...)...)
}
