package stream

import (
	"fmt"
	"math"
	"slices"

	"ursula/core/base/feature"
)

// Command is one change to a group's state. Op determines which fields are used; the others are
// zero. The proposer sets Now, because the state machine never reads a clock.
//
// Small fields are declared next to each other to avoid padding. That keeps the struct within the
// Go allocator's size class of 512 bytes.
type Command struct {
	Op Op
	// Automatic marks an OpTrim that the server requested. Unlike a client's trim, it needs no
	// stream snapshot.
	Automatic bool
	// SkipGrace marks an OpExpire without a grace period. Otherwise the proposer sets Grace to the
	// configured one.
	SkipGrace bool

	Now int64 // Unix milliseconds, stamped by the leader
	// Term is the Raft term of the command's log entry, or 0 without Raft. It is not encoded,
	// because the caller of Apply sets it.
	Term  uint64
	Index uint64 // log index of the entry; like Term, set by the caller of Apply and not encoded
	// Deferred, if set, lets Apply skip the hashing of large data. Apply adds the digests that it
	// has not computed to this list. They keep their data in memory, so the caller must Resolve
	// them soon. It is not encoded.
	Deferred *[]*Digest
	Name     Name

	If *Condition // OpAppend, OpDelete and OpAttributes; nil if there is none

	// Identity is the new stream's identity for OpCreate. For OpAppend and OpDelete it is the
	// identity that the stream must have. It is optional.
	Identity string

	// Create and append.
	ContentType string // the client's value; empty if the command only closes the stream
	Data        []byte // stored form: raw bytes, or framed JSON (see FrameJSON)
	// Ends holds the record boundaries inside Data; unused for JSON, where each message is a
	// record.
	Ends     []uint64
	Match    *uint64  // append only if the stream has exactly this many records
	Seq      string   // Stream-Seq, empty when absent
	Producer Producer // zero ID when absent
	// SeqSpan means that the append uses the sequence numbers from Producer.Seq-SeqSpan to
	// Producer.Seq.
	SeqSpan uint64
	Limits  Limits
	Close   bool
	// Idempotent means that readers ignore a repetition of Data, so the append may be resent; not
	// encoded.
	Idempotent bool

	// Create only.

	// Confirm means that the create may match an existing stream, but not add one, as once
	// --max-streams is reached.
	Confirm bool
	Expiry  Expiry
	// History holds the incarnations of a fork's source, so that inherited bytes keep their
	// offsets.
	History *OffsetHistory
	Fork    *Fork
	// Before is the number of records before Fork.At, or before Position in OpTrim; nil if records
	// are not counted.
	Before *uint64

	Attributes []byte    // OpCreate and OpAttributes: normalized JSON, or empty for no attributes
	Appends    []Command // OpTransaction: the appends, whose payloads are consecutive parts of Data

	// The following fields describe stream snapshots and trims. A command that creates a fork of a
	// trimmed stream uses them too, because the fork inherits its source's stream snapshot and
	// first untrimmed position.

	// Snapshot is the stream snapshot in OpPublish, and in the OpCreate of some forks. Its content
	// is at the start of Data.
	Snapshot *Published
	// Replaces, if set in OpPublish, is the Published.Digest that the current stream snapshot must
	// have.
	Replaces string
	// First, in OpCreate and OpRetain, is the first byte that the fork inherits; earlier ones were
	// trimmed.
	First Mark

	// Fold is the new fold in OpFold, and the inherited one in the OpCreate of some forks. Its
	// content is at the end of Data. An automatic OpTrim has it if the proposer relies on a fold:
	// the trim is then refused if the stream has none.
	Fold *Fold

	// Ref and ID say what the command refers to:
	//   - Ref identifies the reference that a fork holds to its source. It is unique for each fork.
	//   - ID is the incarnation that the stream called Name must have, or the floor in OpRenew.
	Ref string
	ID  uint64

	// Position is where the fork diverges in OpRetain, the first byte to keep in OpTrim, and where
	// Data begins in OpCopy.
	Position       uint64
	FeatureVersion uint64 // OpUpgrade

	Grace int64 // OpExpire: longest time to keep an expired stream, in milliseconds
	// Outbox, in OpSettle, is the key in Machine.outbox of a fork's reference that its source has
	// now dropped.
	Outbox   uint64
	Flush    *Flush   // OpFlush
	Objects  []uint64 // OpSweep and OpReturn
	Metadata *MetadataBatch

	// Splits.
	Voters   []string // OpSplit: the child's initial voters
	Group    uint32   // the child group; for OpReturn, the group that releases the objects
	AllSlots bool     // OpSplit: all slots move to the new group, instead of half

	// The following are the fields of OpBucket, which changes a bucket's creation fence (see
	// FenceState). If the command opens the fence so that a stream can be created, Name is set to
	// that stream's name. The name only routes the command to the stream's group.
	Fence       FenceState
	Bucket      string
	BucketEpoch uint64
}

