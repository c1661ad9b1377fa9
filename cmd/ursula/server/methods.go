package server

import "ursula/core/replication/forward"

// method says what a call between nodes asks for (docs/formats/forward.md lists
// all of them).
type method = forward.Method

// The calls that are not about a group's data.
const (
	methodHello        method = 1  // who are you, and what do you know of a cluster?
	methodJoin         method = 2  // note my data directory in the member list
	methodReport       method = 3  // what do you know of your groups?
	methodTransfer     method = 4  // make another node the leader of a group
	methodTakeOver     method = 5  // look at a subscription that you drive: I have changed it
	methodAcknowledged method = 6  // what has this data directory acknowledged to you?
	methodBackups      method = 7  // look at the backups of the groups that you lead: I have changed them
	methodStatuses     method = 8  // what do you confirm of the groups that you lead?
	methodMetadata     method = 9  // what becomes of a value that the cluster shares?
	methodListen       method = 10 // tell me when these streams change: my subscriptions follow them
	methodCount        method = 13 // what do buckets have in the groups that you lead? This is what they have in all
	methodResync       method = 12 // events of these groups may be missing; not answered
	methodChanges      method = 11 // these streams have changed
	methodBuckets      method = 14 // carry out an operation on buckets
	methodStatus       method = 15 // what does the cluster do?
	methodScrub        method = 40 // start this step of a scrub, or say how far it is
)

// Services are what streams between nodes are for.
const (
	serviceObjects = "objects" // cold objects, over HTTP
	serviceReads   = "reads"   // the same, for edges, which change none
	serviceTails   = "tails"   // routes of the tail events' bus
	serviceEvents  = "events"  // tail events and deletions, for edges
	serviceControl = "control" // requests about subscriptions, over HTTP
)
