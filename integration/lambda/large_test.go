package lambda_test

import (
	"context"
	"encoding/base64"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	streams "ursula/core/client"
	"ursula/integration/lib/credentials"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/s3server"
)

// route returns the URL of a load balancer with the rules of terraform/modules/lambda.
func route(t *testing.T, node string, f *function) string {
	front := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		to, query := node, r.In.URL.Query()
		if r.In.Method == http.MethodGet && query.Has("max_bytes") && !query.Has("live") && !strings.HasPrefix(r.In.UserAgent(), "python-httpx") {
			to = f.balancer
		}
		r.Out.URL.Scheme, r.Out.URL.Host, _ = strings.Cut(to, "://")
	}})
	t.Cleanup(front.Close)
	return front.URL
}

const pythonReader = `
import sys, durable_streams
with durable_streams.stream(sys.argv[1], live=False, params={"max_bytes": "1"}, headers={"Authorization": "Bearer " + sys.argv[2]}) as response:
    print(len(next(response.iter_json())))
`

// redirectsLargeMessages has each client read a message that a load balancer does not take from a
// function.
func redirectsLargeMessages(t *testing.T, program string, s3 *s3server.Server, keys *credentials.Credentials) {
	store, c := s3.NewStore(t, s3.URL), client{t, keys.Token}
	node := harness.Start(t, harness.Config{Args: store.Serve(append(keys.Flags(), "--cold-interval", "1s")...), Env: store.Env}).URL()
	settings := append(publish(t, store, keys.Flags()).settings, "URSULA_COLD="+store.URL, "URSULA_S3_PATH_STYLE=true", "URSULA_S3_ENDPOINT="+s3.URL, "URSULA_FORWARD="+node)
	front := route(t, node, start(t, program, append(settings, store.Env...)...))
	noise := make([]byte, 900_000) // too large even if it is compressed
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	job := base64.StdEncoding.EncodeToString(noise)

	// Only a node reads a stream with a sliding TTL.
	for name, header := range map[string][]string{"stored": nil, "forwarded": {"Stream-TTL", "3600"}} {
		path := "/v1/stream/" + name
		c.expect(node, request{"PUT", path + "-lines", job + "\na\nbc\n", append(header, "Content-Type", "text/plain")}, http.StatusCreated)
		c.expect(node, request{"PUT", path, fmt.Sprintf(`[%q,"a","bc"]`, job), append(header, "Content-Type", "application/json")}, http.StatusCreated)
		second := c.expect(node, request{method: "GET", target: path + "?max_bytes=1"}, http.StatusOK).header.Get("Stream-Next-Offset")
		for _, target := range []string{path + "?max_bytes=1&offset=" + second, path + "-lines?max_bytes=1"} {
			harness.Until(t, "the store has "+target, func() bool {
				return header != nil || c.send(front, request{method: "GET", target: target}).header.Get("Age") != ""
			})
		}
		c.expect(front, request{method: "GET", target: path + "?max_bytes=1"}, http.StatusTemporaryRedirect)

		signed, err := keys.Sign(t.Context(), front+path, "1h")
		if err != nil {
			t.Fatal(err)
		}
		for address, token := range map[string]string{front + path: keys.Token, signed: ""} {
			s, err := streams.Open(address, streams.Options{Token: token})
			if err != nil {
				t.Fatal(err)
			}
			if page, err := s.Page(t.Context(), streams.Start, 1); err != nil || !strings.Contains(string(page.Data), job) {
				t.Errorf("%s: %d bytes, %v", address, len(page.Data), err)
			}
		}
		sdk := harness.Path(t, "edge/sdk/dist/index.js")
		prints(t, "1200000,1,2", "node", "testdata/worker.mjs", sdk, front, keys.Token, name)
		prints(t, "1200001,2,3", "node", "testdata/worker.mjs", sdk, front, keys.Token, name+"-lines")
	}
	prints(t, "1200000", "python3", "-B", "-c", pythonReader, front+"/v1/stream/stored", keys.Token)
}

func prints(t *testing.T, want, program string, args ...string) {
	t.Helper()
	// A blocked worker retries for ever.
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env, cmd.Stderr = append(os.Environ(), "PYTHONPATH="+harness.Path(t, "integration/client/python_modules")), t.Output()
	if got, err := cmd.Output(); err != nil || strings.TrimSpace(string(got)) != want {
		t.Errorf("%v printed %q, want %s: %v", cmd, got, want, err)
	}
}
