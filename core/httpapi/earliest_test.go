package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"ursula/core/store"
	"ursula/core/stream"
)

// trimTo trims a stream as the settings of a bucket do.
func (s *server) trimTo(path string, at uint64) {
	info, err := s.store.Head(context.Background(), nameOf(path))
	if err == nil {
		_, err = s.store.Change(context.Background(), &stream.Command{Op: stream.OpTrim, Name: info.Name, ID: info.ID, Position: at, Automatic: true})
	}
	if err != nil {
		s.t.Errorf("trim %s to %d: %v", path, at, err)
	}
}

func TestReadsStartAtTheEarliestRetainedMessage(t *testing.T) {
	for _, c := range []struct{ contentType, first, second, want, event string }{
		{"text/plain", "old", "new", "new", "new"},
		{"application/octet-stream", "old", "new", "new", "bmV3"},
		{"application/json", "1,\n", "2,\n", "[2]", "[2]"},
	} {
		t.Run(c.contentType, func(t *testing.T) {
			s := serve(t, nil)
			s.create("s", c.contentType, "")
			s.push("s", c.contentType, c.first, false)
			s.push("s", c.contentType, c.second, false)
			s.expect(s.do("HEAD", "s", ""), http.StatusOK, hRetainedOffset, offset(0))
			s.expect(s.do("GET", "s", ""), http.StatusOK, hRetainedOffset, offset(0))
			s.trimTo("s", 3)
			s.create("fork", c.contentType, "", "Stream-Forked-From", "s")
			for _, path := range []string{"s", "fork"} {
				for _, query := range []string{"", "?offset=-1", "?offset=-1&max_bytes=3", "?offset=-1&live=long-poll"} {
					r := s.do("GET", path+query, "")
					if s.expect(r, http.StatusOK, hRetainedOffset, offset(3), hStreamNextOffset, offset(6)); r.body != c.want {
						t.Errorf("%s%s: %q", path, query, r.body)
					}
				}
				s.expect(s.do("HEAD", path, ""), http.StatusOK, hRetainedOffset, offset(3))
				s.expect(s.do("GET", "__ds/bootstrap/"+path, ""), http.StatusOK, hRetainedOffset, offset(3))
				res := s.open("GET", path+"?offset=-1&live=sse", "")
				s.expect(reply{status: res.StatusCode, header: res.Header}, http.StatusOK, hRetainedOffset, offset(3), hDataContentType, c.contentType)
				newSSEReader(t, res.Body).expect("data", c.event, "control", control(6, upToDate))
				res.Body.Close()
			}
			for _, explicit := range []string{offset(0), stream.Offset{}.String()} {
				s.expect(s.do("GET", "s?offset="+explicit, ""), http.StatusGone, hRetainedOffset, offset(3))
				s.expect(s.do("GET", "s?offset=-1&live=sse", "", "Last-Event-ID", explicit), http.StatusGone)
			}
			s.expect(s.do("GET", "s?offset="+offset(3), ""), http.StatusOK, hRetainedOffset, "")

			s.expect(s.do("PUT", below("snapshot", "s", offset(3)), "state"), http.StatusNoContent)
			for _, query := range []string{"", "?offset=-1&live=long-poll", "?offset=-1&live=sse"} {
				s.expect(s.do("GET", "s"+query, ""), http.StatusGone, hRetainedOffset, offset(3), hSnapshotOffset, offset(3))
			}
			s.expect(s.do("PUT", below("retention", "s", offset(3)), ""), http.StatusNoContent, hRetainedOffset, offset(3))
		})
	}
}

func TestCachesRevalidateAMovingStart(t *testing.T) {
	s := serve(t, nil)
	s.create("s", "text/plain", "abc", "Stream-Closed", "true")
	tag := s.do("GET", "s", "").header.Get("ETag")
	for at := uint64(1); at <= 3; at++ {
		s.trimTo("s", at)
		r := s.do("GET", "s", "", "If-None-Match", tag)
		if s.expect(r, http.StatusOK, "Cache-Control", "public, max-age=0"+neverStale, hStreamClosed, "true"); r.body != "abc"[at:] {
			t.Errorf("from %d on: %q", at, r.body)
		}
		tag = r.header.Get("ETag")
		s.expect(s.do("GET", "s", "", "If-None-Match", tag), http.StatusNotModified, hRetainedOffset, offset(at))
	}
}

