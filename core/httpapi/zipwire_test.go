package httpapi

import (
	"compress/gzip"
	"encoding/base64"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"

	"ursula/core/httpapi/eventzip"
)

const browser = "Mozilla/5.0 (X11; Linux x86_64)"

func compressSSE(o *Options) { o.CompressSSE = true }

// openZipped requests events as a browser does. Reading them fails if the body ends without a valid
// trailer.
func (s *server) openZipped(method, path, body string) *sseReader {
	s.t.Helper()
	res := s.open(method, path, body, "User-Agent", browser, "Accept-Encoding", "gzip, deflate, br, zstd")
	s.t.Cleanup(func() { _ = res.Body.Close() })
	if res.StatusCode != http.StatusOK || res.Header.Get("Content-Encoding") != "gzip" {
		s.t.Fatalf("status %d, headers %v", res.StatusCode, res.Header)
	}
	text, err := gzip.NewReader(res.Body)
	if err != nil {
		s.t.Fatal(err)
	}
	return newSSEReader(s.t, text)
}

func TestWhoGetsCompressedEvents(t *testing.T) {
	for _, off := range []bool{false, true} {
		s := serve(t, func(o *Options) { o.CompressSSE = !off })
		s.create("s", "text/plain", "text", "Stream-Closed", "true")
		for _, row := range []struct {
			agent, accepts string
			want           bool
		}{
			{browser, "gzip, deflate, br", true},
			{browser, "gzip", true}, // through CloudFront
			{browser, "identity", false},
			{browser, "gzip;q=0, br", false},
			{browser, "gzip;q=0.5, identity", false},
			{"curl/8.14.1", "deflate, gzip", true},
			{"curl/8.14.1", "", false},
			{"python-httpx/0.28.1", "gzip, deflate", true},
			{"Go-http-client/1.1", "gzip", false},
			{"Ruby", "gzip;q=1.0,deflate;q=0.6,identity;q=0.3", false},
			{"node", "gzip, deflate", false},
			{"", "gzip", false},
		} {
			r := s.do("GET", "s?offset=-1&live=sse", "", "User-Agent", row.agent, "Accept-Encoding", row.accepts)
			zipped := r.header.Get("Content-Encoding") == "gzip"
			if zipped {
				r.body = unzipped(t, r.body)
			}
			varies := strings.Contains(r.header.Get("Vary"), "Accept-Encoding, User-Agent")
			if zipped != (row.want && !off) || varies == off || !strings.Contains(r.body, "data:text\n") {
				t.Errorf("off=%v, %+v: %v %q", off, row, r.header, r.body)
			}
		}
	}
}

// A relay may decode a body and copy its Content-Encoding, or do neither.
func TestEventsArePlainByDefault(t *testing.T) {
	s := serve(t, nil)
	s.create("s", "text/plain", strings.Repeat("text", 1000))
	for _, row := range []struct{ method, path, body string }{
		{"GET", "s?offset=-1&live=sse", ""},
		{"POST", followPath, listOf("s")},
		{"GET", "s?awareness=default&offset=now&live=sse", ""},
	} {
		res := s.open(row.method, row.path, row.body, "User-Agent", browser, "Accept-Encoding", "gzip")
		_ = res.Body.Close()
		s.expect(reply{status: res.StatusCode, header: res.Header}, 200, "Content-Encoding", "")
	}
}

