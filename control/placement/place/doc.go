// Package place plans the way to a placement, and decides which node leads which group: a pure
// planner from what is (View) to a few moves that bring it nearer to what the member
// list and the placement want.
//
// All nodes compute the same plan from the same view, and each carries out only
// the moves of groups that it leads. Nothing is remembered between two plans: a
// node that crashed between them has forgotten nothing.
//
// Invariants of a plan:
//   - a group gets one move at a time;
//   - no move leaves a group with fewer voters that answer than its majority;
//   - a node that can still vote leaves a group only after all that are to have it
//     have become voters of it;
//   - a node becomes a voter only when it has the log and all cold objects that can
//     be had, and one that answers ceases to be one only when a majority of the rest
//     cannot lack them;
//   - nobody is to lead who lags, drains, leaves, is unfit or gives the group up;
//   - a leader is moved only if the numbers of groups that members lead become more even.
//
// The package knows no clock, network, or Raft. Who carries out plans is package
// reconciler, and
// who decides on the placement is package placement.
package place
