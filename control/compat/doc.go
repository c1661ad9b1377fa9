// Package compat holds what a server needs only while its cluster has a node or an edge of release
// 0.2.
//
//   - feed.go translates the change feed to and from that release's calls (rpc.Listen, rpc.Changes,
//     rpc.Resync) and its notices of deletions.
//   - reports.go tells that release, which cannot read a member's health, that a member with a
//     failing object store should not lead.
//
// The package can be deleted in the first release that no longer supports a rolling upgrade from
// 0.2. The three method numbers stay reserved.
//
// Package core may not import control, so a few conditions of one or two lines stay beside the code
// that they guard. Their comments name the release, and they go together with this package:
//
//   - core/httpapi accepts results of a leader that do not describe the stream.
//   - core/node refuses operations above the cluster's feature version, and accepts a member that
//     does not know the built-in bucket.
//   - core/cold allows for a former leader that overwrites a backup's part or keeps a root.
//
// Readers of stored formats and the rules of the state machine at feature version 1 are not part of
// this package. They stay, because data and logs that 0.2 wrote must always open.
package compat
