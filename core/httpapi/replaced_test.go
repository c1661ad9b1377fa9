package httpapi

import (
	"context"
	"encoding/base64"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"ursula/core/store"
	"ursula/core/store/configured"
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// beforeNextFetch changes a stream after a read is planned, and before its next piece is fetched.
func (s *server) beforeNextFetch(do func()) {
	var done atomic.Bool
	s.store.Before = func(op string, _ stream.Name) error {
		if op == "fetch" && !done.Swap(true) {
			do()
		}
		return nil
	}
	s.t.Cleanup(func() {
		if !done.Load() {
			s.t.Error("no piece was fetched")
		}
	})
}

// changeAtTail applies a command that replaces all data of a stream, and then trims that data.
func (s *server) changeAtTail(path string, command func(*stream.Info) *stream.Command) {
	info, err := s.store.Head(context.Background(), nameOf(path))
	if err == nil {
		c := command(&info)
		c.Name, c.ID = info.Name, info.ID
		_, err = s.store.Change(context.Background(), c)
	}
	if err == nil {
		_, err = s.store.Change(context.Background(), &stream.Command{Op: stream.OpTrim, Name: info.Name, ID: info.ID, Position: info.Tail, Automatic: info.JSON})
	}
	if err != nil {
		s.t.Error(err)
	}
}

// foldTo appends a row twice, and replaces the stream's messages with a fold of that row.
func (s *server) foldTo(path, key string) {
	row := change(key, "") + messageEnd
	s.push(path, "application/json", row+row, false)
	s.changeAtTail(path, func(i *stream.Info) *stream.Command {
		return &stream.Command{Op: stream.OpFold, Data: []byte(row), Fold: &stream.Fold{At: i.Tail, Records: i.Records, Size: uint64(len(row))}}
	})
}

// snapshotTo appends an update, and replaces the document's updates with a snapshot.
func (s *server) snapshotTo(path, content string) {
	s.push(path, binaryType, "\x01u", false)
	s.changeAtTail(path, func(i *stream.Info) *stream.Command {
		return &stream.Command{Op: stream.OpPublish, Data: []byte(content), Snapshot: &stream.Published{At: i.Tail, ContentType: binaryType, Size: uint64(len(content))}}
	})
}

// serveCold serves streams whose pages have no bytes before their first fetch.
func serveCold(t *testing.T, settings namespace.Settings) *server {
	s, _ := serveWith(t, settings, func(o *Options) { o.Reader = configured.NewFolds(o.Reader) })
	s.store.Cold = true
	return s
}

// earliestReads returns the ways to read a stream's first data from offset -1.
func earliestReads() map[string]func(s *server, path string) string {
	get := func(mode string) func(*server, string) string {
		return func(s *server, path string) string { return s.do("GET", path+"?offset=-1"+mode, "").body }
	}
	return map[string]func(*server, string) string{
		"catch-up": get(""), "long-poll": get("&live=long-poll"),
		"list": func(s *server, path string) string {
			reports := s.followList(path + "@-1")
			r := reports.report()
			if r.Code == "unavailable" { // the server retries by itself
				r = reports.report()
			}
			return r.content() + r.Code
		},
		"SSE": func(s *server, path string) string {
			res := s.open("GET", path+"?offset=-1&live=sse", "")
			defer res.Body.Close()
			if res.StatusCode != http.StatusOK {
				return res.Status
			}
			event, _ := newSSEReader(s.t, res.Body).next()
			if decoded, err := base64.StdEncoding.DecodeString(event.data); err == nil {
				return string(decoded)
			}
			return event.data
		},
	}
}

func TestAReadOutlastsTheFoldThatItPlanned(t *testing.T) {
	for mode, read := range earliestReads() {
		for _, offsets := range []namespace.Switch{false, true} {
			t.Run(fmt.Sprint(mode, ", offsets ", offsets), func(t *testing.T) {
				s := serveCold(t, namespace.Settings{MessageOffsets: offsets})
				s.create("s", "application/json", "")
				s.foldTo("s", "old")
				s.beforeNextFetch(func() { s.foldTo("s", "new") })
				if got := read(s, "s"); !strings.Contains(got, `"key":"new"`) || strings.Contains(got, "old") {
					t.Errorf("%q", got)
				}
			})
		}
	}
}

func TestAnOffsetInAReplacedFoldIsGone(t *testing.T) {
	s := serveCold(t, namespace.Settings{})
	s.create("s", "application/json", "")
	s.foldTo("s", "old")
	info, _ := s.store.Head(t.Context(), nameOf("s"))
	s.beforeNextFetch(func() { s.foldTo("s", "new") })
	s.expect(s.do("GET", "s?offset="+info.Beginning().String(), ""), http.StatusGone)
}

func TestAStreamThatIsDeletedDuringAReadOfItsFoldIsNotFound(t *testing.T) {
	s := serveCold(t, namespace.Settings{})
	s.create("s", "application/json", "")
	s.foldTo("s", "old")
	s.beforeNextFetch(func() { s.do("DELETE", "s", "") })
	s.expect(s.do("GET", "s?offset=-1", ""), http.StatusNotFound)
}

func TestAReadOfADocumentOutlastsWhatItPlanned(t *testing.T) {
	for mode, read := range earliestReads() {
		for _, planned := range []string{"a snapshot", "updates"} {
			t.Run(mode+", "+planned, func(t *testing.T) {
				s := serveCold(t, namespace.Settings{Yjs: true})
				s.create("doc", binaryType, "\x01u")
				if planned == "a snapshot" {
					s.snapshotTo("doc", "old")
				}
				s.beforeNextFetch(func() { s.snapshotTo("doc", "new") })
				if got := read(s, "doc"); got != "\x03new" {
					t.Errorf("%q", got)
				}
			})
		}
	}
}

func TestAReplacedSnapshotIsNoMissingStream(t *testing.T) {
	for _, path := range []string{below("snapshot", "doc", offset(2)), "doc?offset=" + offset(2) + snapshotSuffix} {
		s := serveCold(t, namespace.Settings{Yjs: true})
		s.create("doc", binaryType, "")
		s.snapshotTo("doc", "old")
		s.beforeNextFetch(func() { s.snapshotTo("doc", "new") })
		if r := s.do("GET", path, ""); r.status != http.StatusNotFound || !strings.Contains(r.body, `"snapshot-not-found"`) {
			t.Errorf("%s: %d %s", path, r.status, r.body)
		}
	}
}

func TestABootstrapAfterAnOffsetInAReplacedFoldIsGone(t *testing.T) {
	s := serveCold(t, namespace.Settings{})
	s.create("s", "application/json", "")
	s.foldTo("s", "old")
	info, _ := s.store.Head(t.Context(), nameOf("s"))
	path := below("bootstrap", "s", "") + "&after=" + info.Beginning().String()
	s.expect(s.do("GET", path, ""), http.StatusOK)
	s.beforeNextFetch(func() { s.foldTo("s", "new") })
	s.expect(s.do("GET", path, ""), http.StatusGone)
}

// An append wakes the long-poll, and is trimmed before it is fetched.
func TestALongPollFromNowSkipsNothingSilently(t *testing.T) {
	for yjs, want := range map[namespace.Switch]int{false: http.StatusGone, true: http.StatusOK} {
		var appendOnce func(*store.Page)
		s, _ := serveWith(t, namespace.Settings{Yjs: yjs}, func(o *Options) {
			o.Reader = &hookedReader{o.Reader, func(page *store.Page) { appendOnce(page) }}
		})
		appendOnce = once(func() { s.push("doc", binaryType, "\x03one", false) })
		s.store.Cold = true
		s.create("doc", binaryType, "")
		s.beforeNextFetch(func() { s.snapshotTo("doc", "new") })
		r := s.do("GET", "doc?offset=now&live=long-poll&max_bytes=2", "")
		if s.expect(r, want, "Cache-Control", "no-store"); yjs && r.body != "\x03new" {
			t.Errorf("%q", r.body)
		}
	}
}
