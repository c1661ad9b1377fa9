package stream

// Op says what a Command does.
type Op uint8

// The operations of a group. Values are part of the log format: they are never
// reused.
const (
	OpCreate   Op = 1  // create a stream, or confirm one with the same configuration
	OpAppend   Op = 2  // append, append and close, or close
	OpDelete   Op = 3  // delete, or soft-delete while forks refer to the stream
	OpTouch    Op = 4  // a read renewed a sliding TTL
	OpExpire   Op = 5  // check whether a stream has expired, or its grace period has ended
	OpRetain   Op = 6  // a fork takes a reference to its source
	OpRelease  Op = 7  // a fork gives its reference back
	OpActivate Op = 8  // a pending fork got its reference and becomes visible
	OpAbandon  Op = 9  // a pending fork was refused by its source
	OpSettle   Op = 10 // a release in the outbox is done
	OpFlush    Op = 11 // ranges now lie in an object of the cold store
	OpSweep    Op = 12 // unreachable objects were deleted from the cold store
	OpMetadata Op = 13 // compare-and-set of the group's metadata entries

	OpSplit     Op = 14 // half of the group's slots, or all of them, go to a new group
	OpSplitDone Op = 15 // the new group's voters have its state on disk, all of them
	OpReturn    Op = 16 // a group no longer needs objects that a split left with this one

	OpUpgrade     Op = 17 // all replicas know the rules of a level
	OpPublish     Op = 18 // a snapshot of a stream takes the place of the last one
	OpTrim        Op = 19 // clients can no longer read what lies before an offset
	OpAttributes  Op = 20 // replace a stream's attributes
	OpTransaction Op = 21 // several appends to streams of one affinity, all or none
	OpBucket      Op = 22 // open or shut the group's gate of a bucket
	OpDate        Op = 23 // note how far a stream is at the time of the command

	OpCopy   Op = 24 // the next bytes, from Position on, of a fork's copy of its source in another bucket
	OpDetach Op = 25 // a fork's complete copy replaces its source

	OpImport         Op = 30 // create a stream of release 0.1 with its incarnation, ID
	OpImportProducer Op = 31 // set the state of a producer of such a stream, or with Close forget it
)

// operations has a row for each Op. All code that treats operations by class reads this table. The rows have no field
// names, so the compiler rejects one that omits a property. Apply refuses an operation without a row.
var operations = [...]properties{
	OpCreate:         {0, byClient, reservesDisk, streamQuota, checkpointed, sendOnce, newIncarnation, (*Command).validCreate},
	OpAppend:         {0, byClient, reservesDisk, byteQuota, checkpointed, sendOnce, noIncarnation, (*Command).endsFit},
	OpDelete:         {0, byClient, skipsDiskCheck, noQuota, checkpointed, sendOnce, noIncarnation, nil},
	OpTouch:          {0, byNode, reservesDisk, noQuota, checkpointed, resendable, noIncarnation, nil},
	OpExpire:         {0, byNode, skipsDiskCheck, noQuota, checkpointed, sendOnce, noIncarnation, nil},
	OpRetain:         {0, byNode, skipsDiskCheck, noQuota, checkpointed, sendOnce, noIncarnation, nil},
	OpRelease:        {0, byNode, skipsDiskCheck, noQuota, checkpointed, sendOnce, noIncarnation, nil},
	OpActivate:       {0, byNode, skipsDiskCheck, noQuota, checkpointed, sendOnce, noIncarnation, nil},
	OpAbandon:        {0, byNode, skipsDiskCheck, noQuota, checkpointed, sendOnce, noIncarnation, nil},
	OpSettle:         {0, byNode, skipsDiskCheck, noQuota, checkpointed, sendOnce, noIncarnation, nil},
	OpFlush:          {0, byNode, skipsDiskCheck, noQuota, bookkeeping, sendOnce, noIncarnation, (*Command).validFlush},
	OpSweep:          {0, byNode, skipsDiskCheck, noQuota, bookkeeping, sendOnce, noIncarnation, nil},
	OpMetadata:       {0, byNode, reservesDisk, noQuota, checkpointed, sendOnce, noIncarnation, (*Command).validMetadata},
	OpSplit:          {0, byNode, skipsDiskCheck, noQuota, checkpointed, sendOnce, noIncarnation, nil},
	OpSplitDone:      {0, byNode, skipsDiskCheck, noQuota, bookkeeping, sendOnce, noIncarnation, nil},
	OpReturn:         {0, byNode, skipsDiskCheck, noQuota, bookkeeping, sendOnce, noIncarnation, nil},
	OpUpgrade:        {0, byNode, skipsDiskCheck, noQuota, bookkeeping, sendOnce, noIncarnation, nil},
	OpPublish:        {1, byClient, reservesDisk, byteQuota, checkpointed, sendOnce, newIncarnation, (*Command).validPublish},
	OpTrim:           {1, byClient, skipsDiskCheck, noQuota, checkpointed, sendOnce, noIncarnation, nil},
	OpAttributes:     {1, byClient, reservesDisk, byteQuota, checkpointed, sendOnce, noIncarnation, nil},
	OpTransaction:    {1, byClient, reservesDisk, byteQuota, checkpointed, sendOnce, noIncarnation, (*Command).oneAffinity},
	OpBucket:         {1, byNode, skipsDiskCheck, noQuota, checkpointed, sendOnce, noIncarnation, nil},
	OpDate:           {1, byNode, skipsDiskCheck, noQuota, checkpointed, sendOnce, noIncarnation, nil},
	OpCopy:           {2, byNode, reservesDisk, byteQuota, checkpointed, sendOnce, newIncarnation, (*Command).validCopy},
	OpDetach:         {2, byNode, skipsDiskCheck, noQuota, checkpointed, sendOnce, newIncarnation, nil},
	OpImport:         {1, byNode, skipsDiskCheck, noQuota, checkpointed, sendOnce, noIncarnation, nil},
	OpImportProducer: {1, byNode, skipsDiskCheck, noQuota, checkpointed, sendOnce, noIncarnation, nil},
}

