package httpapi

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/httpapi/httpapitest"
	"ursula/core/httpapi/sse"
	"ursula/core/store"
	"ursula/core/stream"
)

// recorder is a wire that remembers what it was given.
type recorder struct {
	mu    sync.Mutex
	sent  []string
	ended bool
	fail  error
}

func (r *recorder) send(p []byte) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sent = append(r.sent, string(p))
	return r.fail
}

func (r *recorder) begin(p []byte) error { return r.send(p) }

func (r *recorder) end() { r.ended = true }

// ending is a wire that tells of its end.
type ending struct {
	wire
	done chan struct{}
}

func (e ending) end() {
	e.wire.end()
	close(e.done)
}

// startLiveReader serves a wire from offset 0 and returns a channel that is closed
// at its end.
func startLiveReader(t *testing.T, h *Handler, st *httpapitest.Store, w wire) <-chan struct{} {
	t.Helper()
	return startLiveReaderWith(t, h, st, w, 0)
}

// startLiveReaderWith does so for a reader with a cursor of its own.
func startLiveReaderWith(t *testing.T, h *Handler, st *httpapitest.Store, w wire, cursor uint64) <-chan struct{} {
	t.Helper()
	watch, err := st.Watch(nameOf("s"))
	if err != nil {
		t.Fatal(err)
	}
	watch.Mark()
	page, err := st.Read(context.Background(), nameOf("s"), store.ReadRequest{Max: store.PieceBytes})
	if err != nil {
		t.Fatal(err)
	}
	room, err := h.reads.pages.load(t.Context(), "", page, int64(page.Len()))
	if err != nil {
		t.Fatal(err)
	}
	f := &liveReader{
		pages: new(store.CatchUp),
		h:     h.reads.sse, mem: room, watch: watch, name: nameOf("s"), incarnation: page.Info.CurrentIncarnation(),
		enc: eventEncoder{frames: h.reads.sse.frames, info: page.Info, encoding: sse.EncodingOf(page.Info.ContentType), cursor: cursor},
	}
	f.liveCtx = h.tracker.beginLive()
	f.startTimer()
	e := ending{w, make(chan struct{})}
	f.start(e, page)
	return e.done
}

func createIn(t *testing.T, st *httpapitest.Store, contentType string) {
	t.Helper()
	c, err := createHeaders(newRequest("Content-Type", contentType), target{name: nameOf("s")})
	if err == nil {
		_, err = st.Create(context.Background(), c)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// Silence is broken by comments, traffic needs none, and the connection ends
// when its time has come.
func TestHeartbeatAndRotation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st := httpapitest.New()
		h := newHandler(st, func(o *Options) { o.Random = func(int) int { return 0 } })
		createIn(t, st, "text/plain")
		var w recorder
		start := time.Now()
		done := startLiveReader(t, h, st, &w)
		time.Sleep(20 * time.Second) // virtual
		push(t, st, "s", "text/plain", "x", false)
		<-done
		if age := time.Since(start); age != time.Minute || !w.ended {
			t.Errorf("ended after %v: %v", age, w.ended)
		}
		// Ticks come every 7.5 s and speak when nothing was sent since the last:
		// at 15, not at 22.5 because of the event at 20, at 30 and at 45.
		before, after := string(sse.AppendOpenID(nil, place(1, 0))), string(sse.AppendOpenID(nil, place(1, 1)))
		if len(w.sent) != 6 || w.sent[1] != before || w.sent[3] != after || w.sent[4] != after || w.sent[5] != sse.Last+after {
			t.Errorf("sent %q", w.sent)
		}
		if n := h.LiveReaders(); n != 0 {
			t.Errorf("%d live readers are left", n)
		}
	})
}

// A reader that has data always has the control event that belongs to it, however
// the event came and whatever cursor the reader has.
func TestDataAndControlLeaveTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st := httpapitest.New()
		h := newHandler(st, nil)
		createIn(t, st, "text/plain")
		push(t, st, "s", "text/plain", "page", false)
		var w, own recorder
		done := startLiveReader(t, h, st, &w)
		ownDone := startLiveReaderWith(t, h, st, &own, 1<<60)
		for _, text := range []string{"event", "half \xc3", "\xa9 rest"} {
			synctest.Wait()
			push(t, st, "s", "text/plain", text, false)
		}
		synctest.Wait()
		push(t, st, "s", "text/plain", "end", true)
		<-done
		<-ownDone
		for _, sent := range [][]string{w.sent, own.sent} {
			if len(sent) != 5 {
				t.Errorf("%d writes: %q", len(sent), sent)
			}
			for _, write := range sent {
				if strings.Count(write, "event: data\n") != 1 || strings.Count(write, "event: control\n") != 1 {
					t.Errorf("sent %q", write)
				}
			}
		}
	})
}

