package stream

import (
	"errors"
	"fmt"
)

// Result is the answer to a Command. When Err is set the command changed
// nothing, but Next and Closed still describe the stream where that helps the
// client (a closed stream's final offset, for example).
type Result struct {
	Err       error
	Created   bool // OpCreate: a new stream, not the confirmation of one
	Duplicate bool // OpAppend: the producer had sent this before
	Next      Offset
	Closed    bool
	Records   Records  // OpAppend, if the stream counts them: those of the append, or where they would begin
	Producer  Producer // the epoch and highest accepted sequence in force
	Info      *Info    // OpCreate, OpRetain and OpActivate: the stream (the source); rarely needed, so not in every Result
	Parts     []Result // OpTransaction: of each append
	Pending   *Fork    // OpCreate: the fork waits for its source and must be completed
}

// Event is a change of a stream that readers at its tail must see. Its Data shares
// the stream's memory and never changes.
type Event struct {
	Name   Name
	ID     uint64 // incarnation that offsets of these bytes carry: Info.Present
	From   uint64
	To     uint64
	Data   []byte // [From, To), or nil when it is to be read
	Closed bool   // the stream is closed and To is its final offset
	Gone   bool   // the stream was deleted or has expired; told again if its name is taken later

	Attributes bool // only the attributes have changed, which does not concern readers
}

// Info describes a stream at one moment. It is a value: nothing in it changes.
type Info struct {
	Name        Name
	ID          uint64 // incarnation, unique in the cluster; a name's later ones are greater
	ContentType string
	JSON        bool // ContentType is application/json: data is framed messages
	Base        uint64
	Tail        uint64
	Closed      bool
	Created     int64 // Unix milliseconds
	Expiry      Expiry
	Past        *Past      // not to be modified; nil for most streams
	Fork        *Fork      // not to be modified; nil unless the stream is a fork
	First       uint64     `json:",omitempty"` // earliest position that clients may read
	FirstRecord uint64     `json:",omitempty"` // of a JSON stream: the number of the message there
	Snapshot    *Published `json:",omitempty"` // the newest one, not to be modified; nil if there is none
	Counted     bool       `json:",omitempty"` // Records is known
	Records     uint64     `json:",omitempty"` // of a JSON stream: the number of its messages, and that of the next one
	Digest      *Digest    `json:"-"`          // up to Tail; nil for a stream of an earlier build that has not grown since
	Attributes  string     `json:",omitempty"` // if Stat returned this, else empty
	Touched     int64      `json:",omitempty"` // Unix milliseconds of the last write, or renewal by a read; only in lists and from a node's Head
	Dates       []Dated    `json:"-"`          // how far it was at some times, not to be modified; only in lists of a replica here
	Age         int64      `json:"-"`          // seconds since this was certainly so; 0 if it is so now, as nodes say

	StoredIdentity string `json:",omitempty"` // empty for most streams: use Identity
}

// ErrTooManyTemporaryProducers wraps ErrTooManyProducers, which is what edges of release 0.3 decode. Later ones
// recognise its text, which therefore must not change.
var ErrTooManyTemporaryProducers = fmt.Errorf("too many temporary producers: %w", ErrTooManyProducers)

// What a command or a lookup can be refused for. A refusal changes nothing.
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

// ErrIncompleteFork is the ErrNotFound of a fork that is being created. Its text identifies it between nodes, because
// earlier releases refuse unknown codes.
var ErrIncompleteFork = fmt.Errorf("%w: a fork of this name is being created", ErrNotFound)

// errIncomplete answers a command that no proposer of this version makes.
var errIncomplete = errors.New("command lacks what its operation is about")

// The ways in which a producer's tuple is refused (PROTOCOL.md 5.2.1).
var (
	ErrStaleEpoch  = errors.New("producer epoch is stale")
	ErrSequenceGap = errors.New("producer sequence has a gap")
	ErrEpochStart  = errors.New("a new producer epoch must start at sequence 0")
)

// ProducerError carries what a refused producer needs to recover. It wraps
// ErrStaleEpoch, ErrSequenceGap or ErrEpochStart.
type ProducerError struct {
	Epoch    uint64 // the epoch in force
	Expected uint64 // the sequence number that would be accepted
	Received uint64
	Err      error
}

func (e *ProducerError) Error() string {
	return fmt.Sprintf("%v: epoch %d, expected sequence %d, received %d",
		e.Err, e.Epoch, e.Expected, e.Received)
}

// Unwrap returns the sentinel.
func (e *ProducerError) Unwrap() error { return e.Err }
