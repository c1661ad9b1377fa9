package client

import (
	"bufio"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
)

// runCheck runs `ursula check`. The tests of cmd/ursula/streamcmd/check have the faulty fronts
// and the default times.
func runCheck(t *testing.T, env []string, args ...string) (string, error) {
	return harness.TryCommand(t.Context(), env, append([]string{"check", "--idle=300ms", "--timeout=1m"}, args...)...)
}

func passCheck(t *testing.T, env []string, args ...string) {
	t.Helper()
	output, err := runCheck(t, env, args...)
	if err != nil || strings.Count(output, "\nok ") != 25 {
		t.Errorf("%v\n%s", err, output)
	}
}

func TestCheckOfTheLastRelease(t *testing.T) {
	testtier.In(t, testtier.Releases)
	harness.Parallel(t)
	passCheck(t, nil, harness.Start(t, harness.Config{Binary: harness.Earlier(t)}).URL())
}

func TestCheckOfABucketAndARelay(t *testing.T) {
	harness.Parallel(t)
	server := harness.Start(t, harness.Config{Args: []string{"--compress-sse", "--long-poll-timeout=200ms"}})
	harness.Command(t, nil, "ctl", "bucket", "create", "docs", "--server", server.URL())
	passCheck(t, nil, server.URL()+"/docs")
	root, _ := url.Parse(server.URL() + "/v1/buckets/docs/stream")
	relay := httptest.NewServer(http.StripPrefix("/api/streams", httputil.NewSingleHostReverseProxy(root)))
	defer relay.Close()
	// Clients cannot tell that this is a root.
	output, err := runCheck(t, nil, relay.URL+"/api/streams/")
	if err != nil || strings.Count(output, "\nok ") != 24 || !strings.Contains(output, "Documents will not work") {
		t.Errorf("%v\n%s", err, output)
	}
}

// copyingRelay prints its URL. It copies all headers in both directions, although fetch decodes the
// body.
const copyingRelay = `
const relay = require("node:http").createServer(async (request, response) => {
  const { method, headers, url } = request;
  const body = Buffer.concat(await request.toArray());
  const leave = new AbortController();
  response.on("close", () => leave.abort());
  try {
    const answer = await fetch(process.argv[1] + url, { method, headers, body: body.length ? body : undefined, signal: leave.signal });
    response.writeHead(answer.status, Object.fromEntries(answer.headers)).flushHeaders();
    for await (const part of answer.body ?? []) response.write(part);
    response.end();
  } catch {
    response.destroy();
  }
});
relay.listen(0, "127.0.0.1", () => console.log("http://127.0.0.1:" + relay.address().port));
`

// The manual relies on this wherever it recommends --compress-sse.
func TestCheckNamesARelayThatBreaksCompressedEvents(t *testing.T) {
	harness.Parallel(t)
	server := harness.Start(t, harness.Config{Args: []string{"--compress-sse", "--long-poll-timeout=200ms"}})
	relay := exec.CommandContext(t.Context(), "node", "-e", copyingRelay, server.URL())
	relay.Stderr = t.Output()
	printed, err := relay.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := relay.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = relay.Wait() }) // the test's context has killed it
	address, err := bufio.NewReader(printed).ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	output, err := runCheck(t, nil, strings.TrimSpace(address))
	if err == nil || !regexp.MustCompile(`\nFAIL +SSE +browser .*\n.*\n +Likely cause: a wrong encoding`).MatchString(output) {
		t.Errorf("%v\n%s", err, output)
	}
}

func TestCheckWithALowBodyLimit(t *testing.T) {
	harness.Parallel(t)
	output, err := runCheck(t, nil, harness.Start(t, harness.Config{Args: []string{"--max-body=64KiB"}}).URL())
	if err != nil {
		t.Errorf("%v\n%s", err, output)
	}
}

func TestCheckWithACredentialForAPrefix(t *testing.T) {
	harness.Parallel(t)
	dir := t.TempDir()
	key, tokens := filepath.Join(dir, "url.key"), filepath.Join(dir, "tokens.toml")
	if err := os.WriteFile(key, []byte(strings.Repeat("0123456789", 5)), 0o600); err != nil {
		t.Fatal(err)
	}
	harness.Command(t, nil, "token", "new", "--file", tokens, "--subject", "other")
	server := harness.Start(t, harness.Config{Args: []string{"--auth=tokens", "--auth-tokens", tokens, "--url-key", key}})
	prefix := server.URL() + "/v1/stream/mine/"
	signed, err := url.Parse(strings.TrimSpace(harness.Command(t, nil, "token", "mint", "--url-key", key, "--prefix", "--may=create,append,read,delete", prefix)))
	if err != nil {
		t.Fatal(err)
	}
	token := signed.Query().Get("token")
	passCheck(t, nil, prefix+"?token="+token)

	env := []string{"HOME=" + dir, "XDG_CONFIG_HOME=" + dir, "URSULA_TOKEN=" + token}
	harness.Command(t, env, "context", "set", "front", "--server", server.URL())
	passCheck(t, env, "--context=front", "mine")
	output, err := runCheck(t, env, server.URL())
	if err == nil || !strings.Contains(err.Error(), "exit status 1") || !strings.Contains(output, "insufficient credential") || strings.Contains(output, token) {
		t.Errorf("outside the prefix: %v\n%s", err, output)
	}
}
