package client

import (
	"os/exec"
	"slices"
	"testing"

	"ursula/integration/front"
	"ursula/integration/lib/credentials"
	"ursula/integration/lib/deployment"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
)

// TestEngines runs the SDK's suites for browsers, and the main cases of the editor and the console,
// in each engine. It speaks HTTP/1.1 with the server, and HTTP/2 with HAProxy in front of it.
func TestEngines(t *testing.T) {
	testtier.In(t, testtier.Browsers)
	harness.ParallelBrowser(t)
	for _, program := range []string{"firefox-esr", "WebKitWebDriver", "Xvfb"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Fatalf("the tests of engines need %s: run `make system-packages` (%v)", program, err)
		}
	}
	project, all := installPacked(t, ""), []string{"tabs", "cache", "pages", "browser"}
	for _, run := range []struct {
		engine, protocol string
		usual, long      []string
	}{
		{"chromium", "http1", nil, []string{"pages"}}, // TestSDKInChromium has the other suites
		{"chromium", "http2", []string{"cache"}, all},
		{"firefox", "http1", []string{"tabs", "cache"}, all},
		{"firefox", "http2", []string{"pages"}, all},
		{"webkit", "http1", []string{"tabs", "cache"}, all},
		{"webkit", "http2", []string{"pages"}, all},
	} {
		for _, suite := range testtier.Scale(run.usual, run.long) {
			t.Run(run.engine+"/"+run.protocol+"/"+suite, func(t *testing.T) {
				address := func(server string) string {
					if run.protocol == "http2" {
						return front.HAProxy(t, server)
					}
					return server
				}
				c, deploy := credentials.New(t), deployment.Standalone
				if suite == "browser" { // it kills nodes
					deploy = deployment.Cluster
				}
				server := deploy(t, slices.Concat(flags(), c.Flags())...)
				proxy, env := behindProxy(t, address(server.URL()), c)
				env = append(env, "URSULA_TEST_CONTROL_URL="+serve(t, controlOf(server, proxy, c)), "NODE_TLS_REJECT_UNAUTHORIZED=0",
					"URSULA_TEST_ENGINE="+run.engine, chromiumVar+"="+chromium(t), "URSULA_TEST_MAIN_CASES="+testtier.Scale("1", ""))
				if suite != "pages" {
					runSuite(t, project, env, suite+".test.js")
					return
				}
				// The editor has no credential.
				open := deployment.Standalone(t, "--sse-rotate", "1h", "--compress-sse")
				env = append(env, "URSULA_TEST_OPEN_URL="+address(open.URL()), "URSULA_TEST_OPEN_NODE_URL="+open.URL(), "URSULA_TEST_OPEN_FAIL_URL="+serve(t, open))
				runSuite(t, ".", env, "pages.js")
			})
		}
	}
}
