package httpapi

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"ursula/core/httpapi/access"
	"ursula/core/httpapi/async"
	"ursula/core/httpapi/httpapitest"
	"ursula/core/httpapi/sse"
	"ursula/core/store"
	"ursula/core/stream"
)

// sink is a ResponseWriter that costs next to nothing.
type sink struct{ head http.Header }

func (s *sink) Header() http.Header         { return s.head }
func (s *sink) Write(p []byte) (int, error) { return len(p), nil }
func (s *sink) WriteHeader(int)             { clear(s.head) }

// instant is a Writer that stores nothing.
type instant struct{}

func (instant) Create(context.Context, *stream.Command) (stream.Result, error) {
	return stream.Result{}, nil
}
func (instant) Append(context.Context, *stream.Command) (stream.Result, error) {
	return stream.Result{Next: stream.Offset{Position: 42}}, nil
}
func (instant) Change(context.Context, *stream.Command) (stream.Result, error) {
	return stream.Result{}, nil
}
func (instant) Delete(context.Context, stream.Name) error { return nil }

// BenchmarkAppend is what a POST costs between net/http and the store, and what
// a handler that only reads the body costs.
func BenchmarkAppend(b *testing.B) {
	payload := strings.Repeat("x", 256)
	run := func(b *testing.B, h http.Handler, contentType, payload string) {
		body := strings.NewReader(payload)
		r := &http.Request{
			Method: "POST", URL: &url.URL{Path: "/v1/stream/bench/stream-1"}, ProtoMajor: 1, ProtoMinor: 1,
			Header: http.Header{"Content-Type": {contentType}}, ContentLength: body.Size(), Body: io.NopCloser(body),
		}
		w := &sink{http.Header{}}
		b.ReportAllocs()
		for b.Loop() {
			body.Reset(payload)
			h.ServeHTTP(w, r)
		}
	}
	b.Run("bare", func(b *testing.B) {
		run(b, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			var scratch [512]byte
			_, _ = r.Body.Read(scratch[:])
			w.WriteHeader(http.StatusNoContent)
		}), "text/plain", payload)
	})
	h := New(Options{Access: access.AllowAll{}, Writer: instant{}})
	b.Run("text", func(b *testing.B) { run(b, h, "text/plain", payload) })
	b.Run("json", func(b *testing.B) { run(b, h, "application/json", `{"k":"`+payload[:248]+`"}`) })
}

// BeginAppends implements store.Appender.
func (w instant) BeginAppends(appends []*store.Append) {
	for _, a := range appends {
		a.Reply.Appended(w.Append(a.Context, &a.Command))
	}
}

// Complete implements async.Completion.
func (instant) Complete() {}

// BenchmarkAsyncAppend is what a POST costs between an event loop and the store.
func BenchmarkAsyncAppend(b *testing.B) {
	run := func(b *testing.B, contentType, payload string) {
		loop, w := New(Options{Access: access.AllowAll{}, Writer: instant{}}).Async(instant{}), &sink{http.Header{}}
		request := async.Request{Body: []byte(payload), Completion: instant{}, HTTP: &http.Request{
			Method: "POST", URL: &url.URL{Path: "/v1/stream/bench/stream-1"}, ProtoMajor: 1, ProtoMinor: 1,
			Header: http.Header{"Content-Type": {contentType}}, ContentLength: int64(len(payload)),
		}}
		b.ReportAllocs()
		for b.Loop() {
			responder := loop.Prepare(w.head, request)
			loop.Submit()
			responder.Respond(w)
		}
	}
	payload := strings.Repeat("x", 256)
	b.Run("text", func(b *testing.B) { run(b, "text/plain", payload) })
	b.Run("binary", func(b *testing.B) { run(b, stream.DefaultContentType, payload) })
	b.Run("json", func(b *testing.B) { run(b, "application/json", `{"k":"`+payload[:248]+`"}`) })
}

// BenchmarkAppendBatch is what 100 JSON records of 256 bytes cost in one batch and singly, with a
// store in memory, from the request to the state. The time is that of a record.
func BenchmarkAppendBatch(b *testing.B) {
	record := `"` + strings.Repeat("r", 254) + `"`
	records := strings.SplitAfter(strings.Repeat(record+" ", 100), " ")[:100]
	for _, row := range []struct {
		name, path, body string
		records          int
	}{{"single", Root + "a", record, 1}, {"batch", Root + reserved + "/" + partBatch + "/a", framed(records...), len(records)}} {
		b.Run(row.name, func(b *testing.B) {
			st := httpapitest.New()
			h := newHandler(st, nil)
			send := func(method, path, body string) {
				r := httptest.NewRequest(method, path, strings.NewReader(body))
				r.Header.Set("Content-Type", "application/json")
				w := httptest.NewRecorder()
				if h.ServeHTTP(w, r); w.Code >= 300 {
					b.Fatal(w.Code, w.Body)
				}
			}
			send("PUT", Root+"a", "")
			b.ResetTimer()
			for i := 0; i < b.N; i += row.records {
				send("POST", row.path, row.body)
			}
		})
	}
}

// BenchmarkFanOut is what one event costs per subscriber, up to the connection.
func BenchmarkFanOut(b *testing.B) {
	for _, own := range []bool{false, true} {
		b.Run(fmt.Sprintf("own=%v", own), func(b *testing.B) { benchmarkFanOut(b, own) })
	}
}

type nowhere struct{}

func (nowhere) send([]byte) error  { return nil }
func (nowhere) begin([]byte) error { return nil }
func (nowhere) end()               {}

func benchmarkFanOut(b *testing.B, own bool) {
	st := httpapitest.New()
	h := newHandler(st, nil).reads.sse
	f := &liveReader{h: h, wire: nowhere{}, enc: eventEncoder{frames: h.frames, info: stream.Info{ID: 1}, encoding: sse.Text}}
	if own {
		f.enc.cursor = 1 << 60
	}
	w, err := st.Watch("v1/s")
	if err != nil {
		b.Fatal(err)
	}
	data := bytes.Repeat([]byte("x"), 256)
	st.Hub.Publish([]stream.Event{{Name: "v1/s", ID: 1, To: 256, Data: data}})
	f.watch = w
	entries, _ := w.Next(nil, 1, 0)
	entry := entries[0]
	b.ReportAllocs()
	for b.Loop() {
		f.enc.pos, entries[0] = 0, entry
		f.sendEntries(b.Context(), entries)
	}
}

// BenchmarkRead measures a small read from a store in memory, without net/http.
func BenchmarkRead(b *testing.B) {
	h := newHandler(httpapitest.New(), nil)
	create := httptest.NewRequest("PUT", Root+"a", strings.NewReader(`{"k":1}`))
	create.Header.Set("Content-Type", "application/json")
	h.ServeHTTP(httptest.NewRecorder(), create)
	for _, row := range []struct{ name, method, query string }{
		{"head", "HEAD", ""}, {"catch-up", "GET", "?offset=-1"}, {"long-poll", "GET", "?offset=-1&live=long-poll"}, {"record", "GET", "?record=0"},
	} {
		b.Run(row.name, func(b *testing.B) {
			r, first := httptest.NewRequest(row.method, Root+"a"+row.query, nil), httptest.NewRecorder()
			if h.ServeHTTP(first, r); first.Code != http.StatusOK {
				b.Fatal(first.Code, first.Body)
			}
			w := &sink{http.Header{}}
			b.ReportAllocs()
			for b.Loop() {
				h.ServeHTTP(w, r)
			}
		})
	}
}
