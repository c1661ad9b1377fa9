package streamcmd

import (
	"context"
	"fmt"
	"io"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"ursula/core/client"
	"ursula/core/httpapi"
	"ursula/core/httpapi/access"
	"ursula/core/httpapi/httpapitest"
	"ursula/core/store/configured"
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// sameSettings are those of every bucket.
type sameSettings namespace.Settings

func (s sameSettings) Cached(string) (namespace.Settings, bool) { return namespace.Settings(s), true }

func (s sameSettings) Find(context.Context, stream.Name) (namespace.Settings, error) {
	return namespace.Settings(s), nil
}

func newConfigured(t *testing.T, settings sameSettings) *trimming {
	store := httpapitest.New()
	server := httptest.NewServer(httpapi.New(httpapi.Options{
		Access:   access.AllowAll{},
		Writer:   store,
		Reader:   configured.NewFolds(store),
		Tails:    store,
		Records:  store,
		Buckets:  store.Buckets(),
		Settings: settings,
	}))
	t.Cleanup(server.Close)
	return &trimming{t, store, server.URL}
}

func (s *trimming) expectWarning(want string, args ...string) {
	s.t.Helper()
	if stderr, err := runCommand(s.t.Context(), nil, io.Discard, append(args, "--server", s.url)...); err != nil || !strings.Contains(stderr, want) {
		s.t.Errorf("%q: %v, said %q", args, err, stderr)
	}
}

func rows(keys ...int) (lines string) {
	for _, key := range keys {
		lines += fmt.Sprintf(`{"type":"t","key":"%d","headers":{"operation":"insert"}}`+"\n", key)
	}
	return lines
}

func TestAProducerResumesInABucketWithMessageOffsets(t *testing.T) {
	s := newConfigured(t, sameSettings{MessageOffsets: true})
	s.do("", "create", "a", "--content-type", typeJSON)
	for _, c := range []struct {
		input string
		fits  bool
	}{{rows(1, 2), true}, {rows(1, 2, 3, 4), true}, {rows(1, 2, 3), true}, {rows(1, 2, 3, 5, 6), false}, {rows(1, 7), false}} {
		stderr, err := runCommand(t.Context(), strings.NewReader(c.input), io.Discard, "append", "a", "--lines", "--producer", "p", "--server", s.url)
		if (err == nil) != c.fits || strings.Contains(stderr, "could not be compared") {
			t.Errorf("%s: %v, said %q", c.input, err, stderr)
		}
	}
	if got := regexp.MustCompile(`,"offset":"\w+"`).ReplaceAllString(do(t, "", "read", "a", "--server", s.url), ""); got != rows(1, 2, 3, 4) {
		t.Errorf("the stream has %s", got)
	}
}

func TestReadAndWatchSayWhatReplacesTrimmedData(t *testing.T) {
	s := newConfigured(t, sameSettings{Yjs: true})
	s.do("\x01a", "create", "doc", "--content-type", typeBinary)
	info, _ := s.store.Head(t.Context(), "v1/doc")
	s.do("state", "snapshot", "put", "doc", "--at", info.At(info.Tail).String())
	s.trim("doc", info.Tail)
	s.expectWarning("is printed in its place", "read", "doc", "--from", info.At(0).String())

	s.do(rows(1, 1), "create", "rows", "--content-type", typeJSON)
	info, _ = s.store.Head(t.Context(), "v1/rows")
	data, _ := stream.FrameJSON(nil, []byte(rows(1)), true)
	fold := &stream.Fold{At: info.Tail, Records: info.Records, Size: uint64(len(data))}
	if _, err := s.store.Change(t.Context(), &stream.Command{Op: stream.OpFold, Name: info.Name, ID: info.ID, Fold: fold, Data: data}); err != nil {
		t.Fatal(err)
	}
	s.trim("rows", info.Tail)
	s.expectWarning("is compacted", "read", "rows")

	bucket, _ := client.OpenBucket(s.url, client.BuiltIn, client.Options{})
	for name, want := range map[string][2]string{"rows": {rows(1), "is compacted"}, "doc": {"\x05state\n", "is printed in its place"}} {
		info, _ := s.store.Head(t.Context(), stream.Name("v1/"+name))
		for _, at := range []client.Offset{client.Start, client.Offset(info.At(0).String())} {
			var out, said strings.Builder
			w := &watcher{bucket: bucket, pattern: name, streams: map[string]*watched{name: {at: at}}, out: &out, messages: &said}
			err := w.poll(t.Context(), true)
			if err != nil || out.String() != name+"\t"+want[0] || !strings.Contains(said.String(), want[1]) || strings.Count(said.String(), "\n") != 1 {
				t.Errorf("watch %s from %s: %v, printed %q and said %q", name, at, err, &out, &said)
			}
		}
	}
}
