// Package conns accepts the connections of an HTTP server, up to a limit. It closes a connection in
// a way that lets the client still read the last response.
//
// At the limit, a new connection replaces the one that has been idle for longest. Connections that
// have never sent a request are closed first, and those that served one within Options.KeepUsed are
// kept. If no connection can be closed, the new client gets a complete error response
// (Options.Refusal). A lack of file descriptors or other resources delays Accept, but does not make
// it fail.
//
// Options.Spare selects another policy, which shares the limit fairly among clients. The listener
// learns who the client of a new connection is only from its first request. So it accepts a few
// connections above the limit, which are called spare. When a request identifies the client
// (Conn.Charge), the spare connection must move within the limit:
//   - It swaps places with a connection whose client is still unknown. That connection becomes
//     spare instead.
//   - Or it replaces a connection of a client with many connections. The replaced connection is
//     closed.
//   - If neither is possible, the request is refused.
//
// Under this policy, the listener evicts an idle connection whose client is still unknown in only
// two cases: a new connection arrives while MaxRefused spare ones are already open, or accepting a
// connection fails.
//
// The listener configures each socket so that the kernel queues only about maxUnsent bytes for a
// client that does not read its responses. A few large responses at a time raise that limit
// (writev.Burst).
//
// The HTTP server must report which connections are idle. It either calls Conn.MarkIdle and
// Conn.MarkActive, or uses TrackState as its http.Server.ConnState.
//
// Invariant: the listener closes a connection with a request in progress only if that connection is
// spare, or if a spare one has taken its place.
package conns
