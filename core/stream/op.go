package stream

import (
	"ursula/core/base/feature"
)

// Op is the operation of a Command.
type Op uint8

// The operations of a group. Values are part of the log format: they are never
// reused.
const (
	OpCreate Op = 1 // create a stream, or succeed if it exists with the same configuration
	OpAppend Op = 2 // append, append and close, or close
	OpDelete Op = 3 // delete, or soft-delete while forks refer to the stream
	OpTouch  Op = 4 // a read renewed a sliding TTL
	OpExpire Op = 5 // check whether a stream has expired, or its grace period has ended
	// OpRetain gives a fork a reference to its source, which keeps the inherited bytes alive.
	OpRetain   Op = 6
	OpRelease  Op = 7 // a fork releases its reference to its source
	OpActivate Op = 8 // make a pending fork visible, after its source has granted the reference
	OpAbandon  Op = 9 // remove a pending fork whose source has refused the reference
	// OpSettle removes a fork's reference from Machine.outbox, after OpRelease has dropped it.
	OpSettle   Op = 10
	OpFlush    Op = 11 // record that ranges of streams are stored in a cold object
	OpSweep    Op = 12 // record that unreferenced cold objects were deleted
	OpMetadata Op = 13 // compare-and-set of the group's metadata entries

	OpSplit     Op = 14 // move half of the group's slots, or all, to a new child group
	OpSplitDone Op = 15 // record that all voters of the child have its state on disk
	OpReturn    Op = 16 // a child releases its references to cold objects of this group

	OpUpgrade     Op = 17 // raise the group's feature version, once all members support it
	OpPublish     Op = 18 // replace a stream's snapshot
	OpTrim        Op = 19 // make the bytes before a position unreadable
	OpAttributes  Op = 20 // replace a stream's attributes
	OpTransaction Op = 21 // append atomically to several streams with the same Name.Affinity
	OpBucket      Op = 22 // allow or forbid creating a bucket's streams in this group
	OpDate        Op = 23 // record a stream's tail at the time of the command, for retention by age

	// OpCopy appends to a fork's private copy of the bytes that it inherits from another bucket.
	OpCopy   Op = 24
	OpDetach Op = 25 // make that copy, once complete, the fork's source

	OpFold Op = 27 // replace or remove the fold of a State stream

	// OpImport creates a stream that is migrated from release 0.1, with the incarnation in ID.
	OpImport Op = 30
	// OpImportProducer sets the state of a migrated stream's producer; with Close, it removes the
	// producer.
	OpImportProducer Op = 31

	// OpRenew sets the floor in ID, after a start that may have lost entries (see renewal.go).
	OpRenew Op = 32
)

// operations has a row for each Op. All code that treats operations by class reads this table. The
// rows are unkeyed struct literals, so the compiler rejects one that omits a property. Apply
// refuses an operation without a row.
var operations = [...]properties{
	OpCreate:         {feature.Initial, byClient, reservesDisk, streamQuota, checkpointed, sendOnce, newIncarnation, (*Command).validCreate},
	OpAppend:         {feature.Initial, byClient, reservesDisk, byteQuota, checkpointed, sendOnce, noIncarnation, (*Command).validEnds},
	OpDelete:         {feature.Initial, byClient, skipsDiskCheck, noQuota, checkpointed, sendOnce, noIncarnation, nil},
	OpTouch:          {feature.Initial, forClient, reservesDisk, noQuota, checkpointed, resendable, noIncarnation, nil},
	OpExpire:         {feature.Initial, byNode, skipsDiskCheck, noQuota, checkpointed, sendOnce, noIncarnation, nil},
	OpRetain:         {feature.Initial, forClient, skipsDiskCheck, noQuota, checkpointed, sendOnce, noIncarnation, nil},
	OpRelease:        {feature.Initial, forClient, skipsDiskCheck, noQuota, checkpointed, sendOnce, noIncarnation, nil},
	OpActivate:       {feature.Initial, forClient, skipsDiskCheck, noQuota, checkpointed, sendOnce, noIncarnation, nil},
	OpAbandon:        {feature.Initial, forClient, skipsDiskCheck, noQuota, checkpointed, sendOnce, noIncarnation, nil},
	OpSettle:         {feature.Initial, forClient, skipsDiskCheck, noQuota, checkpointed, sendOnce, noIncarnation, nil},
	OpFlush:          {feature.Initial, byNode, skipsDiskCheck, noQuota, bookkeeping, sendOnce, noIncarnation, (*Command).validFlush},
	OpSweep:          {feature.Initial, byNode, skipsDiskCheck, noQuota, bookkeeping, sendOnce, noIncarnation, nil},
	OpMetadata:       {feature.Initial, byNode, reservesDisk, noQuota, checkpointed, sendOnce, noIncarnation, (*Command).validMetadata},
	OpSplit:          {feature.Initial, byNode, skipsDiskCheck, noQuota, checkpointed, sendOnce, noIncarnation, nil},
	OpSplitDone:      {feature.Initial, byNode, skipsDiskCheck, noQuota, bookkeeping, sendOnce, noIncarnation, nil},
	OpReturn:         {feature.Initial, byNode, skipsDiskCheck, noQuota, bookkeeping, sendOnce, noIncarnation, nil},
	OpUpgrade:        {feature.Initial, byNode, skipsDiskCheck, noQuota, bookkeeping, sendOnce, noIncarnation, nil},
	OpPublish:        {feature.Extensions, byClient, reservesDisk, byteQuota, checkpointed, sendOnce, newIncarnation, (*Command).validPublish},
	OpTrim:           {feature.Extensions, byClient, skipsDiskCheck, noQuota, checkpointed, sendOnce, noIncarnation, nil},
	OpAttributes:     {feature.Extensions, byClient, reservesDisk, byteQuota, checkpointed, sendOnce, noIncarnation, nil},
	OpTransaction:    {feature.Extensions, byClient, reservesDisk, byteQuota, checkpointed, sendOnce, noIncarnation, (*Command).oneAffinity},
	OpBucket:         {feature.Extensions, byNode, skipsDiskCheck, noQuota, checkpointed, sendOnce, noIncarnation, nil},
	OpDate:           {feature.Extensions, byNode, skipsDiskCheck, noQuota, checkpointed, sendOnce, noIncarnation, nil},
	OpCopy:           {feature.Index, forClient, reservesDisk, byteQuota, checkpointed, sendOnce, newIncarnation, (*Command).validCopy},
	OpDetach:         {feature.Index, forClient, skipsDiskCheck, noQuota, checkpointed, sendOnce, newIncarnation, nil},
	OpFold:           {feature.Applications, byNode, reservesDisk, noQuota, checkpointed, sendOnce, newIncarnation, (*Command).validFold},
	OpImport:         {feature.Extensions, byNode, skipsDiskCheck, noQuota, checkpointed, sendOnce, noIncarnation, nil},
	OpImportProducer: {feature.Extensions, byNode, skipsDiskCheck, noQuota, checkpointed, sendOnce, noIncarnation, nil},
	OpRenew:          {feature.Renewal, byNode, skipsDiskCheck, noQuota, bookkeeping, sendOnce, noIncarnation, (*Command).validRenew},
}

