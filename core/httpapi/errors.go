package httpapi

import (
	"context"
	"errors"
	"log/slog"
	"net/http"

	"ursula/core/feed"
	"ursula/core/httpapi/access"
	"ursula/core/httpapi/problem"
	"ursula/core/store"
	"ursula/core/store/namespace"
	"ursula/core/stream"
)

// Refusals that depend on the request alone.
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
	errConnections = errors.New("the connection limit is reached, and no connection is idle")
)

// answer is the response to an error.
type answer struct {
	err    error
	status int
	code   string
}

// answers is the one table from errors to status codes. The first row whose error is in
// the chain counts. The error's text becomes the detail.
var answers = [...]answer{
	{stream.ErrNotFound, http.StatusNotFound, "stream-not-found"},
	{stream.ErrNoBucket, http.StatusNotFound, "bucket-not-found"},
	{stream.ErrBucketNotEmpty, http.StatusConflict, "bucket-not-empty"},
	{namespace.ErrExists, http.StatusConflict, "bucket-exists"},
	{namespace.ErrTooMany, http.StatusTooManyRequests, "too-many-buckets"},
	{namespace.ErrSettings, http.StatusBadRequest, "invalid-settings"},
	{stream.ErrBucketFull, http.StatusTooManyRequests, "bucket-full"},
	{namespace.ErrInUse, http.StatusServiceUnavailable, "unavailable"},
	{stream.ErrGone, http.StatusGone, "stream-gone"},
	{stream.ErrClosed, http.StatusConflict, "stream-closed"},
	{stream.ErrExists, http.StatusConflict, "stream-exists"},
	{stream.ErrContentType, http.StatusConflict, "content-type-mismatch"},
	{stream.ErrSequence, http.StatusConflict, "sequence-regression"},
	{stream.ErrStaleEpoch, http.StatusForbidden, "producer-epoch-stale"},
	{stream.ErrSequenceGap, http.StatusConflict, "producer-sequence-gap"},
	{stream.ErrEpochStart, http.StatusBadRequest, "producer-epoch-start"},
	{stream.ErrTooManyTemporaryProducers, http.StatusTooManyRequests, "too-many-temporary-producers"},
	{stream.ErrTooManyProducers, http.StatusTooManyRequests, "too-many-producers"},
	{stream.ErrTooManyStreams, http.StatusTooManyRequests, "too-many-streams"},
	{stream.ErrForkConflict, http.StatusConflict, "fork-source-deleted"},
	{stream.ErrForkDepth, http.StatusConflict, "fork-too-deep"},
	{stream.ErrForkSize, http.StatusRequestEntityTooLarge, "fork-too-large"},
	{stream.ErrRecordMatch, http.StatusPreconditionFailed, "record-mismatch"},
	{stream.ErrPrecondition, http.StatusPreconditionFailed, "precondition-failed"},
	{stream.ErrIdentity, http.StatusPreconditionFailed, "identity-mismatch"},
	{stream.ErrUncounted, http.StatusBadRequest, "records-not-numbered"},
	{errTrimmed, http.StatusGone, "record-gone"},
	{errBeyondRecord, http.StatusBadRequest, "record-beyond-tail"},
	{stream.ErrPending, http.StatusServiceUnavailable, "fork-pending"},
	{stream.ErrFull, http.StatusConflict, "stream-full"},
	{stream.ErrBeyondTail, http.StatusBadRequest, "offset-beyond-tail"},
	{stream.ErrOffset, http.StatusBadRequest, "invalid-offset"},
	{stream.ErrForeignOffset, http.StatusGone, "offset-gone"},
	{stream.ErrTrimmed, http.StatusGone, "offset-not-retained"},
	{stream.ErrRetention, http.StatusConflict, "retention-regression"},
	{stream.ErrNoSnapshot, http.StatusConflict, "no-snapshot"},
	{stream.ErrSnapshotMatch, http.StatusConflict, "snapshot-mismatch"},
	{stream.ErrSnapshotAhead, http.StatusConflict, "snapshot-ahead"},
	{stream.ErrSnapshotOld, http.StatusConflict, "snapshot-outdated"},
	{errNoSnapshot, http.StatusNotFound, "snapshot-not-found"},
	{errSnapshotDigest, http.StatusBadRequest, "snapshot-damaged"},
	{errNeededSnapshot, http.StatusConflict, "snapshot-needed"},
	{stream.ErrName, http.StatusBadRequest, "invalid-path"},
	{errBucketName, http.StatusBadRequest, "invalid-bucket"},
	{stream.ErrJSON, http.StatusBadRequest, "invalid-json"},
	{stream.ErrDeepJSON, http.StatusBadRequest, "json-too-deep"},
	{stream.ErrEmptyArray, http.StatusBadRequest, "empty-array"},
	{errTransaction, http.StatusBadRequest, "invalid-transaction"},
	{errFollowList, http.StatusBadRequest, "invalid-stream-list"},
	{errAttributes, http.StatusBadRequest, "invalid-attributes"},
	{errLongName, http.StatusRequestURITooLong, "path-too-long"},
	{errParameter, http.StatusBadRequest, "invalid-parameter"},
	{store.ErrNoSeqRange, http.StatusBadRequest, "invalid-header"},
	{errHeader, http.StatusBadRequest, "invalid-header"},
	{errEmptyBody, http.StatusBadRequest, "empty-body"},
	{errFrames, http.StatusBadRequest, "invalid-frames"},
	{errTooManyFrames, http.StatusRequestEntityTooLarge, "too-many-frames"},
	{errBodyTooLong, http.StatusRequestEntityTooLarge, "body-too-large"},
	{errBodyBroken, http.StatusBadRequest, "body-incomplete"},
	{errBodySlow, http.StatusRequestTimeout, "body-timeout"},
	{errCoding, http.StatusUnsupportedMediaType, "unsupported-encoding"},
	{errGzip, http.StatusBadRequest, "invalid-encoding"},
	{errNoRoute, http.StatusNotFound, "not-found"},
	{access.ErrDenied, http.StatusForbidden, "not-allowed"},
	{access.ErrUnauthenticated, http.StatusUnauthorized, "unauthenticated"},
	{access.ErrUnverifiable, http.StatusServiceUnavailable, "issuer-unavailable"},
	{access.ErrThrottled, http.StatusTooManyRequests, "too-many-requests"},
	{errOrigin, http.StatusForbidden, "origin-not-allowed"},
	{errMethod, http.StatusMethodNotAllowed, "method-not-allowed"},
	{feed.ErrTooManyWaiters, http.StatusTooManyRequests, "too-many-waiters"},
	{store.ErrTooManyRequests, http.StatusTooManyRequests, "too-many-requests"},
	{errConnections, http.StatusServiceUnavailable, "too-many-connections"},
	{errDraining, http.StatusServiceUnavailable, "draining"},
	{store.ErrUnavailable, http.StatusServiceUnavailable, "unavailable"},
	{context.DeadlineExceeded, http.StatusServiceUnavailable, "unavailable"},
	{context.Canceled, http.StatusServiceUnavailable, "unavailable"},
}

