// Package store is the interface between the protocol and the streams behind it.
// Package protocol calls it, a node implements it. Pages are assembled from pieces
// here, in the same way for every implementation. The package does not know HTTP or
// nodes.
package store

import (
	"context"
	"errors"
	"time"

	"ursula/core/stream"
)

// Errors of storage, wrapped with their cause. Package stream has the errors of streams.
var (
	// ErrUnavailable means overload, no space, no leader or a drain. The outcome of the
	// command is unknown.
	ErrUnavailable = errors.New("temporarily unavailable")
	// ErrTooManyRequests means that this client should slow down.
	ErrTooManyRequests = errors.New("too many requests")
	// ErrFoldLost means that a read has failed on a fold that the stream's history can replace.
	// Repeated, it gets the history. The error wraps ErrUnavailable.
	ErrFoldLost = Unavailable("the stream's fold is damaged; repeat the request to get its history")
	// ErrReplaced means that a read has planned bytes that a newer fold or snapshot has replaced
	// since. It says nothing about the stream, so the caller repeats the read. The error wraps
	// ErrUnavailable.
	ErrReplaced = Unavailable("the stream was compacted during the read")
	// ErrSnapshotNotFound means that a stream has no snapshot at an offset, or has replaced it.
	ErrSnapshotNotFound = errors.New("stream has no snapshot at this offset")
	// ErrElsewhere means that another server can answer. It wraps ErrUnavailable.
	ErrElsewhere = Unavailable("another server has to answer")
)

// Writer changes streams. A method returns when its change is durable, or with
// an error: core/stream's refusals, ErrUnavailable or ErrTooManyRequests,
// wrapped or not. A refusal's Result still tells the stream's Next and Closed
// where core/stream says so. Methods may be called concurrently.
type Writer interface {
	// Create creates a stream or matches an existing one, and completes a fork. The caller may
	// reuse c.Data only after a nil error.
	Create(ctx context.Context, c *stream.Command) (stream.Result, error)
	// Append appends, closes, or both. Data as in Create.
	Append(ctx context.Context, c *stream.Command) (stream.Result, error)
	// Delete deletes, or soft-deletes while forks read from the stream.
	Delete(ctx context.Context, name stream.Name) error
	// Change carries out any other command of a client. The command's Name says which
	// group it goes to. Data as in Create.
	Change(ctx context.Context, c *stream.Command) (stream.Result, error)
}

// Reader reads streams. Errors are as in Writer, and stream.ErrBeyondTail for an
// offset after the tail, stream.ErrForeignOffset for one of an earlier stream.
// Methods may be called concurrently.
type Reader interface {
	// Head describes a stream, linearizably, without renewing its TTL.
	Head(ctx context.Context, name stream.Name) (stream.Info, error)
	// Read returns a page and renews a sliding TTL. What the page says of
	// the tail and of closure is linearizable, unless Info.Unconfirmed or
	// Info.Age is set, or a page of a CatchUp ends before the tail. The caller releases the page.
	Read(ctx context.Context, name stream.Name, r ReadRequest) (*Page, error)
}

// Seeker finds records of JSON streams by their number. Its methods may be called concurrently.
type Seeker interface {
	// Seek returns the position of a record, or the number of records that end up to a position, in
	// the incarnation of a stream that info describes. The target must be within the bounds of
	// info. Errors are as in Writer.
	Seek(ctx context.Context, info *stream.Info, at stream.Seek) (uint64, error)
}

// ReadRequest says what to read.
type ReadRequest struct {
	From stream.Offset // offset of the first byte; refused if it is not from this stream
	Now  bool          // read from the tail; From is ignored
	// Earliest reads from the earliest retained message, unless a snapshot replaces what was
	// trimmed. From is zero.
	Earliest bool
	Max      uint64 // limit in bytes; a larger JSON message is returned whole
	Limited  bool   // the client asked for Max, and reads on until a page is at the tail
	Live     bool   // the reader is going to wait at the tail
	Records  bool   // set Piece.Ends; supported by nodes, but not by object store readers
	// Since is when the reader began to wait, if that was before the call. It may share the result
	// of any request that started later.
	Since time.Time
	// CatchUp is set by CatchUp.Read: the client reads on to the tail. A Reader that wraps another
	// one passes it on with reads of the same stream, one at a time.
	CatchUp *CatchUp

	// Searches, unless nil, limits the reads that fetch bytes to find the end of their page. They
	// do so before the caller knows the page's size, and so before it can reserve memory for it.
	Searches Limiter
}

// Limiter limits how many operations run at a time.
type Limiter interface {
	// Acquire waits until another operation may run. The caller calls release when that has ended.
	Acquire(ctx context.Context) (release func(), err error)
}

// StartMayMove reports whether r may begin later now than it does in an older state of the stream.
// Nodes tell readers of the object store about a stream's first trim and fold, and about those of
// closed streams, but not about every one.
func (r *ReadRequest) StartMayMove(old *stream.Info) bool {
	return r.Earliest && (old.First > 0 || old.Fold.HasContent()) && !old.Closed
}

// MayBeForSuccessor reports whether r may be for a stream that has replaced the one in an older
// state. Any offset of another incarnation may be, also of an earlier one, because a fork has the
// offsets of its source.
func (r *ReadRequest) MayBeForSuccessor(old *stream.Info) bool {
	return !r.Now && old.OtherIncarnation(r.From) != 0
}

// ErrTooLarge refuses a write that some replica of its stream has too little memory for. A retry
// would fail too.
var ErrTooLarge = errors.New("the write is too large for the cluster")

// ReadIncarnation is Read for a request that follows from an earlier lookup of the name, which
// found the incarnation id. It returns stream.ErrNotFound if the name has another one now. An
// offset alone does not ensure that: those of position 0 and of inherited bytes also fit a later
// stream.
func ReadIncarnation(ctx context.Context, r Reader, name stream.Name, id uint64, q ReadRequest) (*Page, error) {
	page, err := r.Read(ctx, name, q)
	if err == nil && page.Info.ID != id {
		page.Release()
		return nil, stream.ErrNotFound
	}
	return page, err
}

// ReadSnapshot returns the whole content of a stream's snapshot, or ErrSnapshotNotFound if a newer
// snapshot has replaced the one in info. The page fails with the same error if that happens later.
func ReadSnapshot(ctx context.Context, r Reader, info *stream.Info) (*Page, error) {
	page, err := ReadIncarnation(ctx, r, info.Name.Snapshot(), info.Snapshot.ID, ReadRequest{Max: stream.MaxOffset})
	switch {
	case errors.Is(err, stream.ErrNotFound):
		return nil, ErrSnapshotNotFound
	case err != nil:
		return nil, err
	}
	page.Info.ContentType = info.Snapshot.ContentType
	page.MapErrors(func(err error) error { return Substitute(err, stream.ErrNotFound, ErrSnapshotNotFound) })
	return page, nil
}