func TestFollowerEndsWithItsWire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st := httpapitest.New()
		createIn(t, st, "text/plain")
		start := time.Now()
		<-startLiveReader(t, newHandler(st, nil), st, &recorder{fail: errors.New("gone")})
		if time.Since(start) != 0 {
			t.Error("a wire that failed was used again")
		}
	})
}

// Whatever is appended and whenever readers come, go and come back, they get
// every byte once and only whole characters.
func TestReadersAcrossReconnects(t *testing.T) {
	s := serve(t, func(o *Options) { o.Rotate = 2 * time.Millisecond })
	for seed := range uint64(3) {
		path := "s" + string(rune('a'+seed))
		s.create(path, "text/plain", "")
		random := rand.New(rand.NewPCG(seed, 7))
		var want strings.Builder
		var readers sync.WaitGroup
		got := make([]string, 8)
		for i := range got {
			readers.Go(func() { got[i] = s.readAll(path) })
		}
		text := strings.Repeat("aé€😀\n", 200)
		for len(text) > 0 {
			n := min(1+random.IntN(40), len(text))
			s.push(path, "text/plain", text[:n], false)
			want.WriteString(text[:n])
			text = text[n:]
		}
		s.push(path, "", "", true)
		readers.Wait()
		for i := range got {
			if got[i] != want.String() {
				t.Fatalf("seed %d: reader %d got %d bytes, want %d", seed, i, len(got[i]), want.Len())
			}
		}
	}
}

// readAll follows a stream to its closure, reconnecting as often as it must.
func (s *server) readAll(path string) string {
	var text strings.Builder
	for next := "-1"; ; {
		res := s.open("GET", path+"?live=sse&offset="+next, "")
		r := newSSEReader(s.t, res.Body)
		for e, ok := r.next(); ok; e, ok = r.next() {
			switch e.kind {
			case "data":
				text.WriteString(e.data)
			case "control":
				next = e.data[len(`{"streamNextOffset":"`):][:len(offset(0))]
				if strings.Contains(e.data, "streamClosed") {
					res.Body.Close()
					return text.String()
				}
			}
		}
		res.Body.Close()
	}
}

// A live reader also releases the pages that it does not send: here the page of a new stream
// with the name of the old one.
func TestUnsentPagesAreReleased(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st := httpapitest.New()
		createIn(t, st, "text/plain")
		done := startLiveReader(t, newHandler(st, nil), st, &recorder{})
		synctest.Wait()
		st.Piece = 1
		st.Before = func(op string, name stream.Name) error {
			if op != "read" {
				return nil
			}
			err := st.Delete(t.Context(), name)
			createIn(t, st, "text/plain")
			push(t, st, "s", "text/plain", "more than a piece", false)
			return err
		}
		st.Hub.Wake(func(stream.Name) bool { return true })
		<-done
		if n := st.Sources(); n != 0 {
			t.Errorf("%d pages are not released", n)
		}
	})
}

// A client that does not read delays nobody, and gets every byte once when it reads again: first
// the rest of the event for which the kernel had no room.
func TestSlowClientsDelayNobody(t *testing.T) {
	s := serve(t, nil)
	s.create("s", "text/plain", "")
	slow := s.open("GET", "s?live=sse&offset=-1", "")
	defer slow.Body.Close()
	_, fast := s.tail("s?live=sse&offset=-1")
	fast.expect("control", control(0, upToDate))
	var want strings.Builder
	for i := range 200 { // more than the buffers of a connection hold
		text := strings.Repeat(string(rune('a'+i%26)), 100_000)
		s.push("s", "text/plain", text, i == 199)
		want.WriteString(text)
		if data, ok := fast.next(); !ok || data.data != text {
			t.Fatalf("event %d has %d bytes", i, len(data.data))
		}
		fast.next()
	}
	var got strings.Builder
	for r := newSSEReader(t, slow.Body); ; {
		e, ok := r.next()
		if !ok {
			break
		}
		if e.kind == "data" {
			got.WriteString(e.data)
		}
	}
	if got.String() != want.String() {
		t.Errorf("the slow client got %d bytes of %d, or others", got.Len(), want.Len())
	}
}
