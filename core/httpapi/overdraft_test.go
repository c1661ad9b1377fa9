package httpapi

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/base64"
	"encoding/binary"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ursula/core/httpapi/httpapitest"
	"ursula/core/store"
	"ursula/core/stream"
	"ursula/integration/lib/testtier"
)

// pacedBody pauses before each read. In virtual time, concurrent bodies thus arrive in lockstep.
type pacedBody struct {
	io.Reader
	pause time.Duration
}

func (p pacedBody) Read(b []byte) (int, error) {
	time.Sleep(p.pause)
	return p.Reader.Read(b[:min(len(b), smallBody)])
}

// upload is a request with a body.
type upload struct {
	method, path, contentType string
	body                      []byte
	gzip, chunked             bool
}

func (u upload) send(h *Handler, pause time.Duration) *httptest.ResponseRecorder {
	r := httptest.NewRequest(u.method, u.path, pacedBody{bytes.NewReader(u.body), pause})
	r.Header.Set("Content-Type", u.contentType)
	if !u.chunked {
		r.ContentLength = int64(len(u.body))
	}
	if u.gzip {
		r.Header.Set("Content-Encoding", "gzip")
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

func gzipBytes(data []byte) []byte {
	var out bytes.Buffer
	zip, _ := gzip.NewWriterLevel(&out, gzip.BestSpeed)
	_, _ = zip.Write(data)
	_ = zip.Close()
	return out.Bytes()
}

// noise returns n bytes of text that hardly compresses.
func noise(n int) string {
	raw := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{}).Read(raw)
	return base64.StdEncoding.EncodeToString(raw)[:n]
}

// The sizes are a sixteenth of those of 5 MB uploads to a node with 256 MiB.
const (
	uploadBytes  = 5_000_000 / 16
	uploadLimit  = 8 << 20 / 16
	uploadBudget = 24 << 20 / 16
)

// slowWriter takes some time for each append.
type slowWriter struct {
	store.Writer
	delay time.Duration
}

func (w slowWriter) Append(ctx context.Context, c *stream.Command) (stream.Result, error) {
	time.Sleep(w.delay)
	return w.Writer.Append(ctx, c)
}

func serveUploads(t *testing.T, appendDelay time.Duration) *Handler {
	h := newHandler(httpapitest.New(), func(o *Options) {
		o.MaxBody, o.InFlight, o.Writer = uploadLimit, uploadBudget, slowWriter{o.Writer, appendDelay}
	})
	for _, u := range []upload{
		{method: "PUT", path: Root + "json", contentType: "application/json"},
		{method: "PUT", path: Root + "text", contentType: "text/plain"},
		{method: "PUT", path: "/work"},
		{method: "PUT", path: "/work/run/json", contentType: "application/json"},
	} {
		if w := u.send(h, 0); w.Code != http.StatusCreated {
			t.Fatalf("%s: %d %s", u.path, w.Code, w.Body)
		}
	}
	t.Cleanup(func() {
		p := h.appends.bodies
		if p.memory.all.Free() != uploadBudget || len(p.receiving.taken)+len(p.converting.taken) > 0 {
			t.Error("memory or an overdraft is not released")
		}
	})
	return h
}

func TestConcurrentUploadsDoNotBlockEachOther(t *testing.T) {
	testtier.Slow(t)
	const asJSON, asText = "application/json", "text/plain"
	message := []byte(`"` + noise(uploadBytes) + `"`)
	tiny := []byte("[" + strings.Repeat("1,", uploadBytes/2) + "1]")
	batch := append(binary.BigEndian.AppendUint32(nil, uint32(len(message))), message...)
	transaction := []byte(`{"operations":[{"stream":"json","content_type":"application/json","payload_base64":"` +
		base64.StdEncoding.EncodeToString(message) + `"}]}`)
	for name, u := range map[string]upload{
		"text":          {"POST", Root + "text", asText, message, false, false},
		"chunked":       {"POST", Root + "text", asText, message, false, true},
		"JSON":          {"POST", Root + "json", asJSON, message, false, false},
		"small JSON":    {"POST", Root + "json", asJSON, []byte(`"` + noise(smallBody-2) + `"`), false, false},
		"tiny messages": {"POST", Root + "json", asJSON, tiny, false, true},
		"gzip":          {"POST", Root + "json", asJSON, gzipBytes(message), true, false},
		"dense gzip":    {"POST", Root + "json", asJSON, gzipBytes(tiny), true, true},
		"create":        {"PUT", Root + "new", asJSON, message, false, false},
		"snapshot":      {"PUT", Root + "__ds/snapshot/json?record=0", asText, message, false, true},
		"batch":         {"POST", Root + "__ds/append-batch/json", asJSON, batch, false, false},
		"transaction":   {"POST", "/work/run/$transaction", asJSON, transaction, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := serveUploads(t, 0)
				var clients sync.WaitGroup
				for range max(10, uploadBudget/smallBody) {
					clients.Go(func() {
						if w := u.send(h, time.Millisecond); w.Code >= 300 {
							t.Errorf("%d %s", w.Code, w.Body)
						}
					})
				}
				clients.Wait()
			})
		})
	}
}