// racingReader lets something happen before each read, and between its plan and its first piece.
type racingReader struct {
	store.Reader
	before, after func()
}

func (r racingReader) Read(ctx context.Context, name stream.Name, q store.ReadRequest) (*store.Page, error) {
	r.before()
	defer r.after()
	return r.Reader.Read(ctx, name, q)
}

// TestRetentionMovesWhileAReadBegins trims more often than any fixed number of attempts would
// allow.
func TestRetentionMovesWhileAReadBegins(t *testing.T) {
	const trims = 6
	for _, query := range []string{"", "&live=long-poll", "&live=sse"} {
		t.Run("tail_records"+query, func(t *testing.T) {
			var s *server
			var moved atomic.Uint64
			s = serve(t, func(o *Options) {
				o.Reader = racingReader{o.Reader, func() { s.trimTo("s", 3*min(moved.Add(1), trims)) }, func() {}}
			})
			s.create("s", "application/json", "[0,1,2,3,4,5,6,7]", "Stream-Closed", "true")
			r := s.do("GET", "s?tail_records=100"+query, "", "Accept", typeLines)
			if body := strings.ReplaceAll(r.body, "data:", ""); r.status != http.StatusOK || !strings.Contains(body, "6\n7\n") || strings.Contains(body, "5\n") {
				t.Errorf("%d %q", r.status, r.body)
			}
		})
	}
	t.Run("bootstrap", func(t *testing.T) {
		var s *server
		var moved atomic.Uint64
		s = serve(t, func(o *Options) {
			o.Reader = racingReader{o.Reader, func() {}, func() { s.trimTo("s", min(moved.Add(1), trims)) }}
		})
		s.create("s", "text/plain", "")
		for i := range 8 {
			s.push("s", "text/plain", fmt.Sprint(i), false)
		}
		r := s.do("GET", "__ds/bootstrap/s", "")
		s.expect(r, http.StatusOK, hRetainedOffset, offset(trims))
		if got := s.partsOf(r); !slices.Equal(got[1:], []string{"text/plain 6", "text/plain 7"}) {
			t.Errorf("%q", got)
		}
	})
	t.Run("offset -1", func(t *testing.T) {
		s := serve(t, nil)
		s.store.Piece = 2 // so that the end of the page has to be fetched
		s.create("s", "application/json", "[0,1,2,3,4,5,6,7]")
		var moved atomic.Uint64
		s.store.Before = func(op string, _ stream.Name) error {
			if op == "fetch" {
				s.trimTo("s", 3*min(moved.Add(1), trims))
			}
			return nil
		}
		r := s.do("GET", "s?offset=-1&max_bytes=3", "")
		if s.expect(r, http.StatusOK, hRetainedOffset, offset(3*trims)); r.body != "[6]" {
			t.Errorf("%q", r.body)
		}
	})
}

// A live reader that began at the tail gets all later records that are still retained.
func TestALiveTailKeepsItsPlaceWhenRetentionMoves(t *testing.T) {
	var s *server
	var moved atomic.Bool
	s = serve(t, func(o *Options) {
		o.Reader = racingReader{o.Reader, func() {
			if !moved.Swap(true) {
				s.push("s", "application/json", "1,\n2,\n3,\n", false)
				s.trimTo("s", 6)
			}
		}, func() {}}
	})
	s.create("s", "application/json", "[0]")
	r := s.do("GET", "s?record=now&live=long-poll", "")
	if s.expect(r, http.StatusOK, hRecordStart, "2"); r.body != "2\n3\n" {
		t.Errorf("%q", r.body)
	}
}
