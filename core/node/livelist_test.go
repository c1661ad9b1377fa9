package node

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ursula/core/cold"
	"ursula/core/httpapi"
	"ursula/core/objstore"
	"ursula/core/store"
	"ursula/core/stream"
)

// laggingStore delays each Get.
type laggingStore struct {
	objstore.Store
	delay atomic.Int64 // a time.Duration
}

func (s *laggingStore) Get(ctx context.Context, key string, dst []byte, offset int64) (int, error) {
	select {
	case <-time.After(time.Duration(s.delay.Load())):
		return s.Store.Get(ctx, key, dst, offset)
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

// notifyingWriter calls wrote with the bytes of each write.
type notifyingWriter struct {
	*httptest.ResponseRecorder
	wrote func([]byte)
}

func (w notifyingWriter) Write(p []byte) (int, error) {
	w.wrote(p)
	return w.ResponseRecorder.Write(p)
}

// followFor follows streams for at most the given time, without a cache.
func (n *coldNode) followFor(d time.Duration, objects objstore.Store, wrote func([]byte), names ...string) (events string, aborted bool) {
	h := handlerOf(n.Node, &reader{
		groups: n.groups, proposer: n.reader.proposer, objects: cold.NewReader(objects, 0), pieceBytes: store.PieceBytes,
	})
	ctx, cancel := context.WithTimeout(n.t.Context(), d)
	defer cancel()
	w := notifyingWriter{httptest.NewRecorder(), wrote}
	defer func() {
		p := recover()
		if p != nil && p != http.ErrAbortHandler {
			panic(p)
		}
		events, aborted = w.Body.String(), p != nil
	}()
	body := `{"streams":[{"stream_id":"` + strings.Join(names, `"},{"stream_id":"`) + `"}]}`
	r := httptest.NewRequestWithContext(ctx, http.MethodPost, httpapi.Root+"__ds/streams?live=sse", strings.NewReader(body))
	r.Header.Set("Content-Type", jsonType)
	h.ServeHTTP(w, r)
	return events, aborted
}

func (n *coldNode) chat(name string, data []byte) {
	made := creation(stream.Name("v1/"+name), jsonType)
	made.Data = bytes.Clone(data)
	mustCreate(n.t, n.Node, made)
}

func TestHotStreamsOfAListGetPastColdOnes(t *testing.T) {
	onColdNode(t, func(t *testing.T, n *coldNode) {
		var names []string
		for i := range 400 { // more than a list starts at once
			names = append(names, fmt.Sprint("old", i))
			n.chat(names[i], []byte("1,\n"))
		}
		n.flush()
		n.evict()
		large := n.message(200_000)
		n.chat("hot", []byte("2,\n"))
		n.chat("large", large)
		n.chat("empty", nil)
		names = append(names, "hot", "large", "empty", "missing")
		objects := &laggingStore{Store: n.objects}
		objects.delay.Store(int64(time.Hour))
		events, _ := n.followFor(time.Second/2, objects, func([]byte) {}, names...)
		for _, want := range []string{`"messages":[2]`, string(bytes.TrimRight(large, ",\n")), `"empty"`, `"missing"`} {
			if !strings.Contains(events, want) {
				t.Errorf("%.20s is missing while the store hangs", want)
			}
		}
		if strings.Contains(events, `"old`) {
			t.Error("an old chat has an event while the store hangs")
		}
		objects.delay.Store(int64(time.Millisecond))
		events, _ = n.followFor(time.Second, objects, func([]byte) {}, names...)
		if got := strings.Count(events, `"messages":[1]`); got != 400 || strings.Contains(events, "delayed") {
			t.Errorf("%d of 400 old chats, or a delay", got)
		}
	})
}

func TestAListWaitsBrieflyInsideAnEvent(t *testing.T) {
	onColdNode(t, func(t *testing.T, n *coldNode) {
		message := n.message(600_000)
		n.chat("old", message)
		n.flush()
		n.evict()
		n.chat("hot", []byte("2,\n"))
		objects := &laggingStore{Store: n.objects}
		delayInside := func(d time.Duration) func([]byte) {
			objects.delay.Store(0)
			return func(p []byte) {
				if bytes.Contains(p, message[:20]) {
					objects.delay.Store(int64(d))
				}
			}
		}
		events, aborted := n.followFor(20*time.Second, objects, delayInside(time.Second), "old", "hot")
		if aborted || !strings.Contains(events, string(bytes.TrimRight(message, ",\n"))) {
			t.Errorf("a slow store: %d bytes, and aborted is %v", len(events), aborted)
		}
		if _, aborted = n.followFor(3*time.Second, objects, delayInside(time.Hour), "old", "hot"); !aborted {
			t.Error("the list still waits for a store that hangs")
		}
		events, aborted = n.followFor(5*time.Second, objects, func([]byte) {}, "old", "hot")
		if aborted || !strings.Contains(events, `"messages":[2]`) {
			t.Errorf("after the reconnect: %.200q, and aborted is %v", events, aborted)
		}
	})
}
