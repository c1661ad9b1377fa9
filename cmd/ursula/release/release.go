// Package release has the version of this program.
package release

// next is the release that this source leads to. All programs and packages take their version from
// it. After changing it, run `make manifests`.
const next = "0.11.0"

// version is set by the linker: see VERSION in the Makefile.
var version = next + "-dev"

// Version is a semantic version: the number of the release with a suffix, which is the commit's
// time and hash if make knew them, and otherwise "-dev".
func Version() string { return version }
