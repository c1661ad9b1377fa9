// Package detector is the failure detector of a cluster's nodes. It watches the connections
// to the other members and tells which of them has ended, and which cannot be reached.
//
// The system of a machine that runs says that a process has ended: it refuses connections
// to an address where nobody listens. A machine that is off, or cut off, says nothing; its
// silence is noticed later, and may be this node's own fault, so a member that cannot be
// reached is only suspected.
//
// The package does not know what connections carry, or what follows from a failure.
package detector
