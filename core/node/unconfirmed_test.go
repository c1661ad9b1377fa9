package node

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"ursula/core/feed"
	"ursula/core/httpapi"
	"ursula/core/httpapi/access"
	"ursula/core/store"
	"ursula/core/store/namespace"
	"ursula/core/store/storetest"
	"ursula/integration/lib/testtier"
)

// A replica without a leader serves a page that ends inside its last append. The bucket's setting
// extends the page to the end of that append, which is the replica's tail and no longer the
// stream's.
func TestAPageWithoutALeaderDoesNotGrowIntoTheTail(t *testing.T) {
	testtier.Large(t)
	const name, large = "docs/a", 1<<20 + 1000 // larger than a page in any mode
	for setting, kind := range map[string]struct {
		settings      namespace.Settings
		contentType   string
		first, second []byte
		closed        bool
	}{
		"message_offsets": {namespace.Settings{MessageOffsets: true}, jsonType, []byte("[" + rows(0, large/70, 0) + "1]"), []byte("2"), false},
		"yjs":             {namespace.Settings{Yjs: true}, octets, append([]byte{0xe8, 0x87, 0x40}, filler(0, large)...), []byte("\x01u"), false},
		"yjs, closed":     {namespace.Settings{Yjs: true}, octets, append([]byte{0xe8, 0x87, 0x40}, filler(0, large)...), nil, true},
	} {
		t.Run(setting, func(t *testing.T) {
			onTrio(t, withRoomForLargeAppends, func(t *testing.T, c *trio) {
				if err := c.peers[0].Buckets().Create(t.Context(), "docs", kind.settings); err != nil {
					t.Fatal(err)
				}
				time.Sleep(2 * metadataWait) // all nodes know the settings
				mustCreate(t, c.peers[0].Node, creation(name, kind.contentType))
				leader, followers := c.leads(name)
				late := followers[0]
				post := func(body []byte, closed string) string {
					w := overHTTP(t, leader.Node, http.MethodPost, "/"+name, body, "Content-Type", kind.contentType, "Stream-Closed", closed)
					if w.Code != http.StatusNoContent {
						t.Errorf("append: %d %s", w.Code, w.Body)
					}
					return w.Header().Get("Stream-Next-Offset")
				}
				end := post(kind.first, "false")
				if kind.closed {
					post(nil, "true")
				}
				tag := overHTTP(t, late.Node, http.MethodHead, "/"+name, nil).Header().Get("ETag")
				c.net.Isolate(late.id)
				if !kind.closed {
					post(kind.second, "false")
				}

				for _, mode := range []string{"", "&live=long-poll", "&live=sse"} {
					w := overHTTP(t, late.Node, http.MethodGet, "/"+name+"?offset=-1"+mode, nil)
					head, body := w.Header(), w.Body.String()
					if w.Code != http.StatusOK || head.Get("Stream-Next-Offset") != end && !strings.Contains(body, end) {
						t.Errorf("%q: status %d, and the page does not end at %s", mode, w.Code, end)
					}
					if head.Get("Stream-Up-To-Date")+head.Get("Stream-Closed") != "" || strings.Contains(body, "upToDate") {
						t.Errorf("%q: the isolated node claims the tail: %v", mode, head)
					}
				}
				if w := overHTTP(t, late.Node, http.MethodGet, "/"+name+"?offset=-1", nil, "If-Match", tag); w.Code != http.StatusServiceUnavailable {
					t.Errorf("the isolated node answers %d to If-Match with an outdated tag", w.Code)
				}
				c.net.Heal()
				c.ready()
				if !kind.closed {
					want := post(kind.first, "false")
					w := overHTTP(t, late.Node, http.MethodGet, "/"+name+"?offset="+end, nil)
					if head := w.Header(); head.Get("Stream-Next-Offset") != want || head.Get("Stream-Up-To-Date") != "true" {
						t.Errorf("a confirmed page does not grow into the tail: %v", head)
					}
				}
			})
		})
	}
}

// The other replicas delete a stream and its cold objects. The isolated one cannot tell that from
// damage.
func TestAMissingObjectIsNoDamageWithoutALeader(t *testing.T) {
	onTrio(t, nil, func(t *testing.T, c *trio) {
		name := numbered(0)
		page, want := longRead(t, c.peers[0].Node, creation(name, octets))
		page.Release()
		leader, followers := c.leads(name)
		late := followers[0]
		c.net.Isolate(late.id)
		mustDelete(t, leader.Node, name)
		settled()
		page, err := late.Read(t.Context(), name, store.ReadRequest{Max: uint64(len(want) - 1)})
		if err == nil {
			_, err = storetest.ReadPage(t.Context(), page)
		}
		if damaged := late.reader.objects.Damaged(); !errors.Is(err, store.ErrUnavailable) || damaged > 0 {
			t.Errorf("%v, and %d reads count as damaged", err, damaged)
		}
		c.net.Heal()
		c.ready()
	})
}

func withRoomForLargeAppends(c *trio) {
	c.tune = func(o *Options) { o.Watermarks.Reject, o.PieceBytes = 64<<20, 0 }
}

// overHTTP sends a request to a node whose catch-up pages have 4 KiB. A live read ends after a
// minute.
func overHTTP(t *testing.T, n *Node, method, url string, body []byte, headers ...string) *httptest.ResponseRecorder {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	r := httptest.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	w := httptest.NewRecorder()
	h := httpapi.New(httpapi.Options{
		Access:    access.AllowAll{},
		Writer:    n,
		Reader:    n,
		Records:   n,
		Buckets:   n.Buckets(),
		Tails:     feed.NewHub(feed.Options{}),
		Settings:  n.BucketPolicy(),
		PageBytes: 4096,
	})
	h.ServeHTTP(w, r)
	if err := h.Drain(ctx); err != nil {
		t.Error(err)
	}
	return w
}
