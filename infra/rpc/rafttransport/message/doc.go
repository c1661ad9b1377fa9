// Package message encodes the messages of hashicorp/raft between nodes.
//
// A message names its sender nowhere: both ends of a connection know each other's node id,
// which is a Raft server's id and its address. Raft's deprecated fields (Leader, Candidate,
// Peers) are left out, and so is an entry's AppendedAt, which is the leader's clock.
//
// docs/formats/transport.md has the tables, testdata the golden bytes. Package wire, on
// which this one builds, has the invariants of all decoders.
package message
