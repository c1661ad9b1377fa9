package bench

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"ursula/integration/lib/testtier"
)

const _ = testtier.SlowPackage

func testAnswer(t *testing.T, batch int) answer {
	t.Helper()
	tokens, err := newPayloads(mediaJSON, 50)
	if err != nil {
		t.Fatal(err)
	}
	return newAnswer(Target{}, tokens, TokenShape{Batch: batch})
}

// events returns the SSE events of the appends with these numbers.
func events(a answer, appends ...int) (text []byte) {
	for _, n := range appends {
		body := a.blank()
		a.fill(body, n)
		text = fmt.Appendf(text, "event: data\ndata:%s\n\nevent: control\ndata:{\"streamNextOffset\":\"%064d\"}\n\n", body, n)
	}
	return text
}

func TestTokensAreFoundWhereverChunksAndReadsEnd(t *testing.T) {
	a := testAnswer(t, 3)
	for _, chunkSize := range []int{1, 17, 1000} {
		var body []byte
		for chunk := range slices.Chunk(events(a, 0, 1, 2), chunkSize) {
			body = fmt.Appendf(body, "%x\r\n%s\r\n", len(chunk), chunk)
		}
		for readSize := 1; readSize < 200; readSize++ {
			chunks, checker := unchunker{}, tokenChecker{answer: a}
			for read := range slices.Chunk(bytes.Clone(body), readSize) {
				content, err := chunks.decode(read)
				if err := errors.Join(err, checker.check(content)); err != nil {
					t.Fatalf("chunks of %d, reads of %d: %v", chunkSize, readSize, err)
				}
			}
			if _, err := chunks.decode([]byte("0\r\n\r\n")); checker.appends() != 3 || !errors.Is(err, errRotated) {
				t.Fatalf("chunks of %d, reads of %d: %d appends, and at the end %v", chunkSize, readSize, checker.appends(), err)
			}
		}
	}
}

func TestATokenOutOfPlaceIsAnError(t *testing.T) {
	a := testAnswer(t, 1)
	for name, appends := range map[string][]int{"lost": {0, 2}, "repeated": {0, 0}, "reordered": {1, 0}} {
		if checker := (tokenChecker{answer: a}); checker.check(events(a, appends...)) == nil {
			t.Errorf("a %s token passed", name)
		}
	}
}

func TestAcknowledgementsAreCountedAndRefusalsAreErrors(t *testing.T) {
	const ok, natsOK = "HTTP/1.1 200 OK\r\nProducer-Seq: 1\r\n\r\n", "MSG a 1 22\r\n{\"stream\":\"s\",\"seq\":1}\r\n"
	for _, c := range []struct {
		replies, rest string
		nats, refused bool
	}{
		{replies: ok + ok + ok[:20], rest: ok[:20]},
		{replies: ok + ok + "HTTP/1.1 503 Service Unavailable\r\n\r\n", refused: true},
		{replies: "INFO {}\r\n" + natsOK + "PING\r\n" + natsOK + "MS", rest: "MS", nats: true},
		{replies: natsOK + natsOK + "MSG a 1 25\r\n{\"error\":{},\"stream\":\"s\"}\r\n", nats: true, refused: true},
		{replies: natsOK + natsOK + "HMSG a 1 16 16\r\nNATS/1.0 503\r\n\r\n\r\n", nats: true, refused: true},
	} {
		if acks, rest, err := countAcks([]byte(c.replies), c.nats); acks != 2 || string(rest) != c.rest || (err != nil) != c.refused {
			t.Errorf("%q: %d, %q, %v", c.replies, acks, rest, err)
		}
	}
}

// climb returns the median of nine rounds of a staircase.
func climb(passes func(rate float64) bool) float64 {
	s := newStaircase(4000)
	var peaks []float64
	for range 9 {
		for s.steps < 6 {
			s.record(passes(s.rate))
		}
		peaks = append(peaks, s.takeMean())
	}
	return median(peaks)
}

func TestThePeakIsFoundDespiteAStall(t *testing.T) {
	for _, capacity := range []float64{700, 3999, 4000, 11_000} {
		for stall := range 20 {
			trial := 0
			peak := climb(func(rate float64) bool {
				trial++
				return rate <= capacity && trial != stall
			})
			if math.Abs(peak/capacity-1) > 0.03 {
				t.Errorf("capacity %.0f, trial %d stalls: %.0f", capacity, stall, peak)
			}
		}
	}
}

// The machine's speed varies by a tenth between trials, and one trial in twenty stalls.
func TestThePeakShowsATenthOnANoisyMachine(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	peak := func(capacity float64) float64 {
		return climb(func(rate float64) bool { return rate <= capacity*(1+random.NormFloat64()/10) && random.IntN(20) > 0 })
	}
	for range 20 {
		if ratio := peak(9000) / peak(10_000); ratio <= 0.8 || ratio >= 1 {
			t.Errorf("a ratio of 0.9 was measured as %.2f", ratio)
		}
	}
}

func TestAStaircaseFollowsAMachineThatDoublesItsSpeed(t *testing.T) {
	s := newStaircase(4000)
	for range 12 {
		s.record(s.rate <= 4000)
	}
	for range 6 {
		s.record(s.rate <= 8000)
	}
	if s.rate < 7000 {
		t.Errorf("a round later, the rate is %.0f", s.rate)
	}
}

func TestTheSearchForThePeakEnds(t *testing.T) {
	s := peakSearch{stairs: newStaircase(4000)}
	for range 20 {
		s.stairs.record(false)
	}
	if s.trial(t.Context()) == nil {
		t.Errorf("the search continues at %.0f a second", s.stairs.rate)
	}
}

func TestAWindowIsMissedWhenOverAHundredthOfItsDeliveriesAreLate(t *testing.T) {
	w := newTokenWindow(0, 200, Options{Warmup: time.Second, Duration: time.Second}, peakLatency)
	// Two of these times are in the window.
	for _, due := range []time.Duration{0, time.Second, time.Second, 2 * time.Second} {
		w.record(w.deliveries, due, due+peakLatency+1)
		w.record(w.deliveries, due, due+peakLatency)
		w.record(w.acks, due, time.Minute)
	}
	if done, _ := w.deliveries.count(); done != 4 || w.missed() {
		t.Fatalf("%d deliveries, missed: %v", done, w.missed())
	}
	w.record(w.deliveries, time.Second, time.Minute)
	if !w.missed() {
		t.Error("three late deliveries of 200 passed")
	}
}

func TestABrowserReadsCompressedEvents(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
			w.WriteHeader(http.StatusNotAcceptable)
			return
		}
		w.Header().Set("Content-Encoding", "gzip")
		zip := gzip.NewWriter(w)
		fmt.Fprint(zip, "event: control\ndata:{}\n\n")
		_, _ = zip.Flush(), http.NewResponseController(w).Flush()
		<-r.Context().Done()
	}))
	defer server.Close()
	s, err := subscribeTo(t.Context(), toServer(t, server.URL).AsBrowser(), "run", 0)
	if err != nil {
		t.Fatal(err)
	}
	defer s.conn.close()
	if data, err := s.data(); string(data) != "{}" || err != nil {
		t.Errorf("%q, %v", data, err)
	}
}
