package relays

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"ursula/integration/lib/harness"
	"ursula/integration/lib/testtier"
	"ursula/integration/lib/wire"
)

// TestChatShutdownInNext sends SIGTERM to next start while a chatHandler with waitUntil has two
// open answers. The process must not exit before both have their last chunk.
func TestChatShutdownInNext(t *testing.T) {
	testtier.LongOnly(t)
	harness.ParallelBusy(t)
	server := harness.Start(t, harness.Config{}).URL()
	api, terminate := startChatInNext(t, server)
	read := func(chat string) string {
		body, err := harness.Get(t.Context(), http.DefaultClient, server+wire.Path("chats/ann/"+chat+"/answers/a"))
		check(t, err)
		return string(body)
	}
	for _, chat := range []string{"short", "long"} {
		ask(t, api, chat)
		harness.Until(t, "the answer has begun", func() bool { return strings.Contains(read(chat), `"before"`) })
	}

	terminate()

	short := read("short")
	if !strings.Contains(short, `"after"`) || !strings.Contains(short, `"last":true`) ||
		strings.Contains(short, `"error"`) {
		t.Errorf("want a whole answer, got %s", short)
	}
	if long := read("long"); !strings.Contains(long, `"errorText":"The answer was interrupted.","last":true`) {
		t.Errorf("want an interrupted answer, got %s", long)
	}
}

// ask posts the first question of a chat. The question's text is the chat's ID.
func ask(t *testing.T, api, chat string) {
	const format = `{"id":%q,"messages":[{"id":"q","role":"user","parts":[{"type":"text","text":%[1]q}]}]}`
	body := strings.NewReader(fmt.Sprintf(format, chat))
	request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, api, body)
	check(t, err)
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set("Answer-Id", "a")
	response, err := http.DefaultClient.Do(request)
	check(t, err)
	check(t, response.Body.Close())
	if response.StatusCode != http.StatusOK {
		t.Fatalf("the question got %s", response.Status)
	}
}

// startChatInNext builds and runs testdata/shutdown-route.js. It returns the chat's URL, and a
// function that sends SIGTERM and waits for the exit.
func startChatInNext(t *testing.T, server string) (api string, terminate func()) {
	dir, err := os.MkdirTemp(harness.Path(t, "integration", "relays", "long"), ".app-")
	check(t, err)
	t.Cleanup(func() { check(t, os.RemoveAll(dir)) })
	env := append(os.Environ(), "URSULA_URL="+server, "NEXT_TELEMETRY_DISABLED=1", "no_proxy=127.0.0.1",
		"NODE_PATH="+harness.Path(t, "integration", "client", "node_modules"))
	build := func(program string, args ...string) {
		cmd := exec.CommandContext(t.Context(), program, args...)
		cmd.Dir, cmd.Env = dir, env
		if output, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", program, err, output)
		}
	}
	// The route is bundled first, because Next.js follows no link out of its project.
	sdk := harness.Path(t, "edge", "sdk")
	build(filepath.Join(sdk, "node_modules", ".bin", "esbuild"),
		harness.Path(t, "integration", "relays", "testdata", "shutdown-route.js"),
		"--bundle", "--format=esm", "--external:node:*", "--external:next/server",
		"--alias:@ursula/sdk/ai="+filepath.Join(sdk, "dist", "ai.js"),
		"--outfile=app/api/chat/[[...path]]/route.js")
	next := filepath.Join(dir, "..", "node_modules", ".bin", "next")
	build(next, "build")

	address := harness.Address(t, "127.0.0.1")
	host, port, _ := strings.Cut(address, ":")
	cmd, input, err := harness.Guarded(next, "start", "-H", host, "-p", port)
	check(t, err)
	cmd.Dir, cmd.Env = dir, env
	log, err := os.Create(filepath.Join(dir, "output.log"))
	check(t, err)
	cmd.Stdout, cmd.Stderr = log, log
	check(t, cmd.Start())
	t.Cleanup(func() {
		input.Close()
		log.Close()
		if output, _ := os.ReadFile(log.Name()); t.Failed() {
			t.Logf("output of next start:\n%s", output)
		}
	})
	api = "http://" + address + "/api/chat"
	harness.Await(t, func(ctx context.Context) error {
		_, err := harness.Get(ctx, http.DefaultClient, api+"/new/messages")
		return err
	})
	return api, func() {
		check(t, cmd.Process.Signal(syscall.SIGTERM))
		_ = cmd.Wait() // Next.js exits with 143
	}
}
