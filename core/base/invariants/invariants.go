// Package invariants provides assertions, and marks for rare paths, that exist only in builds with
// the tag "invariants". The unit tests and the simulation of `make test` use that tag. In other
// builds the calls are inlined to nothing.
//
// An assertion states what the code guarantees, whatever its input and whatever fails around it.
// Guard one whose condition costs more than a comparison:
//
//	invariants.Check(next >= last, "the applied index only rises")
//	if invariants.Enabled {
//		invariants.Check(m.bytes == sum(m.streams), "the total is the sum of the streams")
//	}
//
// A mark names a rare path, as a string literal that begins with its package. The simulation finds
// all marks in the source, and fails unless its fixed seeds reach each one:
//
//	invariants.Mark("forward: a command is resent after an unknown outcome")
//
// A few cheap checks run in every build. They report to the server's Violations, which feeds an
// alert.
package invariants

// Check panics if Enabled and the condition is false. what states the invariant.
func Check(condition bool, what string) {
	if Enabled && !condition {
		panic("invariant violated: " + what)
	}
}
