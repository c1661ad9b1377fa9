// Package agent manages the node on one machine. It bootstraps or joins the cluster, replaces
// members whose machines were lost, and rolls out new binaries and settings.
//
// Invariants:
//   - a cluster is bootstrapped only by the node whose data directory is named in identity.json, or
//     by a Recovery that an operator runs;
//   - the contents of a data directory are never deleted. They are moved into a subdirectory only
//     if a Recovery has replaced their cluster;
//   - the member list changes only while every group has a leader, and members are replaced or
//     removed one at a time;
//   - a member's binary or settings change only while its agent holds the cluster-wide restart lock
//     (Lease).
//
// The agent polls, chooses one step with the pure function Decide, executes that step, and polls
// again. All its state is in the object store, its own directory, the data directory and the
// cluster, so it can be killed at any time.
//
// The package does not know how services are started, where binaries are installed, or which object
// store is used. DESIGN.md has the reasons.
package agent