// properties is a row of the operations table.
type properties struct {
	level       uint64 // the lowest feature version that has the operation
	proposer    proposerRule
	disk        diskRule
	quota       quotaRule
	checkpoint  checkpointRule
	resend      resendRule
	incarnation incarnationRule
	valid       func(*Command) bool // checks the command's fields before it is applied; nil if any values are safe
}

// The zero value of each rule is invalid, and marks a missing row.
type (
	proposerRule    uint8
	diskRule        uint8
	quotaRule       uint8
	checkpointRule  uint8
	resendRule      uint8
	incarnationRule uint8
)

const (
	byClient proposerRule = iota + 1 // a client requests it, so an edge may propose it
	byNode                           // only nodes may propose it
)

const (
	// reservesDisk operations are refused while the disk is full. Clients can cause any number of them, even of
	// OpTouch, by reading.
	reservesDisk diskRule = iota + 1
	// skipsDiskCheck operations may use the journal's emergency reserve. They free space, or lead to an operation that
	// does (OpDate, OpBucket, OpUpgrade), or complete work that was accepted earlier, or change the cluster's layout.
	skipsDiskCheck
)

const (
	noQuota     quotaRule = iota + 1 // the limits of buckets are not checked. Subscriptions are checked before their OpMetadata
	byteQuota                        // may add bytes to a bucket
	streamQuota                      // may add a stream, and bytes
)

const (
	checkpointed checkpointRule = iota + 1 // the object store is out of date until a checkpoint has the change
	bookkeeping                            // a restore that lacks the change loses nothing that clients can see
)

const (
	sendOnce   resendRule = iota + 1 // not resent after an unknown outcome, unless producers deduplicate it
	resendable                       // applying it twice is harmless
)

const (
	noIncarnation  incarnationRule = iota + 1
	newIncarnation                 // may allocate an incarnation, for a stream or an internal stream
)

// properties returns the operation's row. An unknown operation, which can arrive from another node, gets the zero
// value. The methods below then choose the restrictive answer.
func (op Op) properties() properties {
	if int(op) >= len(operations) {
		return properties{}
	}
	return operations[op]
}

func (op Op) known() bool { return op.properties().proposer != 0 }

// FromClient reports whether clients request the operation. Edges may propose only these.
func (op Op) FromClient() bool { return op.properties().proposer == byClient }

// ReservesDisk reports whether the operation must be refused while the disk is full.
func (op Op) ReservesDisk() bool { return op.properties().disk != skipsDiskCheck }

// HasQuota reports whether the operation must be checked against the limits of its bucket.
func (op Op) HasQuota() bool { return op.properties().quota != noQuota }

// AddsStream reports whether the operation counts against limits on the number of streams.
func (op Op) AddsStream() bool { return op.properties().quota == streamQuota }

// NeedsCheckpoint reports whether the object store is out of date until a checkpoint includes the operation.
func (op Op) NeedsCheckpoint() bool { return op.properties().checkpoint != bookkeeping }

// allocatesIncarnation reports whether applying the operation may allocate an incarnation.
func (op Op) allocatesIncarnation() bool { return op.properties().incarnation == newIncarnation }
