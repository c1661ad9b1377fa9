// Package reconciler keeps the groups of a cluster where the member list and the placement want them: a loop on
// each node that looks, plans, opens and drops the node's own replicas, and carries out the moves of the groups
// that it leads.
//
// A round reads the own replicas and the records, asks the other members for their
// reports, and makes a plan of what it sees. Nothing is kept from one round to the
// next but since when members and leaders have not answered. So a reconciler that stops at any moment, on any
// node, is replaced by those of its groups' next leaders.
//
// The leader of group 0 also writes the progress back into the member list: who joins
// is active once every group that it is to have has it as a voter, and who leaves is gone once no
// group has it. It judges by what the groups' leaders say is committed. And it plans the next placement
// and the next split.
//
// A reconciler does not act on a member list or a placement that is older than one that a member
// knows: it would undo what others do.
//
// What a round sees also tells whether this node can serve: which groups have had no
// leader for long that it can ask, while other members can. The same reports show that, so nobody is asked for
// it.
//
// The package knows no Raft, no network and no record store; they are ports.
package reconciler
