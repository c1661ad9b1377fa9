// Package httpapi serves the Durable Streams Protocol over HTTP.
//
// It implements the protocol's methods, headers, query parameters and limits, as well as paging,
// caching, long-poll and Server-Sent Events. errors.go maps errors to status codes. PROTOCOL.md is
// the specification; docs/reference/protocol-notes.md lists the choices that it leaves open.
// docs/reference/extensions.md describes the extensions, such as buckets, snapshots and
// transactions.
//
// Invariants:
//   - the access policy (package access) authorizes a request before its body or any stream is
//     read;
//   - a live reader starts watching for changes before it reads the stream, so it misses no change
//     between the read and the wait;
//   - every response carries the security headers, including error responses;
//   - no request waits forever, whether for memory, for new data on a live connection, or for a
//     client that reads slowly. Package pace limits the wait for a slow request body;
//   - an SSE event is encoded once and shared by its readers, unless a reader needs different
//     bytes, for example its own Stream-Cursor value (eventEncoder.shared lists the cases).
//
// The package reads and writes streams through the interfaces of package store, and waits at tails
// through package feed. It does not know nodes, groups, Raft or S3.
package httpapi
