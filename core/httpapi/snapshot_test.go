package httpapi

import (
	"net/http"
	"slices"
	"strings"
	"testing"
)

// below is the path of a stream's subresource at an offset, relative to Root.
func below(part, path, offset string) string {
	return reserved + "/" + part + "/" + path + "?offset=" + offset
}

func TestSnapshots(t *testing.T) {
	s := serve(t, nil)
	s.http.Client().CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	first := s.create("docs/one", "text/plain", "old").header.Get("Stream-Next-Offset")
	s.expect(s.do("GET", "__ds/snapshot/docs/one", ""), http.StatusNotFound)
	s.push("docs/one", "text/plain", "new", false)

	published := s.do("PUT", below("snapshot", "docs/one", first), "state", "Content-Type", "text/x-state")
	digest := published.header.Get("Stream-Snapshot-Digest")
	s.expect(published, http.StatusNoContent, "Stream-Snapshot-Offset", first)
	if digest == "" {
		t.Error("no digest")
	}
	s.expect(s.do("PUT", below("snapshot", "docs/one", first), "state", "Content-Type", "text/x-state"), http.StatusNoContent, "Stream-Snapshot-Digest", digest)
	s.expect(s.do("PUT", below("snapshot", "docs/one", first), "other"), http.StatusConflict)
	s.expect(s.do("PUT", below("snapshot", "docs/one", "-1"), "x"), http.StatusBadRequest)
	s.expect(s.do("PUT", below("snapshot", "docs/none", first), "x"), http.StatusNotFound)
	s.expect(s.do("HEAD", "docs/one", ""), http.StatusOK, "Stream-Snapshot-Offset", first, "Stream-Snapshot-Digest", digest)

	found := s.do("GET", "__ds/snapshot/docs/one", "")
	s.expect(found, http.StatusTemporaryRedirect, "Location", s.http.URL+Root+below("snapshot", "docs/one", first))
	s.expect(s.do("GET", below("snapshot", "docs/one", first), ""), http.StatusOK, "Content-Type", "text/x-state",
		"Stream-Snapshot-Offset", first, "Stream-Snapshot-Digest", digest, "Stream-Next-Offset", first, "Stream-Up-To-Date", "false")
	if r := s.do("GET", below("snapshot", "docs/one", first), ""); r.body != "state" {
		t.Errorf("the snapshot is %q", r.body)
	}
	s.expect(s.do("DELETE", below("snapshot", "docs/one", first), ""), http.StatusConflict)

	tail := s.do("HEAD", "docs/one", "").header.Get("Stream-Next-Offset")
	s.expect(s.do("GET", below("snapshot", "docs/one", tail), ""), http.StatusNotFound)
	s.expect(s.do("DELETE", below("snapshot", "docs/one", tail), ""), http.StatusNotFound)
	s.expect(s.do("PUT", below("snapshot", "docs/one", tail), "late", "Stream-Snapshot-Match", "another"), http.StatusConflict)
	s.expect(s.do("PUT", below("snapshot", "docs/one", tail), "lat", "Stream-Snapshot-Digest", snapshotDigest("application/octet-stream", []byte("late"))),
		http.StatusBadRequest)
	s.expect(s.do("PUT", below("snapshot", "docs/one", tail), "late", "Stream-Snapshot-Match", digest,
		"Stream-Snapshot-Digest", snapshotDigest("application/octet-stream", []byte("late"))), http.StatusNoContent)
	s.expect(s.do("GET", below("snapshot", "docs/one", tail), ""), http.StatusOK, "Stream-Up-To-Date", "true")
	earlier := offsetOf(77, 3) // a deleted stream's offset
	s.expect(s.do("GET", below("snapshot", "docs/one", earlier), ""), http.StatusNotFound)
	s.expect(s.do("DELETE", below("snapshot", "docs/one", earlier), ""), http.StatusNotFound)
	s.expect(s.do("POST", below("snapshot", "docs/one", tail), "x"), http.StatusMethodNotAllowed, "Allow", "GET, HEAD, PUT, DELETE, OPTIONS")
}

// TestSnapshotsByRecord names places in a JSON stream by the numbers of its messages.
func TestSnapshotsByRecord(t *testing.T) {
	s := serve(t, nil)
	s.create("json", "application/json", `["a","b","c"]`)
	s.expect(s.do("PUT", "__ds/snapshot/json?record=2", "ab"), http.StatusNoContent,
		"Stream-Record-First", "0", "Stream-Record-Next", "3", "Stream-Extensions", tokenRecords)
	s.expect(s.do("PUT", "__ds/retention/json?record=1", ""), http.StatusNoContent,
		"Stream-Record-First", "1", "Stream-Record-Next", "3", "Stream-Extensions", tokenRecords)
	s.expect(s.do("PUT", "__ds/snapshot/json?record=4", "x"), http.StatusBadRequest)
	s.expect(s.do("PUT", "__ds/snapshot/json?record=x", "x"), http.StatusBadRequest)
	s.expect(s.do("HEAD", "json", ""), http.StatusOK, "Stream-Record-First", "1", "Stream-Record-Next", "3")
	for _, query := range []string{"", "&live=long-poll", "&live=sse"} {
		s.expect(s.do("GET", "json?record=0"+query, ""), http.StatusGone, "Stream-Record-First", "1", "Stream-Extensions", tokenRecords,
			"Link", "<"+s.http.URL+Root+`__ds/bootstrap/json>; rel="alternate"`)
	}
	want := []string{"application/octet-stream ab", `application/json "c"`}
	if got := s.partsOf(s.do("GET", "__ds/bootstrap/json", "")); !slices.Equal(got, want) {
		t.Errorf("the bootstrap is %q, want %q", got, want)
	}
	for _, path := range []string{"__ds/bootstrap/json", "__ds/snapshot/json"} {
		s.expect(s.do("GET", path, ""), http.StatusOK, "Stream-Record-First", "1", "Stream-Record-Next", "3", "Stream-Extensions", tokenRecords)
	}
	s.create("text", "text/plain", "x")
	s.expect(s.do("PUT", "__ds/snapshot/text?record=0", "x"), http.StatusBadRequest)
}

// TestRetention cuts a stream, and shows all kinds of readers the way on.
func TestRetention(t *testing.T) {
	s := serve(t, nil)
	first := s.create("doc", "text/plain", "old").header.Get("Stream-Next-Offset")
	s.push("doc", "text/plain", "new", false)
	s.expect(s.do("PUT", below("retention", "doc", first), ""), http.StatusConflict)
	s.expect(s.do("PUT", below("snapshot", "doc", first), "state"), http.StatusNoContent)
	s.expect(s.do("PUT", below("retention", "doc", first), ""), http.StatusNoContent)
	s.expect(s.do("PUT", below("retention", "doc", first), ""), http.StatusNoContent)
	s.expect(s.do("PUT", below("retention", "doc", strings.Replace(first, "3_", "1_", 1)), ""), http.StatusConflict)
	for _, query := range []string{"", "?offset=-1", "?offset=-1&live=long-poll", "?offset=-1&live=sse", "?offset=-1&max_bytes=1"} {
		s.expect(s.do("GET", "doc"+query, ""), http.StatusGone, "Stream-Next-Offset", first, "Stream-Snapshot-Offset", first,
			"Link", "<"+s.http.URL+Root+`__ds/bootstrap/doc>; rel="alternate"`)
	}
	if r := s.do("GET", "doc?offset="+first, ""); r.body != "new" {
		t.Errorf("what is retained: %+v", r)
	}
}
