// Package blockcache keeps pieces of the objects of another bucket in memory and on the
// local disk, and asks that bucket for as little as it can.
//
// It is for objects that never change under a key that is never used again. An object is
// cut into chunks. One request loads a window of chunks next to each other: the few that
// a reader needs, and more with each step of a reader that goes through an object. Windows
// stay in memory, and their chunks are written to the disk behind them.
//
// Invariants:
//   - readers of the same chunk share a request, which ends when nobody waits for it;
//   - an error is given to those who wait, unchanged, and never kept;
//   - memory and disk have a budget each. Without room in memory a reader asks the bucket
//     below by itself; without a disk that works there is no cache on disk;
//   - what was read through once leaves before what was read again: a reader of
//     everything takes no room from the others.
//
// The package does not check what the disk gives back, because its readers do: every part
// of a cold object has a checksum. A reader that finds damage calls Forget and reads again.
// DESIGN.md beside this file says why.
package blockcache
