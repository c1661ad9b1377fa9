package client

import (
	"cmp"
	"net/http"
)

// warnOfPool warns, at the start of a live read, if the transport makes requests wait for a
// connection that the read will not give back.
func (s *Stream) warnOfPool() {
	const remedy = ", so live reads can block writes; remove that setting, or give live reads their own Options.HTTP"
	switch t, _ := cmp.Or(s.http.Transport, http.DefaultTransport).(*http.Transport); {
	case t == nil:
	case t.MaxConnsPerHost > 0:
		s.warner.advise(topicPool, "the http.Transport has MaxConnsPerHost"+remedy)
	case t.HTTP2 != nil && t.HTTP2.StrictMaxConcurrentRequests:
		s.warner.advise(topicPool, "the http.Transport has HTTP2.StrictMaxConcurrentRequests"+remedy)
	}
}

// withOwnConnection returns a copy of s with its own pool, and a function that closes the pool. It
// returns nil if the application has chosen the transport.
//
// http.DefaultTransport keeps two idle connections for a host. Over HTTP/1, the long-polls that one
// append wakes would close all others, and dial again.
func (s *Stream) withOwnConnection() (own *Stream, closePool func()) {
	shared, ok := http.DefaultTransport.(*http.Transport)
	if !ok || s.http.Transport != nil || shared.MaxConnsPerHost > 0 {
		return nil, nil
	}
	stream, client, transport := *s, *s.http, shared.Clone()
	stream.http, client.Transport = &client, transport
	return &stream, transport.CloseIdleConnections
}
