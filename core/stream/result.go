package stream

import (
	"errors"
	"fmt"
)

// Result is the outcome of a Command. If Err is set, the command was refused, but Next and Closed
// may still describe the stream for the client (a closed stream's final offset, for example).
type Result struct {
	Err       error
	Created   bool // OpCreate: the command created the stream; false if it already existed
	Duplicate bool // OpAppend: the stream had already accepted this append from the producer
	Next      Offset
	Closed    bool
	// Records is the range that OpAppend appended, if records are counted; after a refusal, it is
	// an empty range at the tail.
	Records  Records
	Producer Producer // the producer's current epoch and highest accepted sequence number
	// Info is set by OpCreate, OpActivate, OpAbandon and a few others; for OpRetain, it describes
	// the fork's source. For an OpAppend with a ProducerError, it describes the refusing stream.
	Info  *Info
	Parts []Result // OpTransaction: the result of each append
	// Pending is set by OpCreate if the fork is pending; the caller must complete it (see fork.go).
	Pending *Fork
}

// Event is a change of a stream that live readers must see. Data points into the stream's in-memory
// buffer, and must not be modified. These bytes never change.
type Event struct {
	Name   Name
	ID     uint64 // the incarnation in the offsets of these bytes; see Info.CurrentIncarnation
	From   uint64
	To     uint64
	Data   []byte // the bytes [From, To), or nil if readers must read them from the stream
	Closed bool   // the stream is closed and To is its final offset
	// Gone means that the stream was deleted or has expired; sent again if a new stream replaces
	// the expired one.
	Gone bool

	Attributes bool // only the attributes have changed, which does not concern readers
	// Outdated means only that the last checkpoint would mislead readers of the object store (see
	// Machine.Outdating). ID is Info.ID.
	Outdated bool
}

// Info is an immutable description of a stream at one point in time.
type Info struct {
	Name Name
	// ID is the incarnation, unique in the cluster; a later stream of the same name has a higher
	// one.
	ID          uint64
	ContentType string
	// JSON means that ContentType is application/json, so the data is messages in stored form (see
	// FrameJSON).
	JSON    bool
	Base    uint64
	Tail    uint64
	Closed  bool
	Created int64 // Unix milliseconds
	Expiry  Expiry
	History *OffsetHistory `json:"Past"` // read-only; nil for most streams
	Fork    *Fork          // not to be modified; nil unless the stream is a fork
	First   uint64         `json:",omitempty"` // earliest position that clients may read
	// FirstRecord is the number of the message at First, in a JSON stream.
	FirstRecord uint64 `json:",omitempty"`
	// Snapshot is the current stream snapshot, or nil; not to be modified.
	Snapshot *Published `json:",omitempty"`
	// Counted means that the stream counts its messages, so Records is valid.
	Counted bool `json:",omitempty"`
	// Records is the number of messages in a JSON stream, which is also the next message's number.
	Records uint64 `json:",omitempty"`
	// Digest is the hash of the bytes up to Tail; nil if the stream predates digests and has not
	// grown since.
	Digest     *Digest `json:"-"`
	Attributes string  `json:",omitempty"` // set only by Stat
	// Touched is the time of the last write or TTL renewal, in Unix milliseconds; set only in
	// listings and by a node's Head method.
	Touched int64 `json:",omitempty"`
	// Dates holds earlier tails, with their times; read-only; set only in listings of a local
	// replica.
	Dates []Dated `json:"-"`
	// Age is the number of seconds since this Info was known to be current; set only on edge
	// servers.
	Age int64 `json:"-"`
	// Unconfirmed means that this Info is from a replica without a leader, or an open stream's
	// checkpoint: Tail and Closed may be outdated.
	Unconfirmed bool `json:"-"`

	StoredIdentity string `json:",omitempty"` // empty for most streams: use Identity

	Charge *Charge `json:",omitempty"` // set only by ListCharged

	// Fold is the current fold, or nil; not to be modified; not set in results and in listings of
	// other nodes.
	Fold *Fold `json:"-"`
	// Folded is set only in a page that begins in the fold: positions before Fold.At are then those
	// of the fold.
	Folded bool `json:"-"`
}

