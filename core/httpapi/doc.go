// Package httpapi serves the Durable Streams Protocol over HTTP.
//
// It implements the verbs, headers, query parameters and limits of requests, paging and caching, long-poll and
// Server-Sent Events, and the table from its errors to status codes (errors.go). PROTOCOL.md is the specification;
// docs/reference/protocol-notes.md lists the choices that it leaves open. docs/use/extensions.md describes the
// extensions, such as buckets, snapshots and transactions.
//
// Invariants:
//   - package access is asked before a request reads a body or a stream;
//   - a live reader watches the stream's tail before it reads the stream, so it misses
//     no event between the read and the wait;
//   - every response carries the security headers, problem documents too;
//   - every wait has a bound: for memory, on a live connection, for a slow reader.
//     Package pace bounds slow request bodies;
//   - an event is encoded once and shared by its readers, except for a client's own
//     cursor.
//
// The package reads and writes streams through the interfaces of package store, and waits at tails through package
// feed. It does not know nodes, groups, Raft or S3.
package httpapi
