// Package wire defines the bytes between nodes: the handshake that opens a connection, and
// the frames that follow it.
//
// Invariants:
//   - A decoder checks a length before it allocates memory for it.
//   - No input makes a decoder panic. Its error wraps ErrMalformed.
//   - One function for each message both encodes and decodes it, so the two cannot drift
//     apart.
//
// The package knows no connection and no clock. docs/formats/transport.md has the tables,
// testdata the golden bytes.
package wire
