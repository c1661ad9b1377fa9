// Package pace bounds how slowly a client may send a request body and read a response.
//
// A body must bring each kilobyte within half a minute, and end within ten minutes. So a
// short body may arrive slowly, over a bad line or from a program that writes as it
// thinks; a long one needs some speed. Handler applies this to any http.Handler, also to
// the part of a body that the handler did not read. Servers without net/http apply a
// Deadline. A Pacer also bounds the number of bodies that the server waits for.
//
// Reading a body that is too slow fails with os.ErrDeadlineExceeded.
//
// A client must read some of a response in each half minute. Otherwise it loses the
// connection or, over HTTP/2, the stream.
package pace