// properties is a row of the operations table.
type properties struct {
	featureVersion uint64 // the lowest feature version that has the operation
	proposer       proposerRule
	disk           diskRule
	quota          quotaRule
	checkpoint     checkpointRule
	resend         resendRule
	incarnation    incarnationRule
	// valid checks the command's fields before it is applied; nil if any values are safe.
	valid func(*Command) bool
}

// Each of these types is a column of the operations table, and has its own constants below. The
// constants start at 1. So zero is never a valid value, and occurs only for an operation that has
// no row in the table.
type (
	proposerRule    uint8
	diskRule        uint8
	quotaRule       uint8
	checkpointRule  uint8
	resendRule      uint8
	incarnationRule uint8
)

const (
	// byClient means that clients request the operation; edge servers may propose it as well as
	// nodes.
	byClient  proposerRule = iota + 1
	byNode                 // only nodes may propose it
	forClient              // like byNode, but a client's read or fork causes it
)

const (
	// Operations of the class reservesDisk are refused while the disk is full. Clients can cause
	// any number of them, so they could use up the remaining space. That includes OpTouch, which
	// clients cause by reading.
	reservesDisk diskRule = iota + 1
	// Operations of the class skipsDiskCheck are accepted while the disk is full. They may use the
	// space that the write-ahead log keeps in reserve for that case. Each of them does one of the
	// following:
	//   - It frees space, like OpDelete.
	//   - It prepares for a later operation that frees space (OpDate, OpBucket, OpUpgrade).
	//   - It completes work that was accepted earlier, such as the creation of a fork.
	//   - It changes how slots are assigned to groups, like OpSplit.
	//   - A leader needs it before it serves, like OpRenew.
	skipsDiskCheck
)

const (
	// noQuota means no check of bucket limits (those on subscriptions are checked before
	// OpMetadata).
	noQuota     quotaRule = iota + 1
	byteQuota             // may add bytes to a bucket
	streamQuota           // may add a stream, and bytes
)

const (
	// checkpointed means that the object store is out of date until a checkpoint has the change.
	checkpointed checkpointRule = iota + 1
	// bookkeeping means that a restore that lacks the change loses nothing that clients can see.
	bookkeeping
)

const (
	// sendOnce means that the command is resent after an unknown outcome only if it has a producer,
	// which reveals duplicates.
	sendOnce   resendRule = iota + 1
	resendable            // applying it twice is harmless
)

const (
	noIncarnation incarnationRule = iota + 1
	// newIncarnation means that the operation may allocate an incarnation, for a stream or an
	// internal stream.
	newIncarnation
)

// properties returns the operation's row of the operations table. Another node may send an
// operation that this build does not know. The result is then the zero value, for which the methods
// below give the restrictive answer. For example, FromClient is false, so edges may not propose the
// operation, and HasQuota is true.
func (op Op) properties() properties {
	if int(op) >= len(operations) {
		return properties{}
	}
	return operations[op]
}

func (op Op) known() bool { return op.properties().proposer != 0 }

// FromClient reports whether clients request the operation. Edges may propose only these.
func (op Op) FromClient() bool { return op.properties().proposer == byClient }

// HasPriority reports whether the operation is the cluster's own work, which the commands of
// clients must not crowd out.
func (op Op) HasPriority() bool { return op.properties().proposer == byNode }

// ReservesDisk reports whether the operation must be refused while the disk is full.
func (op Op) ReservesDisk() bool { return op.properties().disk != skipsDiskCheck }

// HasQuota reports whether the operation must be checked against the limits of its bucket.
func (op Op) HasQuota() bool { return op.properties().quota != noQuota }

// AddsStream reports whether the operation counts against limits on the number of streams.
func (op Op) AddsStream() bool { return op.properties().quota == streamQuota }

// NeedsCheckpoint reports whether the operation makes the group's latest checkpoint out of date. It
// is false for internal bookkeeping, such as OpFlush. If a restore loses such a change, clients see
// no difference.
func (op Op) NeedsCheckpoint() bool { return op.properties().checkpoint != bookkeeping }

// allocatesIncarnation reports whether applying the operation may allocate an incarnation.
func (op Op) allocatesIncarnation() bool { return op.properties().incarnation == newIncarnation }
