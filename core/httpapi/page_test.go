package httpapi

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"

	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// One answer has all that there is, whatever the pieces are in which it is read.
func TestOneReadGetsTheWholeStream(t *testing.T) {
	messages := make([]string, 300)
	for i := range messages {
		messages[i] = fmt.Sprintf(`{"n":%d,"text":"%s"}`, i, strings.Repeat("ä", i%40))
	}
	text := strings.Join(messages, "\n")
	for _, piece := range []uint64{1, 3, 100, 4096, 1 << 20} {
		s := serve(t, nil)
		s.store.Piece = piece
		s.create("j", "application/json", "["+strings.Join(messages, ",")+"]")
		s.create("t", "text/plain", text)
		for path, want := range map[string]string{"j": "[" + strings.Join(messages, ",\n") + "]", "t": text} {
			r := s.do("GET", path, "")
			s.expect(r, 200, "Content-Length", strconv.Itoa(len(want)), hStreamUpToDate, "true")
			if r.body != want {
				t.Errorf("%s in pieces of %d: read %d bytes, want %d", path, piece, len(r.body), len(want))
			}
		}
	}
}

// readPages reads a stream to its end by what each page says of the next, and demands
// that pages end where they should.
func (s *server) readPages(path string, check func(body string)) (pages []string) {
	s.t.Helper()
	for next := "-1"; ; {
		r := s.do("GET", path+"?offset="+next, "")
		s.expect(r, 200, "Content-Length", strconv.Itoa(len(r.body)))
		check(r.body)
		pages = append(pages, r.body)
		if r.header.Get(hStreamUpToDate) == "true" {
			s.expect(r, 200, hStreamClosed, "true")
			return pages
		}
		s.expect(r, 200, hStreamClosed, "")
		if next == r.header.Get(hStreamNextOffset) {
			s.t.Fatal("a page without progress")
		}
		next = r.header.Get(hStreamNextOffset)
	}
}

// A stream beyond the limit is read in several pages. Each is a valid text for itself
// or an array of whole messages, and only a message that is larger than the limit makes
// a page longer.
func TestPagesEndBetweenMessagesAndCharacters(t *testing.T) {
	testtier.Large(t)
	large := `"` + strings.Repeat("x", 1000) + `"`
	messages := []string{`{"b":1.0e2,"a":"é\n"}`, large, "[1,2]", "3", large, large, `"ü"`}
	text := strings.Repeat("aé€😀", 30)
	for _, limit := range []int64{1, 3, 4, 5, 22, 23, 24, 900, 5005, 12_000} {
		for _, piece := range []uint64{7, 1000, 1 << 20} {
			s := serve(t, func(o *Options) { o.PageBytes = limit })
			s.store.Piece = piece
			s.create("j", "application/json", "["+strings.Join(messages, ",")+"]", hStreamClosed, "true")
			s.create("t", "text/plain", text, hStreamClosed, "true")
			var read []string
			s.readPages("j", func(body string) {
				var page []json.RawMessage
				if err := json.Unmarshal([]byte(body), &page); err != nil || len(page) > 1 && int64(len(body)) > limit {
					t.Fatalf("limit %d: %d bytes, %d messages, %v", limit, len(body), len(page), err)
				}
				for _, message := range page {
					read = append(read, string(message))
				}
			})
			if strings.Join(read, ",") != strings.Join(messages, ",") {
				t.Fatalf("limit %d, pieces of %d: read %.100q", limit, piece, read)
			}
			pages := s.readPages("t", func(body string) {
				if limit >= utf8.UTFMax && !utf8.ValidString(body) || int64(len(body)) > limit {
					t.Fatalf("limit %d: %d bytes, %.20q", limit, len(body), body)
				}
			})
			if strings.Join(pages, "") != text {
				t.Fatalf("limit %d, pieces of %d: another text", limit, piece)
			}
		}
	}
}

// A page that reaches the tail has every byte, also of a character whose rest has not
// come yet.
func TestPageAtTheTailHasEveryByte(t *testing.T) {
	s := serve(t, nil)
	s.create("t", "text/plain", "a\xe2\x82")
	r := s.do("GET", "t", "")
	if s.expect(r, 200, hStreamUpToDate, "true"); r.body != "a\xe2\x82" {
		t.Errorf("read %q", r.body)
	}
}

// An answer whose rest cannot be read any more breaks: its client does not take the
// part for all.
func TestAnswerBreaksWhenItsRestCannotBeRead(t *testing.T) {
	for _, version := range []int{1, 2} {
		for name, lose := range map[string]func(*server) error{
			"storage fails":     func(*server) error { return errors.New("no disk") },
			"stream is deleted": func(s *server) error { return s.store.Delete(s.t.Context(), nameOf("s")) },
		} {
			s := serveVersion(t, version, nil)
			s.store.Piece = 10_000
			s.create("s", "text/plain", strings.Repeat("x", 100_000))
			fetched := 0
			s.store.Before = func(op string, _ stream.Name) error {
				if op != "fetch" {
					return nil
				}
				if fetched++; fetched < 5 {
					return nil
				}
				return lose(s)
			}
			res := s.open("GET", "s", "")
			got, err := io.ReadAll(res.Body)
			res.Body.Close()
			if res.StatusCode != http.StatusOK || err == nil || len(got) > 50_000 {
				t.Errorf("%s, HTTP/%d: status %d, %d bytes, error %v", name, version, res.StatusCode, len(got), err)
			}
		}
	}
}

// Large answers wait for memory that others take, and are refused after a while. Small ones
// have room of their own, and what needs no bytes needs no memory.
func TestRoomForAnswers(t *testing.T) {
	s := serve(t, func(o *Options) { o.Answers, o.BodyWait = 1<<20, 1 })
	s.create("large", "text/plain", strings.Repeat("x", 1<<20))
	s.create("small", "text/plain", strings.Repeat("x", smallBody))
	tag := s.do("HEAD", "large", "").header.Get(hStreamNextOffset)
	taken := reservation{memory: s.h.reads.pages.responses, isLarge: true}
	defer taken.release()
	if err := taken.growTo(t.Context(), 1<<20); err != nil {
		t.Fatal(err)
	}
	for _, query := range []string{"", "?offset=-1&live=long-poll", "?offset=-1&live=sse"} {
		s.expect(s.do("GET", "large"+query, ""), 503, "Retry-After", "1", hStreamNextOffset, "", hStreamUpToDate, "")
	}
	s.expect(s.do("GET", "small", ""), 200)
	s.expect(s.do("GET", "large?offset="+tag, ""), 200)
	s.expect(s.do("GET", "large", "", "If-None-Match", "*"), 304)
	taken.release()
	s.expect(s.do("GET", "large", ""), 200)
}
