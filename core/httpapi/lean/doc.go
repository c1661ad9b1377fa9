// Package lean is the fast path for small HTTP/1.1 requests. It parses them itself, and leaves all other requests to
// net/http, the fallback. The fast path and net/http call the same handler.
//
// A request takes the fast path if its head (request line and headers) arrives in full and is unambiguous; parse.go has
// the rules. At the first request that does not qualify, the connection moves to net/http and stays there. net/http
// receives all bytes of that request, and the handler has not seen it yet, so no request is answered twice or in part.
// TLS, HTTP/2, chunked bodies, heads that arrive in pieces and live reads reach net/http this way.
//
// Invariants:
//   - the handler gets the same http.Request that net/http would have built from the client's bytes;
//   - one goroutine serves the requests of a connection, one after another;
//   - an idle connection holds no buffer.
//
// Rules for handlers:
//   - do not keep the request, its Header, URL or Body, or the response's Header after returning. Strings from them may
//     be kept. Do not change header values in place;
//   - the request's context ends when the server closes the connection, or at Server.Close. If the client disconnects
//     while the handler runs, the context does not end;
//   - the ResponseWriter supports Flush and write deadlines, but no hijacking, trailers,
//     transfer encodings or 1xx responses;
//   - reading a body fails if it arrives too slowly (package pace).
//
// The package knows nothing about streams, with one exception: it recognises a live read by its query parameter, in
// order to leave that request to net/http.
package lean
