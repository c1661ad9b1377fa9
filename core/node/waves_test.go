package node

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"ursula/core/cold"
	"ursula/core/httpapi"
	"ursula/core/objstore/blockcache"
	"ursula/core/objstore/dirstore"
	"ursula/core/objstore/objstoretest"
	"ursula/core/storage/vfs/faultfs"
	"ursula/core/store"
	"ursula/core/stream"
)

// coldNode is a node whose streams share their objects with two busy streams.
type coldNode struct {
	*Node
	t       *testing.T
	objects *dirstore.Store
	random  *rand.ChaCha8
}

// The names of the busy streams sort before and after the others.
const busyFirst, busyLast stream.Name = "v1/a", "v1/z"

func onColdNode(t *testing.T, test func(t *testing.T, n *coldNode)) {
	synctest.Test(t, func(t *testing.T) {
		objects, err := dirstore.Open(dirstore.Options{FS: faultfs.New(), Dir: "objects"})
		if err != nil {
			t.Fatal(err)
		}
		o := small(t, faultfs.New(), RaftMemory)
		o.Groups, o.Shards, o.PieceBytes, o.CacheStreams = 1, 1, 0, 0
		o.Watermarks = cold.Watermarks{Flush: 550_000, Evict: 590_000, Reject: 64 << 20}
		o.Objects = func() (Objects, error) { return objects, nil }
		n := &coldNode{Node: open(t, o), t: t, objects: objects, random: rand.NewChaCha8([32]byte{})}
		defer closeNode(t, n.Node)
		mustCreate(t, n.Node, creation(busyFirst, octets))
		mustCreate(t, n.Node, creation(busyLast, octets))
		test(t, n)
	})
}

// message returns a JSON message in stored form, which hardly compresses.
func (n *coldNode) message(size int) []byte {
	data := make([]byte, size/4*3)
	_, _ = n.random.Read(data)
	return fmt.Appendf(nil, "%q,\n", base64.StdEncoding.EncodeToString(data))
}

// flush moves what has been written since the last call into the middle of a new object, so that
// neither the request for the header nor that for the index brings it into the cache.
func (n *coldNode) flush() {
	for _, name := range []stream.Name{busyFirst, busyLast} {
		data := make([]byte, 300_000)
		_, _ = n.random.Read(data)
		mustAppend(n.t, n.Node, addition(name, octets, data))
	}
	synctest.Wait()
}

// evict pushes the flushed bytes of the other streams out of memory.
func (n *coldNode) evict() {
	n.flush()
	settled()
}

// turn appends four messages, and returns them.
func (n *coldNode) turn(name stream.Name, contentType string) (messages [][]byte) {
	for range 4 {
		m := n.message(5000)
		mustAppend(n.t, n.Node, addition(name, contentType, bytes.Clone(m)))
		messages = append(messages, m)
	}
	return messages
}

// wantWaves calls request with an API whose caches are empty, and checks its reads of the store.
func (n *coldNode) wantWaves(what string, objects, waves int, request func(h *httpapi.Handler)) {
	n.t.Helper()
	distant := &objstoretest.Distant{Conditional: n.objects}
	cache, err := blockcache.Open(distant, blockcache.Options{})
	if err != nil {
		n.t.Fatal(err)
	}
	request(handlerOf(n.Node, &reader{
		groups: n.groups, proposer: n.reader.proposer, objects: cold.NewReader(cache, 0), pieceBytes: store.PieceBytes,
	}))
	cache.Close()
	all, keys := distant.Take(nil), make(map[string]bool)
	for _, r := range all {
		keys[r.Key] = true
	}
	n.t.Logf("%s: %d requests for %d objects in %d waves", what, len(all), len(keys), all.Waves())
	if len(keys) < objects || all.Waves() > waves {
		n.t.Errorf("%s: want at least %d objects in at most %d waves", what, objects, waves)
	}
}

// wantGet is wantWaves for a GET whose response has the given messages, in order.
func (n *coldNode) wantGet(path string, objects, waves int, messages [][]byte) {
	n.t.Helper()
	n.wantWaves(path, objects, waves, func(h *httpapi.Handler) {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequestWithContext(n.t.Context(), http.MethodGet, httpapi.Root+path, nil))
		n.wantMessages(path, w.Body.Bytes(), messages)
	})
}

// wantEvents is like wantGet, for a live read until it is up to date.
func (n *coldNode) wantEvents(path string, objects, waves int, messages [][]byte) {
	n.t.Helper()
	n.wantWaves(path, objects, waves, func(h *httpapi.Handler) {
		events, _ := catchUp(n.t, h, 1, http.MethodGet, httpapi.Root+path, "")
		n.wantMessages(path, []byte(events), messages)
	})
}

