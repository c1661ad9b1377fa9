// Package reconciler moves a cluster's groups towards the state that the member list and the
// placement describe. Each node runs a loop that polls the members, plans, opens and drops local
// replicas, and executes the moves of the groups that it leads.
//
// A round reads the local replicas, the member list and the placement, requests the other members'
// reports, and plans from the result. The only planning state kept between rounds is how long
// members and leaders have been unreachable. So a reconciler can stop at any moment, and the next
// leaders of its groups continue its work.
//
// The leader of group 0 also records progress in the member list. A joining member becomes active
// once it is a voter in all its groups, and a leaving member is removed once no group contains it.
// Both decisions use only configurations that the groups' leaders report as committed. The leader
// of group 0 also plans the next placement and the next split.
//
// A reconciler moves no replica or leadership while its own member list or placement is older than
// another member's. Acting on the outdated version could undo changes that were made for the newer
// one.
//
// The members' reports also determine this node's readiness, without further requests. The node is
// not ready if it has long been unable to reach some group's leader, and either it can serve no
// group or another member can serve more groups than it can.
//
// The package uses Raft, the network and the stored records only through interfaces.
package reconciler
