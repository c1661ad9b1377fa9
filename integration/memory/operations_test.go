package memory

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/getkin/kin-openapi/openapi3"

	"ursula/integration/cluster"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

// What a server with 256 MiB may hold, by docs/reference/sizing.md.
const (
	maxBody = 8 * mib
	// maxCounted is for the hot bytes, stream entries and subscriptions, which metrics report.
	maxCounted = (32 + 34 + 16) * mib
	// maxCaches is for recent events, awareness messages, queued changes and indexes. No case fills
	// them all.
	maxCaches  = 16 * mib
	maxAnswers = 8 * mib
	// maxLive is for live readers, whose number is limited as if each took 8 KiB.
	maxLive = 2100 * 8 << 10
)

// TestEveryOperationKeepsToTheBudgets has many clients repeat each operation of openapi.yaml at its
// limits, and leave their last response unread. The live heap may grow only by what the server has
// counted, and the kernel ends a server whose peak is too high.
func TestEveryOperationKeepsToTheBudgets(t *testing.T) {
	testtier.In(t, testtier.Load)
	spec, err := openapi3.NewLoader().LoadFromFile(harness.Path(t, "docs", "openapi.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	exists := map[string]bool{}
	for _, path := range spec.Paths.Map() {
		for _, operation := range path.Operations() {
			exists[operation.OperationID] = true
		}
	}
	all, unused := cases(), cases()
	for _, template := range slices.Sorted(maps.Keys(spec.Paths.Map())) {
		for method, operation := range spec.Paths.Value(template).Operations() {
			id := operation.OperationID
			kind := id
			if all[id] == nil { // it may be the same request at another URL
				kind = strings.TrimSuffix(strings.TrimSuffix(id, "InBucket"), "AtRoot")
			}
			if delete(unused, kind); len(all[kind]) == 0 {
				t.Errorf("%s has no case that takes it to its limits", id)
			}
			if id != kind && exists[kind] && !testtier.IsLong() {
				continue
			}
			for i, prepare := range all[kind] {
				for _, nodes := range []int{1, 3}[:testtier.Scale(1, 2)] {
					t.Run(fmt.Sprintf("%s/%d/%dnodes", id, i, nodes), func(t *testing.T) {
						harness.Parallel(t)
						s := newSite(t, nodes, method, template)
						s.press(prepare(s))
					})
				}
			}
		}
	}
	for id := range unused {
		t.Errorf("there is no operation %s", id)
	}
}

// site is the servers on which one case runs.
type site struct {
	*load
	method, template string
	bucket           string // "" for the built-in one
	nameBytes        int    // length of the longest path in the template
	clients          int
	idle             []float64 // the uncounted heap of each server at its start
	client           wire.Patient
}

func newSite(t *testing.T, nodes int, method, template string) *site {
	program, args := limited(t, 256*mib), []string{"--groups", "3", "--pprof", "--allow-loopback-webhooks"}
	s := &site{method: method, template: template, nameBytes: 1021, clients: testtier.Scale(40, 200)}
	switch {
	case *throughEdge:
		s.load = newLoad(t, startWithEdge(t, program, args...)...)
	case nodes == 1:
		s.load = newLoad(t, harness.Start(t, harness.Config{Binary: program, Args: args}))
	default:
		s.load = newLoad(t, serversOf(cluster.Start(t, cluster.Config{Binary: program, Args: args}).Nodes()...)...)
	}
	s.client = wire.NewPatient(s.servers[0].URL())
	if strings.Contains(template, "{bucket}") {
		s.bucket = padded("b", 64)
		if s.nameBytes = 1023 - len(s.bucket); strings.Contains(template, "/{bucket}/{") {
			s.nameBytes = 121 - len(s.bucket)
		}
		s.do(http.MethodPut, "/"+s.bucket, nil)
	}
	for _, server := range s.servers {
		live, counted := s.heap(server)
		s.idle = append(s.idle, live-counted)
	}
	return s
}

// heap returns the bytes that are alive in a server, and those that it has counted.
func (s *site) heap(server *harness.Server) (live, counted float64) {
	s.t.Helper()
	for range 2 { // pools keep their buffers for one cycle
		if _, err := harness.Get(s.t.Context(), nil, server.AdminURL()+"/debug/pprof/heap?gc=1"); err != nil {
			s.t.Fatalf("%v does not answer, and may have been killed: %v", server, err)
		}
	}
	live = server.Metric("go_memstats_heap_alloc_bytes")
	if *throughEdge && server == s.servers[0] {
		return live, 0 // an edge has no streams
	}
	return live, server.Metric("ursula_hot_bytes") + server.Metric("ursula_state_memory_bytes") +
		server.Metric("ursula_lists_memory_bytes")
}

// largeAllocations returns the records of a server's heap profile that have a million live bytes.
func (s *site) largeAllocations(server *harness.Server) string {
	profile, err := harness.Get(s.t.Context(), nil, server.AdminURL()+"/debug/pprof/heap?gc=1&debug=1")
	if err != nil {
		return fmt.Sprint("no heap profile: ", err)
	}
	largeRecord := regexp.MustCompile(`(?m)^\d+: \d{7,} .*\n(#.*\n)*`)
	return strings.Join(largeRecord.FindAllString(string(profile), -1), "")
}

// wantUncountedWithin waits until background work has freed its buffers. It gives up before the
// server would drop clients that do not read. Samples are counted instead of time, so that a slow
// machine gets longer.
func (s *site) wantUncountedWithin(limit float64, when string) {
	s.t.Helper()
	for i, server := range s.servers {
		for sample := 1; ; sample++ {
			live, counted := s.heap(server)
			report := fmt.Sprintf("%s, the heap of server %d has grown by %.1f MiB that are counted and %.1f MiB that are not",
				when, i+1, counted/mib, (live-counted-s.idle[i])/mib)
			if counted <= maxCounted && live-counted-s.idle[i] <= limit {
				s.t.Log(report)
				break
			}
			if sample == 100 {
				s.t.Fatalf("%s\n%s", report, s.largeAllocations(server))
			}
			harness.Sleep(s.t.Context(), 200*time.Millisecond)
		}
	}
}

// request is one request of an operation. Its other parameters in the path are the site's.
type request struct {
	path, id, bucket, offset string
	query                    string
	header                   []wire.Field
	body                     []byte
}

// pressure is the requests of a case.
type pressure struct {
	want    int // the status of at least one request. Others may be refused, or lose a race
	request func(i int) request
}

// repeats returns how many requests each client sends.
func repeats() int { return testtier.Scale(2, 10) }

func (s *site) press(p pressure) {
	rounds := repeats()
	if len(p.request(0).body) > 2*mib && !testtier.IsLong() {
		rounds = 1
	}
	transport := newTransport(*overHTTP2)
	defer transport.CloseIdleConnections()
	last, statuses := make([]*http.Response, s.clients), make(map[int]int)
	var all sync.WaitGroup
	for c := range s.clients {
		all.Go(func() {
			for round := range rounds {
				finish(last[c])
				last[c] = s.send(transport, s.serverOf(c), p.request(round*s.clients+c))
				if last[c] != nil {
					s.mu.Lock()
					statuses[last[c].StatusCode]++
					s.mu.Unlock()
				}
			}
		})
	}
	all.Wait()
	limit := float64(maxCaches + maxAnswers)
	if strings.Contains(p.request(0).query, "live=") {
		limit += maxLive
	}
	s.wantUncountedWithin(limit, "while clients do not read")
	for _, response := range last {
		if response != nil {
			response.Body.Close()
		}
	}
	s.t.Logf("statuses: %v", statuses)
	if statuses[p.want] == 0 { // a slow machine may refuse all
		s.wantAnswer(transport, p)
	}
	s.wantUncountedWithin(maxCaches, "afterwards")
}

// serverOf returns the server to which a client sends its requests.
func (s *site) serverOf(client int) *harness.Server {
	if *throughEdge {
		return s.servers[0]
	}
	return s.servers[client%len(s.servers)]
}

// wantAnswer repeats a request until it is not refused, and so shows that the case reaches its
// operation.
func (s *site) wantAnswer(transport http.RoundTripper, p pressure) {
	s.until("a request was answered", func() bool {
		response := s.send(transport, s.servers[0], p.request(0))
		if response == nil {
			return false
		}
		defer response.Body.Close()
		status := response.StatusCode
		if status == http.StatusTooManyRequests || status == http.StatusServiceUnavailable {
			return false
		}
		if status != p.want && status != http.StatusOK { // an earlier attempt may have created it
			text, _ := io.ReadAll(io.LimitReader(response.Body, 300))
			s.t.Errorf("status %d, want %d: %s", status, p.want, text)
		}
		return true
	})
}

// send returns a response whose body is unread, or nil if the connection was closed, as a refusal
// may do during an upload.
func (s *site) send(transport http.RoundTripper, to *harness.Server, r request) *http.Response {
	target := strings.NewReplacer(
		"{bucket}", cmp.Or(r.bucket, s.bucket), "{path}", r.path, "{affinity}", r.path, "{id}", r.id, "{offset}", r.offset,
	).Replace(s.template)
	out, err := http.NewRequestWithContext(s.t.Context(), s.method, to.URL()+target+"?"+r.query, bytes.NewReader(r.body))
	if err != nil {
		s.t.Error(err)
		return nil
	}
	out.Header.Set("Content-Type", "application/json")
	for _, field := range r.header {
		out.Header.Set(field.Name, field.Value)
	}
	response, err := transport.RoundTrip(out)
	if err != nil {
		return nil
	}
	return response
}

// finish reads a short response, so that its connection is used again, and abandons a long one.
func finish(response *http.Response) {
	if response == nil {
		return
	}
	if response.Header.Get("Content-Type") != "text/event-stream" {
		_, _ = io.CopyN(io.Discard, response.Body, 64<<10)
	}
	response.Body.Close()
}

// do sends a request that prepares a case, and must succeed. It may be called concurrently.
func (s *site) do(method, target string, body []byte, fields ...wire.Field) wire.Reply {
	reply, err := s.client.Do(s.t.Context(), method, target, body, append([]wire.Field{wire.Type("application/json")}, fields...)...)
	if !reply.OK() {
		s.t.Errorf("%s %.60s: %v, %v", method, target, reply, err)
	}
	return reply
}

// root returns the URL path below which the site's streams are.
func (s *site) root() string {
	if s.bucket == "" {
		return wire.Root
	}
	return "/v1/buckets/" + s.bucket + "/stream/"
}

// name returns a path of the greatest length.
func (s *site) name(i int) string { return padded(fmt.Sprint("s", i, "-"), s.nameBytes) }

func padded(prefix string, length int) string {
	return prefix + strings.Repeat("x", length-len(prefix))
}

// each calls do with 0 to count-1, concurrently.
func each(count int, do func(i int)) {
	const atOnce = 32
	var all sync.WaitGroup
	for first := range atOnce {
		all.Go(func() {
			for i := first; i < count; i += atOnce {
				do(i)
			}
		})
	}
	all.Wait()
}