// MinFeatureVersion returns the lowest feature version at which the command may be proposed. It
// depends on the operation and on the fields that are set. Replicas that do not support that
// version cannot read the command.
func (c *Command) MinFeatureVersion() uint64 {
	var fields uint64
	switch {
	case c.Flush != nil && c.Flush.More:
		fields = feature.FlushPieces
	case c.CreatesWithProducer():
		fields = feature.CreateProducer
	case c.Flush != nil && len(c.Flush.Divisions) > 0:
		fields = feature.LargeGroups
	case c.Op == OpCreate && c.Name.IsDeep(), c.Fold != nil:
		fields = feature.Applications
	case c.hasIdentity():
		fields = feature.Identity
	case c.SeqSpan > 0, c.conditional():
		fields = feature.Index
	case c.Ends != nil, c.Match != nil, c.Before != nil, len(c.Attributes) > 0, c.Snapshot != nil, c.First != Mark{}:
		fields = feature.Extensions
	case c.Op == OpCreate && c.Name.Bucket() != DefaultBucket:
		// Version 0 has no other buckets, and checks no creation fence.
		fields = feature.Extensions
	}
	return max(fields, c.Op.properties().featureVersion)
}

// CreatesWithProducer reports whether c is an OpCreate that names the producer of its data.
func (c *Command) CreatesWithProducer() bool { return c.Op == OpCreate && c.Producer.ID != "" }

// Resendable reports whether the command may be proposed again after an unknown outcome. That is so
// in two cases:
//   - Applying the operation, or appending this data, twice is harmless.
//   - Each append in the command names a producer, so the state machine recognises a repeat by its
//     sequence number.
//
// An OpCreate is not resendable even with a producer: the repeat would report that the stream
// existed before, and fail If-None-Match.
func (c *Command) Resendable() bool {
	if c.Op == OpCreate {
		return false
	}
	if len(c.Appends) > 0 {
		return !slices.ContainsFunc(c.Appends, func(a Command) bool { return a.Producer.ID == "" })
	}
	return c.Producer.ID != "" || c.Idempotent || c.Op.properties().resend == resendable
}

// validate returns an error if the operation is unknown, or the command lacks fields that the
// operation needs.
func (c *Command) validate() error {
	if !c.Op.known() {
		return fmt.Errorf("unknown operation %d", c.Op)
	}
	if valid := c.Op.properties().valid; valid != nil && !valid(c) {
		return errIncomplete
	}
	return nil
}

func (c *Command) validCreate() bool {
	return (c.Before == nil || c.Fork != nil && *c.Before <= c.Fork.At) && c.validInherited() && c.validInheritedFold()
}

func (c *Command) validFlush() bool { return c.Flush != nil }

func (c *Command) validMetadata() bool { return c.Metadata != nil }

func (c *Command) validPublish() bool {
	return c.Snapshot != nil && c.Snapshot.Size == uint64(len(c.Data))
}

func (c *Command) validCopy() bool { return len(c.Data) > 0 && c.validEnds() }

// validInherited reports whether the Snapshot and First fields of an OpCreate are valid. Only a
// command that creates a fork may set them. Snapshot is the source's stream snapshot, and First is
// the source's first untrimmed position.
//
// The positions must satisfy c.First.Position <= c.Snapshot.At <= c.Fork.At. The snapshot's content
// is at the start of c.Data, so its size must not exceed len(c.Data).
func (c *Command) validInherited() bool {
	if c.Fork == nil {
		return c.Snapshot == nil && c.First == Mark{}
	}
	p := c.Snapshot
	return c.First.Position <= c.Fork.At && (p == nil || p.Size <= uint64(len(c.Data)) && c.First.Position <= p.At && p.At <= c.Fork.At)
}

