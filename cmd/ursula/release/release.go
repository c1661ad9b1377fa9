// Package release tells which version of ursula this program is.
package release

// next is the release that this source leads to. The Makefile reads it.
const next = "0.7.0"

// version is set by the linker: see VERSION in the Makefile.
var version = next + "-dev"

// Version is a semantic version. A build that is not a release has the next version with a suffix: the commit if make
// built it in a clone, and otherwise "-dev".
func Version() string { return version }