func TestUploadsWaitOnlyWhileTheirQueueAdvances(t *testing.T) {
	u := upload{method: "POST", path: Root + "text", contentType: "text/plain", body: make([]byte, uploadBytes)}
	for appendDelay, allSucceed := range map[time.Duration]bool{time.Second: true, time.Minute: false} {
		synctest.Test(t, func(t *testing.T) {
			h := serveUploads(t, appendDelay)
			var refused atomic.Int32
			var clients sync.WaitGroup
			for range 10 {
				clients.Go(func() {
					if u.send(h, time.Millisecond).Code == http.StatusServiceUnavailable {
						refused.Add(1)
					}
				})
			}
			clients.Wait()
			if (refused.Load() == 0) != allSucceed {
				t.Errorf("with appends of %v, %d uploads are refused", appendDelay, refused.Load())
			}
		})
	}
}

// A slow upload that got the overdraft returns it once the budget has room.
func TestASlowUploadRepaysItsOverdraft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const pause = 100 * time.Millisecond
		h := serveUploads(t, 0)
		pool := h.appends.bodies
		others := reservation{memory: pool.memory, isLarge: true}
		if err := others.growTo(t.Context(), pool.memory.large.Size()-smallBody); err != nil {
			t.Fatal(err)
		}
		var client sync.WaitGroup
		defer client.Wait()
		client.Go(func() {
			u := upload{method: "POST", path: Root + "text", contentType: "text/plain", body: make([]byte, uploadLimit)}
			if w := u.send(h, pause); w.Code != http.StatusNoContent {
				t.Errorf("%d %s", w.Code, w.Body)
			}
		})
		time.Sleep(6*pause + pause/2) // the buffer has grown for the last time
		if len(pool.receiving.taken) != 1 || len(pool.converting.taken) != 0 {
			t.Error("the upload does not have just the overdraft for receiving")
		}
		others.release()
		time.Sleep(pause)
		if len(pool.receiving.taken) != 0 || pool.memory.all.Free() != uploadBudget-uploadLimit {
			t.Errorf("the overdraft is not repaid: %d bytes are free", pool.memory.all.Free())
		}
	})
}

func TestOnlyBodiesUpToMaxOverdraftExceedTheBudget(t *testing.T) {
	const maxOverdraft = uploadLimit / 2
	for length, want := range map[int]int{maxOverdraft: http.StatusNoContent, maxOverdraft + 2: http.StatusServiceUnavailable} {
		text := append([]byte(noise(smallBody)), make([]byte, length-smallBody)...)
		for name, u := range map[string]upload{
			"text": {"POST", Root + "text", "text/plain", text, false, false},
			"gzip": {"POST", Root + "text", "text/plain", gzipBytes(text), true, false},
		} {
			synctest.Test(t, func(t *testing.T) {
				h := serveUploads(t, 0)
				pool := h.appends.bodies
				pool.maxOverdraft = maxOverdraft
				others := reservation{memory: pool.memory, isLarge: true}
				if err := others.growTo(t.Context(), pool.memory.large.Size()-smallBody); err != nil {
					t.Fatal(err)
				}
				defer others.release()
				if w := u.send(h, 0); w.Code != want {
					t.Errorf("%s of %d bytes: got %d %s, want %d", name, length, w.Code, w.Body, want)
				}
			})
		}
	}
}

