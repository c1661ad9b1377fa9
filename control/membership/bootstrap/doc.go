// Package bootstrap finds out, before a node serves, which cluster its data directory
// belongs to: the one that it was part of, one that its peers have, or a new one that it
// begins with them.
//
// The rules are pure (membership.Decide). This package asks the peers, carries the decision
// out, and answers the same questions of others. A decision is stored before anything
// else is done with it, so a crash at any moment leads to the same cluster.
//
// The package does not know how calls travel or what a data directory holds.
package bootstrap
