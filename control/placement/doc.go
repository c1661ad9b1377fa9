// Package placement decides which nodes hold and lead each group. It is pure: it uses no clock,
// network or Raft. Package reconciler executes its plans.
//
// There are three planners. Plan computes the next Placement, the target replica set of each group,
// which is stored beside the member list in group 0 and replaced by compare-and-set. NextSplit
// chooses the next group to split. Moves computes the Raft configuration changes and leadership
// transfers that bring a View, assembled from the members' reports, closer to that target.
//
// All nodes compute the same moves from the same view, and each executes those of the groups that
// it leads. No state is kept between plans, so a crash loses none.
//
// Invariants of Moves:
//   - a group gets one move at a time;
//   - no move leaves a group without a reachable majority;
//   - a node that can still vote leaves a group only after its replacements are voters;
//   - a node is promoted only when it has the log and all obtainable cold objects, and a reachable
//     voter is removed only when a majority of the others is known to have them;
//   - leadership never goes to a node that lags, drains, leaves, is under disk pressure or is
//     giving up the group;
//   - a leader that may keep its group gives it up only if that evens out the number of groups per
//     leader.
package placement
