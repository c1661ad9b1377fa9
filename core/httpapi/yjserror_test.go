package httpapi

import (
	"encoding/json"
	"testing"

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
		s.create("doc", binaryType, "abc")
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
			if !yjs {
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