// After its conversion, a body has reserved exactly its buffer, in which the marks fit too.
func TestABodyReservesItsBuffer(t *testing.T) {
	tiny := []byte(" [" + strings.Repeat("1,", 50_000) + "1]")
	half := len(tiny) * 9 / 10
	for name, sent := range map[string][]byte{
		"":     tiny,
		"gzip": append(gzipBytes(tiny[:half]), gzipBytes(tiny[half:])...), // announces too little
	} {
		b := serveUploads(t, 0).appends.bodies.newBody("")
		r := httptest.NewRequest("POST", "/", bytes.NewReader(sent))
		r.Header.Set("Content-Encoding", name)
		if err := b.read(r, uploadLimit); err != nil || !bytes.Equal(b.data, tiny) || b.mem.all != int64(cap(b.data)) {
			t.Errorf("%q: read %d bytes into %d, and reserved %d: %v", name, len(b.data), cap(b.data), b.mem.all, err)
		}
		err := b.frameJSON(t.Context(), false)
		marked := stream.MarkAppend(b.data, 0)
		if err != nil || b.mem.all != int64(cap(marked)) || len(marked) > stream.MaxFramedJSON(tiny) {
			t.Errorf("%q: framed %d bytes in %d, and reserved %d: %v", name, len(marked), cap(marked), b.mem.all, err)
		}
		b.release(true)
	}
}

// tricklingBody is a pacedBody whose reads an eviction ends.
type tricklingBody struct {
	pacedBody
	interrupted atomic.Bool
}

func (b *tricklingBody) Read(p []byte) (int, error) {
	n, err := b.pacedBody.Read(p)
	if b.interrupted.Load() {
		return 0, io.ErrUnexpectedEOF
	}
	return n, err
}

func (b *tricklingBody) Interrupt() { b.interrupted.Store(true) }

func (b *tricklingBody) Close() error { return nil }

// The slow upload is just fast enough not to count as stalled. It yields only if others need the
// overdraft.
func TestASlowUploadDoesNotKeepTheOverdraftFromOthers(t *testing.T) {
	const slowBytes, heldBytes = 4 << 20, 2 * smallBody
	for waiters, wantSlow := range map[int]error{0: nil, 3: errEvicted} {
		synctest.Test(t, func(t *testing.T) {
			pool := serveUploads(t, 0).appends.bodies
			var fast []*body
			for range waiters {
				b := pool.newBody("")
				if err := b.grow(t.Context(), heldBytes, -1); err != nil {
					t.Fatal(err)
				}
				fast = append(fast, b)
			}
			others := reservation{memory: pool.memory, isLarge: true}
			defer others.release()
			if err := others.growTo(t.Context(), pool.memory.large.Free()-smallBody); err != nil {
				t.Fatal(err)
			}
			pause := pool.memory.stall / 2
			var clients sync.WaitGroup
			defer clients.Wait()
			clients.Go(func() {
				source := &tricklingBody{pacedBody: pacedBody{bytes.NewReader(make([]byte, slowBytes)), pause}}
				r := httptest.NewRequest("POST", "/", nil)
				r.Body, r.ContentLength = source, slowBytes
				b := pool.newBody("")
				defer b.release(true)
				if err := b.read(r, slowBytes); err != wantSlow {
					t.Errorf("with %d waiters, the slow upload ends with %v", waiters, err)
				}
			})
			time.Sleep(4 * pause)
			if len(pool.receiving.taken) != 1 {
				t.Error("the slow upload does not have the overdraft")
			}
			for _, b := range fast {
				clients.Go(func() {
					defer b.release(true)
					if err := b.grow(t.Context(), uploadLimit, -1); err != nil {
						t.Errorf("a fast upload is refused: %v", err)
					}
				})
			}
		})
	}
}
