package httpapi

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"ursula/core/httpapi/access"
	"ursula/core/httpapi/httpapitest"
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

func TestErrorsOfDocumentsHaveYjsCodes(t *testing.T) {
	for _, yjs := range []bool{true, false} {
		var settings namespace.Settings
		if yjs {
			settings.Yjs = true
		}
		s, _ := serveWith(t, settings, nil)
		s.create("doc", binaryType, "\x02ab")
		if _, err := s.store.Change(t.Context(), &stream.Command{Op: stream.OpTrim, Name: nameOf("doc"), ID: place(1, 0).Incarnation, Position: 2, Automatic: true}); err != nil {
			t.Fatal(err)
		}
		for _, c := range []struct {
			method, path, body string
			status             int
			code               string
		}{
			{"GET", "missing?offset=-1", "", 404, "DOCUMENT_NOT_FOUND"},
			{"GET", "missing?offset=snapshot", "", 404, "DOCUMENT_NOT_FOUND"},
			{"POST", "missing", "x", 404, "DOCUMENT_NOT_FOUND"},
			{"DELETE", "missing", "", 404, "DOCUMENT_NOT_FOUND"},
			{"GET", "doc?offset=9999999999999999_9999999999999999_snapshot", "", 404, "SNAPSHOT_NOT_FOUND"},
			{"PATCH", "doc", "", 405, "INVALID_REQUEST"},
			{"PATCH", "missing", "", 405, "INVALID_REQUEST"},
			{"GET", "doc?offset=" + offset(1), "", 410, "OFFSET_EXPIRED"},
			{"GET", "docs/foo%2F..%2Fbar?offset=snapshot", "", 400, ""},
			{"GET", "docs/foo%2F.%2Fbar?offset=snapshot", "", 400, ""},
			{"GET", "__ds/attrs/missing", "", 404, ""},
		} {
			if !yjs && c.status != http.StatusMethodNotAllowed {
				c.code = ""
			}
			var problem struct {
				Code  string
				Error struct{ Code, Message string }
			}
			r := s.do(c.method, c.path, c.body, "Content-Type", binaryType)
			err := json.Unmarshal([]byte(r.body), &problem)
			if s.expect(r, c.status); err != nil || problem.Code == "" || problem.Error.Code != c.code || (problem.Error.Message == "") != (c.code == "") {
				t.Errorf("%s %s with yjs %v: %s, want the code %q", c.method, c.path, yjs, r.body, c.code)
			}
		}
	}
}

// refusing is a policy that refuses every request with one error.
type refusing struct{ err error }

func (p refusing) Allow(*http.Request, access.Operation, string) (access.Grant, error) {
	return access.Grant{}, p.err
}

func TestRefusalsRevealNothingOfTheBucket(t *testing.T) {
	paths := []string{"/docs", "/docs/streams", "/docs/a/k/$transaction", "/docs/a/append-batch", "/docs/a/snapshot"}
	for _, path := range []string{
		"a", "a?offset=snapshot", "a?offset=-1&live=sse", "a?purge=true", "a?awareness=default", "k/$transaction", followPath,
		"__ds/bootstrap/a", "__ds/attrs/a", "__ds/retention/a", "__ds/subscriptions/s",
	} {
		paths = append(paths, RootOf("docs")+path)
	}
	for _, refusal := range []error{&access.Unauthenticated{}, access.ErrDenied, access.ErrHidden, &access.Throttled{}, access.ErrUnverifiable, errDraining} {
		answers := map[string]string{}
		for _, bucket := range []*namespace.Settings{nil, {}, {Yjs: true, MessageOffsets: true, CompactState: true, TTL: 1, KeepBytes: 1, MaxStreams: 1}} {
			st, settings := httpapitest.New(), new(sameSettings)
			if settings.Store(&namespace.Settings{}); bucket != nil {
				settings.Store(bucket)
				if err := st.Buckets().Create(t.Context(), "docs", *bucket); err != nil {
					t.Fatal(err)
				}
			}
			h := newHandler(st, func(o *Options) { o.Access, o.Settings = refusing{refusal}, settings })
			if refusal == errDraining {
				_ = h.Drain(t.Context())
			}
			for _, path := range paths {
				for _, method := range []string{"GET", "HEAD", "PUT", "POST", "DELETE", "PATCH", "OPTIONS"} {
					for _, origin := range [][]string{nil, {"https://other.example"}} {
						w, r := httptest.NewRecorder(), httptest.NewRequest(method, path, strings.NewReader("x"))
						r.Header["Origin"] = origin
						h.ServeHTTP(w, r)
						request, got := fmt.Sprint(method, " ", path, " ", origin), fmt.Sprint(w.Code, w.Header(), w.Body)
						if want, known := answers[request]; known && got != want {
							t.Errorf("%s, refused with %q, in a bucket with %+v: %s\nwithout a bucket: %s", request, refusal, bucket, got, want)
						}
						answers[request] = got
					}
				}
			}
		}
	}
}
