package streamcmd

import (
	"bufio"
	"context"
	"io"
	"slices"
	"strings"
	"testing"

	"ursula/core/client/clienttest"
)

func TestListPrintsAllPages(t *testing.T) {
	root := clienttest.New(t)
	for _, name := range []string{"chat/1", "chat/2", "chat/3", "news"} {
		do(t, "hello", "create", root+"/"+name, "--content-type", "text/plain")
	}
	server := strings.TrimSuffix(root, "/v1/stream")
	var names []string
	for line := range strings.Lines(do(t, "", "ls", "chat/", "--server", server)) {
		names = append(names, strings.Fields(line)[0])
	}
	if want := []string{"NAME", "chat/1", "chat/2", "chat/3"}; !slices.Equal(names, want) {
		t.Errorf("listed %q, want %q", names, want)
	}
	if got := do(t, "", "ls", "news", "--json", "--server", server); !strings.HasPrefix(got, `{"stream_id":"news",`) || strings.Count(got, "\n") != 1 {
		t.Errorf("as JSON: %s", got)
	}
}

// TestWatchPrintsEachMessageOnce appends to streams that are there and to new ones, while others do
// not match.
func TestWatchPrintsEachMessageOnce(t *testing.T) {
	root := clienttest.New(t)
	jsonStream := []string{"--content-type", "application/json", "--data"}
	do(t, "", append([]string{"create", root + "/chat/old"}, append(jsonStream, `"before"`)...)...)
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	out, in := io.Pipe()
	ended := make(chan error, 1)
	go func() {
		_, err := runCommand(ctx, nil, in, "watch", "chat/*", "--all", "--interval", "1ms", "--server", strings.TrimSuffix(root, "/v1/stream"))
		in.Close()
		ended <- err
	}()
	lines := bufio.NewScanner(out)
	expect := func(want string) {
		t.Helper()
		if !lines.Scan() || lines.Text() != want {
			t.Fatalf("printed %q, want %q", lines.Text(), want)
		}
	}
	expect("chat/old\t\"before\"")
	do(t, "other", "create", root+"/news", "--content-type", "text/plain")
	do(t, "other", "create", root+"/chat/deeper/1", "--content-type", "text/plain")
	do(t, `[1,2]`, "append", root+"/chat/old")
	expect("chat/old\t1")
	expect("chat/old\t2")
	do(t, "one\ntwo", "create", root+"/chat/new", "--content-type", "text/plain")
	expect("chat/new\tone")
	expect("chat/new\ttwo")
	do(t, "3", "append", root+"/chat/old")
	expect("chat/old\t3")
	interrupt()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}
