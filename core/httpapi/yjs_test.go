package httpapi

import (
	"encoding/base64"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"

	"ursula/core/store/namespace"
	"ursula/core/stream"
)

const binaryType = stream.DefaultContentType

func (s *server) produce(path, id string, seq int, body string, headers ...string) reply {
	s.t.Helper()
	return s.do("POST", path, body, append(headers, "Content-Type", binaryType, hProducerID, id, hProducerEpoch, "0", hProducerSeq, strconv.Itoa(seq))...)
}

func (s *server) binaryEvents(path string) (all []string) {
	s.t.Helper()
	res := s.open("GET", path+"&live=sse", "")
	defer res.Body.Close()
	for _, data := range newSSEReader(s.t, res.Body).dataEvents() {
		decoded, err := base64.StdEncoding.DecodeString(data)
		if err != nil {
			s.t.Fatal(err)
		}
		all = append(all, string(decoded))
	}
	return all
}

func TestReadsOfADocumentEndBetweenAppends(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	s, _ := serveWith(t, namespace.Settings{Yjs: true}, func(o *Options) { o.PageBytes = 70_000 })
	s.create("doc", binaryType, "")
	var want string
	for _, size := range []int{2 << 20, 10, 64 << 10, 64<<10 - 1, 70_000, 1, 128 << 10} {
		for _, size := range []int{size, 1 + random.IntN(30_000), 1 + random.IntN(300)} {
			update := strings.Repeat("u", size-1) + "|"
			s.push("doc", binaryType, update, false)
			want += update
		}
	}
	got := map[string][]string{"SSE": s.binaryEvents("doc?offset=-1")}
	for _, query := range []string{"", "&live=long-poll", "&max_bytes=40000"} {
		for _, r := range s.pages("doc", query) {
			if got[query] = append(got[query], r.body); query == "&max_bytes=40000" && len(r.body) > 40_000 && strings.Count(r.body, "|") > 1 {
				t.Errorf("%d bytes of several appends for max_bytes=40000", len(r.body))
			}
		}
	}
	for how, bodies := range got {
		if strings.Join(bodies, "") != want || len(bodies) < 2 || slices.ContainsFunc(bodies, func(b string) bool { return !strings.HasSuffix(b, "|") }) {
			t.Errorf("%q: %d responses lack bytes or end inside an append", how, len(bodies))
		}
	}
}

func TestSnapshotsByOffset(t *testing.T) {
	s := serve(t, nil)
	s.http.Client().CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	s.expect(s.do("GET", "doc?offset=snapshot", ""), http.StatusNotFound)
	s.create("doc", binaryType, "abc")
	s.expect(s.do("GET", "doc?offset=snapshot", ""), http.StatusTemporaryRedirect, "Location", "?offset=-1", "Cache-Control", "private, max-age=5")
	s.expect(s.do("PUT", "__ds/snapshot/doc?offset="+offset(3), "ABC"), http.StatusNoContent)
	s.push("doc", binaryType, "d", false)
	at := "?offset=" + offset(3) + "_snapshot"
	s.expect(s.do("GET", "doc?offset=snapshot&token=t", ""), http.StatusTemporaryRedirect, "Location", at+"&token=t", "Cache-Control", "no-store")
	r := s.do("GET", "doc"+at, "")
	if s.expect(r, http.StatusOK, hStreamNextOffset, offset(3)); r.body != "ABC" {
		t.Errorf("the snapshot is %q", r.body)
	}
	for _, other := range []string{offset(2), offset(9), offsetOf(7, 3), "4782"} {
		s.expect(s.do("GET", "doc?offset="+other+"_snapshot", ""), http.StatusNotFound)
	}
	s.expect(s.do("GET", "doc"+at+"&max_bytes=1", ""), http.StatusBadRequest)
	s.expect(s.do("POST", "doc?offset=snapshot", "e", "Content-Type", binaryType), http.StatusBadRequest)
}

