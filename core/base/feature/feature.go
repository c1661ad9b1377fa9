// Package feature lists the feature versions.
//
// A group's feature version selects the rules that its replicas apply. The cluster's is the highest
// that all members support, and enables the features outside the state machine. Neither decreases:
// stream.OpUpgrade raises a group's version once the cluster has reached a higher one.
//
// The numbers are stored, so a released version never changes its meaning. A new command, rule or
// stored format that a member of the last release would misread needs a new version: add it at the
// end, and point Newest to it.
package feature

const (
	// Initial has the rules of release 0.1. A group starts here, because its log may begin with
	// commands of that release.
	Initial = 0

	// Extensions (release 0.2) adds buckets, snapshots, trims, attributes, transactions, record
	// counts and digests.
	Extensions = 1

	// Index (release 0.3) adds:
	//   - the index of idle streams, and local snapshots that name its tables;
	//   - compressed cold objects;
	//   - conditional writes, and producer sequence numbers that span several messages;
	//   - copies of the bytes that forks inherit from another bucket, and quotas that count them;
	//   - usage totals and settings of the built-in bucket;
	//   - the refusal of a transaction that is only partly a duplicate;
	//   - rpc.Sync, and queries for what deleted streams have left.
	Index = 2

	// Identity (release 0.4) adds:
	//   - commands that name the identity of their stream;
	//   - a separate limit and expiry for temporary producers;
	//   - trims that erase the bytes that a digest buffers;
	//   - the deletion of a pending fork;
	//   - marks that replace a subscription's links to finished streams.
	// From this version on, a node records the cluster's version in its data directory.
	Identity = 3

	// Applications (release 0.4) adds deep paths and subscriptions in every bucket, marked appends,
	// folds, and the bucket settings that depend on them.
	Applications = 4

	// Recovery (release 0.5) changes these rules:
	//   - a stream that was too large to be folded can get a fold again;
	//   - the links of subscriptions record skipped bytes;
	//   - temporary producers outlive a jump of the clock.
	Recovery = 5

	// Workers (release 0.6) adds the worker extension of subscriptions, whose records hold
	// attempts, the length of a lease, and whether closes are reported. It changes no rule of the
	// state machine.
	Workers = 6

	// LargeGroups (release 0.8) enables the rules for groups with millions of idle streams, which
	// release 0.7 cannot split without a long pause. It also adds the division of flushed ranges,
	// by which a repair replaces a part of one.
	LargeGroups = 7

	// CreateProducer lets the command that creates a stream record the producer of its initial
	// data. Release 0.8 decodes such a command, but ignores the producer.
	CreateProducer = 8

	// ProducerExpiry, which is part of the same version, lets stream.OpExpire remove the temporary
	// producers of a closed stream.
	ProducerExpiry = 8

	// ReferenceRows, the same version, stores all but the first references of forks outside their
	// source's entry. Release 0.8 would take these rows for streams.
	ReferenceRows = 8

	// FlushPieces (release 0.10) lets several commands record the ranges of one cold object.
	// Release 0.9 cannot decode them.
	FlushPieces = 9

	// Renewal (release 0.11) adds stream.OpRenew, after which streams get new incarnations as they
	// grow. A condition on attributes accepts the tags of a stream's earlier incarnations.
	Renewal = 10

	// Oldest is the lowest feature version of a running cluster or standalone node. Older data
	// directories are raised to it at their start. Groups and stored data may have any version.
	Oldest = FlushPieces

	// Newest is the highest feature version that this build supports.
	Newest = Renewal
)
