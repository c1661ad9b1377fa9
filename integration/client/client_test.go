// Package client runs the official packages of Durable Streams, end to end, against a
// standalone node and against a cluster: plain use, a producer whose answers get lost,
// and live readers while nodes are killed.
//
// It owns the world around the JavaScript tests: the deployment, the proxy that loses
// answers, and the control address by which a test has a node killed.
package client

import (
	"cmp"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"slices"
	"testing"

	"ursula/integration/front"
	"ursula/integration/lib/credentials"
	"ursula/integration/lib/deployment"
	"ursula/integration/lib/flaky"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/vitest"
)

const _ = testtier.Processes | testtier.StartFirst

const (
	// loseEvery is how often the proxy loses the answer to an append.
	loseEvery = 3
	// chromiumVar names the environment variable that holds the path of Chromium.
	chromiumVar = "URSULA_TEST_CHROMIUM"
	// inBrowser is the argument that makes vitest run suites in Chromium.
	inBrowser = "--config=browser.config.js"
)

// testCounts are the numbers of tests in the JavaScript files.
var testCounts = map[string]int{
	"basics":   6,
	"chat":     2,
	"events":   4,
	"examples": 3,
	"live":     4,
	"loads":    1,
	"origins":  10,
	"producer": 4,
	"provider": 11,
	"signed":   1,
	"state":    4,
	"whole":    5,
	"yjs":      2,
}

func TestMain(m *testing.M) { harness.Main(m) }

// TestStandalone runs the basic suites on one node, and the one that simulates many page loads.
func TestStandalone(t *testing.T) {
	testtier.In(t, testtier.Clients)
	harness.Parallel(t)
	server := deployment.Standalone(t, flags()...)
	run(t, server, nil, server.URL(), testtier.Scale([]string{"basics", "live", "loads"}, append(nodeSuites(), "loads")))
}

// TestCluster runs the suites that kill nodes under producers and live readers.
func TestCluster(t *testing.T) {
	testtier.Basic(t)
	harness.Parallel(t)
	server := deployment.Cluster(t, flags()...)
	run(t, server, nil, server.URL(), testtier.Scale([]string{"live", "producer"}, append(nodeSuites(), "loads")))
}

// TestEdges runs everything against two edges behind HAProxy, by HTTPS and with a token. A long run
// adds a single edge.
func TestEdges(t *testing.T) {
	testtier.In(t, testtier.Clients)
	t.Parallel()
	for _, edges := range testtier.Scale([]int{2}, []int{1, 2}) {
		t.Run(fmt.Sprint(edges), func(t *testing.T) {
			harness.Parallel(t)
			var c *credentials.Credentials
			if edges > 1 {
				c = credentials.New(t)
			}
			server := deployment.Edges(t, edges, append(flags(), c.Flags()...)...)
			url := server.URL()
			if edges > 1 {
				url = balance(t, server, c)
			}
			run(t, server, c, url, nodeSuites())
			runPython(t, url)
		})
	}
}

// balance puts HAProxy before all nodes or edges of a server.
func balance(t *testing.T, server *deployment.Deployment, c *credentials.Credentials) string {
	return front.LoadBalancer(t, harness.Address(t, "127.0.0.1"), c.Token, server.Nodes()...)
}

// nodeSuites are those that run in Node, but for "loads", which is long.
func nodeSuites() []string {
	return []string{"basics", "chat", "live", "producer", "provider", "state", "whole", "yjs"}
}

// TestBrowser runs what pages do in Chromium, from another origin than the server. Behind the
// proxies it speaks HTTP/2, as browsers do in production. Behind HAProxy, two edges want
// credentials: pages get signed URLs.
//
// The subtests take turns, because vitest's browser mode has a fixed port and one cache.
func TestBrowser(t *testing.T) {
	testtier.In(t, testtier.Browsers)
	harness.ParallelBrowser(t)
	t.Run("direct", func(t *testing.T) {
		server := deployment.Cluster(t, flags()...)
		run(t, server, nil, server.URL(), testtier.Scale([]string{"events", "origins", "provider"}, []string{"chat", "events", "live", "origins", "provider"}), inBrowser)
	})
	t.Run("nginx", func(t *testing.T) {
		server := deployment.Cluster(t, flags()...)
		run(t, server, nil, front.Nginx(t, server.URL()), testtier.Scale([]string{"events"}, []string{"chat", "events"}), inBrowser)
	})
	t.Run("haproxy", func(t *testing.T) {
		c := credentials.New(t)
		server := deployment.Edges(t, 2, append(flags(), c.Flags()...)...)
		run(t, server, c, balance(t, server, c), append([]string{"events", "live", "signed"}, testtier.Scale(nil, []string{"chat", "provider"})...), inBrowser)
	})
}

