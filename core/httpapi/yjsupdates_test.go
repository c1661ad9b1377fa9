package httpapi

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"ursula/core/httpapi/async"
	"ursula/core/store/namespace"
)

// plainUpdate is what Y.encodeStateAsUpdate returns for a text "hi".
const plainUpdate = "\x01\x01\xd2\x85\xd8\xcc\x04\x00\x04\x01\x01t\x02hi\x00"

func TestADocumentTakesOnlyWholeUpdates(t *testing.T) {
	const framed, doc = "\x10" + plainUpdate, "/docs/k/doc"
	ways := map[string]func(s *server, data string) reply{
		"append":   func(s *server, data string) reply { return s.do("POST", doc, data, "Content-Type", binaryType) },
		"provider": func(s *server, data string) reply { return s.produce(doc, "k/doc-4711", 0, data) },
		"create":   func(s *server, data string) reply { return s.do("PUT", doc+"2", data) },
		"fork": func(s *server, data string) reply {
			return s.do("PUT", doc+"2", data, hForkedFrom, doc, "Content-Type", binaryType)
		},
		"batch": func(s *server, data string) reply {
			body := binary.BigEndian.AppendUint32([]byte("\x00\x00\x00\x11"+framed), uint32(len(data)))
			return s.do("POST", doc+"/append-batch", string(body)+data, "Content-Type", binaryType)
		},
		"transaction": func(s *server, data string) reply {
			operation := func(data string) string {
				return fmt.Sprintf(`{"stream":"doc","content_type":%q,"payload_base64":%q}`, binaryType, base64.StdEncoding.EncodeToString([]byte(data)))
			}
			return s.do("POST", "/docs/k/$transaction", `{"operations":`+array(operation(framed), operation(data))+"}", "Content-Type", "application/json")
		},
	}
	for way, write := range ways {
		for _, uncached := range []bool{false, true} {
			s, settings := serveWith(t, namespace.Settings{Yjs: true}, nil)
			settings.uncached = uncached
			s.expect(s.do("PUT", "/docs", ""), http.StatusCreated)
			if r := write(s, plainUpdate); way != "create" && r.status != http.StatusNotFound {
				t.Errorf("%s without the document: %d %s", way, r.status, r.body)
			}
			s.create(doc, binaryType, "")
			for _, data := range []string{plainUpdate, "\x00\x00", "0", framed + "\x80", framed[:9], strings.Repeat("\xff", 11)} {
				if r := write(s, data); r.status != http.StatusBadRequest || !strings.Contains(r.body, "invalid-update") {
					t.Errorf("%s of %q: %d %s", way, data, r.status, r.body)
				}
			}
			if r := s.do("GET", doc, ""); r.body != "" || s.do("HEAD", doc+"2", "").status != http.StatusNotFound {
				t.Errorf("%s has stored %q, or created a stream", way, r.body)
			}
			if r := write(s, framed+"\x80\x01"+strings.Repeat("u", 128)); r.status >= 300 {
				t.Errorf("%s of whole updates: %d %s", way, r.status, r.body)
			}
		}
	}
}

func TestWhatNeedsNoFrames(t *testing.T) {
	s, settings := serveWith(t, namespace.Settings{Yjs: true}, nil)
	s.create("text", "text/plain", plainUpdate)
	s.expect(s.do("POST", "text", plainUpdate, "Content-Type", binaryType), http.StatusConflict)
	s.create("yjs/s/docs/a/.snapshots/0_snapshot", binaryType, plainUpdate)
	s.create("yjs/s/docs/a/.awareness/default", binaryType, plainUpdate)
	s.create("doc", binaryType, "")
	s.expect(s.produce("doc", "ursula-stream-copy:1f:filler", 0, "0"), http.StatusOK)
	settings.Store(&namespace.Settings{})
	s.expect(s.do("POST", "doc", plainUpdate, "Content-Type", binaryType), http.StatusNoContent)
}

func TestAnEventLoopDeclinesWhatMayBeAnUnframedUpdate(t *testing.T) {
	for _, uncached := range []bool{false, true} {
		s, settings := serveWith(t, namespace.Settings{Yjs: true}, nil)
		settings.uncached = uncached
		for data, taken := range map[string]bool{plainUpdate: false, "\x10" + plainUpdate: true} {
			r := httptest.NewRequest("POST", Root+"doc", strings.NewReader(data))
			r.Header.Set("Content-Type", binaryType)
			p := s.h.Async(nil).Prepare(http.Header{}, async.Request{HTTP: r, Body: []byte(data)})
			if p != nil {
				p.Respond(httptest.NewRecorder())
			}
			if (p != nil) != taken {
				t.Errorf("%q, uncached %t: taken %t", data, uncached, p != nil)
			}
		}
	}
}
