package httpapi

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"
	"time"
)

// announce sends the head of an append with a body of length bytes, and so many of
// them.
func announce(t *testing.T, s *server, path string, length, sent int) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", s.http.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	_, err = fmt.Fprintf(conn, "POST %s%s HTTP/1.1\r\nHost: x\r\nContent-Type: text/plain\r\nContent-Length: %d\r\n\r\n%s",
		Root, path, length, strings.Repeat("x", sent))
	if err != nil {
		t.Fatal(err)
	}
	return conn
}

func status(t *testing.T, conn net.Conn) int {
	t.Helper()
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		t.Fatal(err)
	}
	_ = response.Body.Close()
	return response.StatusCode
}

// hold takes n bytes of the memory for bodies, as a long body or short ones do.
func hold(t *testing.T, s *server, n int64, long bool) *reservation {
	t.Helper()
	held := &reservation{memory: s.h.appends.bodies.memory, isLarge: long}
	if err := held.growTo(t.Context(), n); err != nil {
		t.Fatal(err)
	}
	return held
}

// Small bodies have room when long ones take all that they can, and the smallest
// need none.
func TestRoomForSmallBodies(t *testing.T) {
	s := serve(t, func(o *Options) { o.InFlight, o.BodyWait = 1<<20, 1 })
	s.create("s", "text/plain", "")
	post := func(size, want int) {
		t.Helper()
		r := s.do("POST", "s", strings.Repeat("x", size), "Content-Type", "text/plain")
		s.expect(r, want)
		if want == 503 && !strings.Contains(r.body, "--max-inflight-bytes") {
			t.Errorf("the refusal does not name its setting: %s", r.body)
		}
	}
	long := hold(t, s, 1<<20, true)
	post(smallBody, 204)
	post(smallBody+1, 503)
	rest := hold(t, s, 1<<20/4, false)
	post(smallBody, 503)
	post(freeBody, 204)
	rest.release()
	long.release()
	post(1<<20, 204)
}

// net/http keeps receiving an HTTP/2 body while its handler waits.
func TestFewUploadsOverHTTP2WaitForMemory(t *testing.T) {
	const inFlight, uploads = 1 << 20, 20
	mayWait := inFlight / 2 / ReceiveWindow(inFlight)
	s := serve(t, func(o *Options) { o.InFlight, o.BodyWait = inFlight, forever })
	s.create("s", "text/plain", "")
	all := hold(t, s, inFlight, false)
	statuses := make(chan int, uploads)
	for range uploads {
		go func() {
			r := httptest.NewRequest("POST", Root+"s", strings.NewReader(strings.Repeat("x", 300<<10)))
			r.ProtoMajor, r.Host = 2, "localhost"
			r.Header.Set("Content-Type", "text/plain")
			w := httptest.NewRecorder()
			s.h.ServeHTTP(w, r)
			statuses <- w.Code
		}()
	}
	for range uploads - mayWait {
		if got := <-statuses; got != 503 {
			t.Errorf("an upload without room to wait gets %d, want 503", got)
		}
	}
	all.release()
	for range mayWait {
		if got := <-statuses; got != 204 {
			t.Errorf("an upload that has waited gets %d, want 204", got)
		}
	}
}

// Bodies that stall with their memory half full make room for those that come.
func TestStalledBodiesGiveWay(t *testing.T) {
	const size = 1 << 20
	s := serve(t, func(o *Options) { o.MaxBody, o.InFlight = size, 4*size })
	s.create("s", "text/plain", "")
	first := make(chan string, 3)
	for range cap(first) { // as many as long bodies may be
		in := bufio.NewReader(announce(t, s, "s", size, size*5/8))
		go func() {
			line, _ := in.ReadString('\n')
			first <- line
		}()
	}
	for s.h.appends.bodies.memory.large.Free() > 0 { // until all have come as far as they will
		runtime.Gosched()
	}
	for range 4 {
		s.expect(s.do("POST", "s", strings.Repeat("y", size), "Content-Type", "text/plain"), 204)
	}
	if got := <-first; !strings.Contains(got, " 503 ") {
		t.Errorf("the first stalled body to end is answered %q, want 503", got)
	}
}

// What a client announces takes nothing: only what it sends does.
func TestAnnouncedBodiesTakeNothing(t *testing.T) {
	s := serve(t, func(o *Options) { o.MaxBody, o.InFlight, o.BodyWait = 1<<20, 1<<20, time.Nanosecond })
	s.create("s", "text/plain", "")
	for _, size := range []int{smallBody, 1 << 20} {
		for range 32 {
			announce(t, s, "s", size, 3)
		}
	}
	s.expect(s.do("POST", "s", strings.Repeat("x", 1<<20), "Content-Type", "text/plain"), 204)
}

// A long body is not read for a stream that does not take it.
func TestLongBodiesForNoStream(t *testing.T) {
	s := serve(t, nil)
	s.create("closed", "text/plain", "end", hStreamClosed, "true")
	if got := status(t, announce(t, s, "missing", smallBody+1, 0)); got != http.StatusNotFound {
		t.Errorf("no stream: %d", got)
	}
	response, err := http.ReadResponse(bufio.NewReader(announce(t, s, "closed", smallBody+1, 0)), nil)
	if err != nil {
		t.Fatal(err)
	}
	if response.StatusCode != http.StatusConflict || response.Header.Get(hStreamNextOffset) != offset(3) {
		t.Errorf("closed stream: %v", response)
	}
	chunked := s.post("missing", io.LimitReader(endless{}, 1<<30))
	if chunked != http.StatusNotFound {
		t.Errorf("no stream, length unknown: %d", chunked)
	}
}

// A producer may repeat the append that closed a stream, however long it was.
func TestLongDuplicateOnAClosedStream(t *testing.T) {
	s := serve(t, nil)
	s.create("s", "text/plain", "")
	headers := []string{"Content-Type", "text/plain", hStreamClosed, "true", hProducerID, "p", hProducerEpoch, "0", hProducerSeq, "0"}
	data := strings.Repeat("x", smallBody+1)
	s.expect(s.do("POST", "s", data, headers...), 200)
	s.expect(s.do("POST", "s", data, headers...), 204)
}

// endless is a body that has no end.
type endless struct{}

func (endless) Read(p []byte) (int, error) { return len(p), nil }

// post appends what it reads, without saying how much that is.
func (s *server) post(path string, body io.Reader) int {
	s.t.Helper()
	response, err := http.Post(s.http.URL+Root+path, "text/plain", body)
	if err != nil {
		s.t.Fatal(err)
	}
	_ = response.Body.Close()
	return response.StatusCode
}