func TestATrimmedDocumentIsReadFromItsSnapshot(t *testing.T) {
	s, settings := serveWith(t, namespace.Settings{Yjs: true}, nil)
	s.store.Piece = 7
	s.create("doc", binaryType, "\x02ab")
	snapshot := strings.Repeat("S", 300) // longer than what it replaces
	s.expect(s.do("PUT", "__ds/snapshot/doc?offset="+offset(3), snapshot), http.StatusNoContent)
	if r := s.do("GET", "doc?offset=-1", ""); r.body != "\x02ab" {
		t.Errorf("before the trim: %q", r.body)
	}
	s.expect(s.do("PUT", "__ds/retention/doc?offset="+offset(3), ""), http.StatusNoContent)
	want := "\xac\x02" + snapshot
	for _, update := range []string{"", "d"} {
		if want += update; update != "" {
			s.push("doc", binaryType, update, false)
		}
		for _, from := range []string{"doc?offset=-1", "doc?offset=" + offset(1)} {
			for _, mode := range []string{"", "&live=long-poll", "&max_bytes=5"} {
				r := s.do("GET", from+mode, "")
				if s.expect(r, http.StatusOK, hSnapshotOffset, offset(3), hStreamNextOffset, offset(uint64(3+len(update)))); r.body != want {
					t.Errorf("%s%s: %q", from, mode, r.body)
				}
			}
			if got := s.binaryEvents(from); !slices.Equal(got, []string{want}) {
				t.Errorf("SSE of %s: %q", from, got)
			}
		}
	}
	s.expect(s.do("GET", "doc?offset="+offsetOf(9, 1), ""), http.StatusGone)
	s.expect(s.do("GET", "__ds/bootstrap/doc?after="+offset(1), ""), http.StatusGone)
	settings.Store(&namespace.Settings{})
	s.expect(s.do("GET", "doc?offset=-1", ""), http.StatusGone)
}

func TestADocumentThatLostUpdatesIsNotServedInPart(t *testing.T) {
	s, _ := serveWith(t, namespace.Settings{Yjs: true}, nil)
	s.create("doc", binaryType, "\x02ab")
	if _, err := s.store.Change(t.Context(), &stream.Command{Op: stream.OpTrim, Name: nameOf("doc"), ID: place(1, 0).Incarnation, Position: 1, Automatic: true}); err != nil {
		t.Fatal(err)
	}
	s.expect(s.do("GET", "doc?offset=-1", ""), http.StatusGone)
}

func TestTheProviderLeavesAndReconnects(t *testing.T) {
	for _, c := range []struct{ path, id string }{{"docs/a/b", "a/b-123"}, {"docs/caf%C3%A9", "caf\xe9-1"}, {"docs/a%20b", "a%20b-1"},
		{"docs/%20a", "a-1"}, {"docs/a", "a -1"}, {"rewritten/a", "a-1000"}} {
		s, _ := serveWith(t, namespace.Settings{Yjs: true}, nil)
		s.create(c.path, binaryType, "")
		s.expect(s.produce(c.path, c.id, 0, "\x01a"), http.StatusOK, hProducerSeq, "0")
		s.expect(s.produce(c.path, c.id, 1, "", hStreamClosed, "true"), http.StatusNoContent, hStreamClosed, "", hIgnored, hStreamClosed, hStreamNextOffset, offset(2))
		s.expect(s.produce(c.path, c.id, 0, "\x01b"), http.StatusOK, hStreamNextOffset, offset(4))

		s.expect(s.produce(c.path, "other-1", 0, "\x01c", hStreamClosed, "true"), http.StatusOK, hStreamClosed, "", hIgnored, hStreamClosed)
		// Other producers are deduplicated.
		s.expect(s.produce(c.path, "other-1", 0, "\x01c"), http.StatusNoContent)
		if r := s.do("GET", c.path, ""); r.body != "\x01a\x01b\x01c" {
			t.Errorf("%s has %q", c.path, r.body)
		}
		s.expect(s.do("POST", c.path, "", hStreamClosed, "true"), http.StatusNoContent, hStreamClosed, "true")
		s.expect(s.produce("docs/missing", "missing-1", 0, "", hStreamClosed, "true"), http.StatusNotFound)
	}
}

func TestAnIgnoredCloseChecksItsConditions(t *testing.T) {
	s, _ := serveWith(t, namespace.Settings{Yjs: true}, nil)
	s.create("docs/a", binaryType, "\x01a")
	head := s.do("HEAD", "docs/a", "").header
	for _, c := range []struct{ header, right, wrong string }{
		{hIfMatch, head.Get("ETag"), `"other"`},
		{hIdentityMatch, head.Get(hIdentity), "other"},
		{hExpectedOffset, offset(2), offset(1)},
	} {
		s.expect(s.produce("docs/a", "a-1", 0, "", hStreamClosed, "true", c.header, c.right), http.StatusNoContent, hStreamClosed, "")
		want := s.produce("docs/a", "a-1", 0, "\x01b", c.header, c.wrong).status
		s.expect(s.produce("docs/a", "a-1", 0, "", hStreamClosed, "true", c.header, c.wrong), want)
	}
}

