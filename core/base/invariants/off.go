//go:build !invariants

package invariants

// Enabled reports whether the build has the tag "invariants".
const Enabled = false

// Mark counts that a rare path was reached.
func Mark(string) {}

// Marks returns how often this process has reached each mark.
func Marks() map[string]int { return nil }
