package server

import (
	"fmt"
	"maps"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"ursula/cmd/ursula/config"
	"ursula/core/node"
	"ursula/infra/otel/oteltest"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

// traced is a configuration of a server that tells a collector of what is asked
// for.
func traced(t *testing.T, c *oteltest.Collector) config.Config {
	k := plain(t)
	k.Traces = config.Traces{Endpoint: c.URL()}
	return k
}

// client is the span in which the client of ask sends its requests.
const client = "00f067aa0ba902b7"

// ask sends a request of a trace that a client follows, and none if it is empty. It sends it again
// after a 503.
func (s running) ask(t *testing.T, method, stream, trace, body string) {
	t.Helper()
	r := s.request(t, method, s.url+stream, body)
	if trace != "" {
		r.Header.Set("traceparent", "00-"+trace+"-"+client+"-01")
	}
	reply, err := wire.Send(r)
	if err != nil || !reply.OK() {
		t.Fatalf("%s %s: %v, %v", method, stream, reply, err)
	}
}

// way is how a trace came from the span that its client follows to the last one of a
// name, each span with the server that it is of: nil if some of it is
// missing yet. What an append tried in vain, while leadership moved, is left out.
func way(spans []oteltest.Span, trace, last string) (names []string) {
	byID := make(map[string]oteltest.Span)
	at := ""
	for _, s := range spans {
		if s.Trace == trace {
			byID[s.ID] = s
			if s.Name == last {
				at = s.ID
			}
		}
	}
	for at != client {
		s, found := byID[at]
		if !found {
			return nil
		}
		names = append(names, s.Name+" @"+s.Instance)
		at = s.Parent
	}
	slices.Reverse(names)
	return names
}

// expected is the way of an append that came to one server, while another one or
// the same led.
func expected(here, leader string) []string {
	names := []string{"POST /v1/stream/{path} @" + here}
	if here != leader {
		names = append(names, "forward/propose @"+here, "forward/propose @"+leader)
	}
	return append(names, "propose @"+leader, "notify @"+leader)
}

// stages names the spans of a trace that are inside its entry.
func stages(spans []oteltest.Span, trace string) (names []string) {
	for _, s := range spans {
		if s.Trace == trace && slices.Contains([]string{"journal", "quorum", "notify"}, s.Name) {
			names = append(names, s.Name)
		}
	}
	return names
}

// crossed checks an append that came to one server, and reports whether another
// one led.
func crossed(t *testing.T, spans []oteltest.Span, trace, here string) bool {
	t.Helper()
	got := way(spans, trace, "notify")
	_, leader, _ := strings.Cut(got[len(got)-1], "@")
	if want := expected(here, leader); !slices.Equal(got, want) {
		t.Errorf("an append went\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	if got := stages(spans, trace); len(got) != 3 {
		t.Errorf("stages %v", got)
	}
	return here != leader
}

// TestATraceCrossesTheCluster appends through each of three servers, until one of
// them forwarded, and asks the collector where each append went.
func TestATraceCrossesTheCluster(t *testing.T) {
	t.Parallel()
	c := oteltest.Start(t)
	servers := run(t, trio(t, func() config.Config { return traced(t, c) })...)
	servers[0].ask(t, http.MethodPut, "a", "", "")
	var traces []string
	for forwarded := 0; forwarded == 0; {
		round := len(traces)
		for i, s := range servers {
			traces = append(traces, fmt.Sprintf("4bf92f3577b34da6a3ce929d%08x", round+i))
			s.ask(t, http.MethodPost, "a", traces[round+i], "hello")
		}
		spans := c.Wait(func(spans []oteltest.Span) bool {
			return !slices.ContainsFunc(traces, func(trace string) bool { return way(spans, trace, "notify") == nil })
		})
		for i, trace := range traces[round:] {
			if crossed(t, spans, trace, fmt.Sprint(i+1)) {
				forwarded++
			}
		}
	}
	spans := c.Spans()
	for _, s := range spans {
		if !slices.Contains(traces, s.Trace) {
			t.Errorf("somebody was followed whom nobody asked to: %+v", s)
		}
	}
	documented(t, spans)
}

// TestATraceComesThroughAnEdge appends and reads through an edge, whose part of the trace comes
// first.
func TestATraceComesThroughAnEdge(t *testing.T) {
	t.Parallel()
	c := oteltest.Start(t)
	members := trio(t, func() config.Config { return traced(t, c) })
	servers := run(t, members...)
	edge := runEdge(t, members, traced(t, c))
	servers[0].ask(t, http.MethodPut, "a", "", "")
	const trace = "4bf92f3577b34da6a3ce929d0e0e4736"
	edge.ask(t, http.MethodPost, "a", trace, "hello")
	spans := c.Wait(func(spans []oteltest.Span) bool { return way(spans, trace, "notify") != nil })
	here := edge.config.Cluster.NodeID
	if !crossed(t, spans, trace, here) {
		t.Error("an edge leads")
	}
	const reading = "4bf92f3577b34da6a3ce929d0e0e4737"
	edge.ask(t, http.MethodGet, "a", reading, "")
	spans = c.Wait(func(spans []oteltest.Span) bool { return way(spans, reading, "confirm") != nil })
	got := way(spans, reading, "confirm")
	_, leader, _ := strings.Cut(got[len(got)-1], "@")
	want := []string{"GET /v1/stream/{path} @" + here, "forward/plan @" + here, "forward/plan @" + leader, "confirm @" + leader}
	if !slices.Equal(got, want) {
		t.Errorf("a read went\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	documented(t, spans)
}

// TestClientsCannotRaiseTheTracesOfADefaultServer asks the nodes, and then an edge, to trace every
// request. The nodes continue the edge's traces although they have used up their own share.
func TestClientsCannotRaiseTheTracesOfADefaultServer(t *testing.T) {
	t.Parallel()
	c, began := oteltest.Start(t), time.Now()
	one := func() config.Config {
		k := plain(t)
		k.Traces.Endpoint = c.URL()
		return k
	}
	members := trio(t, one)
	servers := append(run(t, members...), runEdge(t, members, one()))
	edge := servers[3]
	edge.ask(t, http.MethodPut, "a", "", "")
	const each = 250
	var traces []string
	for _, s := range servers {
		for i := range each {
			trace := fmt.Sprintf("4bf92f3577b34da6a3ce929d%08x", len(traces))
			if traces = append(traces, trace); i%10 == 0 {
				s.ask(t, http.MethodPost, "a", trace, "hello")
			} else {
				s.ask(t, http.MethodHead, "a", trace, "")
			}
		}
	}
	c.Wait(func(spans []oteltest.Span) bool {
		return slices.ContainsFunc(traces[3*each:], func(trace string) bool { return way(spans, trace, "notify") != nil })
	})
	for _, s := range servers {
		if err := s.telemetry.Drain(t.Context()); err != nil {
			t.Fatal(err)
		}
	}

	started := map[string]int{}
	for _, s := range c.Spans() {
		if s.Parent == client {
			started[s.Instance]++
		}
	}
	// There are two bursts: of requests that ask for a trace, and of slow or failed ones.
	most := 2*10 + int(time.Since(began).Seconds())
	if slices.Max(slices.Collect(maps.Values(started))) > most {
		t.Errorf("traces by server: %v, want at most %d each", started, most)
	}
	t.Logf("traces by server: %v", started)
}

// TestATraceOfAFlush has the objects that it puts, and links to the append that it stores.
func TestATraceOfAFlush(t *testing.T) {
	t.Parallel()
	c := oteltest.Start(t)
	k := traced(t, c)
	k.Cold.Store.URL, k.Cold.Interval = "dir:"+t.TempDir(), 100*time.Millisecond
	servers := run(t, k)
	servers[0].ask(t, http.MethodPut, "a", "", "")
	const trace = "4bf92f3577b34da6a3ce929d0e0e4736"
	// A node notes a traced append after it is applied. A flush in between has its data but no
	// trace, so one append may not be enough.
	var flush oteltest.Span
	harness.Until(t, "a traced flush", func() bool {
		servers[0].ask(t, http.MethodPost, "a", trace, "hello")
		time.Sleep(k.Cold.Interval)
		flush = named(c.Spans(), "flush")
		return flush.ID != ""
	})
	if len(flush.Links) == 0 || flush.Parent != "" {
		t.Fatalf("flush %+v, want a root with links", flush)
	}
	// A link to any other span, or a flush without an upload, makes this wait fail.
	spans := c.Wait(func(spans []oteltest.Span) bool {
		requests, uploads := 0, 0
		for _, s := range spans {
			if s.Name == "POST /v1/stream/{path}" && slices.Contains(flush.Links, s.ID) {
				requests++
			}
			if s.Name == "object/put" && s.Parent == flush.ID {
				uploads++
			}
		}
		return requests == len(flush.Links) && uploads > 0 && way(spans, trace, "notify") != nil
	})
	documented(t, spans)
}

// TestATraceReachesS3 reads old bytes through an edge, which gets them from S3 itself, as soon as
// they have left the members' memory.
func TestATraceReachesS3(t *testing.T) {
	t.Parallel()
	c, store := oteltest.Start(t), inS3(t)
	one := func() config.Config {
		k := smallHot(traced(t, c))
		k.Cold.Store = store
		return k
	}
	members := trio(t, one)
	make(written).appendTo(t, clientOf(run(t, members...)[0]))
	edge := runEdge(t, members, one())
	here, got := " @"+edge.config.Cluster.NodeID, []string(nil)
	for i := 0; got == nil; i++ {
		trace := fmt.Sprintf("4bf92f3577b34da6a3ce929d%08x", i)
		edge.ask(t, http.MethodGet, "s0?offset=-1", trace, "")
		spans := c.Wait(func(spans []oteltest.Span) bool { return way(spans, trace, "GET /v1/stream/{path}") != nil })
		got = way(spans, trace, "object/get")
	}
	if !slices.Equal(got, []string{"GET /v1/stream/{path}" + here, "object/get" + here}) {
		t.Errorf("a read went %q", got)
	}
}

// named returns the first span of a name.
func named(spans []oteltest.Span, name string) (s oteltest.Span) {
	if i := slices.IndexFunc(spans, func(s oteltest.Span) bool { return s.Name == name }); i >= 0 {
		s = spans[i]
	}
	return s
}

// runEdge runs an edge in front of members.
func runEdge(t *testing.T, members []config.Config, c config.Config) running {
	t.Helper()
	var nodes []string
	for _, m := range members {
		nodes = append(nodes, m.Cluster.Listen)
	}
	c.Nodes = strings.Join(nodes, ",")
	return run(t, c)[0]
}

// documented expects docs/reference/tracing.md to list what spans are called and made of.
func documented(t *testing.T, spans []oteltest.Span) {
	t.Helper()
	text, err := os.ReadFile("../../../docs/reference/tracing.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range spans {
		names := slices.Collect(maps.Keys(s.Attributes))
		if s.Kind != "SPAN_KIND_SERVER" || s.Attributes["http.request.method"] == "" {
			names = append(names, s.Name)
		}
		for _, name := range names {
			if !strings.Contains(string(text), "`"+name+"`") {
				t.Errorf("docs/reference/tracing.md does not list %s", name)
			}
		}
	}
}

// TestTheEndSendsWhatWaits: a span of the last moment is not lost.
func TestTheEndSendsWhatWaits(t *testing.T) {
	t.Parallel()
	c := oteltest.Start(t)
	k := traced(t, c)
	k.Engine = node.Memory
	servers := run(t, k)
	const trace = "4bf92f3577b34da6a3ce929d0e0e4736"
	// A creation has a further span if it arrives before the node has read the buckets' settings.
	servers[0].ask(t, http.MethodPut, "a", "", "")
	servers[0].ask(t, http.MethodPost, "a", trace, "x")
	servers[0].end()
	if got := c.Spans(); len(got) != 3 { // request, propose, notify
		t.Errorf("%d spans: %+v", len(got), got)
	}
}

// TestTheEndDoesNotWaitForACollector that hangs: it is given up within the time
// that requests have to finish.
func TestTheEndDoesNotWaitForACollector(t *testing.T) {
	t.Parallel()
	c := oteltest.Start(t)
	c.Hang()
	k := traced(t, c)
	k.Engine, k.DrainTimeout = node.Memory, 100*time.Millisecond
	servers := run(t, k)
	servers[0].ask(t, http.MethodPut, "a", "4bf92f3577b34da6a3ce929d0e0e4736", "")
	c.WaitRequest()
	servers[0].end() // returns
	if spans := c.Spans(); len(spans) > 0 {
		t.Errorf("sent %+v", spans)
	}
}
