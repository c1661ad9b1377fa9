// Package election holds failover elections: it gives groups another leader as soon as
// theirs is known to have failed, where Raft's own timers would wait for a long silence.
//
// Three events lead to one. The process of a member has ended (Ended): nothing is left to
// find out. A member is silent (Suspect), as the failure detector says or the first group
// whose timer ended: other members are asked first, for this node may be the one that hung
// or is cut off, and would unseat a leader that all others follow. A node has started, and
// knows no leader of some groups: the others are asked in the same way.
//
// An election is safe at any time. One for nothing costs a moment, and never an
// acknowledged write.
//
// The package does not know Raft, or how nodes talk.
package election
