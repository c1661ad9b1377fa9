// Package buggify provides points at which the simulation delays a goroutine or fails an operation,
// so that rare interleavings and error paths become common. The idea is FoundationDB's BUGGIFY.
//
// A call through an interface, such as a proposal or a request to the object store, needs no point:
// the simulation delays and fails all of those (see Seam). Points are for the windows between two
// steps in memory.
//
// The points exist only in builds with the tag "invariants", and do nothing until Install is
// called. In other builds the calls are inlined to nothing. Each seed of the simulation turns a few
// points on.
//
// A point is named by a string literal that begins with its package:
//
//	buggify.Delay("node: between confirming and planning a read")
//	if buggify.Fail("raftgroup: the queue has no room for an injected RPC") {
//		return false
//	}
//
// A delay models a goroutine that is not scheduled, for up to a few seconds, so the code must be
// correct with a delay anywhere. Do not put one where a sync.Mutex is held: a goroutine that waits
// for one stops the simulated clock. A failure must return an error that the real operation can
// return at that place.
package buggify

import "time"

// Injector decides what happens at the points. Its methods are called concurrently.
type Injector interface {
	Delay(point string) time.Duration
	Fail(point string) bool
}
