package stream

import (
	"fmt"
	"math"
	"slices"
)

// Command is one change to a group, as a value. Which fields matter depends on
// Op; the others are zero. The proposer fills Now; nothing in a rule reads a
// clock.
type Command struct {
	Op  Op
	Now int64 // Unix milliseconds, stamped by the leader
	// Term is the term of the command's log entry. The engine sets it when it applies
	// the entry, so it is not encoded. 0 for an engine without terms.
	Term  uint64
	Index uint64 // of the entry, likewise
	// Hashed is what HashAhead returned for the command, or nil. It is not encoded either.
	Hashed *Hashed
	Name   Name

	// Create and append.
	ContentType string // as given by the client; empty on close-only
	Data        []byte // stored form: raw bytes, or framed JSON (see FrameJSON)
	Close       bool
	Ends        []uint64 // where records end in Data that has several; none for JSON, where each message is one
	Match       *uint64  // append only if the stream has so many records
	Seq         string   // Stream-Seq, empty when absent
	Producer    Producer // zero ID when absent
	SeqSpan     uint64   // sequence numbers before Producer.Seq that the append also takes
	Limits      Limits

	If *Condition // OpAppend, OpDelete and OpAttributes; nil if there is none

	// Identity is that of the new stream for OpCreate. For OpAppend and OpDelete the stream must have it. Empty if there is none.
	Identity string

	// Create only.
	Expiry  Expiry
	Past    *Past // incarnations in offsets up to the fork's divergence
	Fork    *Fork
	Before  *uint64 // records before the first byte of a fork's own, or before the Position of OpTrim, if the stream counts them
	Confirm bool    // the limit of streams is reached: only confirm an existing one

	Attributes []byte    // OpCreate and OpAttributes: in normal form, none if empty
	Appends    []Command // OpTransaction: their payloads are parts of Data, in order

	// Snapshots. Those of forks come from their source.
	Snapshot *Published // OpPublish, and OpCreate of some forks: Data begins with its bytes
	Replaces string     // OpPublish: the digest that the last one must have, or empty
	First    Mark       // OpCreate and OpRetain: the first inherited byte

	// Forks: the reference and the incarnation that it refers to. Snapshots: that of the stream.
	Ref string
	ID  uint64

	Position       uint64 // OpRetain: where the fork diverges. OpTrim: the first byte to keep. OpCopy: where Data begins
	Automatic      bool   // OpTrim: the server trims, not a client, so no stream snapshot is required
	FeatureVersion uint64 // OpUpgrade
	SkipGrace      bool   // OpExpire: the proposer leaves Grace at 0

	Grace    int64    // OpExpire: most milliseconds that an expired stream is kept
	Outbox   uint64   // OpSettle: the entry carried out
	Flush    *Flush   // OpFlush
	Objects  []uint64 // OpSweep and OpReturn
	Metadata *MetadataBatch

	// Splits.
	Group    uint32   // the new group, or for OpReturn the one that needs the objects no longer
	AllSlots bool     // OpSplit: all slots move to the new group, instead of half
	Voters   []string // OpSplit: the new group's first ones

	// OpBucket. Name is a stream that is to be made, if there is one.
	Bucket      string
	BucketEpoch uint64
	Gate        Gate
}

// Level returns the feature version that a group needs before the command may be proposed. Replicas of earlier
// builds cannot read such a command.
func (c *Command) Level() uint64 {
	var fields uint64
	switch {
	case c.hasIdentity():
		fields = IdentityLevel
	case c.SeqSpan > 0, c.conditional():
		fields = 2
	case c.Ends != nil, c.Match != nil, c.Before != nil, len(c.Attributes) > 0, c.Snapshot != nil, c.First != Mark{}:
		fields = 1
	case c.Op == OpCreate && c.Name.Bucket() != DefaultBucket: // earlier builds have no other buckets, and check no fence
		fields = 1
	}
	return max(fields, c.Op.properties().level)
}

// Resendable reports whether the command may be proposed again after an unknown outcome: a second application is
// harmless, or is recognised as a duplicate by its producers.
func (c *Command) Resendable() bool {
	if len(c.Appends) > 0 {
		return !slices.ContainsFunc(c.Appends, func(a Command) bool { return a.Producer.ID == "" })
	}
	return c.Producer.ID != "" || c.Op.properties().resend == resendable
}

