// Package conns accepts the connections of an HTTP server up to a limit, and closes them
// so that the client gets the last response.
//
// At the limit, a new connection replaces the one that has been idle for longest. Connections that have never sent a
// request are closed first, and those with a very recent request are kept. If none is idle, the new client gets a
// complete error response. A lack of file descriptors or other resources delays Accept and does not end it.
//
// With Options.Spare, the client with the most connections loses one instead. A few spare connections are accepted
// above the limit. Once the server has identified the client of a spare connection (Charge), the connection swaps
// slots with an unidentified one, or replaces a connection of a client that has many, or its request is refused. An
// unidentified connection is closed only if all spare slots are taken.
//
// The kernel buffers up to maxUnsent bytes for a client that does not read.
//
// Servers report which connections are idle by MarkIdle and MarkActive, or by TrackState
// as the ConnState of an http.Server.
//
// Invariant: only its server closes an active connection, unless that is spare or displaced.
package conns
