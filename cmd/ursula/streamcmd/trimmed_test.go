package streamcmd

import (
	"bytes"
	"errors"
	"io"
	"net/http/httptest"
	"strings"
	"testing"

	"ursula/core/client"
	"ursula/core/httpapi"
	"ursula/core/httpapi/access"
	"ursula/core/httpapi/httpapitest"
	"ursula/core/stream"
)

// trimming is an Ursula server whose streams can be trimmed without a snapshot, as a bucket's
// retention does.
type trimming struct {
	t     *testing.T
	store *httpapitest.Store
	url   string
}

func newTrimming(t *testing.T) *trimming {
	store := httpapitest.New()
	server := httptest.NewServer(httpapi.New(httpapi.Options{
		Access:  access.AllowAll{},
		Writer:  store,
		Reader:  store,
		Tails:   store,
		Records: store,
		Buckets: store.Buckets(),
	}))
	t.Cleanup(server.Close)
	return &trimming{t, store, server.URL}
}

func (s *trimming) do(input string, args ...string) {
	s.t.Helper()
	do(s.t, input, append(args, "--server", s.url)...)
}

func (s *trimming) trim(path string, position uint64) {
	s.t.Helper()
	name := stream.Name(stream.DefaultBucket + "/" + path)
	info, err := s.store.Head(s.t.Context(), name)
	if err == nil {
		_, err = s.store.Change(s.t.Context(), &stream.Command{Op: stream.OpTrim, Name: name, ID: info.ID, Position: position, Automatic: true})
	}
	if err != nil {
		s.t.Fatal(err)
	}
}

func TestReadsSayThatTheStartIsTrimmed(t *testing.T) {
	s := newTrimming(t)
	for name, data := range map[string]string{"whole": "a\nb\nc\n", "cut": "a\nb\nc\n", "emptied": "a\n", "empty": ""} {
		s.do(data, "create", name, "--content-type", "text/plain", "--closed")
	}
	s.trim("cut", 2)
	s.trim("emptied", 2)
	for args, warnings := range map[string]int{
		"read cut": 1, "read cut --raw --page-bytes 1": 1, "tail cut": 1, "tail cut --mode sse": 1, "tail cut -n 3": 1,
		"read emptied": 1, "tail emptied": 1, "tail emptied --mode sse": 1,
		"tail cut -n 1": 0, "read cut --from now": 0, "read whole": 0, "tail whole -n 9": 0, "read empty": 0, "tail empty": 0,
	} {
		stderr, err := runCommand(t.Context(), nil, io.Discard, append(strings.Fields(args), "--server", s.url)...)
		if err != nil || strings.Count(stderr, "has been trimmed") != warnings {
			t.Errorf("%s: %v, said %q", args, err, stderr)
		}
	}
}

func TestReadsNameTheSnapshotOfATrimmedStream(t *testing.T) {
	s := newTrimming(t)
	at := strings.TrimSpace(do(t, "a\n", "create", "s", "--content-type", "text/plain", "--server", s.url))
	s.do("b\n", "append", "s", "--close")
	s.do("state", "snapshot", "put", "s", "--at", at)
	s.do("", "snapshot", "trim", "s")
	for _, command := range []string{"read", "tail"} {
		_, err := runCommand(t.Context(), nil, io.Discard, command, "s", "--server", s.url)
		if !errors.Is(err, client.ErrGone) || !strings.HasSuffix(err.Error(), "snapshot get', and read on with --from "+at) {
			t.Errorf("%s: %v", command, err)
		}
		if got := do(t, "", command, "s", "--from", at, "--server", s.url); got != "b\n" {
			t.Errorf("%s printed %q after the snapshot", command, got)
		}
	}
}

func TestWatchSaysWhatItSkips(t *testing.T) {
	s := newTrimming(t)
	bucket, _ := client.OpenBucket(s.url, client.BuiltIn, client.Options{})
	var out, messages bytes.Buffer
	w := &watcher{bucket: bucket, pattern: "*", out: &out, messages: &messages}
	poll := func(printed, said string) {
		t.Helper()
		err := w.poll(t.Context(), true)
		if got := messages.String(); err != nil || out.String() != printed || !strings.Contains(got, said) || strings.Count(got, "\n") != min(len(said), 1) {
			t.Fatalf("%v: printed %q and said %q, want %q and %q", err, &out, got, printed, said)
		}
		out.Reset()
		messages.Reset()
	}
	s.do("a\nb\n", "create", "s")
	s.trim("s", 2)
	poll("s\tb\n", "has been trimmed")
	s.do("c\nd\n", "append", "s")
	s.trim("s", 6)
	poll("s\td\n", "has been trimmed")
	poll("", "")
	s.do("", "delete", "s")
	s.do("e\n", "create", "s")
	poll("s\te\n", "recreated")
	s.do("", "delete", "s")
	poll("", "deleted")

	s.do("f\n", "create", "s", "--closed")
	poll("s\tf\n", "")
	s.do("", "delete", "s")
	poll("", "")

	s.do("g\n", "create", "s")
	s.store.Before = func(op string, _ stream.Name) error { return map[string]error{"read": stream.ErrNotFound}[op] }
	poll("", "may not be read")
	poll("", "")
}
