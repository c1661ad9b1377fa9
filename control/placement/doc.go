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
//   - a learner is promoted only when it has the log and all cold objects, except those that no
//     member has;
//   - a reachable voter is removed only when a majority of the other voters is known to have those
//     objects;
//   - leadership never goes to a node that is lagging, draining, leaving the cluster, full or being
//     removed from the group;
//   - a leader that may keep leading its group is replaced only by a healthier member, or to even
//     out the number of groups that the members lead.
package placement
