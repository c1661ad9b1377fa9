// Package memberlist keeps what a node knows of its cluster: the newest member list and the
// newest placement that it has seen, in a file of its data directory, and the replicated records
// behind them.
//
// Group 0 has the records too, but not every node has that group, and no node knows of a log
// to be committed before it has reached others. The file says whom to reach, whom to admit and
// which groups are where until then. It also names the founders: a crash while a cluster is
// bootstrapped must lead to the same cluster.
//
// The package does not know where the records are kept, or how nodes talk.
package memberlist
