package pace

import (
	"errors"
	"io"
	"net/http"
	"time"
)

// Handler wraps the handler of an http.Server. It bounds the time of request bodies
// and, over HTTP/2, of responses that the client does not read. Over HTTP/1 connections
// bound the latter by Send.
//
// A handler may respond before the body has arrived. Over HTTP/1 the rest is then
// dropped and the connection closed. Closing it at once would reset it, and a client
// that sends its whole request first would never see the response.
func (p *Pacer) Handler(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ProtoMajor > 1 {
			w = newResponse(w)
		}
		if r.ContentLength == 0 {
			h.ServeHTTP(w, r)
			return
		}
		b := p.newBody(w, r)
		paced := r.WithContext(r.Context()) // a copy, because net/http needs its own Body
		paced.Body = b
		if r.ProtoMajor > 1 {
			h.ServeHTTP(w, paced)
			return
		}
		_ = b.conn.EnableFullDuplex()
		w.Header().Set("Connection", "close") // until the body has been read
		h.ServeHTTP(w, paced)
		b.drop(w, r)
	})
}

// drop reads the rest of the body. A client that waits for 100 Continue, and did not
// get it, sends none.
func (b *body) drop(w http.ResponseWriter, r *http.Request) {
	if b.hasEnded() || !b.begun && r.Header["Expect"] != nil {
		return
	}
	if _, err := w.Write(nil); errors.Is(err, http.ErrHijacked) {
		return
	}
	_ = b.conn.Flush()
	_ = b.conn.SetReadDeadline(time.Now().Add(Dropped().Wait))
	defer b.pacer.Done(b.pacer.Await(b))
	_, _ = io.Copy(io.Discard, b.ReadCloser)
}
