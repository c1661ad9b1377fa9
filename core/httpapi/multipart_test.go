package httpapi

import (
	"io"
	"mime/multipart"
	"net/http"
	"net/http/httptest"
	"net/textproto"
	"slices"
	"strings"
	"testing"

	"ursula/core/httpapi/httpapitest"
	"ursula/core/httpapi/writev"
	"ursula/core/stream"
)

// The messages have separators of their own inside, and some overflow the write buffer.
func TestBootstrapHasTheBytesOfTheStandardWriter(t *testing.T) {
	const contentType = "application/json; charset=utf-8"
	short := []string{`1`, `" , ,"`, `[1,2,3]`, `{"a":" ","b":","}`, `""`, `22`}
	long := []string{`1`, `"` + strings.Repeat(" ,", 3*multipartBuffer/2) + `"`, `2`, `"` + strings.Repeat("x", multipartBuffer) + `"`}
	for piece, messages := range map[uint64][]string{1: short, 2: short, 3: short, 4: short, 5: short, 7: short, 1001: long, 1 << 20: long} {
		s := serve(t, nil)
		s.store.Piece = piece
		s.create("s", contentType, "["+strings.Join(messages, ",")+"]")
		r := s.do("GET", "__ds/bootstrap/s", "")

		var want strings.Builder
		w := multipart.NewWriter(&want)
		if err := w.SetBoundary(strings.TrimPrefix(r.header.Get("Content-Type"), "multipart/mixed; boundary=")); err != nil {
			t.Fatal(err)
		}
		// A Builder never fails.
		_, _ = w.CreatePart(textproto.MIMEHeader{"Content-Type": {stream.DefaultContentType}})
		for _, message := range messages {
			part, _ := w.CreatePart(textproto.MIMEHeader{"Content-Type": {contentType}})
			_, _ = part.Write([]byte(message))
		}
		_ = w.Close()
		if r.body != want.String() {
			t.Errorf("pieces of %d: got %.600q, want %.600q", piece, r.body, want.String())
		}
	}
}

func TestBootstrapWithMessagesAsLines(t *testing.T) {
	const asked, empty = "?bootstrap_messages=lines", stream.DefaultContentType + " "
	for piece := range uint64(6) {
		s := serve(t, nil)
		s.store.Piece = piece + 1
		first := s.create("json", "application/json", `[{"a":[1,2]}, "x ,"]`).header.Get("Stream-Next-Offset")
		last := s.do("POST", "json", "7", "Content-Type", "application/json").header.Get("Stream-Next-Offset")
		check := func(name string, marks int, want ...string) {
			t.Helper()
			r := s.do("GET", "__ds/bootstrap/"+name+asked, "")
			if got := s.partsOf(r); !slices.Equal(got, want) || strings.Count(r.body, "\r\nStream-Messages: lines\r\n") != marks {
				t.Errorf("pieces of %d: %q, want %q with %d marks", piece+1, r.body, want, marks)
			}
		}
		check("json", 1, empty, typeLines+" {\"a\":[1,2]}\n\"x ,\"\n7\n")
		s.expect(s.do("PUT", below("snapshot", "json", first), "a", "Content-Type", "text/x"), http.StatusNoContent)
		check("json", 1, "text/x a", typeLines+" 7\n")
		s.expect(s.do("PUT", below("snapshot", "json", last), "b", "Content-Type", "text/x"), http.StatusNoContent)
		check("json", 0, "text/x b")

		s.create("other", typeLines, "1\n")
		s.push("other", typeLines, "2\n", false)
		check("other", 0, empty, typeLines+" 1\n", typeLines+" 2\n")
		s.expect(s.do("GET", "__ds/bootstrap/json?bootstrap_messages=array", ""), http.StatusBadRequest)
	}
}

// withMessages returns a handler whose stream "s" has count messages of size bytes.
func withMessages(t testing.TB, contentType string, count, size int) *Handler {
	h := newHandler(httpapitest.New(), nil)
	for i, method := 0, "PUT"; i < count; i, method = i+1, "POST" {
		r, w := httptest.NewRequest(method, Root+"s", strings.NewReader(`"`+strings.Repeat("x", size-2)+`"`)), httptest.NewRecorder()
		r.Header.Set("Content-Type", contentType)
		if h.ServeHTTP(w, r); w.Code >= 300 {
			t.Fatal(w.Code, w.Body)
		}
	}
	return h
}

func TestBootstrapAllocatesNothingForAMessage(t *testing.T) {
	for _, contentType := range []string{"application/json", stream.DefaultContentType} {
		allocations := func(count, size int) float64 {
			h, w := withMessages(t, contentType, count, size), &sink{http.Header{}}
			r := httptest.NewRequest("GET", Root+"__ds/bootstrap/s", nil)
			return testing.AllocsPerRun(20, func() { h.ServeHTTP(w, r) })
		}
		// The store's list of record ends doubles a few times.
		if few, many := allocations(4, 10_000), allocations(400, 100); many > few+20 {
			t.Errorf("%s: %v allocations for 400 messages, and %v for 4 with the same bytes", contentType, many, few)
		}
	}
}

// BenchmarkBootstrap compares a bootstrap of 100 messages in memory with a plain read of their
// bytes. Both go over a connection, and the times include the client's.
func BenchmarkBootstrap(b *testing.B) {
	for name, contentType := range map[string]string{"json": "application/json", "binary": stream.DefaultContentType} {
		server := httptest.NewUnstartedServer(withMessages(b, contentType, 100, 1600))
		server.Listener, server.Config.ConnContext = writev.Listener(server.Listener), writev.Context
		server.Start()
		client := &http.Client{Transport: &http.Transport{DisableCompression: true}}
		for _, row := range []struct{ name, path string }{{"read", "s"}, {"bootstrap", "__ds/bootstrap/s"}} {
			b.Run(name+"/"+row.name, func(b *testing.B) {
				b.ReportAllocs()
				for b.Loop() {
					res, err := client.Get(server.URL + Root + row.path)
					if err != nil {
						b.Fatal(err)
					}
					n, err := io.Copy(io.Discard, res.Body)
					if res.Body.Close(); err != nil || n < 100*1600 {
						b.Fatal(res.Status, n, err)
					}
				}
			})
		}
		server.Close()
	}
}
