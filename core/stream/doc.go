// Package stream is the pure state machine of one group of streams.
//
// It owns the state of each stream (offsets, content type, attributes, closure, expiry, producers,
// records, stream snapshot, forks and the location of its bytes) and the commands that change it.
// It also tracks the group's slots, which a split divides, and the usage of each bucket.
// Machine.Apply takes a Command, and returns a Result and Events. Machines with equal states that
// apply the same commands stay equal, because the Command carries the time and any random values.
//
// Invariants:
//   - a stream's own bytes are [Info.Base, Info.Tail); a fork reads earlier bytes
//     from its source, or from a private copy if the source is in another bucket;
//   - a stream's flushed ranges are adjacent and in order; the next flush starts
//     at the end of the last one, and all bytes from there to the tail are in memory;
//   - a byte below the tail never changes, and the tail never goes back;
//   - data, producer state, Stream-Seq and closure of one append change in one
//     Apply or not at all;
//   - the number of a JSON message never changes, and numbers have no gaps;
//   - a stream's digest covers its bytes up to the tail.
//
// The entries of idle streams may be kept in an Index on disk. Commands and reads have the same
// results as if all entries were in memory.
//
// The package does not know time, randomness, Raft, files, HTTP or object stores. It runs no
// background work: its only goroutine helps with a split, and ends before Apply returns. A Machine
// is not safe for concurrent use: its owner serialises Apply against everything else, and may run
// the reading methods concurrently with each other.
package stream
