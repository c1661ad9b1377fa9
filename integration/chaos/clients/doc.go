// Package clients is the workload of the fault tests, on real processes and in the simulation. It
// uses every operation of the product, and sends each request to a random node or edge.
//
// Most clients share streams and record their operations in a history, which package linear checks.
// Transactions, snapshots, attributes and listings are recorded as operations on streams, so that
// one model covers them. The streams are:
//
//	lasting   created first and never deleted; live readers follow them
//	contested several clients create, write, close, delete and read it at once
//	closing   created, written and closed
//	reborn    deleted and created again
//	revived   closed, checkpointed, and then deleted and created again
//	fork      a fork of a lasting stream, or of a pair in another bucket
//	heir      a fork whose source is deleted
//	mayfly    has a TTL
//	hauled    large, with one writer
//	watched   has one writer, who waits for its own append as a live reader
//	pair      two streams that only transactions write
//	document  only its snapshots or attributes are read
//	owned     has one writer, an Owner, who creates, forks, closes and deletes it
//	/bucket-  streams of a bucket that is created and deleted
//
// The other clients are the only writers of their resources, and check each response themselves:
// recordClient (records, epochs, trims, bootstraps), sequencer (Stream-Seq, sub-offsets, expiry
// times), foldClient (compaction by key, with retention and forks), settingsClient (default TTLs
// and retention, under changing settings), quotaClient (usage, quotas, purges), subscriber
// (pull-wake and webhooks, also at the root of a bucket), inbox (following a list and a prefix),
// awarenessClient (awareness), agent (message offsets), editor (Yjs documents), rivals (fencing by
// epochs), pipeliner (HTTP pipelining) and regenerator (cancelled pipelines, and names that are
// used again). A response that breaks a rule is a violation, and is
// reported alongside the history. With Options.Forks, a brancher forks the streams of all other
// clients.
//
// No two streams, incarnations or positions have the same bytes, except that a fork has its
// source's. Shared streams get a linear.Payload, and the others labels. Every read is checked, also
// of a part and at a restored node.
//
// A Workload runs all of these. A test that decides itself which requests are sent, or when, takes
// Clients and Owners from a Session, which has the same history and checks.
//
// The seed determines what each client chooses, but not how the clients interleave. The package
// injects no faults.
package clients
