package flaky

import (
	"fmt"
	"io"
	"net/http"
)

// Fault handles one request. server forwards the request to the real server.
type Fault func(w http.ResponseWriter, r *http.Request, server http.Handler)

// Pass forwards the request and its response.
func Pass(w http.ResponseWriter, r *http.Request, server http.Handler) { server.ServeHTTP(w, r) }

// Reset closes the connection, or resets the stream of HTTP/2, without forwarding the request.
func Reset(http.ResponseWriter, *http.Request, http.Handler) {
	panic(http.ErrAbortHandler) // net/http does not log this panic
}

// LoseResponse is Reset once the server has begun its response.
func LoseResponse(_ http.ResponseWriter, r *http.Request, server http.Handler) {
	server.ServeHTTP(interceptor{http.Header{}, func() {}}, r)
	panic(http.ErrAbortHandler)
}

// Silence forwards the request, and sends nothing until the client gives up.
func Silence(_ http.ResponseWriter, r *http.Request, server http.Handler) {
	server.ServeHTTP(interceptor{http.Header{}, func() { <-r.Context().Done() }}, r)
	panic(http.ErrAbortHandler)
}

// interceptor aborts a response at its header, after a call of wait.
type interceptor struct {
	header http.Header
	wait   func()
}

func (i interceptor) Header() http.Header         { return i.header }
func (i interceptor) Write(p []byte) (int, error) { return len(p), nil }

func (i interceptor) WriteHeader(status int) {
	if status >= http.StatusOK {
		i.wait()
		panic(http.ErrAbortHandler)
	}
}

// CutResponse is Reset in the middle of the first piece of the response's body. A response without
// a body is lost.
func CutResponse(w http.ResponseWriter, r *http.Request, server http.Handler) {
	server.ServeHTTP(cutter{w}, r)
	panic(http.ErrAbortHandler)
}

// cutter has no Flush, so a header leaves only together with a part of the body.
type cutter struct{ http.ResponseWriter }

func (c cutter) Write(p []byte) (int, error) {
	_, _ = c.ResponseWriter.Write(p[:len(p)/2])
	_ = http.NewResponseController(c.ResponseWriter).Flush()
	panic(http.ErrAbortHandler)
}

// Garbage answers a request of HTTP/1.1 with bytes that are not HTTP, and does not forward it.
func Garbage(w http.ResponseWriter, r *http.Request, _ http.Handler) {
	_, _ = io.Copy(io.Discard, r.Body)
	conn, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		panic(err)
	}
	defer conn.Close()
	_, _ = io.WriteString(conn, "220 this is another protocol\r\n\r\n")
}

// GoAway forwards the request, and ends the connection gracefully, as nginx does at its 1,000th
// request. In HTTP/2 that is a GOAWAY frame, which may precede the response.
func GoAway(w http.ResponseWriter, r *http.Request, server http.Handler) {
	w.Header().Set("Connection", "close")
	server.ServeHTTP(w, r)
}

// Answer returns a fault that responds in the place of the server: with a problem document, or with
// a web page if code is empty.
func Answer(status int, code string) Fault {
	return func(w http.ResponseWriter, r *http.Request, _ http.Handler) {
		_, _ = io.Copy(io.Discard, r.Body)
		kind, body := "text/html", "<h1>Sorry</h1>"
		if code != "" {
			kind = "application/problem+json"
			body = fmt.Sprintf(`{"type":"urn:ursula:problem:%s","code":%[1]q,"status":%d}`, code, status)
		}
		w.Header().Set("Content-Type", kind)
		w.WriteHeader(status)
		_, _ = io.WriteString(w, body)
	}
}
