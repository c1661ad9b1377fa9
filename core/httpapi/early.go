package httpapi

import (
	"context"
	"errors"
	"net/http"

	"ursula/core/base/buggify"
	"ursula/core/base/invariants"
	"ursula/core/httpapi/conns"
	"ursula/core/store"
	"ursula/core/stream"
)

// appendOutcome is the answer to an append.
type appendOutcome struct {
	result stream.Result
	err    error
	// streamGone means that the append was early, and its stream was deleted or replaced while the
	// append waited.
	streamGone bool
}

// missingSeq reports whether err refuses an append because earlier sequence numbers are missing,
// and returns the first of them.
func missingSeq(err error) (seq uint64, isEarly bool) {
	refused, ok := errors.AsType[*stream.ProducerError](err)
	if !ok {
		return 0, false
	}
	// A new epoch expects 0. A range that overlaps accepted numbers is not early.
	return refused.Expected, !errors.Is(err, stream.ErrStaleEpoch) && refused.Received > refused.Expected
}

func firstSeq(c *stream.Command) uint64 { return c.Producer.Seq - c.SeqSpan }

// earlyAppend is an append that a stream has refused, because the append has overtaken an earlier
// one of its producer. It may be proposed again, but only to the same stream. In a new stream of
// the same name it would take the sequence number of another append, which would then be
// acknowledged as a duplicate and not stored.
//
// Two guards keep it out of a new stream. The command carries the stream's identity, which the
// state machine checks. But a creator may give a new stream the identity of the old one. So callers
// of retry must also have just seen the old incarnation, in lookUp or in the result of another
// append.
type earlyAppend struct {
	request *http.Request
	command *stream.Command
	propose func() (stream.Result, error)
	present store.Reader

	id          uint64        // Info.ID of the stream that has refused the append
	incarnation uint64        // its current incarnation then, which the next append may change
	refusal     appendOutcome // of the first attempt
	latest      appendOutcome // the answer, unless another attempt follows
	final       bool          // no attempt may follow
}

// bind records which stream has refused the append. It returns false if that is unknown.
func (e *earlyAppend) bind() bool {
	info := e.refusal.result.Info
	if info == nil {
		return false
	}
	e.id, e.incarnation = info.ID, info.CurrentIncarnation()
	if e.command.Identity == "" {
		e.command.Identity = info.Identity()
	}
	return true
}

// missing returns the first sequence number that the stream lacked at the latest attempt.
func (e *earlyAppend) missing() uint64 {
	seq, _ := missingSeq(e.latest.err)
	return seq
}

// retry proposes the append again, unless its client has gone. Only a refusal leaves the append
// open to another attempt, so an unknown outcome is reported as such.
func (e *earlyAppend) retry() {
	buggify.Delay("httpapi: before an early append is proposed again")
	if conns.HasLeft(e.request.Context()) {
		e.final = true
		return
	}
	result, err := e.propose()
	isStored := err == nil && !result.Duplicate
	isFromOtherStream := result.Info != nil && result.Info.ID != e.id
	switch {
	case isDeleted(err):
		e.endAsDeleted(err)
	case isFromOtherStream && errors.Is(err, store.ErrUnavailable):
		// The node has resent the command after an unknown outcome, so it may be stored.
		e.latest, e.final = appendOutcome{err: err, streamGone: true}, true
	case errors.Is(err, stream.ErrIdentity), isFromOtherStream && !isStored:
		e.endAsReplaced()
	default:
		_, isEarly := missingSeq(err)
		e.latest, e.final = appendOutcome{result: result, err: err}, !isEarly
	}
}

// lookUp reads the stream's present state, and ends the append if the stream is gone. It returns
// nil in that case, and if the read fails.
func (e *earlyAppend) lookUp(ctx context.Context) *stream.Info {
	info, err := e.present.Head(ctx, e.command.Name)
	switch {
	case isDeleted(err):
		e.endAsDeleted(err)
	case err != nil:
	case info.ID != e.id:
		e.endAsReplaced()
	default:
		return &info
	}
	return nil
}

// follow updates the refusal of an append that was pipelined behind another early one, given the
// outcome of that one. Both were refused together. Unless the earlier one has ended with the same
// gap, the refusal is out of date.
func (e *earlyAppend) follow(earlier appendOutcome) {
	missing, isEarly := missingSeq(earlier.err)
	switch {
	case earlier.streamGone && isDeleted(earlier.err):
		e.endAsDeleted(earlier.err)
	case earlier.streamGone:
		e.endAsReplaced()
	case isEarly && missing == e.missing():
	case earlier.err == nil && incarnationOf(&earlier.result) == e.incarnation:
		e.retry()
	default:
		ctx, cancel := context.WithTimeout(e.request.Context(), earlyWait)
		defer cancel()
		if e.lookUp(ctx) != nil {
			e.retry()
		}
	}
}

func (e *earlyAppend) endAsDeleted(err error) {
	e.latest, e.final = appendOutcome{err: err, streamGone: true}, true
}

func (e *earlyAppend) endAsReplaced() {
	invariants.Mark("httpapi: the stream of an early append is replaced")
	e.latest, e.final = e.refusal, true
	e.latest.streamGone = true
}

func isDeleted(err error) bool {
	return errors.Is(err, stream.ErrNotFound) || errors.Is(err, stream.ErrGone)
}

// incarnationOf returns the current incarnation of the stream that has accepted an append.
func incarnationOf(accepted *stream.Result) uint64 {
	version, _ := accepted.Version()
	return version.Incarnation
}
