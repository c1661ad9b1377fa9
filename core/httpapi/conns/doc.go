// Package conns accepts the connections of an HTTP server up to a limit, and closes them
// so that the client gets the last response.
//
// At the limit, a new connection replaces the one that has been idle for longest. Connections that have never sent a
// request are closed first, and those with a very recent request are kept. If none is idle, the new client gets a
// complete error response. A lack of file descriptors or other resources delays Accept and does not end it.
//
// With Options.Spare, the client with the most connections loses one instead. To learn who a new client is, the
// listener accepts a few "spare" connections above the limit. When a request identifies the client of a spare
// connection (Charge), the connection moves within the limit: it swaps places with a connection whose client is still
// unknown, or replaces a connection of a client that has many. If neither is possible, the request is refused. A
// connection with an unknown client is closed only if there is no room for another spare one.
//
// The kernel buffers up to maxUnsent bytes for a client that does not read.
//
// Servers report which connections are idle by MarkIdle and MarkActive, or by TrackState
// as the ConnState of an http.Server.
//
// Invariant: the listener never closes a connection with a request in progress, unless that connection is spare, or was
// displaced by a spare one.
package conns
