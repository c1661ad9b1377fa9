package client

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"ursula/integration/lib/credentials"
	"ursula/integration/lib/harness"
	"ursula/integration/lib/wire"
)

// shell runs commands as a user with a home directory of their own.
type shell struct {
	t    *testing.T
	home string
}

func (s shell) try(input string, args ...string) (stdout, stderr string, err error) {
	var messages strings.Builder
	cmd := exec.CommandContext(s.t.Context(), os.Getenv(harness.BinaryVar), args...)
	cmd.Env, cmd.Stdin, cmd.Stderr = []string{"HOME=" + s.home}, strings.NewReader(input), &messages
	output, err := cmd.Output()
	return strings.TrimSuffix(string(output), "\n"), messages.String(), err
}

func (s shell) run(input string, args ...string) string {
	s.t.Helper()
	output, messages, err := s.try(input, args...)
	if err != nil {
		s.t.Fatalf("%q: %v: %s", args, err, messages)
	}
	return output
}

func (s shell) prints(want string, args ...string) {
	s.t.Helper()
	if got := s.run("", args...); got != want {
		s.t.Errorf("%q prints %.200q, want %.200q", args, got, want)
	}
}

func (s shell) fails(want string, args ...string) {
	s.t.Helper()
	if _, messages, err := s.try("", args...); err == nil || !strings.Contains(messages, want) {
		s.t.Errorf("%q: %v, want %q in %s", args, err, want, messages)
	}
}

func TestContextsAndNames(t *testing.T) {
	harness.Parallel(t)
	c, sh := credentials.New(t), shell{t, t.TempDir()}
	server := harness.Start(t, harness.Config{Args: append(c.Flags(), "--cold", "dir:"+t.TempDir())})
	sh.prints(sh.run("", "version"), "--version")
	sh.run(c.Token+"\n", "context", "set", "prod", "--server", server.URL(), "--token", "-")
	sh.run("", "context", "use", "prod")
	sh.fails("no admin address", "ctl", "cluster", "status")
	sh.run("", "context", "set", "prod", "--admin", server.AdminURL(), "--secret-file", server.AdminSecret())
	sh.run("", "ctl", "bucket", "create", "docs")
	sh.run("", "ctl", "backup", "create", "b")
	sh.run("", "context", "set", "docs", "--server", server.URL(), "--bucket", "docs", "--token", c.Token)

	const name = "chat/50% of #1?"
	for _, context := range []string{"prod", "docs"} {
		sh.run(context, "stream", "create", name, "--context", context)
		var listed struct {
			Name string `json:"stream_id"`
		}
		if err := json.Unmarshal([]byte(sh.run("", "stream", "ls", "--json", "--context", context)), &listed); err != nil {
			t.Fatal(err)
		}
		sh.prints(context, "stream", "read", listed.Name, "--context", context)
	}
	sh.fails("401", "stream", "read", name, "--server", strings.Replace(server.URL(), "127.0.0.1", "localhost", 1))
	sh.fails("not with a URL", "stream", "delete", server.URL()+"/docs/a", "--bucket", "other")
	sh.fails("looks like a URL", "stream", "create", "host:80/x")
	sh.run("odd", "stream", "create", server.URL()+"/v1/stream/host:80/x")
	sh.prints("odd", "stream", "read", "host:80/x")
	sh.fails("without /v1/stream", "context", "set", "z", "--server", server.URL()+"/v1/stream")
	sh.fails("bucket", "context", "set", "z", "--server", server.URL(), "--bucket", "BAD B")
	sh.fails("4 to 64", "context", "set", "z", "--server", server.URL(), "--bucket", "abc")
	sh.fails("reserved", "context", "set", "z", "--server", server.URL(), "--bucket", "metrics")
	sh.fails("no context", "stream", "ls", "--context", "typo")
	sh.fails("another server", "context", "set", "prod", "--server", "http://127.0.0.1:1")

	for _, command := range []string{
		"context ls", "ctl bucket ls", "ctl bucket usage docs", "ctl backup list", "token list --file " + c.Flags()[3], "stream head chat/x",
	} {
		sh.run("", "stream", "create", "chat/x")
		output := sh.run("", append(strings.Fields(command), "--json")...)
		for line := range strings.SplitSeq(output, "\n") {
			if !strings.HasPrefix(line, "{") || !json.Valid([]byte(line)) || strings.Contains(line, c.Token) {
				t.Errorf("%s: %s", command, output)
			}
		}
	}
	if info, err := os.Stat(filepath.Join(sh.home, ".config", "ursula", "contexts.json")); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", info, err)
	}

	sh.run("", "token", "revoke", "--file", c.Flags()[3], "--subject", "suite")
	harness.Until(t, "the token is refused", func() bool { _, messages, _ := sh.try("", "stream", "ls"); return strings.Contains(messages, "401") })
}

func TestForksSnapshotsAndLastLines(t *testing.T) {
	harness.Parallel(t)
	sh, ours, old := shell{t, t.TempDir()}, site{t, harness.Start(t, harness.Config{}).URL()}, site{t, reference(t)}
	var lines []string
	for n := range 40_000 {
		lines = append(lines, fmt.Sprint(n))
	}
	for _, s := range []site{ours, old} {
		s.do("PUT", "text", asText, strings.Join(lines, "\n"), wire.Closing())
		s.do("PUT", "json", asJSON, "["+strings.Join(lines, ",")+"]", wire.Closing())
		for _, name := range []string{"text", "json"} {
			for _, n := range []int{0, 2, 30_000, 50_000} {
				sh.prints(strings.Join(lines[max(len(lines)-n, 0):], "\n"), "stream", "tail", s.stream(name), "-n", fmt.Sprint(n))
			}
		}
	}
	sh.fails("excludes", "stream", "tail", ours.stream("text"), "-n", "1", "--from", "now")

	sh.run("", "context", "set", "here", "--server", ours.url)
	sh.run("", "context", "use", "here")
	at := sh.run("one", "stream", "create", "doc")
	sh.run("two", "stream", "append", "doc")
	sh.prints(at, "stream", "fork", "doc", "draft", "--at", at)
	sh.prints("one", "stream", "read", "draft")
	sh.fails("stream copy", "stream", "fork", old.stream("text"), "draft")
	sh.fails("no snapshot", "stream", "snapshot", "get", "doc")
	digest := sh.run("state", "stream", "snapshot", "put", "doc", "--at", at)
	sh.fails("409", "stream", "snapshot", "put", "doc", "--at", at, "--replaces", strings.ToUpper(digest))
	sh.prints("state", "stream", "snapshot", "get", "doc")
	sh.prints(at, "stream", "snapshot", "trim", "doc")
	sh.fails("410", "stream", "read", "doc")
	sh.run("", "stream", "close", "doc")
	sh.prints("two", "stream", "tail", "doc", "-n", "5")
}
