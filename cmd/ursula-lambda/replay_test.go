package main

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/cmd/ursula/config"
	"ursula/core/cold"
	"ursula/core/node"
	"ursula/core/objstore"
	"ursula/core/objstore/blockcache"
	"ursula/core/objstore/dirstore"
	"ursula/core/objstore/objstoretest"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/stream"
	"ursula/edge/archive"
)

// unclosed is a store that outlasts its node.
type unclosed struct{ objstore.Conditional }

func (unclosed) Close() {}

// writeChat writes a chat whose turns are in different objects, each after the bytes of another
// stream. It returns the chat's name and content. With forks, each turn is a fork of the last.
func writeChat(t *testing.T, objects objstore.Conditional, turns int, forks bool) (name stream.Name, content []byte) {
	t.Helper()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	n, err := node.Open(t.Context(), node.Options{
		FS:              faultfs.New(),
		Dir:             "data",
		Engine:          node.RaftWAL,
		Groups:          1,
		Shards:          1,
		SegmentBytes:    64 << 20,
		Watermarks:      cold.Watermarks{Flush: 200_000, Evict: 4 << 20, Reject: 64 << 20},
		Objects:         func() (node.Objects, error) { return unclosed{objects}, nil },
		CheckpointEvery: time.Hour,
		OnFatal:         func(err error) { t.Errorf("fatal: %v", err) },
	})
	must(n, err)
	random := rand.NewChaCha8([32]byte{})
	text := func(size int) []byte {
		data := make([]byte, size/4*3)
		_, _ = random.Read(data)
		return base64.StdEncoding.AppendEncode(nil, data)
	}
	name = "v1/chat"
	for _, name := range []stream.Name{"v1/another", name} {
		must(n.Create(t.Context(), &stream.Command{Name: name, Expiry: stream.Forever()}))
	}
	for i := range turns {
		turn := text(4000)
		if content = append(content, turn...); forks {
			fork := &stream.Fork{Source: name, Requested: stream.Offset{Position: stream.CurrentTail}}
			name = stream.Name(fmt.Sprint("v1/fork", i))
			must(n.Create(t.Context(), &stream.Command{Name: name, Fork: fork, Data: turn, Expiry: stream.Forever()}))
		} else {
			must(n.Append(t.Context(), &stream.Command{Name: name, ContentType: stream.DefaultContentType, Data: turn}))
		}
		must(n.Append(t.Context(), &stream.Command{Name: "v1/another", ContentType: stream.DefaultContentType, Data: text(400_000)}))
		time.Sleep(time.Second)
	}
	must(nil, n.Shutdown(t.Context())) // with a checkpoint
	return name, content
}

// A node takes three waves. The chat's ancestors are in its group and table, so their lookups add
// none.
func TestTheFunctionRequestsTheObjectsOfAChatTogether(t *testing.T) {
	for _, c := range []struct {
		turns int
		forks bool
	}{{11, false}, {11, true}, {48, false}} {
		synctest.Test(t, func(t *testing.T) {
			dir, err := dirstore.Open(dirstore.Options{FS: faultfs.New(), Dir: "bucket"})
			if err != nil {
				t.Fatal(err)
			}
			name, want := writeChat(t, dir, c.turns, c.forks)
			distant := &objstoretest.Distant{Conditional: dir}
			cache, err := blockcache.Open(distant, blockcache.Options{Memory: cacheBytes})
			if err != nil {
				t.Fatal(err)
			}
			a := &lazyArchive{options: archive.Options{Roots: distant, Objects: cache}, turn: make(chan struct{}, 1)}
			if _, err := a.reader(t.Context()); err != nil { // as the function does when it starts
				t.Fatal(err)
			}
			distant.Take(nil)
			h := newHandler(config.Default(), nil, a, slog.New(slog.DiscardHandler))
			w, target := httptest.NewRecorder(), "/v1/stream/"+strings.TrimPrefix(string(name), "v1/")+"?offset=-1&max_bytes=700000"
			h.Balancer.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), "GET", target, nil))
			cache.Close()
			all, objects := distant.Take(nil), make(map[string]bool)
			for _, r := range all {
				objects[r.Key] = true
			}
			if !bytes.Equal(w.Body.Bytes(), want) || len(objects) < c.turns || all.Waves() > 6 {
				t.Errorf("%+v: status %d, %d of %d bytes, from %d objects in %d waves",
					c, w.Code, w.Body.Len(), len(want), len(objects), all.Waves())
			}
		})
	}
}