func (n *coldNode) wantMessages(path string, body []byte, messages [][]byte) {
	n.t.Helper()
	for i, m := range messages {
		_, rest, found := bytes.Cut(body, bytes.TrimRight(m, ",\n"))
		if !found {
			n.t.Errorf("%s: message %d is missing in %.200q", path, i, body)
			return
		}
		body = rest
	}
}

func TestWavesOfAChat(t *testing.T) {
	for _, chat := range []struct {
		objects int
		forks   bool // each turn is in a fork of the last one
	}{{11, false}, {48, false}, {11, true}} {
		onColdNode(t, func(t *testing.T, n *coldNode) {
			name := stream.Name("v1/chat")
			mustCreate(t, n.Node, creation(name, jsonType))
			var all [][]byte
			for i := range chat.objects {
				if chat.forks {
					fork := creation(stream.Name(fmt.Sprint("v1/fork", i)), jsonType)
					fork.Fork = &stream.Fork{Source: name, Requested: stream.Offset{Position: stream.CurrentTail}}
					name = fork.Name
					mustCreate(t, n.Node, fork)
				}
				all = append(all, n.turn(name, jsonType)...)
				n.flush()
			}
			n.evict()
			n.wantGet(name.Path()+"?offset=-1", chat.objects, 3, all)
			n.wantEvents(name.Path()+"?offset=-1&live=sse", chat.objects, 3, all)
		})
	}
}

// The snapshot and the messages each take two waves, which must overlap.
func TestWavesOfABootstrap(t *testing.T) {
	for _, objects := range []int{11, 48} {
		onColdNode(t, func(t *testing.T, n *coldNode) {
			want := map[stream.Name][][]byte{}
			types := map[stream.Name]string{"v1/json": jsonType, "v1/octets": octets}
			for name, contentType := range types {
				mustCreate(t, n.Node, creation(name, contentType))
				info, err := n.Head(t.Context(), name)
				if err != nil {
					t.Fatal(err)
				}
				state := n.message(40_000)
				want[name] = [][]byte{bytes.Clone(state)}
				publish := &stream.Command{
					Op: stream.OpPublish, Name: name, ID: info.ID, Data: state,
					Snapshot: &stream.Published{ContentType: octets, Size: uint64(len(state))},
				}
				if _, err := n.Change(t.Context(), publish); err != nil {
					t.Fatal(err)
				}
			}
			n.flush()
			for range objects - 1 {
				for name, contentType := range types {
					want[name] = append(want[name], n.turn(name, contentType)...)
				}
				n.flush()
			}
			n.evict()
			for name := range types {
				n.wantGet("__ds/bootstrap/"+name.Path(), objects, 3, want[name])
			}
		})
	}
}

// Except for record 0, these reads begin within a flushed range, so they need its object's index.
func TestWavesOfAReadByRecordNumber(t *testing.T) {
	for _, objects := range []int{11, 48} {
		onColdNode(t, func(t *testing.T, n *coldNode) {
			const name = "v1/chat"
			mustCreate(t, n.Node, creation(name, jsonType))
			var all [][]byte
			for range objects {
				all = append(all, n.turn(name, jsonType)...)
				n.flush()
			}
			n.evict()
			n.wantGet("chat?record=0", objects, 3, all)
			n.wantGet("chat?record=1", objects, 4, all[1:])
			n.wantGet("chat?tail_records=35", 9, 4, all[len(all)-35:])
			n.wantEvents("chat?record=1&live=sse", objects, 4, all[1:])
		})
	}
}

func TestWavesOfAnInbox(t *testing.T) {
	onColdNode(t, func(t *testing.T, n *coldNode) {
		const streams, objects = 200, 11
		var list []string
		for i := range streams {
			made := creation(stream.Name(fmt.Sprint("v1/chat", i)), jsonType)
			made.Data = []byte("1,\n")
			mustCreate(t, n.Node, made)
			list = append(list, `{"stream_id":"`+made.Name.Path()+`"}`)
			if i*objects/streams != (i+1)*objects/streams {
				n.flush()
			}
		}
		n.evict()
		n.wantWaves("inbox", objects, 3, func(h *httpapi.Handler) {
			body := `{"streams":[` + strings.Join(list, ",") + `]}`
			events, _ := catchUp(t, h, streams, http.MethodPost, httpapi.Root+"__ds/streams?live=sse", body)
			if got := strings.Count(events, `"messages":[1]`); got != streams {
				t.Errorf("%d messages", got)
			}
		})
	})
}