func TestCountedProducersAreNotTakenForTheProvider(t *testing.T) {
	s, _ := serveWith(t, namespace.Settings{Yjs: true}, nil)
	for path, id := range map[string]string{"orders": "orders-1", "shop/orders": "orders-999", "docs/shop/orders": "orders-0"} {
		s.create(path, binaryType, "")
		s.expect(s.produce(path, id, 0, "\x01a"), http.StatusOK)
		s.expect(s.produce(path, id, 0, "\x01a"), http.StatusNoContent, hStreamNextOffset, s.do("HEAD", path, "").header.Get(hStreamNextOffset))
	}
}

func TestProducersAreOrdinaryOutsideDocuments(t *testing.T) {
	s, settings := serveWith(t, namespace.Settings{Yjs: true}, nil)
	s.create("json", "application/json", "")
	s.expect(s.produce("json", "json-1", 0, "", hStreamClosed, "true"), http.StatusNoContent, hStreamClosed, "true")
	settings.Store(&namespace.Settings{})
	s.create("doc", binaryType, "")
	s.expect(s.produce("doc", "doc-1", 0, "a"), http.StatusOK)
	s.expect(s.produce("doc", "doc-1", 0, "a"), http.StatusNoContent)
	s.expect(s.produce("doc", "doc-1", 1, "", hStreamClosed, "true"), http.StatusNoContent, hStreamClosed, "true")
}

func TestADocumentBeginsWithASnapshotThatPrecedesAllUpdates(t *testing.T) {
	s, _ := serveWith(t, namespace.Settings{Yjs: true}, nil)
	start := s.create("doc", binaryType, "").header.Get(hStreamNextOffset)
	s.expect(s.do("PUT", "__ds/snapshot/doc?offset="+start, "seed"), http.StatusNoContent)
	for _, update := range []string{"", "u"} {
		if update != "" {
			s.push("doc", binaryType, update, false)
		}
		for query, want := range map[string]string{"-1": "\x04seed" + update, start: update} {
			if got := s.do("GET", "doc?offset="+query, "").body; got != want {
				t.Errorf("from %s: %q, want %q", query, got, want)
			}
		}
	}
	if got := strings.Join(s.binaryEvents("doc?offset=-1"), ""); got != "\x04seedu" {
		t.Errorf("by SSE: %q", got)
	}
}

func TestTheProviderIsRefusedWithoutTheSetting(t *testing.T) {
	s, settings := serveWith(t, namespace.Settings{}, nil)
	for path, id := range map[string]string{"docs/notes/1": "notes/1-7", "rewritten/a": "a-4294967295"} {
		s.create(path, binaryType, "")
		for _, r := range []reply{s.produce(path, id, 0, "\x01a"), s.produce(path, id, 0, "", hStreamClosed, "true")} {
			if r.status != http.StatusUnprocessableEntity || !strings.Contains(r.body, "yjs=true") {
				t.Errorf("%s: %d %s", path, r.status, r.body)
			}
		}
		// The provider closes its producer after an error.
		s.expect(s.produce(path, id, 1, "", hStreamClosed, "true"), http.StatusConflict)
		if r := s.do("GET", path, ""); r.body != "" || r.header.Get(hStreamClosed) != "" {
			t.Errorf("%s has changed: %+v", path, r)
		}
	}
	settings.Store(&namespace.Settings{Yjs: true})
	s.expect(s.produce("docs/notes/1", "notes/1-7", 0, "\x01a"), http.StatusOK)
}

func TestProducersThatResembleTheProviderAreServed(t *testing.T) {
	s := serve(t, nil)
	for _, c := range []struct{ path, id, data string }{
		{"worker", "worker-12345", "no updates"},
		{"log", "log-1767225600000", "\x01a"},
		{"yjs/service/docs/a/.updates", "a-12345", "\x01a"}, // as YjsServer forwards it
	} {
		s.create(c.path, binaryType, "")
		s.expect(s.produce(c.path, c.id, 0, c.data), http.StatusOK)
		s.expect(s.produce(c.path, c.id, 1, "", hStreamClosed, "true"), http.StatusNoContent, hStreamClosed, "true")
	}
}