// chromium is the path of the browser. A usual run prefers the headless shell, which opens a page
// with a third of the CPU time.
func chromium(t *testing.T) string {
	shell, _ := exec.LookPath("chromium-headless-shell")
	path, err := exec.LookPath(cmp.Or(os.Getenv(chromiumVar), testtier.Scale(shell, ""), "chromium"))
	if err != nil {
		t.Fatalf("the tests of pages need Chromium: run `make system-packages`, or set %s to its path (%v)", chromiumVar, err)
	}
	return path
}

// flags have live reads end soon, so that clients go on many times.
func flags() []string { return []string{"--long-poll-timeout", "500ms", "--sse-rotate", "2s"} }

// run runs suites against the URL that leads to a server.
func run(t *testing.T, server *deployment.Deployment, c *credentials.Credentials, address string, suites []string, args ...string) {
	target, err := url.Parse(address)
	if err != nil {
		t.Fatal(err)
	}
	want := 0
	for _, suite := range suites {
		args, want = append(args, suite+".test.js"), want+testCounts[suite]
	}
	proxy, browser := flaky.New(target, loseEvery), ""
	if slices.Contains(args, inBrowser) {
		browser = chromium(t)
	}
	report := vitest.Run(t, ".", args, harness.URLVar+"="+address, "NODE_TLS_REJECT_UNAUTHORIZED=0", chromiumVar+"="+browser,
		"URSULA_TEST_LOADS="+testtier.Scale("300", "1500"),
		"URSULA_TEST_PROXY_URL="+serve(t, proxy), "URSULA_TEST_CONTROL_URL="+serve(t, controlOf(server, proxy, c)))
	if err := report.Verdict(want); err != nil {
		t.Fatal(err)
	}
	t.Logf("%d of %d tests passed, %d answers were lost on the way", report.Passed, report.Total, proxy.Lost())
}

func serve(t *testing.T, handler http.Handler) string {
	t.Helper()
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return server.URL
}

// controlOf answers POST /fail once a node was killed and the deployment serves again,
// GET /lost with the number of answers that the proxy lost, and GET /signed as the backend
// of a page, with a URL of a stream that is valid for two seconds. Pages may ask it.
func controlOf(server *deployment.Deployment, proxy *flaky.Proxy, c *credentials.Credentials) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("POST /fail", server)
	mux.HandleFunc("GET /lost", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, proxy.Lost()) })
	mux.HandleFunc("GET /signed", func(w http.ResponseWriter, r *http.Request) {
		signed, err := c.Sign(r.Context(), r.FormValue("stream"), "2s")
		if err != nil {
			w.WriteHeader(http.StatusInternalServerError)
		}
		fmt.Fprint(w, signed)
	})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Access-Control-Allow-Origin", "*")
		mux.ServeHTTP(w, r)
	})
}

// TestExamples runs those of docs/examples.
func TestExamples(t *testing.T) {
	testtier.In(t, testtier.Browsers)
	harness.ParallelBrowser(t)
	// run.sh ignores settings in its environment. By default, an SSE response would last about as
	// long as the inbox's URL, and so might not be able to reconnect.
	server := harness.WriteProgram(t, "ursula", []byte("#!/bin/sh\nURSULA_SSE_ROTATE=2s exec \"$PROGRAM\" \"$@\"\n"))
	report := vitest.Run(t, ".", []string{"examples.test.js", "--config=examples.config.js"}, chromiumVar+"="+chromium(t),
		"URSULA="+server, "PROGRAM="+os.Getenv(harness.BinaryVar), "URSULA_LISTEN="+harness.Address(t, "127.0.0.1"), "URSULA_ADMIN_LISTEN=127.0.0.1:0")
	if err := report.Verdict(testCounts["examples"]); err != nil {
		t.Fatal(err)
	}
}
