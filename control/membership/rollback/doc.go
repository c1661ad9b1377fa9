// Package rollback keeps out a data directory that is an older copy of itself, such as a
// restored backup. It would vote without entries that it has acknowledged, and these could
// be lost.
//
// Each member remembers what the data directories of the others have acknowledged to it:
// of each group the newest term, and the last entry in that term (Acknowledged). A node
// that starts asks the others what its own directory has acknowledged, and ends if its logs
// have less (Check). control/membership/DESIGN.md has the reasons.
//
// The package does not know how nodes talk, or what a log holds.
package rollback
