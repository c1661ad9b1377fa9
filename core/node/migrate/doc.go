// Package migrate converts a data directory of release cdaa77f to today's formats.
//
// It is the only package that knows batch 1, snapshot 1, cold object 1 and subscription link 1,
// and the rules by which that release applied its log.
//
// Invariants:
//   - Each log entry keeps its index and term, and its translation depends only on the entries before
//     it. So the members of a cluster migrate without talking to each other, their replicas stay equal,
//     and Raft still decides which entries are committed.
//   - Until Options.Commit is called, cdaa77f can open the directory. Afterwards a crash at any
//     point leaves work that Finish completes.
//
// The package does not know nodes or clusters. The caller holds the directory's lock.
// DESIGN.md has the steps and the reasons.
package migrate
