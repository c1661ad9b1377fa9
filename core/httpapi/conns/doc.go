// Package conns accepts the connections of an HTTP server, up to a limit. It closes a connection in a way that lets the
// client still read the last response.
//
// At the limit, a new connection replaces the one that has been idle for longest. Connections that have never sent a
// request are closed first, and those with a very recent request are kept. If none is idle, the new client gets a
// complete error response. A lack of file descriptors or other resources delays Accept, but does not make it fail.
//
// Options.Spare selects another policy, which shares the limit fairly among clients: the client with the most
// connections gives one up for a new client. The listener learns who a new client is only from a request, so it accepts
// a few "spare" connections above the limit. When a request identifies the client (Conn.Charge), the spare connection
// needs a place within the limit. It swaps places with a connection whose client is still unknown, or it replaces a
// connection of a client that has many. If neither is possible, the request is refused. A connection with an unknown
// client is closed only if there is no room for another spare one.
//
// The kernel buffers up to maxUnsent bytes for a client that does not read.
//
// The HTTP server must report which connections are idle. It either calls Conn.MarkIdle and Conn.MarkActive, or uses
// TrackState as its http.Server.ConnState.
//
// Invariant: the listener closes a connection with a request in progress only if that connection is spare, or if a
// spare one has taken its place.
package conns