// validEnds reports whether c.Ends is strictly ascending, above 0, and below len(c.Data).
func (c *Command) validEnds() bool {
	last := uint64(0)
	for _, end := range c.Ends {
		if end <= last || end >= uint64(len(c.Data)) {
			return false
		}
		last = end
	}
	return true
}

// Producer is the idempotent-producer tuple of an append (PROTOCOL.md 5.2.1), or of a new stream's
// initial data.
type Producer struct {
	ID    string
	Epoch uint64
	Seq   uint64
}

// Limits holds configured limits. They are part of the command, so that every replica applies the
// same ones.
type Limits struct {
	Producers int // maximum number of producers per stream; 0 means DefaultMaxProducers
}

// DefaultMaxProducers bounds the producers that a stream remembers.
const DefaultMaxProducers = 10_000

// Expiry says when a stream expires: never, after it has been unused for TTL seconds, or at the
// fixed time ExpiresAt. A stream cannot have both a TTL and a fixed time.
type Expiry struct {
	TTL       int64 // seconds of idleness; -1 means none, 0 expires at once
	ExpiresAt int64 // Unix milliseconds; 0 means none
}

// maxTTL caps a TTL in seconds (about 34,000 years), so that adding it to a time cannot overflow.
const maxTTL = 1 << 40

// idle returns the TTL in milliseconds.
func (l Expiry) idle() int64 { return min(l.TTL, maxTTL) * 1000 }

// Slack returns the number of milliseconds that are added to a sliding TTL before the stream
// expires.
//
// A read renews the TTL, but a renewal is a write to the log. To limit such writes, a read records
// a renewal only if the last recorded use is at least Slack old. So the recorded time can be up to
// Slack behind the latest read. Adding Slack to the TTL makes up for that, so that the stream never
// expires less than its TTL after a read.
func (l Expiry) Slack() int64 { return l.idle() / slackDivisor }

// Forever returns the expiry of a stream that never expires.
func Forever() Expiry { return Expiry{TTL: -1} }

// Fork says where a stream's inherited bytes come from.
type Fork struct {
	Source Name
	// SourceID is the incarnation of the source; creating the fork fails if the source now has
	// another one.
	SourceID uint64
	At       uint64 // position of the first byte that is not inherited
	Depth    uint64 // length of the chain of sources: the source, its own source, and so on
	// Requested is the Stream-Fork-Offset as requested; its Position is CurrentTail if there was
	// none.
	Requested Offset
	Sub       uint64 // Stream-Fork-Sub-Offset as requested
	Inherits  bool   // the request had no expiry, so the fork uses the source's
	Ref       string // unique string that identifies this fork's reference to its source
}

// CurrentTail is a special position in Fork.Requested. It means that the request had no
// Stream-Fork-Offset, and so asked to fork at the source's tail. The tail may move between that
// request and a retry. So a retry matches the existing fork, whatever position that fork diverges
// at.
const CurrentTail = math.MaxUint64

// Flush lists the stream ranges that a new cold object contains.
type Flush struct {
	Object uint64
	Size   int64 // bytes of the object
	Ranges []FlushedRange
	// Divisions are applied first, so that Ranges can replace parts of flushed ranges. They need
	// feature.LargeGroups.
	Divisions []Division
	// More means that a further command has more ranges of the object (see pieces.go). It needs
	// feature.FlushPieces.
	More bool
}

// Division divides the flushed range of a stream that has a position into two, which stay in its
// object.
type Division struct {
	Name Name
	ID   uint64
	At   Mark
}

// FlushedRange says where the bytes [From, To) of a stream are stored in a cold object. ID is the
// stream's incarnation.
type FlushedRange struct {
	Name   Name
	ID     uint64
	From   uint64
	To     uint64
	Offset uint64 // offset of the byte at From in the object
}

// MetadataBatch is an atomic change of the group's metadata entries. Sets are applied only if all
// Checks hold.
type MetadataBatch struct {
	Checks []MetadataCheck
	Sets   []MetadataSet
}

// MetadataCheck requires that the entry with the given key has exactly the given version. Version 0
// means that the entry must not exist.
type MetadataCheck struct {
	Key     string
	Version uint64
}

// MetadataSet writes a metadata entry, or deletes the entry if Value is nil.
type MetadataSet struct {
	Key   string
	Value []byte
}
