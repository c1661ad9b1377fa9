package stream

import "math"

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

	OpCopy   Op = 24 // the next bytes, from At on, of a fork's copy of its source in another bucket
	OpDetach Op = 25 // a fork's complete copy replaces its source

	OpImport         Op = 30 // create a stream of release 0.1 with its incarnation, ID
	OpImportProducer Op = 31 // set the state of a producer of such a stream, or with Close forget it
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
	Before  *uint64 // records before the first byte of a fork's own, or before At of OpTrim, if the stream counts them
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
	At  uint64 // OpUpgrade: the level

	Grace    int64    // OpExpire: most milliseconds that an expired stream is kept
	Outbox   uint64   // OpSettle: the entry carried out
	Flush    *Flush   // OpFlush
	Objects  []uint64 // OpSweep and OpReturn
	Metadata *MetadataBatch

	// Splits.
	Group  uint32   // the new group, or for OpReturn the one that needs the objects no longer
	All    bool     // OpSplit: all slots go to the new group. OpTrim: no snapshot is needed. OpExpire: no grace period
	Voters []string // OpSplit: the new group's first ones

	// OpBucket, with the epoch in At. Name is a stream that is to be made, if there is one.
	Bucket string
	Gate   Gate
}

// complete reports whether a command has the part that its operation needs.
func (c *Command) complete() bool {
	switch c.Op {
	case OpFlush:
		return c.Flush != nil
	case OpMetadata:
		return c.Metadata != nil
	case OpTransaction:
		return c.oneAffinity()
	case OpAppend:
		return c.endsFit()
	case OpCopy:
		return len(c.Data) > 0 && c.endsFit()
	case OpCreate:
		return (c.Before == nil || c.Fork != nil && *c.Before <= c.Fork.At) && c.inheritsFit()
	case OpPublish:
		return c.Snapshot != nil && c.Snapshot.Size == uint64(len(c.Data))
	}
	return true
}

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
