package httpapi

import (
	"context"
	"errors"
	"log/slog"
	"net/http"

	"ursula/core/awareness"
	"ursula/core/base/formats"
	"ursula/core/feed"
	"ursula/core/httpapi/problem"
	"ursula/core/store"
	"ursula/core/store/configured"
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// Errors that this package detects by itself.
var (
	errNoRoute     = errors.New("no stream lives at this path: streams are at " + Root + "{path}")
	errMethod      = errors.New("method is not part of the protocol")
	errLongName    = errors.New("stream path is too long")
	errParameter   = errors.New("invalid query parameter")
	errHeader      = errors.New("invalid request header")
	errEmptyBody   = errors.New("body is empty and Stream-Closed is not true")
	errBodyTooLong = errors.New("body is longer than the limit")
	errBodyBroken  = errors.New("body ended early")
	errBodySlow    = errors.New("body came too slowly")
	errCoding      = errors.New("body has an encoding that is not supported")
	errGzip        = errors.New("body is not valid gzip")
	errDraining    = errors.New("server is shutting down")
	errConnections = errors.New("the connection limit is reached, and no connection is idle (--max-connections, ulimit -n)")
)

// errorTable maps the errors of the protocol to statuses and codes. Other errors get status 500.
var errorTable = problem.Access(
	problem.On(stream.ErrNotFound, http.StatusNotFound, "stream-not-found"),
	problem.On(stream.ErrNoBucket, http.StatusNotFound, "bucket-not-found"),
	problem.On(stream.ErrBucketNotEmpty, http.StatusConflict, "bucket-not-empty"),
	problem.On(namespace.ErrExists, http.StatusConflict, "bucket-exists"),
	problem.On(namespace.ErrTooMany, http.StatusTooManyRequests, "too-many-buckets"),
	problem.On(namespace.ErrSettings, http.StatusBadRequest, "invalid-settings"),
	problem.On(stream.ErrBucketFull, http.StatusTooManyRequests, "bucket-full"),
	problem.On(namespace.ErrInUse, http.StatusServiceUnavailable, "unavailable"),
	problem.On(stream.ErrGone, http.StatusGone, "stream-gone"),
	problem.On(stream.ErrClosed, http.StatusConflict, "stream-closed"),
	problem.On(stream.ErrExists, http.StatusConflict, "stream-exists"),
	problem.On(stream.ErrContentType, http.StatusConflict, "content-type-mismatch"),
	problem.On(stream.ErrSequence, http.StatusConflict, "sequence-regression"),
	problem.On(errOffsetMismatch, http.StatusConflict, "offset-mismatch"),
	problem.On(stream.ErrStaleEpoch, http.StatusForbidden, "producer-epoch-stale"),
	problem.On(stream.ErrSequenceGap, http.StatusConflict, "producer-sequence-gap"),
	problem.On(stream.ErrEpochStart, http.StatusBadRequest, "producer-epoch-start"),
	problem.On(stream.ErrTooManyTemporaryProducers, http.StatusTooManyRequests, "too-many-temporary-producers"),
	problem.On(stream.ErrTooManyProducers, http.StatusTooManyRequests, "too-many-producers"),
	problem.On(stream.ErrTooManyStreams, http.StatusTooManyRequests, "too-many-streams"),
	problem.On(stream.ErrForkConflict, http.StatusConflict, "fork-source-deleted"),
	problem.On(stream.ErrForkDepth, http.StatusConflict, "fork-too-deep"),
	problem.On(stream.ErrForkSize, http.StatusRequestEntityTooLarge, "fork-too-large"),
	problem.On(stream.ErrRecordMatch, http.StatusPreconditionFailed, "record-mismatch"),
	problem.On(stream.ErrPrecondition, http.StatusPreconditionFailed, "precondition-failed"),
	problem.On(stream.ErrIdentity, http.StatusPreconditionFailed, "identity-mismatch"),
	problem.On(stream.ErrUncounted, http.StatusBadRequest, "records-not-numbered"),
	problem.On(errTrimmed, http.StatusGone, "record-gone"),
	problem.On(errBeyondRecord, http.StatusBadRequest, "record-beyond-tail"),
	problem.On(stream.ErrPending, http.StatusServiceUnavailable, "fork-pending"),
	problem.On(stream.ErrFull, http.StatusConflict, "stream-full"),
	problem.On(stream.ErrBeyondTail, http.StatusBadRequest, "offset-beyond-tail"),
	problem.On(stream.ErrOffset, http.StatusBadRequest, "invalid-offset"),
	problem.On(stream.ErrForeignOffset, http.StatusGone, "offset-gone"),
	problem.On(stream.ErrTrimmed, http.StatusGone, "offset-not-retained"),
	problem.On(stream.ErrRetention, http.StatusConflict, "retention-regression"),
	problem.On(stream.ErrNoSnapshot, http.StatusConflict, "no-snapshot"),
	problem.On(stream.ErrSnapshotMatch, http.StatusConflict, "snapshot-mismatch"),
	problem.On(stream.ErrSnapshotAhead, http.StatusConflict, "snapshot-ahead"),
	problem.On(stream.ErrSnapshotOld, http.StatusConflict, "snapshot-outdated"),
	problem.On(store.ErrSnapshotNotFound, http.StatusNotFound, "snapshot-not-found"),
	problem.On(errSnapshotDigest, http.StatusBadRequest, "snapshot-damaged"),
	problem.On(errNeededSnapshot, http.StatusConflict, "snapshot-needed"),
	problem.On(stream.ErrName, http.StatusBadRequest, "invalid-path"),
	problem.On(errBucketName, http.StatusBadRequest, "invalid-bucket"),
	problem.On(stream.ErrJSON, http.StatusBadRequest, "invalid-json"),
	problem.On(stream.ErrDeepJSON, http.StatusBadRequest, "json-too-deep"),
	problem.On(stream.ErrEmptyArray, http.StatusBadRequest, "empty-array"),
	problem.On(errTransaction, http.StatusBadRequest, "invalid-transaction"),
	problem.On(errFollowList, http.StatusBadRequest, "invalid-stream-list"),
	problem.On(errAttributes, http.StatusBadRequest, "invalid-attributes"),
	problem.On(errLongName, http.StatusRequestURITooLong, "path-too-long"),
	problem.On(errParameter, http.StatusBadRequest, "invalid-parameter"),
	problem.On(errHeader, http.StatusBadRequest, "invalid-header"),
	problem.On(errEmptyBody, http.StatusBadRequest, "empty-body"),
	problem.On(errEmptyMessage, http.StatusBadRequest, "empty-body"),
	problem.On(awareness.ErrName, http.StatusBadRequest, "invalid-parameter"),
	problem.On(awareness.ErrUnknown, http.StatusNotFound, "channel-not-found"),
	problem.On(awareness.ErrLimit, http.StatusTooManyRequests, "too-much-awareness"),
	problem.On(errFrames, http.StatusBadRequest, "invalid-frames"),
	problem.On(configured.ErrUnframed, http.StatusBadRequest, "invalid-update"),
	problem.On(errNeedsYjs, http.StatusUnprocessableEntity, "setting-required"),
	problem.On(errTooManyFrames, http.StatusRequestEntityTooLarge, "too-many-frames"),
	problem.On(store.ErrTooLarge, http.StatusRequestEntityTooLarge, "body-too-large"),
	problem.On(errBodyTooLong, http.StatusRequestEntityTooLarge, "body-too-large"),
	problem.On(errBodyBroken, http.StatusBadRequest, "body-incomplete"),
	problem.On(errBodySlow, http.StatusRequestTimeout, "body-timeout"),
	problem.On(errCoding, http.StatusUnsupportedMediaType, "unsupported-encoding"),
	problem.On(errGzip, http.StatusBadRequest, "invalid-encoding"),
	problem.On(errNoRoute, http.StatusNotFound, "not-found"),
	problem.On(errOrigin, http.StatusForbidden, "origin-not-allowed"),
	problem.On(errMethod, http.StatusMethodNotAllowed, "method-not-allowed"),
	problem.On(feed.ErrTooManyWaiters, http.StatusTooManyRequests, "too-many-waiters"),
	problem.On(store.ErrTooManyRequests, http.StatusTooManyRequests, "too-many-requests"),
	problem.On(errConnections, http.StatusServiceUnavailable, "too-many-connections"),
	problem.On(errDraining, http.StatusServiceUnavailable, "draining"),
	problem.On(formats.ErrNewer, http.StatusServiceUnavailable, "unavailable"),
	problem.On(store.ErrUnavailable, http.StatusServiceUnavailable, "unavailable"),
	problem.On(context.DeadlineExceeded, http.StatusServiceUnavailable, "unavailable"),
	problem.On(context.Canceled, http.StatusServiceUnavailable, "unavailable"),
)

// errorWriter responds with errors, and logs those that are the server's fault.
type errorWriter struct {
	log      *slog.Logger
	settings configured.Settings
}

// fail sends the error response for err. Some errors need headers that describe the stream, such as
// the tail of a closed stream. fail takes their values from result, the result of the failed
// command.
func (e errorWriter) fail(w http.ResponseWriter, r *http.Request, err error, result stream.Result) {
	if rule := errorTable.Match(err); isTemporary(rule.Status) && isReconnect(r) {
		problem.Report(w, problem.Refusal{Status: rule.Status, Code: rule.Code, Cause: err})
		tryLater(w)
		return
	}
	head := w.Header()
	if errors.Is(err, stream.ErrClosed) {
		head[hStreamClosed] = yes
		setOffset(head, result.Next)
	}
	if refused, ok := errors.AsType[*stream.ProducerError](err); ok {
		explainProducer(head, refused)
	}
	if refused, ok := errors.AsType[*recordError](err); ok {
		refused.explain(head)
	}
	if result.Records.Counted {
		advertise(head, tokenRecords)
	}
	if errors.Is(err, stream.ErrRecordMatch) {
		setOffset(head, result.Next)
		setUint(head, hRecordNext, result.Records.To)
	}
	if errors.Is(err, stream.ErrSequence) && r.Header[hExpectedOffset] != nil {
		// Stream-Seq is checked first, but this writer still needs the tail.
		setOffset(head, result.Next)
	}
	if errors.Is(err, stream.ErrPrecondition) || errors.Is(err, errOffsetMismatch) {
		explainCondition(head, &result)
	}
	if writeProblem(w, markDocumentError(e.settings, r, err)) == http.StatusInternalServerError {
		e.log.ErrorContext(r.Context(), "request failed",
			"method", r.Method, "path", r.URL.Path, "error", err)
	}
}

// isTemporary reports whether an HTTP error status means that a retry of the request may succeed
// soon.
func isTemporary(status int) bool {
	return status == http.StatusServiceUnavailable || status == http.StatusTooManyRequests
}

func explainProducer(head http.Header, refused *stream.ProducerError) {
	if errors.Is(refused, stream.ErrStaleEpoch) {
		setUint(head, hProducerEpoch, refused.Epoch)
	}
	if errors.Is(refused, stream.ErrSequenceGap) {
		setUint(head, hProducerExpected, refused.Expected)
		setUint(head, hProducerReceived, refused.Received)
	}
}

// writeProblem writes the problem document for err and returns its status.
func writeProblem(w http.ResponseWriter, err error) int {
	p := problemOf(err)
	switch {
	case p.Status == http.StatusTooManyRequests:
		w.Header()["Retry-After"] = retrySoon
	case p.Status == http.StatusUnsupportedMediaType:
		w.Header()["Accept-Encoding"] = accepted
	case errors.Is(err, errConnections):
		w.Header().Set("Connection", "close")
	}
	problem.WriteError(w, err, withYjsMember(p, err))
	return p.Status
}

// problemOf converts err into a problem document. Server errors may name files, addresses and
// objects, so their full text is only logged, and the document includes at most the public part
// (see store.Public).
func problemOf(err error) problem.Problem {
	rule := errorTable.Match(err)
	switch {
	case rule.Err == nil:
		return rule.Problem("")
	case rule.Err == formats.ErrNewer:
		err = rule.Err
	case errors.Is(err, store.ErrUnavailable), rule.Err == context.DeadlineExceeded, rule.Err == context.Canceled:
		err = store.Public(err)
	}
	return rule.Problem(err.Error() + howToLook(err))
}

// howToLook returns the end of the message for a refusal that the default listing may not explain.
// It names no stream, because the client may not be allowed to read that.
func howToLook(err error) string {
	switch {
	case errors.Is(err, stream.ErrGone), errors.Is(err, pinnedNameError{}):
		return "; to see the forks, list the bucket's streams with deleted=true (ursula stream ls --deleted)"
	case errors.Is(err, stream.ErrBucketFull):
		return "; list the bucket's streams with usage=true to see what counts, " +
			"or with deleted=true (ursula stream ls --deleted) for the deleted ones that forks keep"
	case errors.Is(err, stream.ErrBucketNotEmpty):
		return "; list its streams with usage=true, which includes forks that are being created"
	}
	return ""
}

// abort breaks off a response that has begun but cannot be completed. It is too late for an error
// status, and the client must not mistake the partial body for a complete one. abort panics with
// http.ErrAbortHandler, and so does not return.
func (e errorWriter) abort(r *http.Request, err error) {
	if !errors.Is(err, context.Canceled) {
		e.log.WarnContext(r.Context(), "response cannot be completed", "path", r.URL.Path, "error", err)
	}
	panic(http.ErrAbortHandler)
}