// validate returns an error if the operation is unknown, or the command lacks fields that the operation needs.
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
	return (c.Before == nil || c.Fork != nil && *c.Before <= c.Fork.At) && c.inheritsFit()
}

func (c *Command) validFlush() bool { return c.Flush != nil }

func (c *Command) validMetadata() bool { return c.Metadata != nil }

func (c *Command) validPublish() bool {
	return c.Snapshot != nil && c.Snapshot.Size == uint64(len(c.Data))
}

func (c *Command) validCopy() bool { return len(c.Data) > 0 && c.endsFit() }

// inheritsFit reports whether only a fork begins with a snapshot, or without the beginning of its source, and before its own bytes.
func (c *Command) inheritsFit() bool {
	if c.Fork == nil {
		return c.Snapshot == nil && c.First == Mark{}
	}
	p := c.Snapshot
	return c.First.Position <= c.Fork.At && (p == nil || p.Size <= uint64(len(c.Data)) && c.First.Position <= p.At && p.At <= c.Fork.At)
}

// endsFit reports whether Ends are positions within Data, in order.
func (c *Command) endsFit() bool {
	last := uint64(0)
	for _, end := range c.Ends {
		if end <= last || end >= uint64(len(c.Data)) {
			return false
		}
		last = end
	}
	return true
}

// Producer is the idempotent-producer tuple of an append (PROTOCOL.md 5.2.1).
type Producer struct {
	ID    string
	Epoch uint64
	Seq   uint64
}

// Limits travel in the command so that every replica applies the same ones.
type Limits struct {
	Producers int // most producers that one stream remembers; 0 = DefaultMaxProducers
}

// DefaultMaxProducers bounds the producers that a stream remembers.
const DefaultMaxProducers = 10_000

// Expiry is when a stream expires: never, after TTL of idleness, or at a
// fixed time. At most one of the two is set.
type Expiry struct {
	TTL       int64 // seconds of idleness; -1 means none, 0 expires at once
	ExpiresAt int64 // Unix milliseconds; 0 means none
}

// maxTTL keeps sums of times far from overflow. It is some 34,000 years.
const maxTTL = 1 << 40

// idle is the TTL in milliseconds.
func (l Expiry) idle() int64 { return min(l.TTL, maxTTL) * 1000 }

// Slack is how many milliseconds a renewal of a sliding TTL may be younger than
// the one that is recorded: the stream outlives its TTL by as much.
func (l Expiry) Slack() int64 { return l.idle() / slackShare }

// Forever returns the expiry of a stream that never expires.
func Forever() Expiry { return Expiry{TTL: -1} }

// Fork says where a stream's inherited bytes come from.
type Fork struct {
	Source    Name
	SourceID  uint64 // incarnation of the source, which alone can grant the reference
	At        uint64 // first byte that is the fork's own
	Depth     uint64 // sources behind the fork: the source, its own source, and so on
	Requested Offset // Stream-Fork-Offset as requested, or at CurrentTail
	Sub       uint64 // Stream-Fork-Sub-Offset as requested
	Inherits  bool   // no expiry was requested: the source's is taken over
	Ref       string // unique token of this fork's reference
}

// CurrentTail as position of Fork.Requested stands for a Stream-Fork-Offset that
// was left out. The source may have grown by the time the request comes again, so such a
// request confirms a fork whatever its offset.
const CurrentTail = math.MaxUint64

// Flush says that an object of the cold store holds these ranges.
type Flush struct {
	Object uint64
	Size   int64 // bytes of the object
	Ranges []FlushedRange
}

// FlushedRange is a stream's range inside an object.
type FlushedRange struct {
	Name   Name
	ID     uint64
	From   uint64
	To     uint64
	Offset uint64 // where From lies in the object
}

// MetadataBatch changes the group's metadata entries all together or not at all.
type MetadataBatch struct {
	Checks []MetadataCheck
	Sets   []MetadataSet
}

// MetadataCheck demands that an entry is at a version; 0 means it must not exist.
type MetadataCheck struct {
	Key     string
	Version uint64
}

// MetadataSet writes an entry, or deletes it when Value is nil.
type MetadataSet struct {
	Key   string
	Value []byte
}