func answerTo(err error) answer {
	for _, a := range answers {
		if errors.Is(err, a.err) {
			return a
		}
	}
	return answer{err, http.StatusInternalServerError, "internal"}
}

// errorWriter responds with errors, and logs those that are the server's fault.
type errorWriter struct{ log *slog.Logger }

// fail responds with err, and with the headers that the protocol wants for some errors.
// They come from the result.
func (e errorWriter) fail(w http.ResponseWriter, r *http.Request, err error, result stream.Result) {
	if isTemporary(answerTo(err).status) && isReconnect(r) {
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
	if errors.Is(err, stream.ErrPrecondition) {
		explainCondition(head, &result)
	}
	if writeProblem(w, err) == http.StatusInternalServerError {
		e.log.ErrorContext(r.Context(), "request failed",
			"method", r.Method, "path", r.URL.Path, "error", err)
	}
}

// isTemporary reports whether the same request may succeed soon.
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
	a := answerTo(err)
	if isTemporary(a.status) {
		w.Header()["Retry-After"] = soon
	}
	if a.err == errConnections {
		w.Header().Set("Connection", "close")
	}
	if a.status == http.StatusUnsupportedMediaType {
		w.Header()["Accept-Encoding"] = accepted
	}
	access.Explain(w.Header(), err)
	problem.Write(w, problem.Problem{Status: a.status, Code: a.code, Detail: a.detail(err)})
	return a.status
}

// detail returns the text of err for clients. Errors that are not in the table stay in the
// log, because they may name files and addresses.
func (a answer) detail(err error) string {
	switch {
	case a.status == http.StatusInternalServerError:
		return ""
	case a.err == context.DeadlineExceeded, a.err == context.Canceled:
		return store.ErrUnavailable.Error()
	}
	return err.Error()
}

// abort breaks the connection of a response that cannot be completed.
func (e errorWriter) abort(r *http.Request, err error) {
	if !errors.Is(err, context.Canceled) {
		e.log.WarnContext(r.Context(), "response cannot be completed", "path", r.URL.Path, "error", err)
	}
	panic(http.ErrAbortHandler)
}
