// Package transport carries requests, notices and streams between nodes, which have ids. It
// does not know what they mean, who is a member, or who leads.
//
// Two nodes have a connection for each Class in each direction. The side that dialed sends
// requests, and the other side answers on the same connection. This is the way of a call:
//
//	Call ── Expect: an id ──> outbox ── flush: one write for all that wait ──> TLS, TCP ──.
//	                                                                                     |
//	.── Answered <── pending: who waits for the id <── read <── TCP ── outbox <──.       |
//	|                                                                            |       |
//	'─> Call returns                 Prompt, Later or Handler <── callServer <── read <──'
//
// Package infra/rpc/rafttransport sends requests of its own the same way, on connections of
// ClassLog: Conn.Expect and Conn.Send on one side, HandleRaw on the other. Open and Service
// give streams, on a connection of ClassBulk.
//
// Invariants:
//   - An answer goes to the waiter for its id on its connection, or to nobody. A request that
//     was cancelled, timed out, or was sent on an earlier connection gets no answer.
//   - The goroutine that reads a connection never blocks. It refuses with Busy what it cannot
//     hand over at once.
//   - All that waits to be written has a bound, and so has the share of each channel.
//   - Ordered messages of a channel arrive in the order in which they were sent.
//   - A connection on which nothing arrives for Options.DeadAfter ends.
//
// DESIGN.md gives the reasons. Package wire has the bytes.
package transport
