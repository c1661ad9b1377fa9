package httpapi

import (
	"bufio"
	"compress/gzip"
	"net/http"
	"testing"
	"testing/synctest"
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
