package httpapi

import (
	"bufio"
	"compress/gzip"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/httpapi/eventzip"
	"ursula/core/httpapi/sse"
	"ursula/core/stream"
)

// The senders of a large event share its compressed bytes, but each has its own checksum, and its
// next event refers to the end of the large one.
func TestReadersDecodeASharedCompressedEvent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := serveStalling(t, randomly, nil)
		open := func(encoding string) *sseReader {
			conn := s.request("s?offset=-1&live=sse", "Accept-Encoding: "+encoding+"\r\nUser-Agent: curl/8\r\n", "")
			res, err := http.ReadResponse(bufio.NewReader(conn), nil)
			if err != nil {
				t.Fatal(err)
			}
			if encoding == "gzip" {
				if res.Body, err = gzip.NewReader(res.Body); err != nil {
					t.Fatal(err)
				}
			}
			events := newSSEReader(t, res.Body)
			events.expect("control", control(0, upToDate))
			return events
		}
		fast := []*sseReader{open("gzip"), open("identity"), open("gzip")}
		stalled := []*sseReader{open("gzip"), open("gzip")}
		at := uint64(0)
		push := func(text string) []string {
			s.content.unit = text
			s.append(len(text))
			at += uint64(len(text))
			want := []string{"data", text, "control", control(at, upToDate)}
			for _, events := range fast {
				synctest.Wait()
				events.expect(want...)
			}
			return want
		}
		// Even compressed, the second size takes two writes.
		for _, size := range []int{2 * freeBody, 3 * progressStep / 2} {
			large := noise(size)
			small := large[size-100:]
			// The stalled readers block in the small event, and join the large one late.
			before, shared := push(small), push(large)
			for _, events := range stalled {
				liveHeap() // empties the cache of compressed events
				events.expect(before...)
			}
			synctest.Wait()
			if s.reserved() == 0 {
				t.Fatalf("no reader is stalled in the event of %d bytes", size)
			}
			after := push(small)
			for _, events := range stalled {
				events.expect(shared...)
				events.expect(after...)
			}
		}
		s.h.DismissAll()
		for _, events := range append(fast, stalled...) {
			events.expectEnd() // fails without a valid trailer
		}
	})
}

func TestASteadyReaderOfACompressedEventIsNotEvicted(t *testing.T) {
	var text strings.Builder
	for i, n := 0, noise(150<<10); i < len(n); i += 150 {
		text.WriteString(n[i:i+150] + strings.Repeat("-", 95))
	}
	readSteadily(t, text.String(), 16<<10)
}

// Each progressStep of the text takes the reader about 4 s, but the end compresses less than the
// start.
func TestASteadyReaderOfAnUnevenlyCompressedEventIsNotEvicted(t *testing.T) {
	var text strings.Builder
	random := noise(200 << 10)
	for ; text.Len() < progressStep; random = random[100:] {
		text.WriteString(random[:100] + strings.Repeat("-", 145))
	}
	text.WriteString(random[:64<<10])
	readSteadily(t, text.String(), 12<<10)
}

// readSteadily reads one compressed event at a fixed rate, while another request asks for memory
// once a second. It fails if the reader is evicted.
func readSteadily(t *testing.T, text string, bytesPerSecond int64) {
	synctest.Test(t, func(t *testing.T) {
		s := serveStalling(t, filling{contentType: "text/plain", unit: text}, nil)
		conn := s.request("s?offset=-1&live=sse", "Accept-Encoding: gzip\r\nUser-Agent: curl/8\r\n", "")
		drain(conn, headBytes)
		s.append(len(text))
		got := int64(0)
		for range 12 {
			time.Sleep(time.Second)
			got += drain(conn, bytesPerSecond)
			synctest.Wait()
			s.h.reads.pages.responses.evictStalled(1)
			synctest.Wait()
		}
		if s.store.Hub.Watches() != 1 {
			t.Errorf("the reader of %d KiB of text was evicted after %d KiB", len(text)>>10, got>>10)
		}
	})
}

// stuckWire blocks in its first write, also after an interruption, until released is closed.
type stuckWire struct {
	recorder
	released chan struct{}
}

func (w *stuckWire) send([]byte) error {
	<-w.released
	return os.ErrDeadlineExceeded
}

// A reader reaches a frame that has been evicted, before the stalled sender has left.
func TestALateReaderOfAnEvictedEventGetsATrailer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 20 << 10
		h := &sseHandler{conns: &sseConns{compressor: new(eventzip.Compressor)}}
		h.responses = newMemory(answerBodies, 64<<20, time.Second, responseStall)
		f := encodeFrame(&stream.Event{Data: []byte(noise(size)), To: size}, sse.Text, 1)
		newReader := func(to wire) *liveReader {
			r := &liveReader{h: h, zip: &zipWire{body: h.conns.compressor.NewBody()}}
			r.wire = r.zip.wrap(struct {
				wire
				interrupter
			}{to, interruptFunc(func() {})})
			return r
		}
		stuck := &stuckWire{released: make(chan struct{})}
		defer close(stuck.released)
		stalled := newReader(stuck)
		go stalled.sendShared(t.Context(), f, stalled.wire, f.wire)
		time.Sleep(2 * responseStall)
		h.responses.evictStalled(1)

		out := new(recorder)
		late := newReader(out)
		if err := late.sendShared(t.Context(), f, late.wire, f.wire); err != errEvicted {
			t.Fatalf("got %v, want %v", err, errEvicted)
		}
		late.zip.finish()
		if text := unzipped(t, strings.Join(out.sent, "")); text != "" {
			t.Errorf("got %.40q, want an empty body", text)
		}
	})
}

// A frame is evicted for another client while a reader compresses it. No byte of the event is on
// the wire, so the connection ends normally, and the body needs its trailer.
func TestAnEventEvictedWhileItIsCompressedLeavesATrailer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 100 << 10
		h := &sseHandler{conns: &sseConns{compressor: new(eventzip.Compressor)}}
		h.responses = newMemory(answerBodies, 64<<20, time.Second, responseStall)
		f := encodeFrame(&stream.Event{Data: []byte(noise(size)), To: size}, sse.Text, 1)
		out := new(recorder)
		r := &liveReader{h: h, zip: &zipWire{body: h.conns.compressor.NewBody()}}
		r.wire = r.zip.wrap(struct {
			wire
			interrupter
		}{out, interruptFunc(func() {})})
		_ = r.wire.send([]byte(":\n\n"))

		f.charge.lock()
		done := make(chan error)
		go func() { done <- r.sendShared(t.Context(), f, r.wire, f.wire) }()
		for range 2 { // the reader gets a turn to join, and one to share its compressed bytes
			synctest.Wait()
			go f.charge.lock()
			synctest.Wait()
			f.charge.unlock()
		}
		synctest.Wait()
		f.charge.mem.markProgress(f.charge) // as another sender does
		if !f.charge.mem.transfer.Evict() { // as fair.Budget does
			t.Fatal("the frame cannot be evicted")
		}
		f.charge.unlock()
		if err := <-done; err != errEvicted {
			t.Fatalf("got %v, want %v", err, errEvicted)
		}

		r.zip.finish()
		body, err := gzip.NewReader(strings.NewReader(strings.Join(out.sent, "")))
		if err != nil {
			t.Fatal(err)
		}
		if text, err := io.ReadAll(body); err != nil {
			t.Errorf("after %.20q: %v", text, err)
		}
	})
}
