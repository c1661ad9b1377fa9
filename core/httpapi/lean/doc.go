// Package lean is the fast path for small HTTP/1.1 requests. Its event loops parse them, and leave
// all other requests to net/http, the fallback. A loop serves a POST itself if its async.Handler
// takes it. For any other request, a goroutine calls the same handler as net/http.
//
// A request takes the fast path if its head (request line and headers) arrives in full and is
// unambiguous; parse.go has the rules. At a request that does not qualify, the connection moves to
// net/http (see also Server.Reclaim). net/http receives all bytes of that request, and the handler
// has not seen it yet, so no request is answered twice or in part. TLS, HTTP/2, chunked bodies,
// heads that arrive slowly and live reads reach net/http this way.
//
// Invariants:
//   - the handler gets the same http.Request that net/http would have built from the client's
//     bytes;
//   - the requests of a connection take effect, and are answered, in the order in which they were
//     sent;
//   - a loop never blocks on a client, a disk or another node;
//   - an idle TCP connection holds no buffer, and on Linux no goroutine.
//
// Rules for handlers:
//   - do not keep the request, its Header, URL or Body, or the response's Header after returning.
//     Strings from them may be kept. Do not change header values in place;
//   - the request's context ends when the server closes the connection, or at Server.Close. If the
//     client disconnects while the handler runs, the context does not end;
//   - the ResponseWriter supports Flush and write deadlines, but no hijacking, trailers,
//     transfer encodings or 1xx responses;
//   - reading a body fails if it arrives too slowly (package pace).
//
// The package knows nothing about streams, with one exception: it recognises a live read by its
// query parameter, in order to leave that request to net/http.
package lean
