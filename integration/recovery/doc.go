// Package recovery tests the commands that an operator uses after a failure. The histories run in
// the simulation (package sim); one test runs the commands on real processes.
//
// A seed chooses a cluster, a workload and a sequence of operator actions. The workload is the
// owners of package clients. The test records every state that each stream went through, and every
// offset and ETag that a server issued. After each action:
//
//   - Package linear accepts each stream's history without some of its last writes, but with all
//     that are known to have survived. The test finds these without the server's help: it searches
//     the surviving journals for the unique marker of each write, and waits until checkpoints are
//     due.
//   - Each offset and ETag names the bytes that it named when it was issued, or is refused. A
//     refusal says where to resume.
//   - A producer that repeats its last append does not add it again.
//
// The package has only tests.
package recovery