// ErrTooManyTemporaryProducers means that a stream has reached its limit of temporary producers. It
// wraps ErrTooManyProducers, and the two errors share one error code between nodes. Edges recognise
// this error by its text, which therefore must not change.
var ErrTooManyTemporaryProducers = fmt.Errorf("too many temporary producers: %w", ErrTooManyProducers)

// Errors of commands and lookups. A refused command changes nothing, with two exceptions: it may
// record or undo the expiry of a stream that it names (see recordExpiry), and an OpDelete may
// remove a pending fork (see cancelFork).
var (
	ErrNotFound         = errors.New("stream not found")
	ErrNoBucket         = errors.New("bucket not found")
	ErrBucketFull       = errors.New("bucket has as much as its settings allow")
	ErrGone             = errors.New("stream is deleted but forks still read from it")
	ErrClosed           = errors.New("stream is closed")
	ErrExists           = errors.New("stream exists with a different configuration")
	ErrContentType      = errors.New("content type does not match the stream's")
	ErrSequence         = errors.New("Stream-Seq is not greater than the last one")
	ErrTooManyProducers = errors.New("stream remembers as many producers as it may")
	ErrTooManyStreams   = errors.New("there are as many streams as there may be")
	ErrBeyondTail       = errors.New("offset is beyond the stream's tail")
	ErrFull             = errors.New("stream has reached its greatest offset")
	ErrPending          = errors.New("fork is waiting for its source")
	ErrForkConflict     = errors.New("source stream is deleted")
	ErrForkDepth        = fmt.Errorf("more than %d sources lie behind the fork, each a fork of the next", MaxForkDepth)
	ErrForkSize         = errors.New("the fork's first data is too large beside the snapshot that it has from its source: append it later")
	ErrIncarnations     = errors.New("group has made as many streams as it can number")
	ErrRecordMatch      = errors.New("stream has another number of records")
	ErrUncounted        = errors.New("stream does not number its records: it is not JSON, or is of an earlier version of the server")
	ErrTrimmed          = errors.New("offset is before the earliest one that the stream retains")
	ErrRetention        = errors.New("retention never moves back")
	ErrNoSnapshot       = errors.New("no snapshot covers what lies before this offset")
	ErrSnapshotMatch    = errors.New("the newest snapshot is not the one that Stream-Snapshot-Match names")
	ErrSnapshotAhead    = errors.New("snapshot is of an offset beyond the stream's tail")
	ErrSnapshotOld      = errors.New("there is a newer snapshot, or another one at this offset")
	ErrMetadataConflict = errors.New("metadata entry is at another version")
)

// ErrIncompleteFork means that the stream is a fork that is still being created. It wraps
// ErrNotFound.
//
// It has no error code of its own. A node sends it
// with the code of ErrNotFound, and the receiver recognises it by its text.
var ErrIncompleteFork = fmt.Errorf("%w: a fork of this name is being created", ErrNotFound)

// errIncomplete means that a command lacks a field that its operation needs, or is otherwise
// malformed. Only a bug or a different build of the server can produce such a command.
var errIncomplete = errors.New("command lacks what its operation is about")

// Errors for a producer's epoch and sequence number (PROTOCOL.md 5.2.1).
var (
	ErrStaleEpoch  = errors.New("producer epoch is stale")
	ErrSequenceGap = errors.New("producer sequence has a gap")
	ErrEpochStart  = errors.New("a new producer epoch must start at sequence 0")
)

// ProducerError carries the values that a refused producer needs to recover. It wraps
// ErrStaleEpoch, ErrSequenceGap or ErrEpochStart.
type ProducerError struct {
	Epoch    uint64 // the producer's current epoch
	Expected uint64 // the sequence number that would be accepted
	Received uint64
	Err      error
}

func (e *ProducerError) Error() string {
	return fmt.Sprintf("%v: epoch %d, expected sequence %d, received %d",
		e.Err, e.Epoch, e.Expected, e.Received)
}

// Unwrap returns the sentinel error in e.Err.
func (e *ProducerError) Unwrap() error { return e.Err }
