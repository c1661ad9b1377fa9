// Package rafttransport carries the messages of hashicorp/raft between nodes, for all groups of
// a node, on the connections of package transport. It knows Raft's messages, and neither
// members nor what a group holds.
//
// This is the way of a leader's entries:
//
//	StoreLogs ── SendAhead ──> pipeline ── Conn.Send ──> Transport.receive ── Group.give ──> main loop
//	    |                         |                                                              |
//	    v                         |                                                    store, then respond
//	the leader's disk             |                                                              |
//	    |                         v                                                              v
//	raft.AppendEntries ── adopt ─> future <── Answered <── the same connection <── Group.answer <─'
//
// Heartbeats of many groups share a message, and the reader of the connection answers them.
// Votes wait for their answer. A snapshot has a stream of its own.
//
// Invariants:
//   - Raft counts an answer as a contact with the follower. So it gets no answer that belongs to
//     another request, and none for a request whose answer was lost.
//   - A follower is told of no commit beyond the last entry of the request.
//   - Requests for entries of one group arrive in the order in which they were sent. Heartbeats
//     and votes may overtake them.
//
// DESIGN.md gives the reasons. Package message has the bytes.
package rafttransport