// Each event is appended only after the readers have the one before.
func TestCompressedEventsArriveAtOnce(t *testing.T) {
	for _, version := range []int{1, 2} {
		s := serveVersion(t, version, compressSSE)
		first := `"` + strings.Repeat("long ", 60_000) + `"`
		s.store.Piece = 50_000
		s.create("s", "application/json", first)
		at := uint64(len(first) + len(messageEnd))
		var readers []*sseReader
		for _, query := range []string{"", "", "&cursor=99999999999"} {
			events := s.openZipped("GET", "s?offset=-1&live=sse"+query, "")
			events.expect("data", "["+first+"]", "control", control(at, upToDate))
			readers = append(readers, events)
		}
		for i, size := range []int{1, 5, 5, 1500, 5, 3000, 5, 100_000, 5, 5} {
			message := fmt.Sprintf(`{"n":%d,"delta":"%s"}`, i, strings.Repeat("é", size))
			s.push("s", "application/json", message+messageEnd, false)
			at += uint64(len(message) + len(messageEnd))
			for _, events := range readers {
				events.expect("data", "["+message+"]", "control", control(at, upToDate))
			}
		}
		s.push("s", "", "", true)
		for _, events := range readers {
			events.expect("control", control(at, atEnd))
			events.expectEnd()
		}
	}
}

func TestCompressedResponsesEndWithATrailer(t *testing.T) {
	for _, version := range []int{1, 2} {
		s := serveVersion(t, version, compressSSE)
		s.create("s", "text/plain", "")
		one := s.openZipped("GET", "s?offset=-1&live=sse", "")
		list := reports{sseReader: s.openZipped("POST", followPath, listOf("s"))}
		channel := s.openZipped("GET", "s?awareness=default&offset=now&live=sse", "")
		one.next()
		list.report()
		channel.next()
		s.push("s", "text/plain", "token", false)
		s.announce("s?awareness=default", "here")
		one.expect("data", "token", "control", control(5, upToDate))
		if got := list.report(); got.Text != "token" {
			t.Errorf("got %+v", got)
		}
		channel.expect("data", "aGVyZQ==")
		channel.next()
		s.h.DismissAll()
		for _, events := range []*sseReader{one, list.sseReader, channel} {
			events.expectEnd()
		}
	}
}

// The kernel takes a part of a compressed event, whose rest must not be compressed again.
func TestASlowClientGetsCompressedEventsWhole(t *testing.T) {
	s := serve(t, compressSSE)
	s.create("s", "text/plain", "")
	slow, fast := s.openZipped("GET", "s?live=sse&offset=-1", ""), s.openZipped("GET", "s?live=sse&offset=-1", "")
	fast.next()
	random, noise := rand.NewChaCha8([32]byte{}), make([]byte, 30_000)
	var want, got strings.Builder
	for i := range 200 { // more than the buffers of a connection hold
		_, _ = random.Read(noise) // never fails
		text := base64.StdEncoding.EncodeToString(noise)
		s.push("s", "text/plain", text, i == 199)
		want.WriteString(text)
		fast.expect("data", text)
		fast.next()
	}
	for e, ok := slow.next(); ok; e, ok = slow.next() {
		if e.kind == "data" {
			got.WriteString(e.data)
		}
	}
	if got.String() != want.String() {
		t.Errorf("the slow client got %d bytes of %d, or others", got.Len(), want.Len())
	}
}

// A trailer would complete the write, after which the connection ends normally, and some clients
// accept the part.
func TestNoTrailerFollowsAPartOfAnEvent(t *testing.T) {
	for name, cut := range map[string]func(*liveReader){
		"begun":   func(r *liveReader) { _ = r.wire.begin([]byte("data:")) },
		"failed":  func(r *liveReader) { _ = r.wire.send([]byte("data:x\n\n")) },
		"relayed": func(r *liveReader) { r.unsent, r.unsentOf = []byte("rest"), new(frame); r.sendUnsent() },
	} {
		to := &recorder{}
		if name != "begun" {
			to.fail = io.ErrShortWrite
		}
		r := &liveReader{zip: &zipWire{body: new(eventzip.Compressor).NewBody()}}
		r.wire = r.zip.wrap(struct {
			wire
			interrupter
		}{wire: to})
		cut(r)
		if r.zip.finish(); len(to.sent) != 1 {
			t.Errorf("%s: sent %q", name, to.sent)
		}
	}
}
